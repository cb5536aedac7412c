package dataset

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// isIncomplete reports whether missing values are all that is wrong with an invalid record. A record with too few cells
// does not count, because it may be the end of a truncated file.
func (p *reader) isIncomplete(r record) bool {
	if r.problem != "" {
		return false
	}
	if p.vectors {
		return p.isIncompleteVector(r.cells)
	}
	if len(r.cells) != p.width {
		return false
	}

	filled := slices.Clone(r.cells)
	for _, c := range p.columns {
		if lacksValue(filled[c]) {
			filled[c] = "0"
		}
	}
	_, bad := p.sample(record{cells: filled})
	return bad == nil
}

// isIncompleteVector reports whether the cell of the vector is missing, or is a list of numbers with missing values.
func (p *reader) isIncompleteVector(cells []string) bool {
	c := p.columns[0]
	if c >= len(cells) {
		return false
	}
	if lacksValue(cells[c]) || strings.TrimSpace(cells[c]) == "[]" {
		return true
	}

	texts, _ := p.split(cells[c]) // none if the cell is not a list
	isInvalid := func(text string) bool {
		_, err := parseNumber(text, false)
		return err != nil && !lacksValue(text)
	}
	return slices.ContainsFunc(texts, lacksValue) && !slices.ContainsFunc(texts, isInvalid)
}

// lacksValue reports whether a cell is empty or marks a missing value. NumPy and pandas use NaN for that.
func lacksValue(cell string) bool {
	cell = strings.TrimSpace(cell)
	return isMissing(cell) || strings.EqualFold(cell, "nan")
}

// isIncompleteRow is like reader.isIncomplete for an invalid row of a binary file.
func isIncompleteRow(row []float64, columns []int) bool {
	filled := slices.Clone(row)
	for c, x := range filled {
		if math.IsNaN(x) {
			filled[c] = 0
		}
	}
	_, bad := narrow(filled, columns)
	return bad == nil
}

// acceptIncomplete counts a record with missing values. Unless such records are skipped, it also records bad.
func (p *reader) acceptIncomplete(bad *Fault) {
	p.Incomplete++
	if !p.skipsIncomplete {
		p.reject(bad)
		return
	}

	p.records++
	if p.firstSkipped == nil {
		p.firstSkipped = bad
	}
}

// reportIncomplete adds the skipped records to the report. It refuses an input that has only incomplete records, whether or
// not they are skipped: loading the rest with --replace would delete every sample.
func (p *reader) reportIncomplete() error {
	if p.Incomplete > 0 && int64(p.Incomplete) == p.records {
		return p.refuseAllIncomplete()
	}
	if p.firstSkipped != nil {
		p.LeftOut = append(p.LeftOut, fmt.Sprintf("incomplete rows (%d of %d)", p.Incomplete, p.records))
	}
	return nil
}

func (p *reader) refuseAllIncomplete() error {
	hint := "fill in the missing values"
	if len(p.Columns) > 1 { // --columns cannot select within a column of vectors
		hint += ", or leave out the columns that have them with --columns"
	}
	if p.firstSkipped == nil {
		return &Refusal{fmt.Sprintf("every row is incomplete; the first is %s", p.Faults[0]), hint}
	}
	return &Refusal{fmt.Sprintf("every row is incomplete (%d skipped); the first is %s", p.Incomplete, p.firstSkipped), hint}
}
