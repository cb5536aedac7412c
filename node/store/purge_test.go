package store

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// pullKnowing pulls as a node that believes every origin was evicted at the given time.
func pullKnowing(t *testing.T, evicted time.Time, caller, responder *Samples) {
	t.Helper()
	pullWith(t, &Pull{EvictedAt: func(pki.ID) (time.Time, error) { return evicted, nil }}, caller, responder)
}

// An evicted origin loads through a member that is cut off. The purge wins in any order of transfers,
// also on members that only compare versions. Once the origin is a member again, it overrides the purge.
func TestPurgeStandsWhileEvicted(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random, evicted := rand.New(rand.NewPCG(seed, 10)), sampleTime.Add(-time.Minute)
			origin, purger, cutOff, unaware, away := loaded(t, 1, 0), loaded(t, 2, 0), loaded(t, 3, 0), loaded(t, 4, 0), loaded(t, 5, 0)
			loadAt(t, origin, -time.Hour, LoadOptions{}, randomSamples(1, 10))
			around(t, origin, purger, cutOff, unaware, away)
			testutil.Must(purger.Purge(sampleTime, idOf(origin)))
			purger = reopen(t, purger)
			farAhead := seed%2 == 1
			if farAhead {
				loadAt(t, origin, 10*purgeSkew, LoadOptions{}, randomSamples(2, 1))
				pullKnowing(t, evicted, unaware, purger) // it would ignore the purge with the new version
			} else {
				loadAt(t, origin, time.Minute, LoadOptions{}, randomSamples(2, 1))
			}
			pull(t, cutOff, origin)
			members := []*Samples{purger, cutOff, unaware}
			for range 60 {
				if order := random.Perm(3); members[order[0]] == purger {
					pullKnowing(t, evicted, purger, members[order[1]])
				} else {
					pull(t, members[order[0]], members[order[1]])
				}
				expectSampleCount(t, 0, purger)
			}
			pullKnowing(t, evicted, away, purger)
			expectSampleCount(t, 0, purger, cutOff, unaware, away)
			around(t, origin, purger, cutOff, unaware, away)
			expectSampleCount(t, 11, origin, purger, cutOff, unaware, away)
		})
	}
}

// A member that was away does not revive a purge that the origin overrode before its eviction.
func TestOverriddenPurgeStaysOverridden(t *testing.T) {
	origin, away, member := loaded(t, 1, 10), loaded(t, 2, 0), loaded(t, 3, 0)
	testutil.Must(away.Purge(sampleTime.Add(time.Minute), idOf(origin)))
	loadAt(t, origin, 2*time.Minute, LoadOptions{}, randomSamples(2, 1))
	pull(t, member, origin)
	p := &Pull{EvictedAt: func(pki.ID) (time.Time, error) { return sampleTime.Add(3 * time.Minute), nil }}
	later := sampleTime.Add(time.Hour)
	for more := true; more; {
		items := testutil.Must(member.Answer(later, testutil.Must(away.Request(later, p, 4096)), 56<<10))
		more = testutil.Must(away.Accept(later, p, items)).More
	}
	expectSampleCount(t, 11, away)
}
