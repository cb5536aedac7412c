package latency

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// While idle members measure each other for the first time, their handshakes together stay below a fixed rate, until
// each is as slow as a node that is not idle.
func TestIdleProbesSlowDownInALargeView(t *testing.T) {
	for peers, want := range map[int]time.Duration{maxKeptOpen + 1: idleSpacing, 100: 4 * time.Second, 250: firstSpacing} {
		tracker := Tracker{Idle: true, roundRobin: peers}
		if got := tracker.spacing(time.Time{}, &view.Entry{MemberRecord: &view.MemberRecord{}}, true); got != want {
			t.Errorf("with %d peers: got a spacing of %s, want %s", peers, got, want)
		}
	}
}

// In a partial view, the sampled peers are measured promptly, and the copied ones rarely. All are in the query order.
func TestCopiedPeersAreProbedRarely(t *testing.T) {
	const peers, sampled, period = 60, 10, 10 * time.Minute
	now := time.Unix(1_800_000_000, 0)
	v := view.New(pki.ID{})
	for i := range peers {
		e, _ := v.Put(now, &view.MemberRecord{ID: pki.ID{byte(1 + i)}, Mode: pki.Server})
		e.State = view.Alive
		e.Sampled = i < sampled
	}
	tracker := NewTracker(TrackerConfig{View: v, Random: rand.New(rand.NewPCG(1, 2))}, now)
	tracker.Partial = true

	probed := map[bool]map[pki.ID]bool{true: {}, false: {}} // by whether the peer is sampled
	for end := now.Add(period); now.Before(end); now = now.Add(time.Second) {
		for _, p := range tracker.Pings(now, nil, false, nil) {
			probed[v.Get(p.To).Sampled][p.To] = true
			tracker.Answered(now, p.To, slices.Repeat([]time.Duration{time.Millisecond}, p.Count))
		}
	}

	if got := len(probed[true]); got != sampled {
		t.Errorf("%d sampled peers were probed, want %d", got, sampled)
	}
	if got, most := len(probed[false]), int(period/copiedSpacing); got == 0 || got > most {
		t.Errorf("%d copied peers were probed, want 1 to %d", got, most)
	}
	if got := len(tracker.Order(now)); got != peers {
		t.Errorf("the query order has %d peers, want %d", got, peers)
	}
}
