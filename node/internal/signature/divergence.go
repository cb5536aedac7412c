package signature

import "math"

// Divergence returns the divergence of two data signatures, from 0 to 1 (see docs/reference/data.md). It
// averages two metrics: r/(1+r), where r is the root mean square difference between the means in
// the data's unit, and the total variation distance between the histograms. It is therefore itself
// a metric, up to rounding.
//
// Signatures are not comparable if either has no samples, or if they differ in dimension, number of
// bins or form.
//
// There is no second, scale-free formula, because such a formula missed a third of the test pairs of tables that
// really differed. Hashes decide whether data is the same.
func Divergence(a, b Signature) (divergence float64, comparable bool) {
	sameShape := a.Dimension == b.Dimension && len(a.Mean) == len(b.Mean) && len(a.Histogram) == len(b.Histogram)
	if a.Count == 0 || b.Count == 0 || !sameShape {
		return 0, false
	}
	r := meanDifference(a, b)
	return (r/(1+r) + shareDifference(a.Histogram, b.Histogram)) / 2, true
}

// meanDifference returns the root mean square difference between the means. It divides by the full
// dimension also in the short form, whose projection roughly preserves the sum of squares.
func meanDifference(a, b Signature) float64 {
	sum := 0.0
	for i := range a.Mean {
		d := float64(a.Mean[i]) - float64(b.Mean[i])
		sum += d * d
	}
	return math.Sqrt(sum / float64(a.Dimension))
}

// shareDifference returns the total variation distance between two histograms.
func shareDifference(a, b []float32) float64 {
	totalA, totalB := total(a), total(b)
	sum := 0.0
	for i := range a {
		sum += math.Abs(float64(a[i])/totalA - float64(b[i])/totalB)
	}
	return min(1, sum/2)
}

func total(bins []float32) (sum float64) {
	for _, x := range bins {
		sum += float64(x)
	}
	return sum
}
