package signature

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// Bins is the number of histogram bins in a Sum. Each sign has half of them: one for magnitudes
// below 2^-8, one for 2^7 and above, and half an octave each in between. The bins are fixed, so any
// two sums can be merged.
const Bins = 64

// bin returns the index of the bin for x. Zero counts as positive. The boundaries between the bins
// of one sign are 2^-8, 2^-7.5, and so on up to 2^7, and k counts those that x has reached.
//
// It has no branch on the sign or the fraction, which the processor would mispredict for half of all values.
func bin(x float32) int {
	const sqrt2Fraction = 0x3504f3 // of the largest float32 below the square root of 2
	bits := math.Float32bits(x)
	exponent := int(bits>>23&0xff) - 127 // IEEE 754: 8 bits with a bias of 127
	fraction := bits & (1<<23 - 1)
	// Each octave from 2^-8 on has two boundaries: its start, and the square root of 2 times that.
	k := 2*(exponent+8) + 1 + oneIf(fraction > sqrt2Fraction)
	k = min(max(k, 0), Bins/2-1)
	// A negative value has the mirror image of that bin, which is Bins/2 - 1 - k.
	return Bins/2 + k - oneIf(x < 0)*(2*k+1)
}

// oneIf compiles to an instruction that does not branch.
func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// A Sum accumulates samples and other sums, in any order, to produce a signature. The zero value is
// empty.
//
//   - total has one element per dimension, and is empty if there are no samples.
//   - count and bins are exact. total has rounding errors that depend on the order of additions.
type Sum struct {
	count uint64
	total []float64
	bins  [Bins]uint64
}

// CheckSample validates a sample for a data set of the given dimension. A dimension of 0 allows
// any.
func CheckSample(sample []float32, dimension int) error {
	switch n := len(sample); {
	case n == 0:
		return errors.New("sample has no values")
	case n > MaxDimension:
		return fmt.Errorf("%d values exceed the limit of %d", n, MaxDimension)
	case dimension != 0 && n != dimension:
		return fmt.Errorf("sample has dimension %d, but the other samples have dimension %d", n, dimension)
	}
	for i, x := range sample {
		if !finite(x) {
			return fmt.Errorf("value %d is %v: it must be finite", i+1, x)
		}
	}
	return nil
}

// Add adds a sample. If CheckSample rejects it, s is unchanged.
func (s *Sum) Add(sample []float32) error {
	if err := CheckSample(sample, s.Dimension()); err != nil {
		return err
	}
	if s.total == nil {
		s.total = make([]float64, len(sample))
	}
	for i, x := range sample {
		s.total[i] += float64(x)
		s.bins[bin(x)]++
	}
	s.count++
	return nil
}

// Merge adds the samples of other. If the dimensions differ, it fails and s is unchanged.
func (s *Sum) Merge(other Sum) error {
	if other.count == 0 {
		return nil
	}
	if s.count != 0 && len(s.total) != len(other.total) {
		return fmt.Errorf("cannot merge a sum of dimension %d into a sum of dimension %d", len(other.total), len(s.total))
	}
	if s.total == nil {
		s.total = make([]float64, len(other.total))
	}
	for i, x := range other.total {
		s.total[i] += x
	}
	for i, n := range other.bins {
		s.bins[i] += n
	}
	s.count += other.count
	return nil
}

// Clone returns a deep copy.
func (s Sum) Clone() Sum {
	s.total = slices.Clone(s.total)
	return s
}

// Scaled returns a sum of count samples with the mean of s, and its histogram as far as whole numbers allow. It returns
// an empty sum if s is empty or count is 0.
func (s Sum) Scaled(count uint64) Sum {
	if s.count == 0 || count == 0 {
		return Sum{}
	}
	factor := float64(count) / float64(s.count)
	scaled := Sum{count: count, total: make([]float64, len(s.total))}
	for i, x := range s.total {
		scaled.total[i] = x * factor
	}

	// Rounding the running total keeps the sum of the bins equal to the number of values.
	var values, assigned uint64
	for i, n := range s.bins {
		values += n
		scaled.bins[i] = uint64(math.Round(float64(values)*factor)) - assigned
		assigned += scaled.bins[i]
	}
	return scaled
}

// Count returns the number of samples.
func (s Sum) Count() uint64 { return s.count }

// Dimension returns the dimension of the samples, or 0 if there are none.
func (s Sum) Dimension() int { return len(s.total) }

// SameSamples reports whether two sums may cover the same samples, because their exact parts match.
func (s Sum) SameSamples(other Sum) bool {
	return s.count == other.count && len(s.total) == len(other.total) && s.bins == other.bins
}

// Signature returns the data signature of the samples.
func (s Sum) Signature() Signature {
	if s.count == 0 {
		return Signature{}
	}
	sig := Signature{Dimension: len(s.total), Mean: make([]float32, len(s.total)), Histogram: make([]float32, Bins), Count: s.count}
	for i, x := range s.total {
		sig.Mean[i] = float32(x / float64(s.count))
	}
	for i, n := range s.bins {
		sig.Histogram[i] = float32(n)
	}
	return sig
}

// Remove subtracts a sample that was added earlier.
func (s *Sum) Remove(sample []float32) error {
	if err := CheckSample(sample, s.Dimension()); err != nil {
		return err
	}
	if s.count <= 1 {
		*s = Sum{}
		return nil
	}
	for i, x := range sample {
		s.total[i] -= float64(x)
		s.bins[bin(x)]--
	}
	s.count--
	return nil
}
