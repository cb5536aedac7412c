package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
)

// A failing forward produces no finding while it is idle, but the status must not call the node healthy.
func TestStatusShowsAnIdleForwardThatFails(t *testing.T) {
	var p api.Snapshot
	if got := fmt.Sprint(healthFields(p)); !strings.Contains(got, "health ok") {
		t.Errorf("without forwards: got %s, want health ok", got)
	}
	p.Self.Forwards = []api.ForwardView{{Service: "pg", Checks: []health.Check{{Cause: health.CauseDenied, Name: "db"}}}}
	if got := fmt.Sprint(healthFields(p)); strings.Contains(got, "health ok") || !strings.Contains(got, "denied (db)") {
		t.Errorf("with a denied forward: got %s, want the denial instead of health ok", got)
	}
}
