package latency

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// brute returns the lowest cost of any partition of the sorted values into k groups.
func brute(x []float64, k int) float64 {
	if k == 1 {
		return spread(x)
	}
	best := math.Inf(1)
	for i := k - 1; i < len(x); i++ {
		best = min(best, brute(x[:i], k-1)+spread(x[i:]))
	}
	return best
}

// spread returns the sum of squared RTTs to the mean, computed directly.
func spread(x []float64) (cost float64) {
	mean := 0.0
	for _, v := range x {
		mean += v / float64(len(x))
	}
	for _, v := range x {
		cost += (v - mean) * (v - mean)
	}
	return cost
}

// costOf returns the cost of the partition of x whose groups end at the given indexes.
func costOf(x []float64, ends []int) (cost float64) {
	from := 0
	for _, end := range ends {
		cost += spread(x[from:end])
		from = end
	}
	return cost
}

// draw returns sorted random values with ties, clusters and evenly spread ranges.
func draw(r *rand.Rand, n int) []float64 {
	x := make([]float64, n)
	for i := range x {
		switch r.IntN(3) {
		case 0:
			x[i] = float64(r.IntN(3))
		case 1:
			x[i] = 3*float64(r.IntN(4)) + 0.1*r.NormFloat64()
		default:
			x[i] = 10*r.Float64() - 3
		}
	}
	slices.Sort(x)
	return x
}

// For up to ten values, the dynamic program finds the cheapest partition into each number of groups, and partition picks the
// number with the lowest criterion.
func TestPartitionEqualsBruteForce(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for round := range 3000 {
		n := 1 + round%10
		x := draw(r, n)
		floor := Floor + r.Float64()*(MaxFloor-Floor)
		layers := newSums(x).layers(min(n, MaxGroups), new(Scratch))
		lowestScore, wantGroups := math.Inf(1), 0.0
		for k := 1; k <= len(layers); k++ {
			groupEnds := ends(layers, k, n)
			wantCost := brute(x, k)
			if len(groupEnds) != k || !slices.IsSorted(groupEnds) || groupEnds[k-1] != n || slices.Min(sizes(groupEnds)) < 1 {
				t.Fatalf("%v in %d groups: %v is not a partition", x, k, groupEnds)
			}
			if got := costOf(x, groupEnds); math.Abs(got-wantCost) > 1e-9 || math.Abs(layers[k-1].best[n]-wantCost) > 1e-9 {
				t.Fatalf("%v in %d groups: %v costs %g and is reported to cost %g, want %g",
					x, k, groupEnds, got, layers[k-1].best[n], wantCost)
			}
			if c := criterion(sizes(groupEnds), wantCost, floor); c < lowestScore-1e-9 {
				lowestScore, wantGroups = c, float64(k)
			}
		}
		if got := new(Scratch).partition(x, floor); float64(len(got)) != wantGroups {
			t.Fatalf("%v: got %d groups, want the %g that minimize the criterion", x, len(got), wantGroups)
		}
	}
}

// For an input too large for brute force, the result matches the simple quadratic dynamic program.
func TestPartitionOfMany(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	x := draw(r, 400)
	layers := newSums(x).layers(MaxGroups, new(Scratch))
	// previous[j] and current[j] are the lowest costs of the first j values in k and in k+1 groups.
	previous := make([]float64, len(x)+1)
	for i := range x {
		previous[i+1] = spread(x[:i+1])
	}
	for k := 1; k < MaxGroups; k++ { // n^2 steps per group
		current := make([]float64, len(x)+1)
		for j := range current {
			current[j] = math.Inf(1)
			for i := k; i < j; i++ {
				current[j] = min(current[j], previous[i]+spread(x[i:j]))
			}
		}
		previous = current
		if got := layers[k].best[len(x)]; math.Abs(got-current[len(x)]) > 1e-6 {
			t.Errorf("%d groups cost %g, want %g", k+1, got, current[len(x)])
		}
		if got := costOf(x, ends(layers, k+1, len(x))); math.Abs(got-current[len(x)]) > 1e-6 {
			t.Errorf("%d groups: the returned partition costs %g, want %g", k+1, got, current[len(x)])
		}
	}
}
