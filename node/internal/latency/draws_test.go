package latency

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// layouts lists the networks that the tests try, by the RTTs of their true groups in milliseconds.
var layouts = []struct {
	name   string
	groups []float64
}{
	{"one site", []float64{0.3}},
	{"rack and zone", []float64{0.2, 0.8}},
	{"two regions", []float64{0.5, 40}},
	{"four groups", []float64{0.3, 15, 80, 200}},
}

const (
	draws  = 300
	within = 0.10 // standard deviation of the log RTT between the members of a group
)

func peerID(i int) pki.ID { return pki.ID{1, byte(i >> 8), byte(i)} }

// drawn returns n peers that are spread evenly over the groups, each with Kept samples. noise is the standard deviation of a
// sample's log RTT.
func drawn(r *rand.Rand, n int, groups []float64, noise float64) []Peer {
	peers := make([]Peer, n)
	for i := range peers {
		logRTT := math.Log(groups[i*len(groups)/n]) + within*r.NormFloat64()
		var s Samples
		for range Kept {
			s.Add(epoch, time.Duration(math.Exp(logRTT+noise*r.NormFloat64())*float64(ms)))
		}
		peers[i] = Peer{peerID(i), s.Estimate(epoch)}
	}
	return peers
}

// The true number of groups is found in at least 93% of random networks.
func TestNumberOfGroups(t *testing.T) {
	testenv.Long(t)
	for _, c := range layouts {
		for _, n := range []int{8, 20, 60} {
			for _, noise := range []float64{.10, .25} {
				right := 0
				r := rand.New(rand.NewPCG(4, uint64(n)))
				for range draws {
					if groups, _ := NewGrouping(nil).Update(drawn(r, n, c.groups, noise)); len(groups) == len(c.groups) {
						right++
					}
				}
				t.Logf("%-13s %2d peers, noise %2.0f %%: %5.1f %% of %d draws", c.name, n, 100*noise, 100*float64(right)/draws, draws)
				if right*100 < 93*draws {
					t.Errorf("%s: %d peers, noise %g: the number of groups was right in %d of %d draws, want 93%%",
						c.name, n, noise, right, draws)
				}
			}
		}
	}
}

// Measurement noise alone never changes the groups, or the dashboard would flicker.
func TestNoiseRegroupsNobody(t *testing.T) {
	for _, c := range layouts {
		r := rand.New(rand.NewPCG(5, 1))
		g := NewGrouping(nil)
		truePeers := drawn(r, 24, c.groups, 0)
		samples := make([]Samples, len(truePeers))
		regrouped := 0
		for range 400 {
			// Each round adds five samples per peer, with 10% noise.
			peers := make([]Peer, len(truePeers))
			for i := range truePeers {
				for range 5 {
					samples[i].Add(epoch, time.Duration(float64(truePeers[i].RTT)*math.Exp(.10*r.NormFloat64())))
				}
				peers[i] = Peer{truePeers[i].ID, samples[i].Estimate(epoch)}
			}
			groups, change := g.Update(peers)
			if change.Regrouped {
				regrouped++
			}
			if len(groups) != len(c.groups) {
				t.Fatalf("%s: got %d groups, want %d", c.name, len(groups), len(c.groups))
			}
		}
		if regrouped > 0 {
			t.Errorf("%s: regrouped in %d of 400 rounds, want 0", c.name, regrouped)
		}
	}
}
