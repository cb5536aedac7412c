package latency

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// globe returns the RTTs in milliseconds to n random points on a globe whose far side is 300 ms away.
func globe(r *rand.Rand, n int) (rtts []float64) {
	for range n {
		rtts = append(rtts, 1+300*math.Acos(2*r.Float64()-1)/math.Pi)
	}
	return rtts
}

// sampled returns peers with n samples of each of the rtts, in milliseconds. Queueing adds an exponential delay to each
// sample, with a mean of waitMS plus jitter times the RTT.
func sampled(r *rand.Rand, rtts []float64, n int, waitMS, jitter float64) (peers []Peer) {
	for i, rtt := range rtts {
		var s Samples
		for range n {
			s.Add(epoch, time.Duration((rtt+(waitMS+jitter*rtt)*r.ExpFloat64())*float64(ms)))
		}
		peers = append(peers, Peer{peerID(i), s.Estimate(epoch)})
	}
	return peers
}

// mixed reports whether a group holds peers that are more than a factor of three and 20 ms apart.
func mixed(groups []Group) bool {
	return slices.ContainsFunc(groups, func(g Group) bool {
		near, far := g.Members[0].RTT, g.Members[len(g.Members)-1].RTT
		return far > 3*near && far > near+20*ms
	})
}

// Peers that are scattered over a globe form no clusters. Still, at most 1% of the views put near and far peers in one
// group, whether the peers arrive one by one or all at once.
func TestContinuumSeparatesNearFromFar(t *testing.T) {
	const views = 200
	for _, n := range []int{5, 11, 17} {
		r := rand.New(rand.NewPCG(8, 1))
		wrong := map[string]int{}
		for range views {
			peers := sampled(r, globe(r, n), Enough, .1, .05)
			incremental := NewGrouping(nil)
			for i := range peers {
				incremental.Update(slices.Clone(peers[:i]))
			}
			for how, g := range map[string]*Grouping{"one by one": incremental, "at once": NewGrouping(nil)} {
				if groups, _ := g.Update(peers); mixed(groups) {
					wrong[how]++
				}
			}
		}
		for how, count := range wrong {
			if count > views/100 {
				t.Errorf("%d peers measured %s: %d of %d views mix near and far", n, how, count, views)
			}
		}
	}
}

// Hysteresis must not hide a new peer in a group that is much nearer or farther.
func TestNewDistanceGetsItsOwnGroup(t *testing.T) {
	for _, n := range []int{1, 10, 250} {
		for _, rtt := range []float64{10, 160} {
			rtts := append(slices.Repeat([]float64{40}, n), rtt) // the last peer is the new one
			peers := sampled(rand.New(rand.NewPCG(9, 1)), rtts, Enough, .1, .01)
			g := NewGrouping(nil)
			g.Update(peers[:n])
			if groups, _ := g.Update(peers); len(groups) != 2 {
				t.Errorf("%d peers at 40 ms and one at %g ms: got %d groups, want 2", n, rtt, len(groups))
			}
		}
	}
}

// A continuum has many partitions that are almost equally good. Even with all new samples in every round, at most 2% of the
// rounds regroup.
func TestContinuumIsStable(t *testing.T) {
	const views, rounds = 20, 50
	for _, n := range []int{17, 60} {
		r := rand.New(rand.NewPCG(10, 1))
		regrouped := 0
		for range views {
			rtts, g := globe(r, n), NewGrouping(nil)
			for range rounds {
				if _, change := g.Update(sampled(r, rtts, 10, .1, .05)); change.Regrouped {
					regrouped++
				}
			}
		}
		t.Logf("%d peers: %d of %d rounds regrouped", n, regrouped, views*rounds)
		if regrouped > views*rounds/50 {
			t.Errorf("%d peers: more than 2%% of the rounds regrouped", n)
		}
	}
}

// The paths of this LAN range from about 0.25 to 1 ms, and its hosts from idle to overloaded. At most 5% of the views split
// it into several groups.
func TestNoisyLANIsOneGroup(t *testing.T) {
	const views = 100
	for _, wait := range []float64{.02, .2, 2, 20} {
		r := rand.New(rand.NewPCG(11, 1))
		split := 0
		for range views {
			rtts := make([]float64, 60)
			for i := range rtts {
				rtts[i] = .5 * math.Exp(.35*r.NormFloat64())
			}
			if groups, _ := NewGrouping(nil).Update(sampled(r, rtts, Enough, wait, 0)); len(groups) > 1 {
				split++
			}
		}
		if split > views/20 {
			t.Errorf("with %g ms of queueing, %d of %d views are split", wait, split, views)
		}
	}
}

// The load of starting many processes adds a mean of 50 ms to the first samples. Still, at most 5 of 100 views put peers
// from all over the globe in a single group.
func TestBusyHostKeepsContinentsApart(t *testing.T) {
	r := rand.New(rand.NewPCG(12, 1))
	single := 0
	for range 100 {
		rtts := append(globe(r, 16), 10) // the peer at 10 ms ensures that one is near
		if groups, _ := NewGrouping(nil).Update(sampled(r, rtts, Enough, 50, 0)); len(groups) == 1 {
			single++
		}
	}
	if single > 5 {
		t.Errorf("%d of 100 views have a single group, want at most 5", single)
	}
}
