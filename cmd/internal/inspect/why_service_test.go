package inspect

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
)

// An isolated node may lack grants, so a provider that its allow list excludes by role counts as unreachable. An
// exclusion by ID stands.
func TestIsolatedNodeDoesNotBlameARole(t *testing.T) {
	for entry, want := range map[string]health.Cause{"role:web": health.CauseUnreachable, "g2gn1_other": health.CauseExcluded} {
		f := api.ForwardView{Allow: []string{entry}, Checks: []health.Check{{Cause: health.CauseExcluded}}}
		blameIsolation(f)
		if f.Checks[0].Cause != want {
			t.Errorf("with %s in the allow list: got %+v, want cause %q", entry, f.Checks[0], want)
		}
	}
}

// An isolated node that knows no provider blames its isolation, because a provider may well exist.
func TestIsolatedNodeDoesNotDenyThatProvidersExist(t *testing.T) {
	var f api.ForwardView
	f.Listen = "127.0.0.1:0"
	f.Checks = []health.Check{{Cause: health.CauseNoProvider, Message: "no member provides the service"}}
	blameIsolation(f)
	if !strings.Contains(f.Checks[0].Message, "cannot connect to any member") {
		t.Errorf("got %+v, want a message that the node cannot connect to any member", f.Checks[0])
	}
}
