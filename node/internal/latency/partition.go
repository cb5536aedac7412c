package latency

import (
	"math"
	"slices"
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
