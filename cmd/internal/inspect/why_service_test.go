package inspect

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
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

// A refused request is shown by itself, and not as a failure of the provider above it.
func TestRefusedRequestIsNoStepOfThePath(t *testing.T) {
	refusal := health.Check{Cause: health.CauseProtocol, Reason: reason.NodeLimit, Message: "g2g refused a request"}
	fields := pathFields(api.ForwardView{Checks: []health.Check{{Name: "db"}, refusal}}, false)
	if got := fields[len(fields)-1]; got.Label != "recent error" || got.Value != refusal.Message {
		t.Errorf("got the last field %+v, want the recent error %q", got, refusal.Message)
	}
}
