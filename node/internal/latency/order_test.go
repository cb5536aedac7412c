package latency

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// pop takes the last member of a stack.
func pop(groups [][]string, i int) string {
	last := len(groups[i]) - 1
	who := groups[i][last]
	groups[i] = groups[i][:last]
	return who
}

// naive is a literal implementation of the virtual query order. While any group has members, it goes through the first half
// of the n groups, and pops one member from group i and one from its mirror group n-1-i.
func naive(groups [][]string) (list []string) {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g []string) bool { return len(g) == 0 }) // empty groups do not count
	n := len(groups)
	anyMembersLeft := func() bool {
		return slices.ContainsFunc(groups, func(g []string) bool { return len(g) > 0 })
	}
	for anyMembersLeft() {
		for i := 0; i <= n/2; i++ {
			mirror := n - 1 - i
			if i > mirror || i >= n {
				continue // beyond the middle every group has had its turn
			}
			if len(groups[i]) > 0 {
				list = append(list, pop(groups, i))
			}
			if mirror != i && len(groups[mirror]) > 0 {
				list = append(list, pop(groups, mirror))
			}
		}
	}
	return list
}

// drawnGroups returns random groups of up to most members, some of them empty. A member's name starts with its group's letter.
func drawnGroups(r *rand.Rand, most int) (groups [][]string) {
	for g := range r.IntN(9) {
		var members []string
		for m := range r.IntN(most + 1) {
			members = append(members, fmt.Sprintf("%c%d", 'a'+g, m))
		}
		groups = append(groups, members)
	}
	return groups
}

func peersOf(places []Position[string]) (out []string) {
	for _, p := range places {
		out = append(out, p.Peer)
	}
	return out
}

// For random groups, QueryOrder returns the same order as naive, and labels each peer with the index of its group.
func TestOrderMatchesReferenceImplementation(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		groups := drawnGroups(r, 6)
		places := QueryOrder(groups)
		if got, want := peersOf(places), naive(groups); !slices.Equal(got, want) {
			t.Fatalf("Of(%v) = %v, want %v", groups, got, want)
		}
		for _, p := range places {
			if p.Group != int(p.Peer[0]-'a') {
				t.Fatalf("%v: %s has the wrong group %d", groups, p.Peer, p.Group)
			}
		}
	}
}

// Each case lists the groups farthest first. A group is a stack, so its last member is taken first.
func TestOrderByHand(t *testing.T) {
	stack := strings.Fields
	for _, c := range []struct {
		name   string
		groups [][]string
		want   string
	}{
		{"nobody", nil, ""},
		{"empty groups", [][]string{nil, nil}, ""},
		{"one group", [][]string{stack("a b c")}, "c b a"},
		{"far, near, far, near", [][]string{stack("f2 f1"), stack("n2 n1")}, "f1 n1 f2 n2"},
		{"the middle of three groups gives one peer per pass", [][]string{stack("f2 f1"), stack("m3 m2 m1"), stack("n2 n1")}, "f1 n1 m1 f2 n2 m2 m3"},
		{"four groups, two pairs", [][]string{stack("a"), stack("b"), stack("c"), stack("d")}, "a d b c"},
		{"the middle of five", [][]string{stack("a"), stack("b"), stack("c"), stack("d"), stack("e")}, "a e b d c"},
		{"an empty group has no mirror", [][]string{stack("f2 f1"), nil, stack("n2 n1"), nil}, "f1 n1 f2 n2"},
		{"the rest of the largest group comes last", [][]string{stack("a"), stack("b4 b3 b2 b1")}, "a b1 b2 b3 b4"},
	} {
		if got := strings.Join(peersOf(QueryOrder(c.groups)), " "); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// The order of shuffled groups holds every peer exactly once, and ends with the unmeasured peers.
func TestEveryPeerOnce(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		groups := drawnGroups(r, 12)
		var all []string
		for _, g := range groups {
			all = append(all, g...)
		}
		ShuffleGroups(groups, r)
		unmeasured := []string{"x", "y", "z"}[:r.IntN(4)]
		got := peersOf(AppendUnmeasured(QueryOrder(groups), unmeasured))
		if len(unmeasured) > 0 && !slices.Equal(got[len(got)-len(unmeasured):], unmeasured) {
			t.Fatalf("%v does not end with %v", got, unmeasured)
		}
		all = append(all, unmeasured...)
		slices.Sort(all)
		slices.Sort(got)
		if !slices.Equal(got, all) {
			t.Fatalf("%v: want each of %v once", got, all)
		}
	}
}

// Only yields the order that the wanted peers would have on their own.
func TestOnlyEqualsOrderOfFilteredGroups(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 3))
	for range 1000 {
		groups, unmeasured := drawnGroups(r, 6), []string{"x", "y", "z"}
		wanted := func(who string) bool { return (who[0]+who[len(who)-1])%3 > 0 } // an arbitrary subset
		var filtered [][]string
		for _, g := range groups {
			g = slices.DeleteFunc(slices.Clone(g), func(who string) bool { return !wanted(who) })
			if len(g) > 0 {
				filtered = append(filtered, g)
			}
		}
		want := peersOf(AppendUnmeasured(QueryOrder(filtered), slices.DeleteFunc(unmeasured, func(who string) bool { return !wanted(who) })))
		places := OrderOnly(AppendUnmeasured(QueryOrder(groups), []string{"x", "y", "z"}), wanted)
		if got := peersOf(places); !slices.Equal(got, want) {
			t.Fatalf("groups %v: Only = %v, want %v", groups, got, want)
		}
		for _, p := range places {
			if p.Group != Unmeasured && p.Group != int(p.Peer[0]-'a') {
				t.Fatalf("%s has the wrong group %d", p.Peer, p.Group)
			}
		}
	}
}

// Rotate starts at a random pair of groups, keeps every peer, and leaves unmeasured peers last.
func TestRotatedStart(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 6))
	first := map[int]int{}
	for range 3000 {
		groups := [][]string{{"a0", "a1"}, {"b0", "b1"}, {"c0"}, {"d0", "d1", "d2"}, {"e0"}}
		unmeasured := []string{"x", "y"}
		places := AppendUnmeasured(QueryOrder(groups), unmeasured)
		rotated := RotateOrder(places, r)
		first[rotated[0].Group]++
		want, got := peersOf(places), peersOf(rotated)
		if !slices.Equal(got[len(got)-2:], unmeasured) {
			t.Fatalf("%v: the unmeasured peers are not last", got)
		}
		slices.Sort(want)
		if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Fatalf("%v: want each of %v once", got, want)
		}
	}
	// Five groups form the pairs (0, 4) and (1, 3), with 2 in the middle. A pair starts with its farther group.
	for _, group := range []int{0, 1, 2} {
		if n := first[group]; n < 850 || n > 1150 {
			t.Errorf("group %d came first %d times in 3000, want about 1000", group, n)
		}
	}
	if len(first) != 3 {
		t.Errorf("counts of first groups = %v, want only groups 0, 1 and 2", first)
	}
	if got := RotateOrder([]Position[string](nil), r); len(got) != 0 {
		t.Errorf("Rotate(nil) = %v, want it empty", got)
	}
}

// The first peer must vary, or all nodes would query the same peers.
func TestEveryMemberComesFirstAboutEquallyOften(t *testing.T) {
	const members, rebuilds = 7, 7000
	r := rand.New(rand.NewPCG(1, 4))
	first := map[string]int{}
	groups := [][]string{{"a0", "a1", "a2", "a3", "a4", "a5", "a6"}, {"b0", "b1", "b2", "b3", "b4", "b5", "b6"}}
	for range rebuilds {
		ShuffleGroups(groups, r)
		places := QueryOrder(groups)
		first[places[0].Peer]++
		first[places[1].Peer]++ // the first of the second group
	}
	if len(first) != 2*members {
		t.Fatalf("only %v ever came first", first)
	}
	for who, n := range first {
		if n < 900 || n > 1100 { // 1,000 expected, with a standard deviation of 29
			t.Errorf("%s came first in %d of %d rebuilds, want 900 to 1100", who, n, rebuilds)
		}
	}
}

// BenchmarkRebuild measures one rebuild in a node: updating the latency groups and then the order.
func BenchmarkRebuild(b *testing.B) {
	bands := []float64{.3, 2, 15, 80, 200}
	for _, n := range []int{256, 10_000} {
		r := rand.New(rand.NewPCG(1, 5))
		peers := make([]Peer, n)
		for i := range peers {
			d := time.Duration(bands[i%len(bands)] * math.Exp(.1*r.NormFloat64()) * float64(time.Millisecond))
			peers[i] = Peer{ID: pki.ID{1, byte(i >> 8), byte(i)}, Estimate: Estimate{N: 20, RTT: d, Median: d, P99: d}}
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			grouping := NewGrouping(nil)
			for b.Loop() {
				groups, _ := grouping.Update(peers)
				stacks := make([][]Peer, len(groups))
				for i, g := range groups {
					stacks[i] = g.Members
				}
				ShuffleGroups(stacks, r)
				if got := len(QueryOrder(stacks)); got != n {
					b.Fatalf("%d of %d peers", got, n)
				}
			}
		})
	}
}
