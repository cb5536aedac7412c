package gossip

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A change is made by one node, and may concern another. It must reach every member within limit. The function
// make performs it, and returns a predicate for whether a node knows of it.
type change struct {
	name  string
	limit time.Duration
	make  func(by, subject *testNode) func(*testNode) bool
}

var changes = []change{
	{"tag", time.Second, func(_, subject *testNode) func(*testNode) bool {
		subject.reconfigure(func(s *Settings) { s.Tags = []string{"zone=a"} })
		return func(tn *testNode) bool { return len(tn.Held(subject.ID()).Tags) == 1 }
	}},
	{"service", time.Second, func(_, subject *testNode) func(*testNode) bool {
		subject.reconfigure(func(s *Settings) { s.Serves = []string{"test.Echo"} })
		return func(tn *testNode) bool { return len(tn.Held(subject.ID()).Serves) == 1 }
	}},
	{"token", 10 * time.Second, func(by, _ *testNode) func(*testNode) bool {
		by.step(func() { mustFirst(by.Nominate(by.nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})) })
		return func(tn *testNode) bool { return len(tn.records.nominations.Nominations()) == 1 }
	}},
	{"role removal", time.Second / 2, func(by, subject *testNode) func(*testNode) bool {
		by.grantRoles(subject, pki.Roles{})
		return func(tn *testNode) bool { return tn.rolesOf(subject) == pki.Roles{} }
	}},
	{"eviction", time.Second / 2, func(by, subject *testNode) func(*testNode) bool {
		by.planAndSign(RevocationRequest{Peer: subject.ID()})
		return func(tn *testNode) bool { return tn.stateOf(subject.ID()) == view.Evicted }
	}},
}

// reconfigure applies edit to the node's settings.
func (tn *testNode) reconfigure(edit func(*Settings)) {
	s := tn.cfg.Settings
	edit(&s)
	tn.step(func() { testutil.NoError(tn.nw.t, tn.Configure(tn.nw.now, s)) })
}

// Each change reaches every member of an idle network quickly. With -v, the test prints how quickly.
func TestChangesSpreadInAnIdleNetwork(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	took := make([][]time.Duration, len(changes))
	for seed := range uint64(testenv.ByTier(0, 1, 30)) {
		nw := convergedNetwork(t, seed, 32, 0)
		nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(1+r.IntN(50)) * time.Millisecond }
		by, subject := nw.nodes[0], nw.nodes[31]
		by.grantRoles(subject, testutil.Must(pki.NewRoles("web"))) // for the role removal
		for i, c := range changes {
			nw.advance(calmAfter + 20*time.Second) // until the network is idle
			began := nw.now
			knows := c.make(by, subject)
			for slices.ContainsFunc(nw.nodes[:31], func(tn *testNode) bool { return !knows(tn) }) {
				nw.advance(5 * time.Millisecond)
				if nw.now.Sub(began) > c.limit {
					t.Fatalf("seed %d: the %s has not reached every member after %s", seed, c.name, c.limit)
				}
			}
			took[i] = append(took[i], nw.now.Sub(began))
		}
	}
	for i, times := range took {
		slices.Sort(times)
		t.Logf("%s: median %s, worst %s", changes[i].name, times[len(times)/2], slices.Max(times))
	}
}

// The report of an exit reaches every member by a push, so none has to wait for an exchange. The process may exit at any
// moment after a heartbeat that only some members have. With -v, the test prints the times.
func TestEveryMemberLearnsOfAnExitAtOnce(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const members, kills = 32, 8
	const limit = 500 * time.Millisecond

	var took []time.Duration
	for seed := range uint64(testenv.ByTier(0, 2, 30)) {
		nw := convergedNetwork(t, seed, members, 0)
		nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(1+r.IntN(10)) * time.Millisecond }

		for kill := range kills {
			pause := 15 * time.Second
			if kill%4 == 0 {
				pause = untilIdle
			}
			nw.advance(pause + time.Duration(nw.random.Int64N(int64(time.Second))))

			victim, survivors := nw.nodes[members-1-kill], nw.nodes[:members-1-kill]
			victimID, began := victim.ID(), nw.now
			victim.kill()

			unaware := func(tn *testNode) bool { return tn.stateOf(victimID) != view.Dead }
			for slices.ContainsFunc(survivors, unaware) && nw.now.Sub(began) < 5*time.Second {
				nw.advance(5 * time.Millisecond)
			}
			took = append(took, nw.now.Sub(began))
			if last := nw.now.Sub(began); last > limit {
				t.Errorf("seed %d, kill %d: the last member learned of the exit after %s, want at most %s", seed, kill, last, limit)
			}
		}
	}
	slices.Sort(took)
	t.Logf("median %s, worst %s", took[len(took)/2], slices.Max(took))
}
