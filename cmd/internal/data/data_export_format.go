package data

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/dataset"
)

// layoutRows is the number of rows from which package dataset infers the layout of a table.
const layoutRows = 100

// A sampleEncoder formats a stream of samples as JSON, as JSON lines or, for any other format, as CSV. Package dataset
// reads the result back exactly, without options.
type sampleEncoder struct {
	format      string
	columns     []string // for the header of CSV; nil for none
	forTerminal bool     // control characters in the names are escaped

	omittedHeader bool // the names would not be read back as a header

	held    [][]float32 // the first samples, until there are enough to decide on the header
	encoded int
	text    []byte
}

// encode returns the text for the next samples, which is valid until the next call. It holds back up to layoutRows
// samples.
func (e *sampleEncoder) encode(samples [][]float32) []byte {
	e.text = e.text[:0]
	if e.encoded > 0 {
		e.appendSamples(samples)
		return e.text
	}

	e.held = append(e.held, samples...)
	if len(e.held) >= layoutRows {
		e.appendHeld()
	}
	return e.text
}

// finish returns the rest of the text.
func (e *sampleEncoder) finish() []byte {
	e.text = e.text[:0]
	if len(e.held) > 0 {
		e.appendHeld()
	}

	switch {
	case e.format != cli.AsJSON:
		return e.text
	case e.encoded == 0:
		return []byte("[]\n")
	}
	return append(e.text, "\n]\n"...)
}

// appendHeld starts the text with the header, if there is one, and the samples that were held back.
func (e *sampleEncoder) appendHeld() {
	isCSV := e.format != cli.AsJSON && e.format != cli.AsLines
	if isCSV && len(e.columns) > 0 {
		names := e.columns
		if e.forTerminal {
			names = cli.Map(names, cli.Printable)
		}
		header := strings.Join(cli.Map(names, quoteName), ",") + "\n"

		e.omittedHeader = !readsBack(header, e.columns, e.held[:min(len(e.held), layoutRows)])
		if !e.omittedHeader {
			e.text = append(e.text, header...)
		}
	}

	e.appendSamples(e.held)
	e.held = nil
}

func (e *sampleEncoder) appendSamples(samples [][]float32) {
	for _, sample := range samples {
		switch e.format {
		case cli.AsJSON:
			before := ",\n  ["
			if e.encoded == 0 {
				before = "[\n  ["
			}
			e.text = append(appendValues(append(e.text, before...), sample), ']')
		case cli.AsLines:
			e.text = append(appendValues(append(e.text, '['), sample), "]\n"...)
		default:
			e.text = append(appendValues(e.text, sample), '\n')
		}
		e.encoded++
	}
}

// appendValues appends the shortest exact form of each value, separated by commas.
//
// A whole number gets a decimal point. The loader takes only integers for row numbers, for a header or for the parts of
// a number such as 1,200, so this rules out all of its guesses about the values.
func appendValues(text []byte, sample []float32) []byte {
	for i, x := range sample {
		if i > 0 {
			text = append(text, ',')
		}
		start := len(text)
		text = strconv.AppendFloat(text, float64(x), 'g', -1, 32)
		// Only a whole number can lack both characters, and that is much quicker to test.
		if isWhole := float64(x) == math.Trunc(float64(x)); isWhole && !bytes.ContainsAny(text[start:], ".e") {
			text = append(text, ".0"...)
		}
	}
	return text
}

// quoteName returns a name as a cell of CSV. It quotes more than RFC 4180 requires, because readers that detect the
// separator also split at spaces, tabs and semicolons.
func quoteName(name string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-.", r)
	}
	if name != "" && !strings.ContainsFunc(name, isSpecial) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// readsBack reports whether the loader finds exactly the given samples below header, also on a node that has the given
// column names. No quoting keeps it from reading a name such as 2024, NA or [1] as data, and only the loader knows
// all such cases.
func readsBack(header string, columns []string, samples [][]float32) bool {
	text := []byte(header)
	for _, sample := range samples {
		text = append(appendValues(text, sample), '\n')
	}

	var read [][]float32
	report, err := dataset.Read(bytes.NewReader(text), dataset.Options{Order: columns}, func(sample []float32) error {
		read = append(read, sample)
		return nil
	})
	// Columns that were swapped may differ only in later rows.
	inOrder := slices.IsSortedFunc(report.Columns, func(a, b dataset.Column) int { return a.Number - b.Number })
	return err == nil && report.Bad == 0 && inOrder && slices.EqualFunc(read, samples, slices.Equal)
}
