// Package dataset parses samples from delimited text, such as CSV, and from JSON, .npy and .fvecs
// files. It owns the detection of formats and columns. It must not store samples or depend on a
// running node.
package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// MaxRecord limits the text of one sample and its labels, in bytes.
	MaxRecord = 1 << 20
	// MaxFaults limits the errors that a Report lists. Further errors are only counted.
	MaxFaults = 20

	sniffRecords = 100 // records that are examined to detect the layout
	maxQuoted    = 40  // bytes of a value that an error quotes

	// maxSniffed limits the memory of the examined records, in bytes, once there are minSniffRecords of them. It has space
	// for sniffRecords rows of the highest dimension.
	maxSniffed      = 32 << 20
	minSniffRecords = 4
	cellOverhead    = 16 // bytes of memory that even an empty cell takes
)

// Values of [Report.Format].
const (
	FormatTable = "table"
	FormatJSON  = "json"
	FormatNpy   = "npy"
	FormatFvecs = "fvecs"
)

// Options override what Read detects.
type Options struct {
	Separator string // one character; a space means any white space
	Header    bool   // the first line is a header, whatever it holds
	NoHeader  bool   // there is no header
	Columns   string // numbers from 1, ranges and names, as in "2-4,x"
	Dimension int    // of the samples already stored; 0 for any
	Name      string // file name, if any; its extension identifies formats without a magic number

	Quoting Quoting
	Decimal DecimalMark
	// Order holds the column names of the samples already stored. An input that has the same names
	// in another order is rearranged to match.
	Order []string

	SkipIncomplete bool // leave out the records with missing values, instead of counting them as invalid
}

// Quoting is what double quotes mean in a table. The zero value detects it.
type Quoting string

// Values of [Options.Quoting].
const (
	QuotingCSV  Quoting = "csv"  // they enclose cells, as in RFC 4180
	QuotingNone Quoting = "none" // they are ordinary characters
)

// A DecimalMark is the decimal separator of a table. The other mark then groups thousands. The zero
// value detects the mark, and allows no grouping.
type DecimalMark string

// Values of [Options.Decimal].
const (
	DecimalPoint DecimalMark = "point"
	DecimalComma DecimalMark = "comma"
)

// A Report describes what Read found.
type Report struct {
	Format    string
	Columns   []Column // the columns that make up a sample, in order
	Warnings  []string // signs that the samples are not what the user intended
	Samples   int      // number of valid samples
	Dimension int
	Header    bool     // the text begins with lines that are not samples
	Labels    bool     // a column of text was left out
	LeftOut   []string // lines and columns that are not part of any sample
	Bad       int      // number of invalid records
	Faults    []Fault

	// Incomplete is the number of records whose only error is missing values. Unless they were skipped, Bad includes them.
	Incomplete int
}

// A Column identifies a column of the input.
type Column struct {
	Number int    // from 1
	Name   string // empty if the input has no names
}

// ColumnRanges returns r.Columns in the syntax of [Options.Columns], such as "2-4,7".
func (r Report) ColumnRanges() string {
	return ranges(cli.Map(r.Columns, func(c Column) int { return c.Number - 1 }))
}

// A Fault is an error in one record.
type Fault struct {
	Line   int    // from 1
	Column string // its number from 1, and its name; empty for the whole record
	Why    string
	Binary bool // Line counts the rows of a binary file
}

func (f Fault) String() string {
	unit := "line"
	if f.Binary {
		unit = "row"
	}
	if f.Column == "" {
		return fmt.Sprintf("%s %d: %s", unit, f.Line, f.Why)
	}
	return fmt.Sprintf("%s %d, column %s: %s", unit, f.Line, f.Column, f.Why)
}

// A Refusal is the error for an input that cannot be read as samples at all.
type Refusal struct {
	Why  string
	Hint string // what the user can do about it
}

func (r *Refusal) Error() string { return r.Why }

// A record is a JSON value or a table row, which spans lines if a quoted field holds line breaks.
type record struct {
	line    int
	cells   []string
	quoted  []string // the cells that were in quotes
	problem string   // why it has no cells
}

// size returns the bytes of memory that the cells take.
func (r record) size() int {
	size := cellOverhead * (len(r.cells) + len(r.quoted))
	for _, cell := range r.cells {
		size += len(cell)
	}
	return size
}

// A source returns the nonblank records of a text, followed by io.EOF.
type source interface {
	next() (record, error)
}

// Read detects the format of the input and calls yield for each sample. After the first invalid
// record, it stops calling yield but continues to count errors, up to [MaxGap] and [MaxGapLines].
// The error is a *Refusal, a read error or the error from yield.
//
// Some problems, such as truncation, show only at the end of the input. The caller must discard the
// samples if Read returns an error or Report.Bad is not zero.
func Read(from io.Reader, o Options, yield func(sample []float32) error) (Report, error) {
	return readWithin(&gapReader{from: from, limit: extent{MaxGap, MaxGapLines}}, o, yield)
}

// readWithin is Read with the limits of in on the input that may pass between two samples.
func readWithin(in *gapReader, o Options, yield func([]float32) error) (Report, error) {
	r, err := readFormat(in, o, func(sample []float32) error {
		in.gap = extent{}
		return yield(sample)
	})
	switch {
	case !errors.Is(err, errGap):
		return r, err
	case r.Bad > 0:
		return r, nil // the invalid records explain the gap
	}
	return r, errGap
}

// readFormat detects the format from the first bytes and the file name, and reads the samples in it.
func readFormat(in *gapReader, o Options, yield func([]float32) error) (Report, error) {
	file, err := section(in.from)
	if err != nil {
		return Report{}, err
	}

	raw := bufio.NewReaderSize(in, 64<<10)
	head, err := raw.Peek(fvecsPeek)
	if errors.Is(err, io.EOF) {
		// A terminal reports the end of the input only once.
		raw = bufio.NewReader(bytes.NewReader(head))
	} else if err != nil {
		return Report{}, fmt.Errorf("read data: %w", err)
	}

	var m matrix
	extension := strings.ToLower(filepath.Ext(o.Name))
	refusal := checkMagic(head)
	switch {
	case bytes.HasPrefix(head, []byte(npyMagic)):
		m, err = openNpy(raw, file)
	case refusal != nil && !isFvecs(head): // an .fvecs file of dimension 640 begins like a pickle
		err = refusal
	case extension == ".ivecs" || extension == ".bvecs":
		err = errIntegerVecs
	case isFvecs(head), extension == ".fvecs" && len(head) >= 4 && head[3] == 0:
		// A file with this extension is accepted on less evidence: its fourth byte, the high byte of
		// the dimension, is zero, which rules out text in UTF-8.
		m, err = openFvecs(raw, head)
	default:
		in.isText = true
		return readText(raw, o, yield)
	}
	if err != nil {
		return Report{}, err
	}

	return m.read(o, yield)
}

// readText reads samples from a table or from JSON. It infers the layout from the first records, and
// then converts those and all remaining records.
func readText(raw io.Reader, o Options, yield func([]float32) error) (Report, error) {
	p, err := newTextReader(raw, o, yield)
	if err != nil {
		return Report{}, err
	}
	if t, ok := p.rest.(*table); ok && !p.vectors {
		p.totals = newTotals(&p.layout, t.separator, p.emit)
	}

	if err := p.all(); err != nil {
		return p.Report, err
	}
	err = p.finish(o)
	return p.Report, err
}

// newTextReader examines the first records of a text, and returns a reader for their layout.
func newTextReader(raw io.Reader, o Options, yield func([]float32) error) (*reader, error) {
	records, separator, err := open(bufio.NewReaderSize(text.NewReader(raw), MaxRecord), o)
	if err != nil {
		return nil, err
	}

	first, err := firstRecords(records)
	if err != nil {
		return nil, err
	}
	l, err := detectLayout(first, records, separator, o)
	if err != nil {
		return nil, err
	}

	p := &reader{layout: l, yield: yield, commas: o.Decimal == DecimalComma, skipsIncomplete: o.SkipIncomplete}
	p.examined = first[l.skip:]
	p.rest = records
	p.Dimension = o.Dimension
	p.Header = l.skip > 0
	p.Labels = l.labels
	p.LeftOut = l.leftOut
	p.Format = FormatTable
	p.Columns = l.used()
	p.Warnings = l.warnings
	if l.json {
		p.Format = FormatJSON
	}
	return p, nil
}

// finish completes the report at the end of the input, and makes the checks that need all of it.
func (p *reader) finish(o Options) error {
	if err := p.finishTotals(o); err != nil {
		return err
	}
	if p.comments > 0 {
		p.LeftOut = append(p.LeftOut, fmt.Sprintf("comment lines (%d)", p.comments))
	}
	if err := p.checkCount(o); err != nil {
		return err
	}
	if err := p.reportIncomplete(); err != nil {
		return err
	}

	// The separator and the quotes come first, because the rest of the layout depends on them.
	ambiguous := cmp.Or(p.grouped, p.ambiguous)
	if t, ok := p.rest.(*table); ok {
		ambiguous = cmp.Or(t.ambiguous, ambiguous)
	}
	if ambiguous != nil && p.Bad == 0 {
		return ambiguous
	}
	return nil
}

// finishTotals passes on the last rows of a table, and reports those that summarize others.
func (p *reader) finishTotals(o Options) error {
	if p.totals == nil {
		return nil
	}
	if err := p.totals.finish(); err != nil {
		return err
	}
	if skipped := p.totals.describeSkipped(); skipped != "" {
		p.LeftOut = append(p.LeftOut, skipped)
	}

	switch line := p.totals.suspect; {
	case line == 0:
	case o.Columns != "", p.likeExport, p.totals.mayBeWords:
		p.Warnings = append(p.Warnings, fmt.Sprintf(
			"line %d looks like a row of totals or averages but is loaded as a sample; if it is not data, remove it from the input", line))
	default:
		p.noteAmbiguity(fmt.Sprintf("line %d is a sample or a row of totals or averages", line),
			fmt.Sprintf("use --columns %s to load it as a sample, or remove it from the input", ranges(p.columns)))
	}
	return nil
}

// checkCount compares the number of records with what a word2vec header declares: it refuses fewer. More are ambiguous if
// only that header says that the first column holds keys. It also warns if all that was found among other content is a
// single number.
func (p *reader) checkCount(o Options) error {
	hasCount := p.counted && !o.Header
	hasMore := hasCount && p.records > p.declared
	switch {
	case hasCount && p.records < p.declared:
		return &Refusal{
			fmt.Sprintf("the input is truncated: its header declares %d rows, but it has %d", p.declared, p.records),
			"download the file again; if you shortened it on purpose, use --header to ignore the count",
		}
	case hasMore && !p.labels && o.Columns == "":
		p.noteAmbiguity(fmt.Sprintf("column 1 holds keys or values: the header declares %d rows, but the input has %d", p.declared, p.records),
			fmt.Sprintf("use --header to skip it, or --columns 1-%d to load it", p.width))
	case hasMore:
		p.Warnings = append(p.Warnings, fmt.Sprintf("the header declares %d rows, but the input has %d", p.declared, p.records))
	case p.records == 1 && p.Dimension == 1 && len(p.LeftOut) > 0 && o.Columns == "":
		p.Warnings = append(p.Warnings, "only one number was found in the input; check that this is the right file")
	}
	return nil
}

// beginsJSON matches the start of JSON, after any comment lines and Markdown code fences.
var beginsJSON = lazyRegexp("^\\s*((//|#|```).*\\n\\s*)*[\\[{]")

// open detects whether the text is JSON or a table, and returns its records and separator. The
// separator is 0 for JSON.
func open(in *bufio.Reader, o Options) (records source, separator rune, err error) {
	head, err := in.Peek(MaxRecord)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, fmt.Errorf("read data: %w", err)
	}
	if err := checkText(head); err != nil {
		return nil, 0, err
	}

	t := &table{text: in, quoting: o.Quoting, decimal: o.Decimal}
	switch {
	case o.Separator != "":
		t.separator, _ = utf8.DecodeRuneInString(o.Separator)
	case o.Quoting == "" && o.Decimal == "" && beginsJSON().Match(head):
		return &values{text: in, line: 1, column: map[string]int{}}, 0, nil
	default:
		var rival rune
		t.separator, rival = findSeparator(head, o.Quoting)
		if rival != 0 {
			t.ambiguous = compareSeparators(head, o, t.separator, rival)
		}
	}
	return t, t.separator, nil
}

// firstRecords reads the records from which the layout is detected: sniffRecords of them, or fewer if they are very large.
func firstRecords(records source) (first []record, err error) {
	size := 0
	for len(first) < sniffRecords {
		r, err := records.next()
		if errors.Is(err, io.EOF) {
			return first, nil
		}
		if err != nil {
			return nil, err
		}
		first = append(first, r)

		size += r.size()
		padded := 0
		if v, ok := records.(*values); ok {
			padded = cellOverhead * len(first) * len(v.names) // each object gets a cell for the keys of all others
		}
		if len(first) >= minSniffRecords && max(size, padded) > maxSniffed {
			break
		}
	}
	return first, nil
}

// A reader converts records to samples once their layout is known.
type reader struct {
	Report
	layout
	examined       []record // of a text, below its header
	rest           source
	yield          func([]float32) error
	commas, points bool // seen within numbers
	comments       int
	records        int64   // valid or not
	totals         *totals // nil unless the input is a table of numbers that is valid so far

	skipsIncomplete bool
	firstSkipped    *Fault // nil unless an incomplete record was skipped
}

// all processes the records that were already read, and then the rest of the input.
func (p *reader) all() error {
	for _, r := range p.examined {
		if err := p.record(r); err != nil {
			return err
		}
	}
	p.examined = nil // frees their memory

	for {
		r, err := p.rest.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = p.record(r)
		}
		if err != nil {
			return err
		}
	}
}

// record processes one record. It returns only errors from yield.
func (p *reader) record(r record) error {
	if isComment(r, p.width) {
		p.comments++
		return nil
	}
	sample, bad := p.sample(r)
	if bad != nil {
		bad.Line = r.line
		if p.isIncomplete(r) {
			p.acceptIncomplete(bad)
		} else {
			p.reject(bad)
		}
		return nil
	}

	if p.grouped != nil && p.showsDecimals(r) {
		p.grouped = nil
	}
	if p.totals == nil {
		return p.accept(sample)
	}
	p.records++
	return p.totals.add(r, sample)
}

// accept counts a valid record, and passes on its sample.
func (p *reader) accept(sample []float32) error {
	p.records++
	return p.emit(sample)
}

// emit passes a sample to yield. After an invalid record, the rest is only checked.
func (p *reader) emit(sample []float32) error {
	if p.Bad > 0 {
		return nil
	}
	p.Samples++
	p.Dimension = len(sample)
	return p.yield(sample)
}

// reject records an invalid record.
func (p *reader) reject(bad *Fault) {
	p.totals = nil // the rows that it holds back are no longer wanted
	p.records++
	p.Bad++
	if len(p.Faults) < MaxFaults {
		p.Faults = append(p.Faults, *bad)
	}
}

// sample converts a record to a valid sample, or returns why it cannot. The caller sets the Fault's
// line.
func (p *reader) sample(r record) (sample []float32, bad *Fault) {
	switch {
	case r.problem != "":
		return nil, &Fault{Why: r.problem}
	case p.vectors:
		sample, bad = p.vector(r.cells)
	default:
		sample, bad = p.row(r.cells)
	}
	if bad != nil {
		return nil, bad
	}
	if err := store.CheckSample(sample, p.Dimension); err != nil {
		return nil, &Fault{Why: err.Error()}
	}
	return sample, nil
}

// row builds a sample from the selected columns.
func (p *reader) row(cells []string) ([]float32, *Fault) {
	if len(cells) != p.width {
		return nil, &Fault{Why: fmt.Sprintf("%s, but other rows have %d", health.Count(len(cells), "column"), p.width)}
	}
	for _, c := range p.empty {
		if isUnexpected(cells[c]) {
			const why = "unexpected value %s in a column that is empty in earlier rows; choose the columns with --columns"
			return nil, p.errorAt(c, fmt.Errorf(why, quoted(cells[c])))
		}
	}

	sample := make([]float32, len(p.columns))
	for i, c := range p.columns {
		x, err := parseNumber(cells[c], p.decimalCommas)
		if err == nil && p.decimalCommas {
			// Either decimal separator is accepted, but all numbers of the input must use the same.
			p.commas = p.commas || strings.Contains(cells[c], ",")
			p.points = p.points || strings.Contains(cells[c], ".")
			if p.commas && p.points {
				err = fmt.Errorf("%s: other numbers use a different decimal separator", quoted(cells[c]))
			}
		}
		if err != nil {
			return nil, p.errorAt(c, fmt.Errorf("%w%s", err, p.decimalAdvice(cells, c)))
		}
		sample[i] = x
	}
	return sample, nil
}

// decimalAdvice returns the end of the error for column c, if a decimal separator may be its cause.
func (p *reader) decimalAdvice(cells []string, c int) string {
	grouped := func(c int) bool { return commaGroups().MatchString(cells[c]) || pointGroups().MatchString(cells[c]) }
	_, err := parseNumber(cells[c], true)
	validWithCommas := err == nil
	switch {
	case p.json: // --decimal applies only to tables
	case grouped(c), validWithCommas && p.decimalCommas && slices.ContainsFunc(p.columns, grouped):
		return "; for thousands separators, use --decimal point or --decimal comma"
	case validWithCommas && !p.decimalCommas:
		return "; for decimal commas, use --decimal comma"
	}
	return ""
}

// vector builds a sample from the single cell that holds it.
func (p *reader) vector(cells []string) ([]float32, *Fault) {
	c := p.columns[0]
	if c >= len(cells) {
		return nil, p.errorAt(c, errors.New("missing value"))
	}
	texts, err := p.split(cells[c])
	if err != nil {
		return nil, p.errorAt(c, err)
	}
	sample := make([]float32, len(texts))
	for i, text := range texts {
		sample[i], err = parseNumber(text, false)
		switch {
		case err == nil:
		case strings.TrimSpace(text) == "...":
			return nil, p.errorAt(c, errors.New(`the vector was abbreviated with "..." when it was written; export it with tolist()`))
		default:
			return nil, p.errorAt(c, fmt.Errorf("value %d: %w", i+1, err))
		}
	}
	return sample, nil
}

// split returns the values of the vector in a cell. They are valid until the next call.
func (l *layout) split(cell string) (texts []string, err error) {
	if l.packing.readable {
		return l.packing.unpack(cell)
	}
	clear(l.texts) // or the values beyond a shorter vector would keep their record in memory
	l.texts, err = appendElements(l.texts[:0], cell)
	return l.texts, err
}

func (p *reader) errorAt(column int, why error) *Fault {
	return &Fault{Column: p.title(column), Why: why.Error()}
}
