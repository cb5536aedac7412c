package inspect

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A node that is gone for good ends what followed it, as scripts rely on.
func TestANodeThatStaysAway(t *testing.T) {
	if _, err := redial(t.Context(), t.TempDir(), 0); cli.CodeOf(err) != cli.ExitUnreachable {
		t.Errorf("exit %d, %v", cli.CodeOf(err), err)
	}
}
