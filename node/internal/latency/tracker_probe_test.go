package latency

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// regionRTTs are the RTTs to four regions. Peer i is in region i%4.
var regionRTTs = []time.Duration{time.Millisecond, 15 * time.Millisecond, 45 * time.Millisecond, 137 * time.Millisecond}

// A regional is a tracker with peers in four regions, and a clock.
type regional struct {
	*Tracker
	now      time.Time
	active   []pki.ID
	rtts     map[pki.ID]time.Duration
	calls    int
	samples  int // that the tracker has asked for
	regroups int
}

// newRegional returns a tracker with the given number of peers, of which the first are active.
func newRegional(peers, active int) *regional {
	r := &regional{Tracker: tracker(peers, TrackerConfig{}), now: start, rtts: map[pki.ID]time.Duration{}}
	for i := range peers {
		r.rtts[peer(i)] = regionRTTs[i%len(regionRTTs)]
		if i < active {
			r.active = append(r.active, peer(i))
			r.cfg.View.Get(peer(i)).Active = true
		}
	}
	return r
}

// run drives the tracker as a node does, with one exchange per second. Each round trip takes delay() longer than the RTT.
func (r *regional) run(length time.Duration, delay func() time.Duration) {
	for end := r.now.Add(length); r.now.Before(end); r.now = r.now.Add(time.Second) {
		if !r.now.Before(r.NextRound()) && r.Round(r.now) != "" {
			r.regroups++
		}
		for _, p := range r.Pings(r.now, r.active, false, nil) {
			rtts := make([]time.Duration, p.Count)
			for i := range rtts {
				rtts[i] = r.rtts[p.To] + delay()
			}
			r.samples += p.Count
			r.Answered(r.now, p.To, rtts)
		}
		partner := r.active[r.calls%len(r.active)]
		r.calls++
		r.Called(r.now, partner, r.rtts[partner]+delay())
	}
}

func noDelay() time.Duration { return 0 }

// randomDelay returns exponentially distributed delays with the given mean.
func randomDelay(seed uint64, mean time.Duration) func() time.Duration {
	random := rand.New(rand.NewPCG(seed, 0))
	return func() time.Duration { return time.Duration(random.ExpFloat64() * float64(mean)) }
}

// checkGroups returns an error unless the groups are exactly the regions.
func (r *regional) checkGroups() error {
	var got [][]time.Duration // the true RTTs in each group
	grouped := 0
	for _, g := range r.Groups() {
		var rtts []time.Duration
		for _, m := range g.Members {
			rtts = append(rtts, r.rtts[m.ID])
		}
		got = append(got, rtts)
		grouped += len(rtts)
	}
	mixed := func(rtts []time.Duration) bool { return slices.Min(rtts) != slices.Max(rtts) }
	if len(got) != len(regionRTTs) || grouped != len(r.rtts) || slices.ContainsFunc(got, mixed) {
		return fmt.Errorf("got groups with the true RTTs %v, want one group per region", got)
	}
	return nil
}

// A starting node groups its active peers at once, but opens no connection to measure another.
func TestStartingNodeMeasuresOnlyActivePeers(t *testing.T) {
	r := newRegional(12, 8)
	r.Starting = true
	r.run(5*time.Second, noDelay)
	if groups, measured := len(r.Groups()), len(r.Paths(r.now)); groups != len(regionRTTs) || measured != len(r.active) {
		t.Errorf("got %d groups and %d measured peers, want %d and %d", groups, measured, len(regionRTTs), len(r.active))
	}

	// The other peers are few, so they follow within seconds.
	r.Starting = false
	r.run(10*time.Second, noDelay)
	if err := r.checkGroups(); err != nil {
		t.Error(err)
	}
}

// If load distorts the first measurements, the groups are right within ten seconds of its end, and then stay so.
func TestGroupsRecoverFromLoad(t *testing.T) {
	for _, length := range []time.Duration{5 * time.Second, 20 * time.Second, 100 * time.Second} {
		for seed := range uint64(20) {
			for name, delay := range map[string]func() time.Duration{
				"light": randomDelay(seed, 8*time.Millisecond),
				"heavy": randomDelay(seed, 150*time.Millisecond),
				"even":  func() time.Duration { return 130 * time.Millisecond }, // all probes agree, so only exchanges reveal it
			} {
				r := newRegional(11, 11)
				r.run(length+time.Duration(seed%4)*time.Second, delay)
				r.run(10*time.Second, noDelay)
				if err := r.checkGroups(); err != nil {
					t.Errorf("%s load for %s, seed %d: %v", name, length, seed, err)
				}

				r.regroups = 0
				r.run(5*time.Minute, noDelay)
				if r.regroups > 0 {
					t.Errorf("%s load for %s, seed %d: got %d more regroupings, want 0", name, length, seed, r.regroups)
				}
			}
		}
	}
}

// Rechecks end even if the noise does not. A node then takes one sample per active peer and activeSpacing.
func TestRechecksEnd(t *testing.T) {
	const peers, period = 16, 20 * activeSpacing
	for name, delay := range map[string]func() time.Duration{"steady": noDelay, "noisy": randomDelay(1, 8*time.Millisecond)} {
		r := newRegional(peers, peers)
		r.run(settleTime+recheckSpacing, delay)

		r.samples = 0
		r.run(period, delay)
		if want := peers * int(period/activeSpacing); r.samples > want {
			t.Errorf("%s: got %d samples in %s, want at most %d", name, r.samples, period, want)
		}
	}
}

// A quiet node measures each peer once, however noisy the result.
func TestQuietNodeDoesNotRecheck(t *testing.T) {
	r := newRegional(4, 4)
	r.Quiet = true
	r.run(activeSpacing, randomDelay(1, 50*time.Millisecond))
	for id, path := range r.Paths(r.now) {
		if path.N >= probePings {
			t.Errorf("got %d samples of %s, want only those of the first probe", path.N, id.Short())
		}
	}
}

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
