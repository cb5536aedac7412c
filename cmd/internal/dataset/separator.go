package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// separators lists the candidates, starting with the one that is rarest in ordinary text.
const separators = "\t;, "

// findSeparator returns the separator of a table, and another that fits it too, or 0. It avoids a
// separator that would split a vector.
func findSeparator(head []byte, quoting Quoting) (found, rival rune) {
	tables := map[rune][]record{}
	for _, separator := range separators {
		// The larger buffer never fills up, so reading cannot fail.
		text := bufio.NewReaderSize(bytes.NewReader(head), len(head)+1)
		tables[separator], _ = firstRecords(&table{text: text, separator: separator, quoting: quoting})
	}

	isBracketed := func(cell string) bool {
		texts, bracketed := splitList(strings.TrimSpace(cell))
		isList := bracketed && len(texts) > 2 && isNumbers(texts)
		return isList || isVector(cell)
	}
	// A separator that leaves vectors in brackets intact takes precedence.
	if separator, ok := keepingWhole(tables, 1, isBracketed); ok {
		return separator, 0
	}

	// Next comes the one that makes the best table of numbers, unless it cuts through a vector.
	best, rival := bestShape(tables)
	if best.numbers > 0 && splitVector(tables[best.separator], best.separator != ',') < 0 {
		return best.separator, rival
	}

	// Last, look for one that leaves vectors in other notations intact.
	isPacked := func(cell string) bool {
		p := inspect(cell)
		return p.length > 0 && (!p.readable || isWholeList(cell))
	}
	if separator, ok := keepingWhole(tables, 2, isPacked); ok {
		return separator, 0
	}
	return best.separator, rival
}

// keepingWhole returns the separator that yields the most columns, at least minWidth, while leaving
// a cell that satisfies whole in at least half of the records.
func keepingWhole(tables map[rune][]record, minWidth int, whole func(cell string) bool) (found rune, ok bool) {
	for _, separator := range ",\t;" {
		width := usualWidth(tables[separator])
		n := len(cli.Matching(tables[separator], func(r record) bool { return len(r.cells) == width && slices.ContainsFunc(r.cells, whole) }))
		if width >= minWidth && 2*n >= len(tables[separator]) {
			found = separator
			ok = true
			minWidth = width + 1 // a later separator must yield more columns
		}
	}
	return found, ok
}

// A shape describes the table that a separator makes of the first records.
type shape struct {
	separator rune
	width     int    // of most records
	start     int    // line of the first row
	ragged    int    // records below the header that are not rows of that width with numbers
	numbers   int    // cells in the other rows
	fractions int    // numbers that are not written as integers
	labels    int    // the most cells in one row that are not numbers
	named     bool   // a header has a name for each column
	quoted    string // the separators that would split a quoted cell
}

// shapeOf describes the records that result from splitting a text at separator.
func shapeOf(records []record, separator rune) shape {
	s := shape{separator: separator, width: usualWidth(records)}
	for _, r := range records {
		for _, other := range separators {
			if slices.ContainsFunc(r.quoted, func(cell string) bool { return strings.ContainsAny(cell, string(other)+"\n") }) {
				s.quoted += string(other)
			}
		}

		numbers, fractions := 0, 0
		for _, cell := range r.cells {
			if _, err := parseNumber(cell, separator != ','); err == nil || isVector(cell) || isGrouped(cell) {
				numbers++
				if !isWhole(cell) {
					fractions++
				}
			}
		}

		switch {
		case isComment(r, s.width):
		case numbers > 0 && len(r.cells) == s.width && s.width > 1: // a regular row
			s.start = cmp.Or(s.start, r.line)
			s.numbers += numbers
			s.fractions += fractions
			s.labels = max(s.labels, s.width-numbers)
		case numbers > 0 || s.numbers > 0: // an irregular row, or text below the first regular one
			s.ragged++
		case len(r.cells) == s.width && s.width > 1 && !isBlank(r.cells[1:]):
			// This is a header. A title that is padded with separators has only its first cell filled.
			s.named = true
		}
	}
	return s
}

// bestShape returns the shape of the rarest separator that makes a table of the records, unless another
// explains them better. If there is no such table, the shape has a comma as its separator, and no
// numbers. The rival is another plausible separator, or 0.
func bestShape(tables map[rune][]record) (best shape, rival rune) {
	best.separator = ','
	var shapes []shape
	for _, separator := range separators {
		s := shapeOf(tables[separator], separator)
		if s.numbers > 0 && (best.numbers == 0 || s.beats(best)) {
			best = s
		}
		shapes = append(shapes, s)
	}
	if len(tables[best.separator]) == 1 && best.separator != '\t' && shapeOf(tables[','], ',').numbers == 0 {
		return shape{separator: ','}, 0 // one line is too little evidence
	}
	if i := slices.IndexFunc(shapes, best.leavesOpen); i >= 0 {
		rival = shapes[i].separator
	}
	return best, rival
}

// excludes reports whether the quotes or the header of s show that other is the wrong table. A
// header between spaces shows nothing, because any text can have the right number of words.
func (s shape) excludes(other shape) bool {
	if strings.ContainsRune(s.quoted, other.separator) && other.quoted == "" {
		return true
	}
	outranksSpaces := other.separator == ' ' && s.separator != '\t'
	return s.hasHeader(other) && s.separator != ' ' && (!other.named || outranksSpaces)
}

// hasHeader reports whether s has a header that is not merely a row of other, and fits the records
// at least as well. Commas in a title do not make a header for a table that has only numbers.
func (s shape) hasHeader(other shape) bool {
	if s.separator == ',' && other.numbers > 0 && other.labels == 0 {
		return false
	}
	startsNoLater := s.ragged <= other.ragged && s.start <= other.start
	fitsBetter := s.ragged < other.ragged && s.numbers >= other.numbers
	return s.named && (startsNoLater || fitsBetter)
}

// beats reports whether s is a better table than that of a rarer separator: if only s fits the header,
// the quotes or the rows, or if it finds more fractions. Finding more integers is not enough, because
// labels such as "room 12" often contain some.
func (s shape) beats(rarer shape) bool {
	switch {
	case rarer.excludes(s):
		return false
	case s.excludes(rarer), s.hasHeader(rarer) && !rarer.named && rarer.separator != '\t' && s.numbers >= rarer.numbers:
		return true
	case s.numbers < rarer.numbers || s.fractions < rarer.fractions:
		return false
	}
	tabsFit := rarer.separator == '\t' && rarer.ragged <= s.ragged
	if tabsFit && s.separator == ' ' && s.numbers == rarer.numbers {
		return false // spaces would only swallow the empty cells, and shift the values after them
	}
	avoidsLabels := s.labels == 0 && rarer.labels > 0
	if s.ragged < rarer.ragged || avoidsLabels {
		return true
	}
	if rarer.separator == '\t' && s.separator == ' ' && s.labels > 1 {
		return false // tabs and spaces are mixed only in a vector that follows one key
	}
	findsMoreFractions := s.numbers > rarer.numbers && s.fractions > rarer.fractions
	commasFindFarMore := s.separator == ',' && s.numbers > 2*rarer.numbers
	return findsMoreFractions || commasFindFarMore
}

// leavesOpen reports whether other is a plausible alternative to s, which is the best shape.
func (s shape) leavesOpen(other shape) bool {
	switch {
	case other.separator == s.separator || other.ragged > s.ragged || other.numbers == 0 || s.excludes(other):
		return false
	case other.separator == ',' && other.fractions == 0 && s.fractions > 0 && (s.separator != ' ' || other.width > 2):
		return false // it splits decimal commas
	case s.separator == ' ':
		return other.separator == '\t' || 2*other.numbers >= s.numbers
	case other.hasHeader(s) && !s.named && s.separator != '\t':
		return s.labels > 0
	}
	addsIntegers := other.numbers > s.numbers && other.fractions == s.fractions && s.fractions > 0 // as in "room 12"
	return other.numbers >= s.numbers && !addsIntegers
}

// compareSeparators returns a refusal if the rival separator yields other samples, or else nil.
func compareSeparators(head []byte, o Options, found, rival rune) *Refusal {
	firstSamples := func(separator rune) (samples [][]float32) {
		o.Separator = string(separator)
		p, err := newTextReader(bytes.NewReader(head), o, func(sample []float32) error {
			samples = append(samples, sample)
			if len(samples) == sniffRecords {
				return io.EOF
			}
			return nil
		})
		if err == nil {
			_ = p.all() // an invalid record, such as the last one of head, only shortens the list
		}
		return samples
	}
	other := firstSamples(rival)
	if other == nil || slices.EqualFunc(other, firstSamples(found), slices.Equal) {
		return nil
	}
	names := map[rune]struct{ plural, option string }{
		'\t': {"tabs", "tab"}, ';': {"semicolons", "';'"}, ',': {"commas", ","}, ' ': {"spaces", "space"},
	}
	return ambiguity(fmt.Sprintf("%s or %s separate the columns", names[found].plural, names[rival].plural),
		fmt.Sprintf("use --sep %s or --sep %s", names[found].option, names[rival].option))
}

// usualWidth returns the most common number of cells per record. A tie goes to the larger.
func usualWidth(records []record) (width int) {
	recordsByWidth := map[int]int{}
	for _, r := range records {
		recordsByWidth[len(r.cells)]++
	}
	for n, count := range recordsByWidth {
		winsTie := count == recordsByWidth[width] && n > width
		if n > 0 && (width == 0 || count > recordsByWidth[width] || winsTie) {
			width = n
		}
	}
	return width
}
