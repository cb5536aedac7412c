package records

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// A SerialRun is the serial numbers from From up to, but not including, To.
type SerialRun struct{ From, To uint64 }

// A SerialSet is a set of serial numbers. Its runs are sorted, are not empty and do not touch each other.
type SerialSet []SerialRun

// SerialSetOf returns the set of the given numbers. It sorts its argument.
func SerialSetOf(serials []uint64) (s SerialSet) {
	slices.Sort(serials)
	for _, n := range serials {
		s = s.extend(SerialRun{n, n + 1})
	}
	return s
}

// With returns the union of s and r, which must not start before the last run of s does.
func (s SerialSet) With(r SerialRun) SerialSet { return slices.Clone(s).extend(r) }

// extend is like With, but modifies s.
func (s SerialSet) extend(r SerialRun) SerialSet {
	last := len(s) - 1
	switch {
	case r.From >= r.To: // r is empty
	case last >= 0 && r.From <= s[last].To:
		s[last].To = max(s[last].To, r.To)
	default:
		s = append(s, r)
	}
	return s
}

// Has reports whether the set contains a number.
func (s SerialSet) Has(serial uint64) bool {
	i, found := slices.BinarySearchFunc(s, serial, func(r SerialRun, n uint64) int { return cmp.Compare(r.From, n) })
	inPreviousRun := i > 0 && serial < s[i-1].To
	return found || inPreviousRun
}

// Minus returns the numbers of s that are not in other.
func (s SerialSet) Minus(other SerialSet) (rest SerialSet) {
	for _, r := range s {
		for ; len(other) > 0 && other[0].From < r.To; other = other[1:] {
			rest = rest.extend(SerialRun{r.From, other[0].From})
			r.From = max(r.From, other[0].To)
			if other[0].To > r.To {
				break // it may also cover part of the next run
			}
		}
		rest = rest.extend(r)
	}
	return rest
}

// Union returns the numbers that are in s or in other.
func (s SerialSet) Union(other SerialSet) SerialSet {
	// The union is the complement of what is in neither set.
	all := SerialSet{{0, math.MaxUint64}}
	return all.Minus(all.Minus(s).Minus(other))
}

// Shrink returns s if its encoding fits in limit bytes. Otherwise it omits the shortest runs until a
// quarter of the limit is free.
func (s SerialSet) Shrink(limit int) SerialSet {
	if len(s.Encode()) <= limit {
		return s
	}
	longest := slices.Clone(s)
	slices.SortStableFunc(longest, func(a, b SerialRun) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
	for len(s.Encode()) > limit*3/4 {
		longest = longest[:len(longest)*9/10]
		s = slices.SortedFunc(slices.Values(longest), func(a, b SerialRun) int { return cmp.Compare(a.From, b.From) })
	}
	return s
}

// Encode returns the lengths of the gaps and runs, alternating, in the Elias gamma code. The first
// gap starts at -1, so that no length is 0.
func (s SerialSet) Encode() (b []byte) {
	bitsUsed := 0
	write := func(n uint64) {
		width := bits.Len64(n)
		// The code of n is width-1 zeros, followed by the width bits of n.
		for i := 2*width - 2; i >= 0; i-- {
			if bitsUsed%8 == 0 {
				b = append(b, 0)
			}
			b[bitsUsed/8] |= byte(n>>i&1) << (7 - bitsUsed%8)
			bitsUsed++
		}
	}
	end := ^uint64(0)
	for _, r := range s {
		write(r.From - end)
		write(r.To - r.From)
		end = r.To
	}
	return b
}

var errSet = errors.New("malformed set of serial numbers")

// ParseSerialSet parses a set that is not part of a manifest.
func ParseSerialSet(b []byte) (SerialSet, error) {
	if len(b) > MaxSerialSet {
		return nil, errSet
	}
	return decodeSet(b, math.MaxInt64)
}

// decodeSet parses the result of Encode. All numbers must be below limit.
func decodeSet(b []byte, limit uint64) (s SerialSet, err error) {
	var (
		n            uint64 // the length that is being read
		zeros, width int    // leading zeros of its code, and bits read after them
		from         uint64
		inRun        bool
	)
	at := ^uint64(0) // the first gap starts at -1
	for i := range 8 * len(b) {
		bit := uint64(b[i/8] >> (7 - i%8) & 1)
		if width == 0 && bit == 0 {
			zeros++
			continue
		}

		n = n<<1 | bit
		width++
		if width <= zeros {
			continue
		}

		at += n
		if zeros > 62 || at > limit {
			return nil, errSet
		}
		if inRun {
			s = append(s, SerialRun{from, at})
		}

		from = at
		inRun = !inRun // gaps and runs alternate
		n = 0
		zeros, width = 0, 0
	}

	// The input must end after a whole run, with less than a byte of padding.
	if inRun || width > 0 || zeros > 7 {
		return nil, errSet
	}
	return s, nil
}
