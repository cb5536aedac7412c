package latency

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

const (
	// MaxGroups is the maximum number of groups.
	MaxGroups = 8
	// Floor is the minimum standard deviation assumed for a group's log latencies. Latencies within
	// about 10% of each other count as equal.
	Floor = 0.10
	// MaxFloor bounds how far jitter can raise the floor. A higher floor would merge groups that
	// are a factor of two apart.
	MaxFloor = 0.25
	// ceiling is the maximum standard deviation assumed for a group, unless jitter raises the floor
	// above it. Without it, one wide group would be a good fit for a continuum of RTTs.
	ceiling = 0.15
)

// sums holds the prefix sums of sorted values, to compute the cost of a group in constant time. The
// cost is the sum of the squared differences from the group's mean.
type sums struct {
	origin          float64 // subtracted from every value to preserve precision
	values, squares []float64
}

// newSums computes the prefix sums of the sorted values.
func newSums(sorted []float64) sums {
	s := sums{values: make([]float64, len(sorted)+1), squares: make([]float64, len(sorted)+1)}
	if len(sorted) > 0 {
		s.origin = sorted[len(sorted)/2]
	}
	for i, x := range sorted {
		x -= s.origin
		s.values[i+1] = s.values[i] + x
		s.squares[i+1] = s.squares[i] + x*x
	}
	return s
}

// cost returns the cost of the values in [i, j) as one group.
func (s sums) cost(i, j int) float64 {
	sum := s.values[j] - s.values[i]
	return max(0, s.squares[j]-s.squares[i]-sum*sum/float64(j-i))
}

// A layer is one step of the dynamic program, for a fixed number of groups. best[j] is the lowest
// cost of the first j values, and from[j] is where their last group begins.
type layer struct {
	best []float64
	from []int32
}

// layers finds the cheapest partitions into 1 to k groups. The start of the last group never
// decreases as j grows, so divide and conquer takes O(k n log n) instead of O(k n^2).
func (s sums) layers(k int, r *Scratch) []layer {
	n := len(s.values) - 1
	out := make([]layer, k)
	// The layers share two reused buffers, with n+1 elements per layer. Elements are written before they
	// are read.
	r.best = slices.Grow(r.best[:0], k*(n+1))
	r.from = slices.Grow(r.from[:0], k*(n+1))
	best, from := r.best[:k*(n+1)], r.from[:k*(n+1)]
	for g := range out {
		out[g] = layer{best: best[g*(n+1):][:n+1], from: from[g*(n+1):][:n+1]}
		if g == 0 {
			for j := 1; j <= n; j++ {
				out[0].best[j] = s.cost(0, j)
			}
			continue
		}
		s.fill(out[g-1].best, out[g], g, g+1, n, g, n-1)
	}
	return out
}

// fill computes to.best[j] and to.from[j] for every j in [low, high], given that the last group begins in
// [first, last]. before holds the lowest costs with one group fewer. Each of the g earlier groups has at
// least one value.
func (s sums) fill(before []float64, to layer, g, low, high, first, last int) {
	if low > high {
		return
	}
	j := (low + high) / 2
	best, bestStart := math.Inf(1), first
	values, squares := s.values[:j+1], s.squares[:j+1]
	for i := max(first, g); i <= min(last, j-1); i++ {
		sum := values[j] - values[i] // s.cost(i, j), without looking up j each time
		if c := before[i] + max(0, squares[j]-squares[i]-sum*sum/float64(j-i)); c < best {
			best, bestStart = c, i
		}
	}
	to.best[j], to.from[j] = best, int32(bestStart) //nolint:gosec // below the number of values
	s.fill(before, to, g, low, j-1, first, bestStart)
	s.fill(before, to, g, j+1, high, bestStart, last)
}

// ends backtracks through the layers and returns the end of each of k groups, nearest first.
func ends(layers []layer, k, n int) []int {
	out := make([]int, k)
	for g := k - 1; g >= 0; g-- {
		out[g] = n
		n = int(layers[g].from[n])
	}
	return out
}

// partition splits sorted log latencies into groups and returns the end of each, nearest first. It
// takes the cheapest partition for each number of groups, and chooses the one with the lowest
// criterion. Ties go to fewer groups.
func (r *Scratch) partition(sorted []float64, floor float64) []int {
	n := len(sorted)
	if n == 0 {
		return nil
	}
	s := newSums(sorted)
	layers := s.layers(min(n, MaxGroups), r)
	var best []int
	lowestScore := math.Inf(1)
	for k := 1; k <= len(layers); k++ {
		groupEnds := ends(layers, k, n)
		if score := criterion(sizes(groupEnds), layers[k-1].best[n], floor); score < lowestScore {
			best, lowestScore = groupEnds, score
		}
	}
	return best
}

// sizes returns the size of each group, given where each ends.
func sizes(ends []int) []int {
	out := make([]int, len(ends))
	before := 0
	for i, end := range ends {
		out[i] = end - before
		before = end
	}
	return out
}

// criterion returns the Bayesian information criterion of a partition with the given group sizes
// and cost. Lower is better. The model is normal distributions with a common standard deviation of
// at least floor:
//
//	n ln v + cost / v + 2 sum(size ln(n / size)) + 3 k ln n, where v = max(min(cost / n, ceiling^2), floor^2)
//
// The third term is the cost of encoding each peer's group. Without that term, every cluster would
// be split. The last term charges three parameters per group, as if each also had its own deviation.
// With a lower penalty, a site with few peers is split more often (see draws_test.go).
func criterion(sizes []int, cost, floor float64) float64 {
	return criterionAt(sizes, cost, variance(cost, sum(sizes), floor))
}

// variance returns the variance assumed for every group in a partition of n values.
func variance(cost float64, n int, floor float64) float64 {
	return max(min(cost/float64(n), ceiling*ceiling), floor*floor)
}

// criterionAt is like criterion, with a given variance.
func criterionAt(sizes []int, cost, v float64) float64 {
	n := float64(sum(sizes))
	c := n*math.Log(v) + cost/v + 3*float64(len(sizes))*math.Log(n)
	for _, size := range sizes {
		if size > 0 {
			c += 2 * float64(size) * math.Log(n/float64(size))
		}
	}
	return c
}

func sum(sizes []int) (total int) {
	for _, size := range sizes {
		total += size
	}
	return total
}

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
