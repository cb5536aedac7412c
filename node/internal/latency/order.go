package latency

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

// Unmeasured is the group of a peer whose RTT is unknown.
const Unmeasured = -1

// A Position is one position in the order.
type Position[T any] struct {
	Peer  T
	Group int // index of its group, with the farthest at 0, or Unmeasured
}

// QueryOrder returns the virtual query order for groups, which are sorted farthest first. Every peer
// appears exactly once.
//
// Each sweep takes one peer from every group: the farthest, the nearest, the second farthest, the
// second nearest, and so on. Groups are stacks, so their last member is taken first. Groups that
// are empty from the start are ignored.
func QueryOrder[T any](groups [][]T) []Position[T] {
	var nonempty []int // indexes of the groups with members
	remaining := make([]int, len(groups))
	total := 0
	for i, g := range groups {
		remaining[i] = len(g)
		if remaining[i] > 0 {
			nonempty = append(nonempty, i)
		}
		total += len(g)
	}

	out := make([]Position[T], 0, total)
	// pop takes the next peer, if one remains, from the group at the given position in nonempty.
	pop := func(position int) {
		if i := nonempty[position]; remaining[i] > 0 {
			remaining[i]--
			out = append(out, Position[T]{Peer: groups[i][remaining[i]], Group: i})
		}
	}

	for len(out) < total {
		for i := 0; i < (len(nonempty)+1)/2; i++ {
			pop(i)
			if mirror := len(nonempty) - 1 - i; mirror != i {
				pop(mirror)
			}
		}
	}
	return out
}

// AppendUnmeasured adds unmeasured peers at the end of the order.
func AppendUnmeasured[T any](places []Position[T], peers []T) []Position[T] {
	for _, p := range peers {
		places = append(places, Position[T]{Peer: p, Group: Unmeasured})
	}
	return places
}

// ShuffleGroups shuffles the members of each group, so that the order varies between nodes and over time.
func ShuffleGroups[T any](groups [][]T, random *rand.Rand) {
	for _, g := range groups {
		random.Shuffle(len(g), func(i, j int) { g[i], g[j] = g[j], g[i] })
	}
}

// OrderOnly rebuilds the order from the wanted peers, keeping their order within each group. Unlike a
// filtered order, the result still alternates between distant and nearby groups.
func OrderOnly[T any](places []Position[T], wanted func(T) bool) []Position[T] {
	var groups [][]T
	var unmeasured []T
	for i := len(places) - 1; i >= 0; i-- { // stacks are filled from the bottom
		p := places[i]
		switch {
		case !wanted(p.Peer):
		case p.Group == Unmeasured:
			unmeasured = append(unmeasured, p.Peer)
		default:
			for len(groups) <= p.Group {
				groups = append(groups, nil)
			}
			groups[p.Group] = append(groups[p.Group], p.Peer)
		}
	}
	slices.Reverse(unmeasured) // they were collected backward, and are not a stack
	return AppendUnmeasured(QueryOrder(groups), unmeasured)
}

// NearestFirst returns the order in which a single call tries peers: the nearest group first and
// unmeasured peers last. It keeps the order within each group.
func NearestFirst[T any](peers []T, group func(T) int) []T {
	out := slices.Clone(peers)
	slices.SortStableFunc(out, func(a, b T) int { return cmp.Compare(group(b), group(a)) }) // the farthest is 0, and Unmeasured is lower
	return out
}

// RotateOrder makes every sweep start at the same randomly chosen pair of groups. It is for callers that
// use only the first few peers, and would otherwise never reach the middle groups.
func RotateOrder[T any](places []Position[T], random *rand.Rand) []Position[T] {
	// Split the order into sweeps. A sweep ends before a group repeats, and each unmeasured peer is a
	// sweep of its own.
	var sweeps [][]Position[T]
	for _, p := range places {
		last := len(sweeps) - 1
		if last < 0 || p.Group == Unmeasured || slices.ContainsFunc(sweeps[last], func(q Position[T]) bool { return q.Group == p.Group }) {
			sweeps = append(sweeps, nil)
			last++
		}
		sweeps[last] = append(sweeps[last], p)
	}

	if len(sweeps) == 0 || len(sweeps[0]) < 2 {
		return places
	}

	pairs := (len(sweeps[0]) + 1) / 2
	start := 2 * random.IntN(pairs)
	var out []Position[T]
	for _, sweep := range sweeps {
		cut := 0 // a sweep that is too short stays as it is
		if len(sweep) > start {
			cut = start
		}
		out = append(out, sweep[cut:]...)
		out = append(out, sweep[:cut]...)
	}
	return out
}
