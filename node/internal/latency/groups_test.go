package latency

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// peerAt returns peer i with the given number of samples, all equal to RTT.
func peerAt(i, samples int, rtt time.Duration) Peer {
	return Peer{peerID(i), Estimate{N: samples, RTT: rtt, Median: rtt, P99: rtt}}
}

// describe formats each group, farthest first, as its letter, its label in milliseconds and the numbers of its members, for
// example "B 80: 2 | A 0.3: 1".
func describe(groups []Group) string {
	var lines []string
	for place, g := range groups {
		text := fmt.Sprintf("%s %g:", Letter(place, len(groups)), g.LabelMS())
		for _, p := range g.Members {
			text += fmt.Sprintf(" %d", p.ID[2])
		}
		lines = append(lines, text)
	}
	return strings.Join(lines, " | ")
}

// Each case is the first update of a Grouping, which never counts as a regrouping. want has the format of describe.
func TestGroups(t *testing.T) {
	const us = time.Microsecond
	for _, c := range []struct {
		name  string
		peers []Peer
		want  string
	}{
		{"nobody", nil, ""},
		{"one", []Peer{peerAt(1, 20, 15*ms)}, "A 15: 1"},
		{"two regions, one peer each", []Peer{peerAt(1, 20, 300*us), peerAt(2, 20, 80*ms)}, "B 80: 2 | A 0.3: 1"},
		{"a tenth apart is as good as equal", []Peer{peerAt(1, 20, 10*ms), peerAt(2, 20, 11*ms)}, "A 11: 1 2"},
		{"labels less than 0.1 ms apart are one", []Peer{
			peerAt(1, 20, 30*us), peerAt(2, 20, 31*us), peerAt(3, 20, 90*us), peerAt(4, 20, 92*us),
		}, "A 0.061: 1 2 3 4"},
		{"equals", []Peer{peerAt(1, 20, ms), peerAt(2, 20, ms), peerAt(3, 20, ms)}, "A 1: 1 2 3"},
		{"two round trips decide nothing", []Peer{peerAt(1, 20, ms), peerAt(2, 20, ms), peerAt(3, 2, 80*ms)}, "A 27: 1 2 3"},
		{"unmeasured peers are in no group", []Peer{peerAt(1, 20, ms), peerAt(2, 0, 0)}, "A 1: 1"},
		{"nobody measured enough", []Peer{peerAt(1, 2, ms)}, ""},
		{"label of two digits", []Peer{peerAt(1, 20, 204*ms), peerAt(2, 20, 208*ms), peerAt(3, 20, 1337*us)}, "B 210: 1 2 | A 1.3: 3"},
	} {
		groups, change := NewGrouping(nil).Update(c.peers)
		if got := describe(groups); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
		if change.Regrouped {
			t.Errorf("%s: Regrouped = true for the first update", c.name)
		}
	}
}

// Shuffling the input of Update changes neither the groups nor their labels.
func TestGroupsDoNotDependOnTheOrderOfPeers(t *testing.T) {
	r := rand.New(rand.NewPCG(6, 1))
	peers := drawn(r, 40, []float64{.3, 15, 80}, .1)
	first, _ := NewGrouping(nil).Update(peers)
	for range 20 {
		r.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		if again, _ := NewGrouping(nil).Update(peers); describe(again) != describe(first) {
			t.Fatalf("the groups changed with the order, from %s to %s", describe(first), describe(again))
		}
	}
}

// bands returns peers 1 to 4 at about 10 ms, and peers 5 to 8 at about 100 ms.
func bands() []Peer {
	return []Peer{
		peerAt(1, 20, 10*ms), peerAt(2, 20, 10*ms), peerAt(3, 20, 11*ms), peerAt(4, 20, 11*ms),
		peerAt(5, 20, 100*ms), peerAt(6, 20, 101*ms), peerAt(7, 20, 102*ms), peerAt(8, 20, 103*ms),
	}
}

// The groups stay as they are when a peer joins or leaves, but follow a large change in RTT at once.
func TestHysteresis(t *testing.T) {
	g := NewGrouping(nil)
	g.Update(bands())

	t.Run("a peer that joins or leaves changes nothing for the others", func(t *testing.T) {
		groups, change := g.Update(append(bands(), peerAt(9, 20, 105*ms)))
		if got := describe(groups); got != "B 100: 5 6 7 8 9 | A 11: 1 2 3 4" || change.Regrouped {
			t.Errorf("after the join: got %s with %+v, want peer 9 in B and no regrouping", got, change)
		}
		groups, change = g.Update(bands())
		if got := describe(groups); got != "B 100: 5 6 7 8 | A 11: 1 2 3 4" || change.Regrouped {
			t.Errorf("after the leave: got %s with %+v, want the original groups and no regrouping", got, change)
		}
	})
	t.Run("a peer that moved far is regrouped at once", func(t *testing.T) {
		peers := bands()
		peers[0].RTT, peers[0].Median = 100*ms, 100*ms
		moved := idsOf(peers[:1])
		groups, change := g.Update(peers)
		if got := describe(groups); got != "B 100: 1 5 6 7 8 | A 11: 2 3 4" || !change.Regrouped || !slices.Equal(change.Moved, moved) {
			t.Errorf("got %s with %+v, want only peer 1 moved to B", got, change)
		}
		if _, change = g.Update(bands()); !change.Regrouped {
			t.Error("Regrouped = false after the peer moved back")
		}
	})
}

// A peer slightly outside its group does not improve the criterion by Strong, but is still moved after strayRounds rounds.
func TestStrayPeerIsMovedAfterSeveralRounds(t *testing.T) {
	g := NewGrouping(nil)
	g.Update(bands())
	peers := bands()
	rounds := 0
	for d := 12 * ms; d < 100*ms; d += ms { // find an RTT at which regrouping gains less than Strong
		peers[0].RTT, peers[0].Median = d, d
		sorted := slices.Clone(peers)
		slices.SortFunc(sorted, nearer)
		floor := FloorOf(sorted)
		old := g.carried(sorted)
		fresh := new(Scratch).assign(sorted, floor)
		v := fresh.variance(sorted, floor)
		if gain := old.criterion(sorted, v) - fresh.criterion(sorted, v); gain > 0.5 && gain < Strong {
			// Count the rounds until the peer is regrouped at this RTT.
			for rounds = 1; rounds < 10; rounds++ {
				if _, change := g.Update(peers); change.Regrouped {
					break
				}
			}
			break
		}
	}
	if rounds != strayRounds {
		t.Errorf("moved after %d rounds, want %d", rounds, strayRounds)
	}
}

// Two groups merge when their RTTs come within Alike of each other. A merge is a regrouping, but moves no peer.
func TestConvergedGroupsMerge(t *testing.T) {
	g := NewGrouping(nil)
	near := []Peer{peerAt(1, 20, ms), peerAt(2, 20, ms), peerAt(3, 20, 2*ms), peerAt(4, 20, 2*ms)}
	if groups, _ := g.Update(near); len(groups) != 2 {
		t.Fatalf("got %s, want 2 groups", describe(groups))
	}
	near[2].RTT, near[3].RTT = 1050*time.Microsecond, 1050*time.Microsecond
	if groups, change := g.Update(near); len(groups) != 1 || !change.Regrouped || len(change.Moved) > 0 {
		t.Errorf("got %s with %+v, want one merged group and no moved peers", describe(groups), change)
	}
}

// Two nearby peers share a group on a busy machine, where their RTTs are mostly scheduling delay, but not on a quiet one.
func TestSchedulingDelayCreatesNoGroups(t *testing.T) {
	const us = time.Microsecond
	// peers returns two nearby peers and two pairs of distant ones. The median RTT of each exceeds its RTT by delay.
	peers := func(delay time.Duration) (out []Peer) {
		for i, d := range []time.Duration{90 * us, 210 * us, 18 * ms, 18 * ms, 45 * ms, 45 * ms} {
			out = append(out, Peer{peerID(i), Estimate{N: 10, RTT: d, Median: d + delay, P99: d + 9*delay}})
		}
		return out
	}
	if groups, _ := NewGrouping(nil).Update(peers(200 * us)); len(groups) != 3 {
		t.Errorf("busy: got %s, want 3 groups", describe(groups))
	}
	g := NewGrouping(nil)
	if groups, _ := g.Update(peers(5 * us)); len(groups) != 4 {
		t.Errorf("quiet: got %s, want 4 groups", describe(groups))
	}
	// The gap is now just under three times the uncertainty: too small for a new split, but enough to keep this one.
	if groups, change := g.Update(peers(45 * us)); len(groups) != 4 || change.Regrouped {
		t.Errorf("slightly busier: got %s, want the same 4 groups", describe(groups))
	}
}

// Equally near peers are measured while the CPUs are busy. Samples taken in one short burst all have the same delay and look
// precise, but those of active peers reveal how large the delay is. The figures come from real nodes.
func TestOneBusyMomentMakesNoGroup(t *testing.T) {
	const us = time.Microsecond
	// peer returns peer i with n samples, whose 20th, 50th and 80th percentiles follow.
	peer := func(i, n int, rtt, median, p80 time.Duration) Peer {
		return Peer{peerID(i), Estimate{N: n, RTT: rtt, Median: median, P99: p80 + ms, Spread: (p80 - rtt) / 2}}
	}
	far := []Peer{peer(10, 10, 17*ms, 18*ms, 19*ms), peer(11, 10, 18*ms, 19*ms, 21*ms), peer(12, 10, 16*ms, 19*ms, 20*ms)}
	for name, near := range map[string][]Peer{
		"an active peer": {peer(1, 8, 949*us, 1710*us, 2780*us), peer(2, 10, 3100*us, 3220*us, 3900*us), peer(3, 10, 3930*us, 4140*us, 4800*us)},
		"two of them":    {peer(1, 8, 935*us, 1110*us, 2000*us), peer(2, 8, 870*us, 1000*us, 1900*us), peer(3, 10, 2050*us, 2190*us, 2990*us)},
		"much waiting":   {peer(1, 8, 402*us, 579*us, 1800*us), peer(2, 10, 1570*us, 2200*us, 3000*us), peer(3, 10, 2070*us, 2080*us, 3000*us)},
	} {
		if groups, _ := NewGrouping(nil).Update(append(near, far...)); len(groups) != 2 || len(groups[1].Members) != 3 {
			t.Errorf("%s: got %s, want 2 groups of 3", name, describe(groups))
		}
	}

	// Delays of several milliseconds do not merge three regions.
	apart := []Peer{
		peer(1, 3, 434*us, 535*us, 4990*us), peer(2, 3, 431*us, 1980*us, 5260*us), peer(3, 3, 4270*us, 7640*us, 10200*us),
		peer(4, 3, 75*ms, 90*ms, 96*ms), peer(5, 3, 79*ms, 83*ms, 94*ms), peer(6, 3, 86*ms, 90*ms, 102*ms),
		peer(7, 3, 192*ms, 202*ms, 211*ms), peer(8, 3, 201*ms, 203*ms, 224*ms), peer(9, 3, 190*ms, 210*ms, 236*ms),
	}
	if groups, _ := NewGrouping(nil).Update(apart); len(groups) != 3 {
		t.Errorf("delays at near peers must not merge far groups: got %s, want 3 groups", describe(groups))
	}

	// The RTTs of "much waiting" do form two near groups if the samples barely vary.
	quiet := []Peer{peer(1, 8, 402*us, 410*us, 420*us), peer(2, 10, 1570*us, 1600*us, 1630*us), peer(3, 10, 2070*us, 2080*us, 2090*us)}
	if groups, _ := NewGrouping(nil).Update(append(quiet, far...)); len(groups) != 3 {
		t.Errorf("without delays: got %s, want 3 groups", describe(groups))
	}
}

// If a start on a busy machine produced too few groups, they are corrected even while near peers still see long delays. The
// figures come from real nodes.
func TestGroupsFromBusyStartAreCorrected(t *testing.T) {
	// peer returns peer i with n samples, whose 20th, 50th and 80th percentiles follow.
	peer := func(i, n int, rtt, median, p80 time.Duration) Peer {
		return Peer{peerID(i), Estimate{N: n, RTT: rtt, Median: median, P99: p80 + ms, Spread: (p80 - rtt) / 2}}
	}
	peers := []Peer{
		peer(4, 3, 2910*time.Microsecond, 5480*time.Microsecond, 14700*time.Microsecond), peer(1, 3, 22*ms, 33*ms, 50*ms), peer(5, 3, 22*ms, 28*ms, 30*ms),
		peer(2, 3, 79*ms, 86*ms, 100*ms), peer(6, 3, 83*ms, 88*ms, 104*ms), peer(3, 3, 203*ms, 205*ms, 213*ms), peer(7, 3, 198*ms, 206*ms, 220*ms),
	}

	// Start from two groups, divided at 50 ms.
	g := NewGrouping(nil)
	for _, p := range peers {
		g.of[p.ID] = 0
		if p.RTT > 50*ms {
			g.of[p.ID] = 1
		}
	}
	g.groups = 2
	if groups, _ := g.Update(peers); describe(groups) != "C 200: 7 3 | B 81: 2 6 | A 16: 4 1 5" {
		t.Errorf("got %s, want the far group split in two", describe(groups))
	}
}

// A Grouping that has seen 101 peers, two at a time, keeps state only for the last two.
func TestGroupingForgetsDepartedPeers(t *testing.T) {
	g := NewGrouping(nil)
	for i := range 100 {
		g.Update([]Peer{peerAt(i, 20, ms), peerAt(i+1, 20, 5*ms)})
	}
	if len(g.of) != 2 || len(g.strays) > 2 {
		t.Errorf("%d peers and %d strays are remembered, want 2 and at most 2", len(g.of), len(g.strays))
	}
}

func idsOf(peers []Peer) (out []pki.ID) {
	for _, p := range peers {
		out = append(out, p.ID)
	}
	return out
}

func BenchmarkGroups(b *testing.B) {
	for _, n := range []int{256, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			g := NewGrouping(nil)
			peers := drawn(rand.New(rand.NewPCG(7, 1)), n, []float64{.3, 2, 15, 80, 200}, .1)
			for b.Loop() {
				g.Update(peers)
			}
		})
	}
}

// Groups are numbered nearest first even if the difference between their RTTs, in nanoseconds, overflows a 32-bit int.
func TestGroupsSecondsApartKeepTheirOrder(t *testing.T) {
	peers := []Peer{{Estimate: Estimate{RTT: time.Millisecond}}, {Estimate: Estimate{RTT: 3 * time.Second}}}
	if got := (assignment{1, 0}).numbered(peers); got[0] != 0 || got[1] != 1 {
		t.Errorf("the near and the far peer are in groups %v, want [0 1]", got)
	}
}
