// Package signature computes, encodes and compares data signatures: compact summaries that let two
// nodes estimate how much their data differs. It must not perform I/O, and has nothing to do with
// cryptographic signatures, which belong in package pki.
package signature

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// Limits on a data signature, whether it is local or from a peer.
const (
	MaxDimension = 4096    // coordinates of a sample, and so of a mean
	MaxMean      = 1024    // coordinates of a mean that is sent in full; longer ones are sent only in short form
	MaxBins      = 128     // of a histogram
	MaxCount     = 1 << 53 // samples; the largest count that a JSON number represents exactly
	ShortMean    = 128     // coordinates of a mean in its short form
)

// A Signature holds the mean and the histogram of all of a node's data. It is immutable.
//
//   - If Count is 0, Mean and Histogram are empty.
//   - Otherwise, Mean has Dimension finite coordinates, or at most ShortMean in the short form.
//   - Histogram then has 1 to MaxBins bins, none negative and not all zero. Only their proportions
//     matter.
//
// Check verifies these invariants. Sum, Of, Short and Parse maintain them, and Divergence relies on
// them.
type Signature struct {
	Dimension int
	Mean      []float32
	Histogram []float32
	Count     uint64
}

// Of returns a validated signature for statistics that the caller computed, rounded to float32.
func Of(mean, histogram []float64, count uint64) (Signature, error) {
	s := Signature{Dimension: len(mean), Count: count}
	var err error
	if s.Mean, err = round("mean", mean, MaxDimension); err != nil {
		return Signature{}, err
	}
	if s.Histogram, err = round("histogram", histogram, MaxBins); err != nil {
		return Signature{}, err
	}
	if err := s.Check(); err != nil {
		return Signature{}, err
	}
	return s, nil
}

// round converts numbers to float32. It checks their count against limit before it allocates. name
// identifies the list in errors.
func round(name string, numbers []float64, limit int) ([]float32, error) {
	if len(numbers) > limit {
		return nil, fmt.Errorf("%s has %d values; the limit is %d", name, len(numbers), limit)
	}
	var out []float32
	for i, x := range numbers {
		if !finite(float32(x)) {
			return nil, fmt.Errorf("%s[%d] is %v: it must be finite and fit in a float32", name, i, x)
		}
		out = append(out, float32(x))
	}
	return out, nil
}

// Check returns an error for the first invariant that a full signature violates.
func (s Signature) Check() error { return s.check(s.Dimension) }

// check is Check for either form. coordinates is the required length of the mean.
func (s Signature) check(coordinates int) error {
	switch {
	case s.Dimension < 0 || s.Dimension > MaxDimension:
		return fmt.Errorf("%d dimensions exceed the limit of %d", s.Dimension, MaxDimension)
	case len(s.Histogram) > MaxBins:
		return fmt.Errorf("%d bins exceed the limit of %d", len(s.Histogram), MaxBins)
	case s.Count > MaxCount:
		return fmt.Errorf("sample count %d exceeds the limit of %d", s.Count, uint64(MaxCount))
	case s.Count == 0 && (s.Dimension > 0 || len(s.Mean) > 0 || len(s.Histogram) > 0):
		return errors.New("mean and histogram must be empty when the sample count is 0")
	case s.Count == 0:
		return nil
	case s.Dimension == 0:
		return errors.New("a mean is required when the sample count is not 0")
	case len(s.Mean) != coordinates:
		return fmt.Errorf("mean has %d coordinates, expected %d", len(s.Mean), coordinates)
	}
	if i := slices.IndexFunc(s.Mean, func(x float32) bool { return !finite(x) }); i >= 0 {
		return fmt.Errorf("mean[%d] is %v: it must be finite", i, s.Mean[i])
	}
	return checkHistogram(s.Histogram)
}

// checkHistogram returns an error if a bin is negative or not finite, or if all bins are zero.
func checkHistogram(bins []float32) error {
	for i, x := range bins {
		if !finite(x) || x < 0 {
			return fmt.Errorf("histogram[%d] is %v: it must be finite and not negative", i, x)
		}
	}
	if total(bins) == 0 {
		return errors.New("the histogram must have a nonzero bin when the sample count is not 0")
	}
	return nil
}

func finite(x float32) bool {
	const exponent = 0xff << 23 // all of these bits are set in NaN and the infinities
	return math.Float32bits(x)&exponent != exponent
}

// Equal reports whether two signatures have the same content and form.
func (s Signature) Equal(other Signature) bool {
	return s.Dimension == other.Dimension && s.Count == other.Count && slices.Equal(s.Mean, other.Mean) && slices.Equal(s.Histogram, other.Histogram)
}

// IsShort reports whether s is in the short form.
func (s Signature) IsShort() bool { return len(s.Mean) < s.Dimension }

// Short returns the form that is sent to every active peer, with the mean projected onto at most
// ShortMean coordinates. A hash of each coordinate's index selects its target and sign, identically
// on every node. The projection is linear and approximately preserves distances.
func (s Signature) Short() Signature {
	if s.Dimension <= ShortMean || s.IsShort() {
		return s
	}
	var projected [ShortMean]float64
	for i, x := range s.Mean {
		h := Mix(uint64(i))
		if h>>63 == 0 { // the top bit selects the sign
			projected[h%ShortMean] += float64(x)
		} else {
			projected[h%ShortMean] -= float64(x)
		}
	}
	short := s
	short.Mean = make([]float32, ShortMean)
	for i, x := range projected {
		short.Mean[i] = float32(max(-math.MaxFloat32, min(x, math.MaxFloat32)))
	}
	return short
}

// Mix is the finalizer of SplitMix64 (Steele, Lea and Flood, 2014).
func Mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
