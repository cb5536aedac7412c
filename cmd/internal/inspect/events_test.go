package inspect

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A command that follows a node exits if the node does not come back. Scripts rely on that.
func TestRedialGivesUpOnAMissingNode(t *testing.T) {
	// The directory holds no node, and a timeout of 0 allows a single attempt.
	if _, err := redial(t.Context(), t.TempDir(), nil, 0); cli.CodeOf(err) != cli.ExitUnreachable {
		t.Errorf("redial: got exit %d (%v), want %d", cli.CodeOf(err), err, cli.ExitUnreachable)
	}
}
