package sim

import (
	"cmp"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A tokenTrial is a network several times larger than the view, whose members join through the issuer of one standing
// token. Its tests take -seed and -nodes. They do not run in parallel, because of the memory that the full size needs.
type tokenTrial struct {
	*world
	t        *testing.T
	reported map[pki.ID]bool // the subjects of dead events
}

// trialSize returns its arguments in the long tier. In the soak tier, or with -nodes, the view has its default size.
func trialSize(fewMembers, smallerView int) (members, viewSize int) {
	if members = cmp.Or(*scaleNodes, testenv.ByTier(0, 0, 2000)); members > 0 {
		return members, view.MaxServers
	}
	return fewMembers, smallerView
}

// builtinPlan returns the plan of a built-in scenario.
func builtinPlan(name string) Plan {
	return plan(string(testutil.Must(scenarios.ReadFile("scenarios/" + name + ".txt"))))
}

// newTokenTrial starts ten members a second in the regions of a built-in scenario, whose actions it leaves to the test.
// It returns after the last start. The test fails if a check fails or a healthy member is reported dead.
func newTokenTrial(t *testing.T, scenario string, members, viewSize int) *tokenTrial {
	testenv.Long(t)
	t.Logf("%d members, view %d, seed %d", members, viewSize, *scaleSeed)
	p := builtinPlan(scenario)
	p.Nodes = members
	p.View = viewSize
	p.Join = time.Duration(members) * time.Second / 10
	p.Actions = nil

	tr := &tokenTrial{world: testutil.Must(newWorld(p, *scaleSeed)), t: t, reported: map[pki.ID]bool{}}
	tr.savesAddresses = true
	tr.observe = func(_ *node, e gossip.Effects) {
		for _, event := range e.Events {
			if event.Kind == gossip.KindDead {
				tr.reported[event.Peer] = true
			}
		}
	}
	t.Cleanup(func() {
		t.Logf("false verdicts: %d dead, %d late", tr.mistakes.Dead, tr.mistakes.Late)
		if tr.mistakes.DeadHealthy > 0 {
			t.Errorf("healthy members reported each other dead %d times, want 0", tr.mistakes.DeadHealthy)
		}
		if tr.checks.failed > 0 {
			t.Errorf("%d checks failed: %q", tr.checks.failed, tr.checks.failures)
		}
	})

	tr.advance(p.Join)
	return tr
}

func (tr *tokenTrial) advance(d time.Duration) { tr.run(time.Duration(tr.now) + d) }

// apply carries out an action in the scenario language now.
func (tr *tokenTrial) apply(action string) {
	p := parser{file: "test", plan: tr.plan}
	testutil.NoError(tr.t, p.readLine(split("at 0s " + action)[0]))
	tr.act(p.plan.Actions[0])
}

func (tr *tokenTrial) survivors() []*node { return lists.Filter(tr.nodes, (*node).up) }

// await advances until no member is missing, and fails the test if that takes longer than limit.
func (tr *tokenTrial) await(what string, limit time.Duration, missing func() int) {
	tr.t.Helper()
	var took time.Duration
	for ; missing() > 0; took += time.Second {
		if took >= limit {
			tr.t.Errorf("%s: %d still missing after %s", what, missing(), limit)
			return
		}
		tr.advance(time.Second)
	}
	tr.t.Logf("%s: %s", what, took)
}
