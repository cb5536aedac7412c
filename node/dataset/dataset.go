// Package dataset parses samples from delimited text, such as CSV, and from JSON.
package dataset

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/text"
)

const (
	// MaxRecord bounds what one sample and its labels take in the text, in bytes.
	MaxRecord = 1 << 20
	// MaxFaults bounds the faults that are named; all are counted.
	MaxFaults = 20

	looked    = 100 // records that decide how the others are read
	maxQuoted = 40  // bytes of a value that a fault shows
)

// Options overrule what Read finds out itself.
type Options struct {
	Separator string // one character; a blank stands for any white space
	Header    bool   // the first line is one, whatever it holds
	NoHeader  bool   // no line is one
	Columns   string // numbers from 1, ranges and names, as in "2-4,x"
	Dimension int    // of the samples that are there; 0 for any
}

// A Report is what Read found.
type Report struct {
	Samples   int // good ones
	Dimension int
	Header    bool     // the text begins with lines that are no samples
	Labels    bool     // a column of text was left out
	LeftOut   []string // lines and columns that are part of no sample
	Bad       int      // records
	Faults    []Fault
}

// A Fault is what is wrong with a record.
type Fault struct {
	Line   int    // from 1
	Column string // its number from 1, and its name; empty for the whole record
	Why    string
}

func (f Fault) String() string {
	if f.Column == "" {
		return fmt.Sprintf("line %d: %s", f.Line, f.Why)
	}
	return fmt.Sprintf("line %d, column %s: %s", f.Line, f.Column, f.Why)
}

// A Refusal is a text that cannot be read as samples.
type Refusal struct {
	Why  string
	Hint string // what the reader of the message can do
}

func (r *Refusal) Error() string { return r.Why }

// A record is a row of a table: a line, or several where quotes hold line breaks, or a value of JSON.
type record struct {
	line  int
	cells []string
	fault string // why it has no cells
}

// A source gives the records of a text that are not blank, then io.EOF.
type source interface {
	next() (record, error)
	// keys are those of JSON objects so far. Later ones begin no column.
	keys() []string
}

// Read hands over each sample of a table or of JSON. The first records decide how the text is read. After the first bad record none is handed
// over any more, but all are looked at. The error is a Refusal, or the text's reader's, or take's.
func Read(from io.Reader, o Options, take func(sample []float32) error) (Report, error) {
	raw := bufio.NewReader(from)
	if err := checkFormat(raw); err != nil {
		return Report{}, err
	}
	in := bufio.NewReaderSize(text.NewReader(raw), MaxRecord)
	records, separator, err := open(in, o.Separator)
	if err != nil {
		return Report{}, err
	}
	first, err := lookAt(records)
	if err != nil {
		return Report{}, err
	}
	l, err := settle(first, records.keys(), separator, o)
	if err != nil {
		return Report{}, err
	}
	p := &reader{layout: l, take: take}
	p.Dimension, p.Header, p.Labels, p.LeftOut = o.Dimension, l.skip > 0, l.labels, l.leftOut
	err = p.all(first[l.skip:], records)
	if p.comments > 0 {
		p.LeftOut = append(p.LeftOut, fmt.Sprintf("comment lines (%d)", p.comments))
	}
	return p.Report, err
}

// formats that are no text, by what they begin with.
var formats = map[string]Refusal{
	"\x1f\x8b":         {"the input is compressed", "decompress it first: zcat FILE | g2g data load -"},
	"\x28\xb5\x2f\xfd": {"the input is compressed", "decompress it first: zstdcat FILE | g2g data load -"},
	"PK\x03\x04":       {"spreadsheets and ZIP archives are not supported", "export the data as CSV"},
	"PAR1":             {"Parquet files are not supported", "export the data as CSV"},
	"\x93NUMPY":        {"NumPy binary files are not supported", "export the array with numpy.savetxt"},
}

func checkFormat(raw *bufio.Reader) error {
	head, _ := raw.Peek(8) // an error comes again with the next read
	for begin, refusal := range formats {
		if strings.HasPrefix(string(head), begin) {
			return &refusal
		}
	}
	return nil
}

// beginsJSON passes by lines of comment, and by the fence round a text that was copied from a page.
var beginsJSON = regexp.MustCompile("^\\s*((//|#|```).*\\n\\s*)*[\\[{]")

// open finds out whether the text is JSON, for which the separator is 0, or a table.
func open(in *bufio.Reader, separator string) (source, rune, error) {
	head, err := in.Peek(MaxRecord)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, fmt.Errorf("read data: %w", err)
	}
	if separator != "" {
		r, _ := utf8.DecodeRuneInString(separator)
		return &table{text: in, separator: r}, r, nil
	}
	if beginsJSON.Match(head) {
		return &values{text: in, line: 1}, 0, nil
	}
	r := findSeparator(head)
	return &table{text: in, separator: r}, r, nil
}

func lookAt(records source) (first []record, err error) {
	for len(first) < looked {
		r, err := records.next()
		if errors.Is(err, io.EOF) {
			return first, nil
		}
		if err != nil {
			return nil, err
		}
		first = append(first, r)
	}
	return first, nil
}

// A reader goes over the records once their layout is known.
type reader struct {
	Report
	layout
	take           func([]float32) error
	commas, points bool // seen within numbers
	comments       int
}

func (p *reader) all(first []record, rest source) error {
	for _, r := range first {
		if err := p.record(r); err != nil {
			return err
		}
	}
	for {
		r, err := rest.next()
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

// record takes one in. Its error is take's.
func (p *reader) record(r record) error {
	if isComment(r, p.width) {
		p.comments++
		return nil
	}
	sample, fault := p.sample(r)
	switch {
	case fault != nil:
		fault.Line = r.line
		if p.Bad++; len(p.Faults) < MaxFaults {
			p.Faults = append(p.Faults, *fault)
		}
	case p.Bad == 0:
		p.Samples++
		p.Dimension = len(sample)
		return p.take(sample)
	}
	return nil
}

func (p *reader) sample(r record) (sample []float32, fault *Fault) {
	switch {
	case r.fault != "":
		return nil, &Fault{Why: r.fault}
	case p.vectors:
		sample, fault = p.vector(r.cells)
	default:
		sample, fault = p.row(r.cells)
	}
	if fault != nil {
		return nil, fault
	}
	if err := signature.CheckSample(sample, p.Dimension); err != nil {
		return nil, &Fault{Why: err.Error()}
	}
	return sample, nil
}

// row makes a sample of the columns that count.
func (p *reader) row(cells []string) ([]float32, *Fault) {
	if len(cells) != p.width {
		return nil, &Fault{Why: fmt.Sprintf("%s, but other rows have %d", columns(len(cells)), p.width)}
	}
	for _, c := range p.empty {
		if cells[c] != "" && kindOf(cells[c]) == number {
			return nil, p.fault(c, fmt.Errorf("unexpected value %s in a column that is empty in earlier rows", quoted(cells[c])))
		}
	}
	sample := make([]float32, len(p.columns))
	for i, c := range p.columns {
		x, err := parseNumber(cells[c], p.decimalCommas)
		if err == nil && p.decimalCommas {
			p.commas, p.points = p.commas || strings.Contains(cells[c], ","), p.points || strings.Contains(cells[c], ".")
			if p.commas && p.points {
				err = fmt.Errorf("%s: other numbers use a different decimal separator", quoted(cells[c]))
			}
		}
		if err != nil {
			return nil, p.fault(c, err)
		}
		sample[i] = x
	}
	return sample, nil
}

// vector makes a sample of the one cell that holds it.
func (p *reader) vector(cells []string) ([]float32, *Fault) {
	c := p.columns[0]
	if c >= len(cells) {
		return nil, p.fault(c, errors.New("missing value"))
	}
	texts, err := elements(cells[c])
	if err != nil {
		return nil, p.fault(c, err)
	}
	sample := make([]float32, len(texts))
	for i, text := range texts {
		if sample[i], err = parseNumber(text, false); err != nil {
			return nil, p.fault(c, fmt.Errorf("value %d: %w", i+1, err))
		}
	}
	return sample, nil
}

func (p *reader) fault(column int, why error) *Fault {
	return &Fault{Column: p.title(column), Why: why.Error()}
}
