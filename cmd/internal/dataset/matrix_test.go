package dataset

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// encode returns the bytes of a fixed-size value or slice in the given byte order.
func encode(order binary.ByteOrder, values any) string {
	b, err := binary.Append(nil, order, values)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// npyFile returns a NumPy .npy file with the given header fields and raw values.
func npyFile(version byte, dtype, fortran, shape, values string) string {
	if dtype[0] != '[' {
		dtype = "'" + dtype + "'"
	}
	header := fmt.Sprintf("{'descr': %s, 'fortran_order': %s, 'shape': %s, }   \n", dtype, fortran, shape)
	length := encode(binary.LittleEndian, uint32(len(header)))
	if version == 1 {
		length = length[:2]
	}
	return npyMagic + string([]byte{version, 0}) + length + header + values
}

// fvecsFile returns an .fvecs file with the given rows.
func fvecsFile(rows ...[]float32) (file string) {
	for _, row := range rows {
		file += encode(binary.LittleEndian, int32(len(row))) + encode(binary.LittleEndian, row)
	}
	return file
}

// expectSamples checks the result of reading text both as a file and as a stream.
func expectSamples(t *testing.T, name, text string, o Options, want [][]float32) {
	t.Helper()
	for _, read := range []func(string, Options) ([][]float32, Report, error){read, readStream} {
		if got, r, err := read(text, o); err != nil || r.Bad > 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %+v, %v; want %v", name, got, r, err, want)
		}
	}
}

// Every supported dtype is decoded in both byte orders and all three versions of the format.
func TestNpyTypes(t *testing.T) {
	signed, unsigned := [][]float32{{1, -2}, {0, 100}}, [][]float32{{1, 2}, {0, 200}}
	for dtype, values := range map[string]any{
		"f2": []uint16{0x3c00, 0xc000, 0, 0x5640}, "f4": []float32{1, -2, 0, 100}, "f8": []float64{1, -2, 0, 100},
		"i1": []int8{1, -2, 0, 100}, "i2": []int16{1, -2, 0, 100}, "i4": []int32{1, -2, 0, 100}, "i8": []int64{1, -2, 0, 100},
		"u1": []uint8{1, 2, 0, 200}, "u2": []uint16{1, 2, 0, 200}, "u4": []uint32{1, 2, 0, 200}, "u8": []uint64{1, 2, 0, 200},
	} {
		want := signed
		if dtype[0] == 'u' {
			want = unsigned
		}
		for mark, order := range map[string]binary.ByteOrder{"<": binary.LittleEndian, ">": binary.BigEndian} {
			if dtype[1] == '1' { // single bytes have no order
				mark = "|"
			}
			for version := byte(1); version <= 3; version++ {
				expectSamples(t, mark+dtype, npyFile(version, mark+dtype, "False", "(2, 2)", encode(order, values)), Options{}, want)
			}
		}
	}
}

// The cases are the smallest and largest subnormal numbers, the smallest normal one, about a third, the largest finite
// number, negative infinity and NaN.
func TestFloat16(t *testing.T) {
	for bits, want := range map[uint16]float64{
		0x0001: 0x1p-24, 0x03ff: 0x3ffp-24, 0x0400: 0x1p-14, 0x3555: 0.333251953125, 0x7bff: 65504, 0xfc00: math.Inf(-1),
	} {
		if got := float16(bits); got != want {
			t.Errorf("float16(%#04x) = %v, want %v", bits, got, want)
		}
	}
	if got := float16(0x7e00); !math.IsNaN(got) {
		t.Errorf("float16(0x7e00) = %v, want NaN", got)
	}
}

// The values of .npy and .fvecs files become the right samples, whatever the shape, storage order and selected columns.
func TestBinaryLayouts(t *testing.T) {
	six := encode(binary.LittleEndian, []float32{1, 2, 3, 4, 5, 6})
	rows := [][]float32{{1, 2, 3}, {4, 5, 6}}
	expectSamples(t, "1-D", npyFile(1, "<f4", "False", "(6,)", six), Options{}, [][]float32{{1, 2, 3, 4, 5, 6}})
	expectSamples(t, "Python 2", npyFile(1, "<f4", "False", "(2L, 3L)", six), Options{}, rows)
	expectSamples(t, "Fortran", npyFile(1, "<f4", "True", "(2, 3)", six), Options{}, [][]float32{{1, 3, 5}, {2, 4, 6}})
	expectSamples(t, "columns", npyFile(1, "<f4", "False", "(2, 3)", six), Options{Columns: "3,1"}, [][]float32{{3, 1}, {6, 4}})
	expectSamples(t, "fvecs", fvecsFile(rows...), Options{}, rows)
	expectSamples(t, "one vector", fvecsFile(rows[0]), Options{}, rows[:1])
	for _, d := range []int{640, 4096} { // 640 starts with the same bytes as a pickle
		wide := [][]float32{make([]float32, d), make([]float32, d)}
		wide[1][d-1] = 0.5
		expectSamples(t, fmt.Sprint("dimension ", d), fvecsFile(wide...), Options{}, wide)
	}
}

// A large Fortran-order array is read from a file in several blocks, and is refused from a pipe.
func TestLargeFortranArray(t *testing.T) {
	testenv.Long(t)
	const rows, width = 8200, 4096
	value := func(r, c int) byte { return byte((7*r + c) % 251) }
	values := make([]byte, rows*width)
	for i := range values {
		// Fortran order stores one whole column after another.
		values[i] = value(i%rows, i/rows)
	}
	file := npyFile(1, "|u1", "True", fmt.Sprintf("(%d, %d)", rows, width), string(values))
	got, _, err := read(file, Options{Columns: "1,2,4096"})
	if err != nil || len(got) != rows {
		t.Fatalf("got %d rows, %v; want %d", len(got), err, rows)
	}
	for r, sample := range got {
		if want := []float32{float32(value(r, 0)), float32(value(r, 1)), float32(value(r, width-1))}; !reflect.DeepEqual(sample, want) {
			t.Fatalf("row %d is %v, want %v", r, sample, want)
		}
	}
	if _, _, err := readStream(file, Options{}); err == nil || !strings.Contains(err.Error(), "cannot be read from a pipe") {
		t.Errorf("reading from a pipe: got %v, want a refusal", err)
	}
}

// Samples are delivered before the input ends, however many rows the header declares.
func TestBinaryInputIsStreamed(t *testing.T) {
	enough := errors.New("enough")
	for _, start := range []string{
		npyFile(1, "<f4", "False", "(1000000000000, 2)", strings.Repeat("\x00", 1<<17)),
		strings.Repeat(fvecsFile([]float32{1, 2}), 1<<14),
	} {
		in := io.MultiReader(strings.NewReader(start), iotest.ErrReader(errors.New("read too far")))
		if _, err := Read(in, Options{}, func([]float32) error { return enough }); !errors.Is(err, enough) {
			t.Errorf("%.10q: got %v, want the callback's error", start, err)
		}
	}
}

// Every proper prefix of a binary file is refused, both as a named file and as a stream, unless it is a valid file
// itself.
func TestBinaryInputCutAnywhereIsRefused(t *testing.T) {
	six := encode(binary.LittleEndian, []float32{1, 2, 3, 4, 5, 6})
	for name, file := range map[string]string{
		"c.npy":       npyFile(1, "<f4", "False", "(2, 3)", six),
		"fortran.npy": npyFile(2, "<f4", "True", "(2, 3)", six),
		"a.fvecs":     fvecsFile([]float32{1, 2, 3}, []float32{4, 5, 6}),
	} {
		for n := range len(file) {
			if name == "a.fvecs" && n == len(file)/2 {
				continue // a complete file of one vector
			}
			_, _, fromFile := read(file[:n], Options{Name: name})
			_, _, fromStream := readStream(file[:n], Options{})
			for _, err := range []error{fromFile, fromStream} {
				if _, ok := errors.AsType[*Refusal](err); !ok {
					t.Errorf("%s cut at %d: got %v, want a Refusal", name, n, err)
				}
			}
		}
	}
}

// An unsupported, malformed or mismatched binary input is refused, and the reason contains want.
func TestBinaryRefusals(t *testing.T) {
	two := encode(binary.LittleEndian, []float32{1, 2})
	pair := []float32{1, 2}
	for _, c := range []struct {
		text    string
		options Options
		want    string
	}{
		{text: npyFile(1, "|O", "False", "(2,)", "\x80\x04"), want: "pickled objects"},
		{text: npyFile(1, "[('a', '<f4'), ('b', '<f4')]", "False", "(1,)", two), want: "structured"},
		{text: npyFile(1, "<c8", "False", "(1,)", two), want: `dtype "<c8"`},
		{text: npyFile(1, "<U2", "False", "(1,)", two), want: `dtype "<U2"`},
		{text: npyFile(4, "<f4", "False", "(2,)", two), want: "version 4.0"},
		{text: npyFile(1, "<f4", "False", "(1, 1, 2)", two), want: "3 axes"},
		{text: npyFile(1, "<f4", "False", "()", two), want: "0 axes"},
		{text: npyFile(1, "<f4", "False", "(0, 2)", ""), want: "the array is empty"},
		{text: npyFile(1, "<f4", "False", "(5000,)", two), want: "5000 values exceed the limit"},
		{text: npyFile(1, "<f4", "False", "(-1, 2)", two), want: "header is invalid"},
		{text: npyFile(1, "<f8", "True", "(9223372036854775807, 4096)", two), want: "header is invalid"},
		{text: npyMagic + "\x02\x00\xff\xff\xff\xff", want: "header is invalid"},
		{text: npyFile(1, "<f4", "False", "(3, 2)", two), want: "declares 3 rows, but it has 1"},
		{text: strings.Repeat(npyFile(1, "<f4", "False", "(2,)", two), 2), want: "continues after the array"},
		{text: npyFile(1, "<f4", "True", "(2, 2)", two+two+"x"), want: "continues after the array"},
		{text: fvecsFile(pair), options: Options{Dimension: 3}, want: "existing samples have dimension 3"},
		{text: fvecsFile(pair), options: Options{Header: true}, want: "no separator or header"},
		{text: fvecsFile(pair, pair, []float32{1}), want: "row 3 has dimension 1"},
		{text: fvecsFile(pair, []float32{1}), options: Options{Name: "a.fvecs"}, want: "row 2 has dimension 1"},
		{text: fvecsFile(make([]float32, 5000)), options: Options{Name: "a.fvecs"}, want: "5000 values exceed the limit"},
		{text: encode(binary.LittleEndian, []int32{2, 17, 4, 2, 9, 0}), want: ".ivecs"},
		{text: "\x04\x00\x00\x00abcd", options: Options{Name: "a.bvecs"}, want: ".bvecs"},
	} {
		_, _, err := read(c.text, c.options)
		if refusal, ok := errors.AsType[*Refusal](err); !ok || !strings.Contains(refusal.Why, c.want) {
			t.Errorf("%.80q: got %v, want %q", c.text, err, c.want)
		}
	}
}

// In an array of three rows, the second holds NaN and the third a value beyond float32. Only the first becomes a
// sample, and each error names its row and column.
func TestBinaryErrorsNameTheRow(t *testing.T) {
	values := encode(binary.LittleEndian, []float64{1, 2, 3, math.NaN(), 1e300, 4})
	got, r, err := read(npyFile(1, "<f8", "False", "(3, 2)", values), Options{})
	const want = "[row 2, column 2: NaN is not finite row 3, column 1: 1e+300 is too large for a float32]"
	if err != nil || len(got) != 1 || fmt.Sprint(r.Faults) != want {
		t.Errorf("got %v, %v, %v; want one sample and %s", got, r.Faults, err, want)
	}
}
