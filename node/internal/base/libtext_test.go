package base

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func TestRefusalTextsOfGRPC(t *testing.T) {
	// TestForwardFailsOverOnlyUnseenCalls provokes the first two refusals. The last needs a race inside gRPC,
	// so look for it in the source.
	testenv.NeedPrograms(t, "go")
	dir := testutil.Must(exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "google.golang.org/grpc").Output())
	source := testutil.Must(os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "internal", "transport", "transport.go")))
	for _, text := range streamRefusals[1:] {
		if !strings.Contains(string(source), `codes.Unavailable, "`+text+`"`) {
			t.Errorf("gRPC no longer has the error %q", text)
		}
	}
}
