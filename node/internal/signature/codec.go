package signature

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// A Statement is a data signature as its owner publishes it.
//
// Statements are ordered by incarnation and then by version, both of which are at least 1. The
// version increases if and only if the content changes.
type Statement struct {
	Incarnation uint64
	Version     uint64
	Signature
}

// Newer reports whether s supersedes another statement from the same owner.
func (s Statement) Newer(other Statement) bool {
	return cmp.Or(cmp.Compare(s.Incarnation, other.Incarnation), cmp.Compare(s.Version, other.Version)) > 0
}

const (
	codecVersion = 1
	headSize     = 1 + 8 + 8 + 8 + 2 + 2 + 1
	numberSize   = 4

	// MaxStatement is the maximum size of an encoded statement, in bytes.
	MaxStatement = headSize + numberSize*(MaxMean+MaxBins)
	// MaxShortStatement is the maximum size of one in the short form.
	MaxShortStatement = headSize + numberSize*(ShortMean+MaxBins)
)

// AppendBinary appends the statement's encoding to b: u8 1, u64 incarnation, u64 version, u64
// count, u16 dimension, u16 coordinates, u8 bins, and then both lists as float32, all big-endian.
func (s Statement) AppendBinary(b []byte) []byte {
	b = append(b, codecVersion)
	b = binary.BigEndian.AppendUint64(b, s.Incarnation)
	b = binary.BigEndian.AppendUint64(b, s.Version)
	b = binary.BigEndian.AppendUint64(b, s.Count)
	b = binary.BigEndian.AppendUint16(b, uint16(s.Dimension)) //nolint:gosec // at most MaxDimension
	b = binary.BigEndian.AppendUint16(b, uint16(len(s.Mean))) //nolint:gosec // at most MaxMean
	b = append(b, uint8(len(s.Histogram)))                    //nolint:gosec // at most MaxBins
	return appendNumbers(appendNumbers(b, s.Mean), s.Histogram)
}

// Parse reads a statement in its full form.
func Parse(b []byte) (Statement, error) { return parse(b, MaxMean) }

// ParseShort reads a statement in its short form.
func ParseShort(b []byte) (Statement, error) { return parse(b, ShortMean) }

// parse decodes a statement, in the layout of [Statement.AppendBinary]. Its mean must be in the short
// form if the dimension exceeds maxFull. The encoding is canonical: the result encodes to the same bytes.
func parse(b []byte, maxFull int) (Statement, error) {
	if len(b) < headSize {
		return Statement{}, errors.New("truncated input")
	}
	if b[0] != codecVersion {
		return Statement{}, fmt.Errorf("unsupported version %d, expected %d", b[0], codecVersion)
	}

	s := Statement{Incarnation: binary.BigEndian.Uint64(b[1:]), Version: binary.BigEndian.Uint64(b[9:])}
	s.Count = binary.BigEndian.Uint64(b[17:])
	s.Dimension = int(binary.BigEndian.Uint16(b[25:]))
	coordinates, bins := int(binary.BigEndian.Uint16(b[27:])), int(b[29])
	b = b[headSize:]

	if len(b) != numberSize*(coordinates+bins) {
		return Statement{}, fmt.Errorf("got %d bytes of values, expected %d", len(b), numberSize*(coordinates+bins))
	}
	if s.Incarnation == 0 || s.Version == 0 {
		return Statement{}, errors.New("incarnation and version must be at least 1")
	}
	if coordinates > MaxMean || bins > MaxBins { // before anything is allocated
		return Statement{}, fmt.Errorf("%d coordinates and %d bins exceed the limits of %d and %d", coordinates, bins, MaxMean, MaxBins)
	}

	s.Mean, s.Histogram = numbers(b[:numberSize*coordinates]), numbers(b[numberSize*coordinates:])
	wantCoordinates := s.Dimension
	if wantCoordinates > maxFull {
		wantCoordinates = ShortMean
	}
	if err := s.check(wantCoordinates); err != nil {
		return Statement{}, err
	}
	return s, nil
}

// appendNumbers appends the values of list to b, big-endian.
func appendNumbers[T float32 | float64 | uint64](b []byte, list []T) []byte {
	b, _ = binary.Append(b, binary.BigEndian, list) // fails only for a type without a fixed size
	return b
}

// numbers decodes big-endian float32 values. The length of b must be a multiple of numberSize.
func numbers(b []byte) (list []float32) {
	for ; len(b) > 0; b = b[numberSize:] {
		list = append(list, math.Float32frombits(binary.BigEndian.Uint32(b)))
	}
	return list
}

const sumVersion = 1

// AppendBinary appends the sum's encoding to b: u8 1, u64 count, u16 dimension, the totals as
// float64, and the bins as u64, all big-endian.
func (s Sum) AppendBinary(b []byte) []byte {
	b = append(b, sumVersion)
	b = binary.BigEndian.AppendUint64(b, s.count)
	b = binary.BigEndian.AppendUint16(b, uint16(len(s.total))) //nolint:gosec // at most MaxDimension
	return appendNumbers(appendNumbers(b, s.total), s.bins[:])
}

// ParseSum decodes the output of [Sum.AppendBinary].
func ParseSum(b []byte) (Sum, error) {
	const head = 1 + 8 + 2
	if len(b) < head || b[0] != sumVersion {
		return Sum{}, errors.New("invalid running sum header")
	}

	s := Sum{count: binary.BigEndian.Uint64(b[1:])}
	dimension := int(binary.BigEndian.Uint16(b[9:]))
	b = b[head:]
	switch {
	case dimension > MaxDimension || (s.count == 0) != (dimension == 0):
		return Sum{}, fmt.Errorf("invalid running sum: %d samples, %d dimensions", s.count, dimension)
	case len(b) != 8*(dimension+Bins):
		return Sum{}, fmt.Errorf("got %d bytes of values, expected %d", len(b), 8*(dimension+Bins))
	}

	for ; dimension > 0; dimension-- {
		x := math.Float64frombits(binary.BigEndian.Uint64(b))
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return Sum{}, fmt.Errorf("invalid total %v", x)
		}
		s.total = append(s.total, x)
		b = b[8:]
	}

	for i := range s.bins {
		s.bins[i] = binary.BigEndian.Uint64(b)
		b = b[8:]
	}
	return s, nil
}
