package latency

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// An assignment gives the group number of each peer in a list that is sorted by RTT.
//
// Groups are numbered from 0 without gaps, in order of increasing mean RTT.
type assignment []int

// noGroup is the group number of a peer that has not been assigned yet.
const noGroup = -1

// FloorOf returns the minimum standard deviation of log latency to assume for a group of these
// peers. It is the median standard error of their log RTTs, clamped to between Floor and
// MaxFloor, so jitter raises it. The standard error is about 1.7 ln(median / RTT) /
// sqrt(samples), with the offset from [WaitingOf] added to both RTTs.
func FloorOf(peers []Peer) float64 {
	var errors []float64
	for _, p := range peers {
		if p.N > 0 {
			spread := p.logOf(p.Median) - p.log()
			errors = append(errors, 1.7*spread/math.Sqrt(float64(p.N)))
		}
	}
	if len(errors) == 0 {
		return Floor
	}
	slices.Sort(errors)
	return min(max(Floor, errors[(len(errors)-1)/2]), MaxFloor)
}

// assign returns the best partition of peers.
func (r *Scratch) assign(peers []Peer, floor float64) assignment {
	logs := lists.Map(peers, Peer.log)
	a := make(assignment, 0, len(peers))
	for group, end := range r.partition(logs, floor) {
		for len(a) < end {
			a = append(a, group)
		}
	}
	return a
}

// groups returns the number of groups.
func (a assignment) groups() int {
	n := 0
	for _, group := range a {
		n = max(n, group+1)
	}
	return n
}

// groupMeans returns the mean of value in each group, or empty for a group without peers.
func groupMeans[T time.Duration | float64](a assignment, peers []Peer, groups int, empty T, value func(Peer) T) []T {
	sums, sizes := make([]T, groups), make([]T, groups)
	for i, group := range a {
		if group != noGroup {
			sums[group] += value(peers[i])
			sizes[group]++
		}
	}
	for group, size := range sizes {
		if size == 0 {
			sums[group] = empty
		} else {
			sums[group] /= size
		}
	}
	return sums
}

// labels returns the mean RTT of each group.
func (a assignment) labels(peers []Peer) []time.Duration {
	return groupMeans(a, peers, a.groups(), 0, func(p Peer) time.Duration { return p.RTT })
}

// meanLogs returns the mean log RTT of each group, or infinity for an empty group.
func (a assignment) meanLogs(peers []Peer, groups int) []float64 {
	return groupMeans(a, peers, groups, math.Inf(1), Peer.log)
}

// nearest returns the index of the mean that is closest to x.
func nearest(means []float64, x float64) int {
	best := 0
	for i, mean := range means {
		if math.Abs(mean-x) < math.Abs(means[best]-x) {
			best = i
		}
	}
	return best
}

// numbered renumbers the nonempty groups from 0, in order of increasing mean RTT.
func (a assignment) numbered(peers []Peer) assignment {
	labels := a.labels(peers)
	var nonempty []int
	for group := range labels {
		if slices.Contains(a, group) {
			nonempty = append(nonempty, group)
		}
	}
	slices.SortStableFunc(nonempty, func(x, y int) int { return cmp.Compare(labels[x], labels[y]) })
	number := make([]int, len(labels))
	for n, group := range nonempty {
		number[group] = n
	}
	return lists.Map(a, func(group int) int { return number[group] })
}

// merged repeatedly merges adjacent groups whose labels differ by less than Alike, or by less than factor
// times their combined uncertainty. Within a site, it also merges those whose gap is less than factor
// times Floor, because uneven paths on a LAN are a continuum that is not worth dividing.
func (a assignment) merged(peers []Peer, factor float64) assignment {
	out := slices.Clone(a)
	for {
		labels := out.labels(peers)
		uncertainties := groupMeans(out, peers, out.groups(), 0, Peer.uncertainty)

		toMerge := -1 // the first group to merge into the group before it
		for group := 1; group < len(labels) && toMerge < 0; group++ {
			// Without the limit of MaxWaiting, jitter would merge a continuum of regions, one after another.
			noise := time.Duration(factor * min(uncertainties[group]+uncertainties[group-1], float64(MaxWaiting)))
			apart := labels[group] - labels[group-1]
			switch {
			case apart < max(Alike, noise): // the labels are indistinguishable
				toMerge = group
			case apart < sameSite && out.gap(peers, group) < factor*Floor: // a continuum within a site
				toMerge = group
			}
		}
		if toMerge < 0 {
			return out
		}

		for i, group := range out {
			if group >= toMerge {
				out[i] = group - 1
			}
		}
	}
}

// gap returns the difference in log RTT between a group's nearest member and the peer before it.
func (a assignment) gap(peers []Peer, group int) float64 {
	first := slices.Index(a, group)
	return peers[first].log() - peers[max(first-1, 0)].log()
}

// cost returns the sum of the squared differences from the group means, and the group sizes. The
// groups need not be contiguous.
func (a assignment) cost(peers []Peer) (cost float64, size []int) {
	means, size := a.meanLogs(peers, a.groups()), make([]int, a.groups())
	for i, group := range a {
		d := peers[i].log() - means[group]
		cost += d * d
		size[group]++
	}
	return cost, size
}

// variance returns the variance that is assumed for every group.
func (a assignment) variance(peers []Peer, floor float64) float64 {
	cost, _ := a.cost(peers)
	return variance(cost, len(peers), floor)
}

// criterion scores the assignment, assuming the variance v for every group. Lower is better.
func (a assignment) criterion(peers []Peer, v float64) float64 {
	cost, size := a.cost(peers)
	return criterionAt(size, cost, v)
}

// strays reports for each peer whether it is more than strayFloors floors away from the rest of its
// group. The only member of a group is never a stray.
func (a assignment) strays(peers []Peer, floor float64) []bool {
	members := make([][]int, a.groups()) // nearest first, like peers
	for i, group := range a {
		members[group] = append(members[group], i)
	}
	out := make([]bool, len(a))
	for _, m := range members {
		last := len(m) - 1
		if last < 1 {
			continue
		}
		apart := func(i, j int) bool { return peers[j].log()-peers[i].log() > strayFloors*floor }
		// Only the nearest and the farthest member can be apart from all the others.
		out[m[0]] = out[m[0]] || apart(m[0], m[1])
		out[m[last]] = out[m[last]] || apart(m[last-1], m[last])
	}
	return out
}

// same reports whether a and b group the peers identically, ignoring group numbers and the peers
// for which counts returns false.
func (a assignment) same(b assignment, counts func(int) bool) bool {
	// The groupings are identical if their group numbers map one to one.
	aToB := slices.Repeat([]int{noGroup}, a.groups())
	bToA := slices.Repeat([]int{noGroup}, b.groups())
	for i := range a {
		to, from := aToB[a[i]], bToA[b[i]]
		paired := to == b[i] && from == a[i]
		if paired || !counts(i) {
			continue
		}
		if to != noGroup || from != noGroup {
			return false
		}
		aToB[a[i]], bToA[b[i]] = b[i], a[i]
	}
	return true
}

// movedBetween reports for each peer whether it was separated from the largest part of its old
// group. Merging groups moves no peer.
func movedBetween(from, to assignment) []bool {
	overlap := make([][]int, from.groups()) // number of peers, by old group and then by new group
	for i, group := range from {
		if overlap[group] == nil {
			overlap[group] = make([]int, to.groups())
		}
		overlap[group][to[i]]++
	}
	moved := make([]bool, len(from))
	for i, group := range from {
		largestPart := slices.Index(overlap[group], slices.Max(overlap[group]))
		moved[i] = to[i] != largestPart
	}
	return moved
}
