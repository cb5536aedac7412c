package dataset

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

const (
	summaryRows = 4  // how many rows at the end of a table may summarize the others
	wordVector  = 25 // from this dimension on, the labels may be a vocabulary that includes "total"

	// maxHeld limits the bytes of the rows that wait for the verdict on a labeled first row.
	maxHeld = 8 << 20
)

// A labelKind is what the label of a row says about it.
type labelKind int

const (
	ordinary     labelKind = iota
	groupTotal             // such as "North Total", but also "Total Recall"
	summaryLabel           // such as "Mean", but also the grade "average"
	totalLabel
)

var (
	labelKinds = map[string]labelKind{
		"sum": summaryLabel, "all": summaryLabel, "overall": summaryLabel,
		"average": summaryLabel, "averages": summaryLabel, "avg": summaryLabel, "mean": summaryLabel,

		"total": totalLabel, "totals": totalLabel, "grand total": totalLabel, "grand totals": totalLabel,
		"subtotal": totalLabel, "sub-total": totalLabel, "sub total": totalLabel, "subtotals": totalLabel,
		"totale": totalLabel, "totaal": totalLabel, "summe": totalLabel,
		"gesamt": totalLabel, "gesamtsumme": totalLabel, "gesamtergebnis": totalLabel,
		"итого": totalLabel, "合計": totalLabel, "合计": totalLabel, "总计": totalLabel,
	}
	// summaryWord matches a label such as "All plots". It is too slow for every row.
	summaryWord = lazyRegexp(`(?i)\b(totals?|sum|all|overall|average|avg|mean)\b`)
)

// kindOfLabel classifies a cell that is not part of the sample.
func kindOfLabel(cell string) labelKind {
	// The test of the last byte spares numbers the lookup.
	if cell == "" || len(cell) > maxQuoted || cell[len(cell)-1] <= '9' {
		return ordinary
	}

	cell = strings.TrimSuffix(strings.ToLower(cell), ":")
	if kind, ok := labelKinds[cell]; ok {
		return kind
	}
	if strings.HasPrefix(cell, "total ") || strings.HasSuffix(cell, " total") {
		return groupTotal
	}
	return ordinary
}

// A tableRow is a valid sample and the record that it came from.
type tableRow struct {
	record
	sample []float32
	label  string // the cell that decided the kind
	kind   labelKind
}

// isLowercase reports whether the label is written like an ordinary word, rather than like a heading.
func (r tableRow) isLowercase() bool {
	return strings.ContainsFunc(r.label, unicode.IsLower) && !strings.ContainsFunc(r.label, unicode.IsUpper)
}

// totals passes on the rows of a table in their order, except those in which a spreadsheet sums or averages the others.
// It skips a row only if both its label and its values say so. With only one of these signs, the row is a suspect.
type totals struct {
	emit         func([]float32) error
	labelColumns []int
	mayBeWords   bool // the table has the form of a GloVe file

	last []tableRow // not yet judged, since any of them may turn out to be the end of the table

	first     tableRow
	holding   bool        // first is labeled, so it and the later samples wait for the end
	held      [][]float32 // those samples
	heldBytes int

	closed, group sums            // of the rows up to the latest skipped one, and after it
	categories    map[string]bool // summary labels that samples have
	unmatched     tableRow        // the first row that has a totalLabel and was not skipped
	unmatchedRows int

	firstSkipped, skippedRows int // a line, and a count
	suspect                   int // the line of the first suspect, or 0
}

// newTotals returns nil for word vectors, among which "total" is a word, and <unk> is often the mean of the others.
func newTotals(l *layout, separator rune, emit func([]float32) error) *totals {
	t := &totals{emit: emit, categories: map[string]bool{}}
	t.mayBeWords = separator == ' ' && l.names == nil && l.labels
	if l.counted || (t.mayBeWords && len(l.columns) >= wordVector) {
		return nil
	}

	unlabeled := make([]bool, l.width)
	for _, c := range slices.Concat(l.columns, l.empty) {
		unlabeled[c] = true
	}
	for c := range l.width {
		if !unlabeled[c] {
			t.labelColumns = append(t.labelColumns, c)
		}
	}
	return t
}

// add takes the next row of the table. It returns only errors from emit.
func (t *totals) add(r record, sample []float32) error {
	row := tableRow{record: r, sample: sample}
	for _, c := range t.labelColumns {
		label := strings.TrimSpace(r.cells[c])
		if kind := kindOfLabel(label); kind > row.kind {
			row.label = label
			row.kind = kind
		}
	}
	if t.mayBeWords && row.isLowercase() {
		row.kind = ordinary
	}

	if t.first.sample == nil {
		t.first = row
		t.holding = row.kind != ordinary || t.mentionsSummary(row)
		return t.keep(row)
	}

	t.last = append(t.last, row)
	if len(t.last) <= summaryRows {
		return nil
	}
	row = t.last[0]
	t.last = slices.Delete(t.last, 0, 1)
	return t.judgeInner(row)
}

// mentionsSummary reports whether a label of the row contains a summaryWord.
func (t *totals) mentionsSummary(row tableRow) bool {
	return !t.mayBeWords && slices.ContainsFunc(t.labelColumns, func(c int) bool {
		isSentence := len(row.cells[c]) > maxQuoted
		return !isSentence && summaryWord().MatchString(row.cells[c])
	})
}

// judgeInner skips or keeps a row that is far from the end. Only a subtotal is expected there, and among so many rows
// some would equal the mean by chance.
func (t *totals) judgeInner(row tableRow) error {
	mayBeSubtotal := (row.kind == totalLabel || row.kind == groupTotal) && !t.mayBeWords
	if !mayBeSubtotal {
		return t.keep(row)
	}
	if m := t.matchAbove(row); m.hasSum && t.confirms(row, m) {
		t.skip(row)
		return nil
	}
	return t.keep(row)
}

// finish judges the rows at both ends of the table, and passes on all that remain. Call it once, after the last row.
func (t *totals) finish() error {
	if t.first.sample == nil {
		return nil
	}

	for i, row := range t.last {
		isLast := i == len(t.last)-1
		m := t.matchAbove(row)

		// A word such as "mean" that samples follow is probably one of their labels, so it needs a closer match.
		isSample := func(later tableRow) bool { return !t.isLabeled(later) }
		amongSamples := row.kind == summaryLabel && slices.ContainsFunc(t.last[i+1:], isSample)
		if t.confirms(row, m) && (!amongSamples || m.chance < unlikely) {
			t.skip(row)
			continue
		}

		if t.resemblesSummary(row, m, isLast) {
			t.noteSuspect(row)
		}
		if err := t.keep(row); err != nil {
			return err
		}
	}

	others := t.closed.plus(t.group)
	t.judgeFirst(others)
	if t.isDoubtfulTotal(others) {
		t.noteSuspect(t.unmatched)
	}
	return t.release()
}

// judgeFirst compares the first row with the sums of the table.
func (t *totals) judgeFirst(all sums) {
	if t.first.kind != totalLabel {
		all = all.without(t.first.sample)
	}

	switch m := t.match(t.first, all); {
	case t.holding && t.confirms(t.first, m):
		t.held = t.held[1:]
		t.skip(t.first)
		if t.first.kind == totalLabel {
			t.unmatchedRows--
		}
	case t.confirms(t.first, m), t.resemblesSummary(t.first, m, false):
		t.noteSuspect(t.first)
	}
}

// matchAbove compares a row with its group, and with all rows above it.
func (t *totals) matchAbove(row tableRow) match {
	m := t.match(row, t.group)
	if t.closed.rows == 0 {
		return m
	}
	if all := t.match(row, t.closed.plus(t.group)); all.chance <= m.chance && all.rows > 0 {
		return all
	}
	return m
}

// match compares a row with sums. A row without a label may be rounded only to tenths, because in a column of small
// integers an ordinary value often equals the rounded mean.
func (t *totals) match(row tableRow, s sums) match {
	if t.isLabeled(row) {
		return s.match(row.sample, 1)
	}
	return s.match(row.sample, 0.1)
}

func (t *totals) isLabeled(row tableRow) bool {
	return !t.categories[row.label] && (row.kind != ordinary || t.mentionsSummary(row))
}

// confirms reports whether the values of a row bear out its label. The vaguer the label, the closer they must match.
func (t *totals) confirms(row tableRow, m match) bool {
	if m.rows == 0 || !t.isLabeled(row) {
		return false
	}
	lacksSum := row.kind == totalLabel && !m.hasSum
	if row.kind < summaryLabel || lacksSum {
		return m.rows > 1 && m.chance < unlikely
	}

	// A group of one row is plausible only after other subtotals. Of two rows, the mean may be the middle of three grades.
	enoughRows := m.rows >= minSummed || (m.hasSum && (m.rows > 1 || t.skippedRows > 0))
	if row.isLowercase() {
		// A single small integer is often the exact sum or mean by chance.
		return enoughRows && (m.exactColumns > 1 || m.chance < unlikely)
	}
	return enoughRows && (m.exactColumns > 0 || m.chance < possible)
}

// resemblesSummary reports whether an ordinary row is unlikely to match as closely.
func (t *totals) resemblesSummary(row tableRow, m match, isLast bool) bool {
	switch {
	case m.rows < minSummed:
		return false
	case t.isLabeled(row):
		return m.chance < possible
	case isLast:
		return m.chance < unlikely
	}
	return m.chance < veryUnlikely
}

// isDoubtfulTotal reports whether a row with a totalLabel may be a summary although it does not match, for example
// because it is out of date. A single such row among similar ones is a word or a name.
func (t *totals) isDoubtfulTotal(others sums) bool {
	row := t.unmatched
	if t.unmatchedRows == 0 || len(row.sample) >= wordVector || others.rows == 0 {
		return false
	}
	if t.mayBeWords {
		return others.nearsSum(row.sample)
	}

	amongTotals := t.unmatchedRows > 1 || t.skippedRows > 0
	isLast := len(t.last) > 0 && t.last[len(t.last)-1].line == row.line
	standsOut := !row.isLowercase() && (isLast || others.isExceededBy(row.sample))
	return amongTotals || standsOut || others.nearsSum(row.sample)
}

// keep adds a row to the sums unless it is labeled as totals, and passes it on or holds it back.
func (t *totals) keep(row tableRow) error {
	if row.kind == totalLabel {
		t.unmatchedRows++
		replacesFirst := t.unmatchedRows == 2 && t.unmatched.line == t.first.line // which may still match
		if t.unmatchedRows == 1 || replacesFirst {
			t.unmatched = row
		}
	} else {
		t.group.add(row.sample)
	}
	if row.kind == summaryLabel && row.line != t.first.line {
		t.categories[row.label] = true
	}

	if !t.holding {
		return t.emit(row.sample)
	}
	t.held = append(t.held, row.sample)
	t.heldBytes += row.size()
	if t.heldBytes > maxHeld {
		return t.release()
	}
	return nil
}

// release passes on the samples that were held back.
func (t *totals) release() error {
	held := t.held
	t.held = nil
	t.holding = false
	for _, sample := range held {
		if err := t.emit(sample); err != nil {
			return err
		}
	}
	return nil
}

// skip leaves out a row, which ends its group.
func (t *totals) skip(row tableRow) {
	t.skippedRows++
	t.firstSkipped = earlierLine(t.firstSkipped, row.line)
	t.closed = t.closed.plus(t.group)
	t.group = sums{}
}

func (t *totals) noteSuspect(row tableRow) { t.suspect = earlierLine(t.suspect, row.line) }

// earlierLine returns the lower of two line numbers. The first is 0 if there is none yet.
func earlierLine(known, line int) int {
	if known == 0 {
		return line
	}
	return min(known, line)
}

// describeSkipped returns the entry for Report.LeftOut, or "" if no row was skipped.
func (t *totals) describeSkipped() string {
	switch t.skippedRows {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("totals or averages in line %d", t.firstSkipped)
	}
	return fmt.Sprintf("totals or averages in line %d and %d more", t.firstSkipped, t.skippedRows-1)
}
