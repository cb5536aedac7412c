package dataset

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A table is the source for delimited text.
type table struct {
	text      *bufio.Reader
	separator rune
	line      int // number of the last line read
}

func (t *table) keys() []string { return nil }

func (t *table) next() (record, error) {
	for {
		text, err := t.read()
		r, problem := record{line: t.line}, ""
		if err == nil && strings.Count(text, `"`)%2 == 1 && t.separator != ' ' {
			text, problem, err = t.quotes(text)
		}
		if err != nil {
			return record{}, err
		}
		if problem == "" {
			r.cells, problem = split(text, t.separator)
		}
		if r.problem = problem; problem != "" || !isBlank(r.cells) {
			return r, nil
		}
	}
}

// read reads a line.
func (t *table) read() (text string, err error) {
	t.line++
	line, err := t.text.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return "", recordTooLong(t.line, "write one sample per line")
	case errors.Is(err, io.EOF) && len(line) > 0:
		err = nil
	case err != nil && !errors.Is(err, io.EOF):
		err = fmt.Errorf("read data: %w", err)
	}
	return string(bytes.TrimSuffix(line, []byte("\n"))), err
}

// quotes appends further lines to one with an open quote, until the quote is closed.
func (t *table) quotes(line string) (text, problem string, err error) {
	for all := []byte(line); ; {
		more, err := t.read()
		if err != nil && !errors.Is(err, io.EOF) {
			return "", "", err
		}
		if err != nil || len(all)+len(more) > MaxRecord {
			return "", "unterminated quoted field", nil //nolint:nilerr // the next read returns io.EOF again
		}
		all = append(append(all, '\n'), more...)
		if strings.Count(more, `"`)%2 == 1 {
			return string(all), "", nil
		}
	}
}

// split splits a record into cells. A white space separator matches any run of white space, and
// then a quote character can be a cell by itself.
func split(text string, separator rune) (cells []string, problem string) {
	if strings.Contains(text, `"`) {
		r := csv.NewReader(strings.NewReader(text))
		r.Comma, r.TrimLeadingSpace = separator, separator != '\t'
		if cells, err := r.Read(); err == nil {
			return cells, ""
		} else if separator != ' ' {
			return nil, "misplaced quote"
		}
	}
	if separator == ' ' {
		return strings.Fields(text), ""
	}
	return strings.Split(text, string(separator)), ""
}

func isBlank(cells []string) bool {
	for _, cell := range cells {
		if strings.TrimSpace(cell) != "" {
			return false
		}
	}
	return true
}

// findSeparator returns the separator of a table. It avoids one that would split a vector.
func findSeparator(head []byte) rune {
	tables := map[rune][]record{}
	for _, separator := range "\t;, " {
		t := table{text: bufio.NewReaderSize(bytes.NewReader(head), len(head)), separator: separator}
		tables[separator], _ = firstRecords(&t) // reading from memory cannot fail
	}
	isBracketed := func(cell string) bool {
		texts, bracketed := splitList(strings.TrimSpace(cell))
		return bracketed && len(texts) > 2 && isNumbers(texts) || isVector(cell)
	}
	if separator, ok := keepingWhole(tables, 1, isBracketed); ok {
		return separator
	}
	found, share := mostNumeric(tables)
	if share > 0 && splitVector(tables[found], found != ',') < 0 {
		return found
	}
	isPacked := func(cell string) bool {
		p := inspect(cell)
		return p.length > 0 && (!p.readable || isWholeList(cell))
	}
	if separator, ok := keepingWhole(tables, 2, isPacked); ok {
		return separator
	}
	return found
}

// keepingWhole returns the separator that yields the most columns, at least minWidth, while leaving
// a cell that satisfies whole in at least half of the records.
func keepingWhole(tables map[rune][]record, minWidth int, whole func(cell string) bool) (found rune, ok bool) {
	for _, separator := range ",\t;" {
		width, n := usualWidth(tables[separator]), 0
		for _, r := range tables[separator] {
			if len(r.cells) == width && slices.ContainsFunc(r.cells, whole) {
				n++
			}
		}
		if width >= minWidth && 2*n >= len(tables[separator]) {
			found, ok, minWidth = separator, true, width+1
		}
	}
	return found, ok
}

// mostNumeric returns the separator that yields the largest share of numbers, and that share.
func mostNumeric(tables map[rune][]record) (rune, float64) {
	found, most := ',', 0.0
	for _, separator := range "\t;, " {
		first := tables[separator]
		if len(first) == 1 {
			return ',', 0
		}
		if share := numbers(first, separator != ','); share > most {
			found, most = separator, share
		}
	}
	return found, most
}

// numbers returns the share of numeric cells in the records of the usual width, or 0 if there is
// only one column.
func numbers(first []record, decimalCommas bool) float64 {
	width, all, good := usualWidth(first), 0, 0
	if width < 2 {
		return 0
	}
	for _, r := range first {
		all += max(width, len(r.cells))
		if len(r.cells) != width {
			continue
		}
		for _, cell := range r.cells {
			if _, err := parseNumber(cell, decimalCommas); err == nil || kindOf(cell) == vector {
				good++
			}
		}
	}
	return float64(good) / float64(all)
}

// usualWidth returns the most common number of cells per record. A tie goes to the larger.
func usualWidth(records []record) (width int) {
	times := map[int]int{}
	for _, r := range records {
		times[len(r.cells)]++
	}
	for n, found := range times {
		if n > 0 && (found > times[width] || found == times[width] && n > width || width == 0) {
			width = n
		}
	}
	return width
}
