package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"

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
