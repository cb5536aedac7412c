package dataset

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"math"

	"github.com/g2g-net/g2g/node/store"
)

// An .fvecs file is a sequence of vectors. Each is a little-endian int32 dimension followed by that
// many float32 values. The format has no magic number.

// fvecsPeek is enough to see the dimension of the second vector.
const fvecsPeek = 8 + 4*store.MaxDimension

var errIntegerVecs = &Refusal{".ivecs and .bvecs files are not supported", "convert the vectors to .fvecs or .npy"}

// isFvecs reports whether head starts with a whole vector, and any next one has the same dimension.
// Text does not match, because a valid dimension contains two consecutive zero bytes.
func isFvecs(head []byte) bool {
	if len(head) < 4 {
		return false
	}
	dimension := binary.LittleEndian.Uint32(head)
	if dimension == 0 || dimension > store.MaxDimension {
		return false
	}
	end := 4 + 4*int(dimension)
	if len(head) == end {
		return true
	}
	return len(head) >= end+4 && binary.LittleEndian.Uint32(head[end:]) == dimension
}

// holdsIntegers reports whether the values are all zero or subnormal as float32, and not all zero. That
// is how the integers of an .ivecs file appear.
func holdsIntegers(values []byte) bool {
	var bits uint32
	for ; len(values) >= 4; values = values[4:] {
		bits |= binary.LittleEndian.Uint32(values)
	}
	return bits != 0 && bits < 1<<23 // no value has a sign or exponent bit
}

// openFvecs validates the first vector in head, and returns a matrix that reads the vectors from in.
// The head argument holds at least the first four bytes of in, which have not been consumed.
func openFvecs(in *bufio.Reader, head []byte) (matrix, error) {
	dimension := binary.LittleEndian.Uint32(head)
	switch {
	case dimension == 0:
		return matrix{}, &Refusal{"the first vector has dimension 0", "check that this is an .fvecs file"}
	case dimension > store.MaxDimension:
		return matrix{}, tooWide(int64(dimension), "check that this is an .fvecs file")
	case holdsIntegers(head[4:min(len(head), 4+4*int(dimension))]):
		return matrix{}, errIntegerVecs
	}

	buf := make([]byte, 4+4*dimension)
	rowNumber := 0
	next := func(row []float64) error {
		rowNumber++
		got, err := io.ReadFull(in, buf)
		switch found := binary.LittleEndian.Uint32(buf); {
		case err == io.EOF:
			return io.EOF
		case got >= 4 && found != dimension:
			why := fmt.Sprintf("row %d has dimension %d, but earlier rows have dimension %d", rowNumber, found, dimension)
			return &Refusal{why, "check that this is an .fvecs file whose vectors all have the same dimension"}
		case err != nil:
			return truncated(err, "row %d has %d of %d bytes", rowNumber, got, len(buf))
		}

		for i := range row {
			row[i] = float64(math.Float32frombits(binary.LittleEndian.Uint32(buf[4+4*i:])))
		}
		return nil
	}

	return matrix{format: FormatFvecs, width: int(dimension), next: next}, nil
}
