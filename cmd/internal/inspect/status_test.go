package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
)

// A forward that fails is no finding while it is idle, but the status must not call the node healthy.
func TestStatusShowsAnIdleForwardThatFails(t *testing.T) {
	var p api.Picture
	p.Self.Diagnosed = true
	if got := fmt.Sprint(healthFields(p)); !strings.Contains(got, "health ok") {
		t.Error(got)
	}
	p.Self.Forwards = []api.ForwardView{{Service: "pg", Checks: []health.Check{{Cause: health.CauseDenied, Name: "db"}}}}
	if got := fmt.Sprint(healthFields(p)); strings.Contains(got, "health ok") || !strings.Contains(got, "denied (db)") {
		t.Error(got)
	}
}
