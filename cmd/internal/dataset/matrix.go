package dataset

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/node/store"
)

// A matrix is a binary input whose rows all have the same width.
type matrix struct {
	format string
	width  int
	// next fills row with the next row. It returns io.EOF after the last one.
	next func(row []float64) error
}

// read passes the rows of m to yield, as Read does.
func (m matrix) read(o Options, yield func([]float32) error) (Report, error) {
	p := &reader{layout: layout{width: m.width}, yield: yield, skipsIncomplete: o.SkipIncomplete}
	p.Format, p.Dimension = m.format, o.Dimension
	if err := m.selectColumns(&p.layout, o); err != nil {
		return p.Report, err
	}
	p.Columns = p.used()

	row := make([]float64, m.width)
	firstValues := make([][]float64, m.width) // by column, for the warnings about IDs and timestamps
	for rowNumber := 1; ; rowNumber++ {
		if err := m.next(row); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return p.Report, err
		}

		if rowNumber <= sniffRecords {
			for c, x := range row {
				firstValues[c] = append(firstValues[c], x)
			}
		}

		if err := p.binaryRow(row, rowNumber); err != nil {
			return p.Report, err
		}
	}

	if o.Columns == "" {
		p.warnOfKeys(firstValues)
	}
	p.Warnings = p.warnings

	err := p.reportIncomplete()
	return p.Report, err
}

// binaryRow processes the row of a matrix with the given number. It returns only errors from yield.
func (p *reader) binaryRow(row []float64, number int) error {
	sample, bad := narrow(row, p.columns)
	if bad == nil {
		return p.accept(sample)
	}

	bad.Line = number
	bad.Binary = true
	if isIncompleteRow(row, p.columns) {
		p.acceptIncomplete(bad)
	} else {
		p.reject(bad)
	}
	return nil
}

// selectColumns sets l.columns from the options. It refuses the options that apply only to text, and a
// number of columns that differs from o.Dimension.
func (m matrix) selectColumns(l *layout, o Options) (err error) {
	if o.Separator != "" || o.Header || o.Quoting != "" || o.Decimal != "" {
		return &Refusal{fmt.Sprintf("a .%s file has no separator or header line", m.format), "remove --sep, --header, --quoting and --decimal"}
	}
	if l.columns, err = l.parseColumns(o.Columns); err != nil {
		return err
	}
	l.columns = l.orAll(l.columns)
	return l.checkDimension(o.Dimension)
}

// narrow converts the selected columns of a row to a sample.
func narrow(row []float64, columns []int) ([]float32, *Fault) {
	sample := make([]float32, len(columns))
	for i, c := range columns {
		x := row[c]
		sample[i] = float32(x)
		switch {
		case math.IsNaN(x) || math.IsInf(x, 0):
			return nil, &Fault{Column: strconv.Itoa(c + 1), Why: fmt.Sprintf("%v is not finite", x)}
		case math.IsInf(float64(sample[i]), 0):
			return nil, &Fault{Column: strconv.Itoa(c + 1), Why: fmt.Sprintf("%v is too large for a float32", x)}
		}
	}
	return sample, nil
}

func tooWide(n int64, hint string) error {
	return &Refusal{fmt.Sprintf("vectors of %d values exceed the limit of %d", n, store.MaxDimension), hint}
}

// truncated returns a refusal if err means that the input ended early, and otherwise the read error.
func truncated(err error, format string, args ...any) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return &Refusal{"the input is truncated: " + fmt.Sprintf(format, args...), "download or export the file again"}
	}
	return fmt.Errorf("read data: %w", err)
}

const (
	npyMagic     = "\x93NUMPY"
	maxNpyHeader = 64 << 10
	// maxTransposed bounds the bytes of a Fortran-order array that are in memory at once.
	maxTransposed = 32 << 20

	astypeHint = "save a plain numeric array: numpy.save(FILE, array.astype('float32'))"
)

// The header is a Python dictionary literal with exactly these three keys.
var (
	npyDescr = lazyRegexp(`['"]descr['"]\s*:\s*(\[|['"]([^'"]*)['"])`)
	npyOrder = lazyRegexp(`['"]fortran_order['"]\s*:\s*(True|False)`)
	npyShape = lazyRegexp(`['"]shape['"]\s*:\s*\(([^)]*)\)`)
	npyType  = lazyRegexp(`^([<>](f[248]|[iu][1248])|\|[iu]1)$`)

	errNpyHeader = &Refusal{"the .npy header is invalid", "save the array again with numpy.save"}
	errNpyExtra  = &Refusal{
		"the input continues after the array that its .npy header declares",
		"save one array per file; join arrays with numpy.concatenate",
	}
)

// An npyArray describes the array in a NumPy .npy file.
type npyArray struct {
	rows    int64
	width   int
	size    int // bytes per value
	decode  func([]byte) float64
	fortran bool  // values are stored column by column
	offset  int64 // of the first value
}

// openNpy reads the header from in. If the input supports random access, file covers all of it.
func openNpy(in *bufio.Reader, file *io.SectionReader) (matrix, error) {
	header, offset, err := readNpyHeader(in)
	if err != nil {
		return matrix{}, err
	}
	a, err := parseNpyHeader(header)
	if err != nil {
		return matrix{}, err
	}
	a.offset = offset
	m := matrix{format: FormatNpy, width: a.width}
	if a.fortran && a.rows > 1 && a.width > 1 {
		m.next, err = a.columnMajor(in, file)
	} else {
		m.next = a.rowMajor(in)
	}
	return m, err
}

// readNpyHeader consumes the start of an .npy file. It returns the header's text, and the offset at
// which the values begin.
func readNpyHeader(in io.Reader) (header string, offset int64, err error) {
	var prefix [12]byte // magic, version, and a length of 2 or 4 bytes
	if _, err := io.ReadFull(in, prefix[:8]); err != nil {
		return "", 0, truncated(err, "the .npy header is incomplete")
	}

	var prefixSize int64
	switch prefix[6] { // the major version decides the size of the length field
	case 1:
		prefixSize = 10
	case 2, 3:
		prefixSize = 12
	default:
		return "", 0, &Refusal{fmt.Sprintf(".npy version %d.%d is not supported", prefix[6], prefix[7]), astypeHint}
	}

	if _, err := io.ReadFull(in, prefix[8:prefixSize]); err != nil {
		return "", 0, truncated(err, "the .npy header is incomplete")
	}
	length := binary.LittleEndian.Uint32(prefix[8:])
	if length > maxNpyHeader {
		return "", 0, errNpyHeader
	}

	text := make([]byte, length)
	if _, err := io.ReadFull(in, text); err != nil {
		return "", 0, truncated(err, "the .npy header is incomplete")
	}
	return string(text), prefixSize + int64(length), nil
}

// parseNpyHeader returns the array that a header describes, without its offset. It refuses all but
// plain numeric arrays.
func parseNpyHeader(header string) (a npyArray, err error) {
	descr, order := npyDescr().FindStringSubmatch(header), npyOrder().FindStringSubmatch(header)
	shape := npyShape().FindStringSubmatch(header)
	switch {
	case descr == nil || order == nil || shape == nil:
		return a, errNpyHeader
	case descr[1] == "[":
		return a, &Refusal{
			"structured NumPy arrays are not supported",
			"save only the field with the vectors, or use numpy.lib.recfunctions.structured_to_unstructured",
		}
	case strings.Contains(descr[2], "O"):
		return a, &Refusal{
			"NumPy arrays of pickled objects are not supported",
			"save a plain numeric array: numpy.save(FILE, numpy.stack(array).astype('float32'))",
		}
	case !npyType().MatchString(descr[2]):
		return a, &Refusal{fmt.Sprintf("NumPy dtype %s is not supported", quoted(descr[2])), astypeHint}
	}
	a.fortran = order[1] == "True"
	a.size = int(descr[2][2] - '0') // the digit in a dtype such as "<f4"
	a.decode = npyDecoder(descr[2])
	a.rows, a.width, err = parseNpyShape(shape[1])
	return a, err
}

// parseNpyShape returns the size of a 1-D or 2-D array. A 1-D array is a single row.
func parseNpyShape(shape string) (rows int64, width int, err error) {
	const reshapeHint = "save one row per sample: numpy.save(FILE, array.reshape(-1, DIMENSION))"
	var axes []int64
	for text := range strings.FieldsSeq(strings.ReplaceAll(shape, ",", " ")) {
		// Python 2 appends an L. The bit size keeps the array's length in bytes within an int64.
		n, err := strconv.ParseInt(strings.TrimSuffix(text, "L"), 10, 48)
		if err != nil || n < 0 {
			return 0, 0, errNpyHeader
		}
		axes = append(axes, n)
	}
	if len(axes) == 1 {
		axes = []int64{1, axes[0]}
	}
	switch {
	case len(axes) != 2:
		return 0, 0, &Refusal{fmt.Sprintf("the array has %d axes, but only 1 or 2 are supported", len(axes)), reshapeHint}
	case axes[0] == 0 || axes[1] == 0:
		return 0, 0, &Refusal{"the array is empty", ""}
	case axes[1] > store.MaxDimension:
		return 0, 0, tooWide(axes[1], reshapeHint)
	}
	return axes[0], int(axes[1]), nil
}

// npyDecoder returns the decoder for a dtype that matches npyType.
func npyDecoder(dtype string) func([]byte) float64 {
	var order binary.ByteOrder = binary.LittleEndian
	if dtype[0] == '>' {
		order = binary.BigEndian
	}
	//nolint:gosec // the conversions reinterpret two's complement values
	return map[string]func([]byte) float64{
		"f2": func(b []byte) float64 { return float16(order.Uint16(b)) },
		"f4": func(b []byte) float64 { return float64(math.Float32frombits(order.Uint32(b))) },
		"f8": func(b []byte) float64 { return math.Float64frombits(order.Uint64(b)) },
		"i1": func(b []byte) float64 { return float64(int8(b[0])) },
		"i2": func(b []byte) float64 { return float64(int16(order.Uint16(b))) },
		"i4": func(b []byte) float64 { return float64(int32(order.Uint32(b))) },
		"i8": func(b []byte) float64 { return float64(int64(order.Uint64(b))) },
		"u1": func(b []byte) float64 { return float64(b[0]) },
		"u2": func(b []byte) float64 { return float64(order.Uint16(b)) },
		"u4": func(b []byte) float64 { return float64(order.Uint32(b)) },
		"u8": func(b []byte) float64 { return float64(order.Uint64(b)) },
	}[dtype[1:]]
}

// float16 decodes an IEEE 754 half-precision number.
func float16(bits uint16) float64 {
	exponent, fraction := int(bits>>10&0x1f), float64(bits&0x3ff)
	var x float64
	switch {
	case exponent == 0: // subnormal
		x = math.Ldexp(fraction, -24)
	case exponent < 0x1f: // normal, with an implicit leading bit
		x = math.Ldexp(1024+fraction, exponent-25)
	case fraction == 0:
		x = math.Inf(1)
	default:
		x = math.NaN()
	}
	if bits>>15 == 1 {
		return -x
	}
	return x
}

// rowMajor returns the matrix.next function for an array that is stored row by row.
func (a npyArray) rowMajor(in *bufio.Reader) func([]float64) error {
	buf := make([]byte, a.width*a.size)
	rowsRead := int64(0)
	return func(row []float64) error {
		if rowsRead == a.rows {
			return expectEOF(in)
		}
		if _, err := io.ReadFull(in, buf); err != nil {
			return truncated(err, "its header declares %d rows, but it has %d", a.rows, rowsRead)
		}
		rowsRead++
		for c := range row {
			row[c] = a.decode(buf[c*a.size:])
		}
		return nil
	}
}

// expectEOF returns io.EOF if the input ends here.
func expectEOF(in *bufio.Reader) error {
	_, err := in.ReadByte()
	switch {
	case err == nil:
		return errNpyExtra
	case errors.Is(err, io.EOF):
		return io.EOF
	}
	return fmt.Errorf("read data: %w", err)
}

// columnMajor returns the matrix.next function for a Fortran-order array, which is stored column by
// column. The function reads blocks of rows, with one read per column and block.
func (a npyArray) columnMajor(in *bufio.Reader, file *io.SectionReader) (func([]float64) error, error) {
	values, err := a.randomAccess(in, file)
	if err != nil {
		return nil, err
	}

	size := int64(a.size)
	blockRows := min(a.rows, maxTransposed/8/(int64(a.width)*size))
	block := make([]byte, blockRows*int64(a.width)*size)
	rowsRead := int64(0)

	return func(row []float64) error {
		if rowsRead == a.rows {
			return io.EOF
		}

		rowInBlock := rowsRead % blockRows
		for c := range row {
			column := block[int64(c)*blockRows*size:]
			if rowInBlock == 0 { // load this column's part of the next block
				column = column[:min(blockRows, a.rows-rowsRead)*size]
				if n, err := values.ReadAt(column, (int64(c)*a.rows+rowsRead)*size); n < len(column) {
					return truncated(err, "it became shorter while it was read")
				}
			}
			row[c] = a.decode(column[rowInBlock*size:])
		}
		rowsRead++
		return nil
	}, nil
}

// randomAccess returns the values of the array after checking their length. If file is nil, it reads
// them from in into memory, up to maxTransposed bytes.
func (a npyArray) randomAccess(in io.Reader, file *io.SectionReader) (io.ReaderAt, error) {
	want := a.rows * int64(a.width) * int64(a.size)
	var values *io.SectionReader
	switch {
	case file != nil:
		values = io.NewSectionReader(file, a.offset, max(0, file.Size()-a.offset))
	case want > maxTransposed:
		return nil, &Refusal{
			fmt.Sprintf("a Fortran-order array of more than %d MiB cannot be read from a pipe", maxTransposed>>20),
			"pass the file by name, or save numpy.ascontiguousarray(array)",
		}
	default:
		all, err := io.ReadAll(io.LimitReader(in, want+1))
		if err != nil {
			return nil, fmt.Errorf("read data: %w", err)
		}
		values = io.NewSectionReader(bytes.NewReader(all), 0, int64(len(all)))
	}

	switch got := values.Size(); {
	case got < want:
		return nil, truncated(io.EOF, "its header declares %d bytes of values, but it has %d", want, got)
	case got > want:
		return nil, errNpyExtra
	}
	return values, nil
}

// section returns the unread part of r if r supports random access, and otherwise nil.
func section(r io.Reader) (*io.SectionReader, error) {
	file, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	})
	if !ok {
		return nil, nil
	}
	start, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, nil //nolint:nilerr // a pipe or terminal
	}
	end, err := file.Seek(0, io.SeekEnd)
	if err != nil || end <= start {
		return nil, nil //nolint:nilerr // a device or directory
	}
	if _, err := file.Seek(start, io.SeekStart); err != nil {
		return nil, fmt.Errorf("read data: %w", err)
	}
	return io.NewSectionReader(file, start, end-start), nil
}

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
