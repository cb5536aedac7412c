package latency

import (
	"testing"
	"time"
)

// newIdleRegional returns a tracker whose estimates have settled on an idle node.
func newIdleRegional(peers, active int) *regional {
	r := newRegional(peers, active)
	r.run(time.Minute, noDelay)
	r.Idle = true
	r.run(15*time.Minute, noDelay)
	return r
}

// An idle node takes a third of the samples of a busy one, and keeps its groups.
func TestIdleNodeTakesFewSamples(t *testing.T) {
	const period = 30 * time.Minute
	r := newIdleRegional(31, 16)
	r.samples = 0
	r.regroups = 0
	r.run(period, noDelay)
	if want := int(period/idleActive) + probePings*int(period/restSpacing) + probePings; r.samples > want || r.regroups > 0 {
		t.Errorf("got %d samples and %d regroupings, want at most %d and none", r.samples, r.regroups, want)
	}
	if err := r.checkGroups(); err != nil {
		t.Error(err)
	}
}

// An idle node that moves has its new groups within three minutes, whenever it moves.
func TestIdleNodeFollowsItsMove(t *testing.T) {
	for offset := range 12 {
		r := newIdleRegional(31, 16)
		r.run(time.Duration(offset)*7*time.Second, noDelay)
		for i := range len(r.rtts) {
			r.rtts[peer(i)] = regionRTTs[(i/2)%len(regionRTTs)]
		}
		r.run(3*time.Minute, noDelay)
		if err := r.checkGroups(); err != nil {
			t.Errorf("offset %d: %v", offset, err)
		}
	}
}

// A spell of load that ends within shiftTime changes no group, even if it delays all round trips alike.
func TestIdleNodeIgnoresASpellOfLoad(t *testing.T) {
	r := newIdleRegional(16, 16)
	r.regroups = 0
	r.run(shiftTime-time.Second, func() time.Duration { return 130 * time.Millisecond })
	r.run(10*time.Minute, noDelay)
	if r.regroups > 0 {
		t.Errorf("got %d regroupings, want none", r.regroups)
	}
}
