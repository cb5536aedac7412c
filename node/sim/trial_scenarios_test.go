package sim

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The built-in scenarios that fail members by age and by region run as written, except for their size. The survivors are
// one network 15 s after the failure, every failed member is reported, and no other is.
func TestTokenNetworkScenarios(t *testing.T) {
	members := cmp.Or(*scaleNodes, testenv.ByTier(0, 0, 600))
	if members == 0 {
		t.Skip("takes several minutes: set TESTENV_TIER=soak")
	}

	for _, name := range []string{"oldest", "region"} {
		t.Run(name, func(t *testing.T) {
			p := builtinPlan(name)
			p.Nodes = members
			r := play(t, p, *scaleSeed)

			failure := p.Actions[slices.IndexFunc(p.Actions, func(a Action) bool { return a.Verb == "stop" })]
			recovered := failure.At + 15*time.Second
			for _, o := range r.Overlay {
				if o.AtS >= recovered.Seconds() && o.MutualComponents != 1 {
					t.Errorf("at %.0f s, the survivors form %d parts, want 1", o.AtS, o.MutualComponents)
				}
			}

			if first := r.Detection[0].First; first.Cases == 0 || first.Never > 0 {
				t.Errorf("no member reported %d of %d failed members", first.Never, first.Cases)
			}
			if r.False.Dead > 0 {
				t.Errorf("healthy members were reported dead %d times, want 0", r.False.Dead)
			}
		})
	}
}
