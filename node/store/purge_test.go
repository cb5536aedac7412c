package store

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// pullKnowing pulls as a node that believes every origin was evicted at the given time, or is a member if that is zero.
func pullKnowing(t *testing.T, evicted time.Time, caller, responder *Samples) {
	t.Helper()
	pullResolving(t, &Pull{}, caller, responder, func(Dispute) time.Time { return evicted })
}

// An evicted origin loads through a member that is cut off. The purge wins in any order of transfers,
// also on members that only compare versions. Once the origin is a member again, it overrides the purge.
func TestPurgeStandsWhileEvicted(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random, evicted := rand.New(rand.NewPCG(seed, 10)), sampleTime.Add(-time.Minute)
			// In the random transfers, only purger knows of the eviction. away takes no part in them.
			origin, purger, cutOff, unaware, away := emptyStore(t), emptyStore(t), emptyStore(t), emptyStore(t), emptyStore(t)
			loadAt(t, origin, -time.Hour, LoadOptions{}, randomSamples(1, 10))
			replicateInRing(t, origin, purger, cutOff, unaware, away)
			testutil.Must(purger.Purge(sampleTime, idOf(origin)))
			purger = reopen(t, purger)
			// The evicted origin loads one more sample. For odd seeds, its clock is further ahead than purgeSkew.
			farAhead := seed%2 == 1
			if farAhead {
				loadAt(t, origin, 10*purgeSkew, LoadOptions{}, randomSamples(2, 1))
				pullKnowing(t, evicted, unaware, purger) // unaware would ignore the later purge, whose version is far ahead
			} else {
				loadAt(t, origin, time.Minute, LoadOptions{}, randomSamples(2, 1))
			}
			pull(t, cutOff, origin)
			members := []*Samples{purger, cutOff, unaware}
			// Random pairs of members pull from each other. The samples must never return to purger.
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
			replicateInRing(t, origin, purger, cutOff, unaware, away)
			// Those last pulls reported no eviction, so the origin's 10 + 1 samples are back everywhere.
			expectSampleCount(t, 11, origin, purger, cutOff, unaware, away)
		})
	}
}

// A member that was away does not revive a purge that the origin overrode before its eviction.
func TestOverriddenPurgeStaysOverridden(t *testing.T) {
	origin, away, member := storeWithSamples(t, 1, 10), emptyStore(t), emptyStore(t)
	// The purge happens at minute 1, a load overrides it at minute 2, and the origin is evicted at minute 3.
	testutil.Must(away.Purge(sampleTime.Add(time.Minute), idOf(origin)))
	loadAt(t, origin, 2*time.Minute, LoadOptions{}, randomSamples(2, 1))
	pull(t, member, origin)
	p, later := &Pull{}, sampleTime.Add(time.Hour)
	for more := true; more; {
		items := testutil.Must(member.Answer(later, testutil.Must(away.Request(later, p, 4096)), 56<<10))
		took := testutil.Must(away.Accept(later, p, items))
		for _, d := range took.Disputes {
			testutil.Must(away.Resolve(later, d, sampleTime.Add(3*time.Minute)))
		}
		more = took.More
	}
	expectSampleCount(t, 11, away)
}

// A purge of a member deletes nothing on other nodes, and does not keep a new node from fetching its samples. A node
// that has stored it, as release 0.8 does, keeps it.
func TestPurgeOfAMemberIsIgnored(t *testing.T) {
	var never time.Time
	origin, holder, purger, newcomer := storeWithSamples(t, 1, 10), emptyStore(t), emptyStore(t), emptyStore(t)
	replicateInRing(t, origin, holder, purger)
	testutil.Must(purger.Purge(sampleTime.Add(time.Minute), idOf(origin)))

	pullKnowing(t, never, holder, purger)
	pullKnowing(t, never, purger, holder)
	expectSampleCount(t, 10, holder)
	expectSampleCount(t, 0, purger)

	pullKnowing(t, never, newcomer, purger)
	if stat(t, newcomer).Hash != stat(t, purger).Hash {
		t.Error("a new node does not converge with one that has stored a purge")
	}
	newcomer = reopen(t, newcomer)
	pullKnowing(t, never, newcomer, holder)
	pullKnowing(t, never, newcomer, purger)
	expectSampleCount(t, 10, newcomer)

	// Once the origin is evicted, the purge applies, and a holder that has missed it cannot undo it.
	evicted, late := sampleTime.Add(time.Hour), emptyStore(t)
	pullKnowing(t, evicted, newcomer, purger)
	pullKnowing(t, evicted, late, newcomer)
	pullKnowing(t, evicted, late, holder)
	expectSampleCount(t, 0, newcomer, late)
}
