package dataset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// A layout describes how the records of a text map to samples.
type layout struct {
	names         []string // of the columns; nil if they have none
	paddedTitle   bool     // the names after the first are only the padding of a title
	width         int      // cells of a record
	columns       []int    // those of the sample, from 0
	vectors       bool     // the one column holds whole samples
	empty         []int    // columns without values so far
	decimalCommas bool
	fractions     bool // some number is not whole
	skip          int  // records before the samples
	labels        bool
	leftOut       []string
	warnings      []string
	ambiguous     *Refusal // nil unless the input has a second reading
	grouped       *Refusal // nil unless the decimal separators so far could all separate thousands
	likeExport    bool
	packing       packing // of the vectors, if they are not plain lists
	counted       bool    // a word2vec header declares the number of rows and the dimension
	declared      int64   // rows, according to that header
	json          bool
	oneObject     bool // the whole input is a single JSON object

	texts []string // the last result of split, whose memory the next call reuses
}

// detectLayout infers the layout from the first records. For JSON, separator is 0 and the keys of
// objects name the columns.
func detectLayout(first []record, from source, separator rune, o Options) (layout, error) {
	l := layout{width: usualWidth(first)}
	commasSeparate := separator == ',' || separator == 0 // CSV or JSON
	l.decimalCommas = o.Decimal == DecimalComma || (o.Decimal == "" && !commasSeparate)
	if v, ok := from.(*values); ok {
		v.closed = true // the keys seen so far are the columns
		v.selected = o.Columns != ""
		l.json = true
		l.oneObject = len(first) == 1 && !v.inArray && v.names != nil
		l.names = v.names
		l.width = max(l.width, len(v.names))
	}

	l.padRecords(first)
	l.fractions = slices.ContainsFunc(first, func(r record) bool {
		return slices.ContainsFunc(r.cells, func(cell string) bool { return !isWhole(cell) && kindOf(cell) == number })
	})
	if separator != 0 && !o.NoHeader {
		l.header(first, o.Header)
	}
	if l.skip == len(first) && l.isOnlyHeader(first, o.Header) {
		return l, &Refusal{"the input has only a header, and no rows", "check the program or query that wrote it"}
	}
	l.paddedTitle = len(l.names) > 0 && isBlank(l.names[1:])

	// The columns are judged only by the rows that have the usual width.
	body := slices.DeleteFunc(slices.Clone(first[l.skip:]), func(r record) bool { return len(r.cells) != l.width || isComment(r, l.width) })
	candidates, err := l.choose(body, separator, o)
	if err == nil && len(l.columns) > store.MaxDimension {
		err = tooWide(int64(len(l.columns)), "select columns with --columns; if each column is a sample, transpose the table")
	}
	if err == nil && o.Columns == "" {
		err = l.checkChoice(first, body, candidates, separator)
	}
	if err == nil && l.vectors {
		err = l.checkVectorLength(body)
	}
	if err == nil && len(l.columns) == 0 {
		err = l.noNumbers(first)
	}
	if err != nil {
		return l, err
	}

	err = l.review(first, body, separator, o)
	return l, err
}

// review looks for second readings and for suspicious columns, and matches the selected columns to the stored samples.
func (l *layout) review(first, body []record, separator rune, o Options) error {
	l.likeExport = l.isLikeExport(body, separator)
	switch {
	case separator == ',' && o.Separator == "" && l.names == nil && isDecimal(body):
		return ambiguity("commas separate columns or mark decimals", "use --sep ';' for decimal commas, or --sep , for two columns")
	case l.vectors:
		if c := l.columns[0]; o.Columns == "" && axisName().MatchString(snakeCase(l.name(c))) {
			l.warnings = append(l.warnings, fmt.Sprintf("column %s looks like a list of IDs but is loaded as the vector", l.title(c)))
		}
		return nil
	case o.Columns == "":
		l.warnOfKeys(l.numbersIn(body))
		l.reorder(o.Order) // first, so that the hints list the columns in this order
		l.checkEmptyVectors()
		l.checkWidth(first[:l.skip], body)
	}

	if separator != 0 && !o.Header && !o.NoHeader {
		l.checkHeader(first, body)
	}
	if o.Decimal == "" {
		l.checkGroups(body, separator)
	}

	return l.checkDimension(o.Dimension)
}

// padRecords gives early JSON objects empty cells for the keys that only later objects introduced.
func (l *layout) padRecords(first []record) {
	for i, r := range first {
		if n := len(l.names) - len(r.cells); n > 0 && r.problem == "" {
			first[i].cells = slices.Concat(r.cells, make([]string, n))
		}
	}
}

// checkEmptyVectors notes if other columns were selected because the one that is named like a vector has no values.
func (l *layout) checkEmptyVectors() {
	for _, c := range l.empty {
		if vectorName().MatchString(snakeCase(l.name(c))) {
			l.noteAmbiguity(fmt.Sprintf("the other columns are the samples, because column %s is empty", l.title(c)),
				fmt.Sprintf("use --columns %s to load them, or fill in the vectors", ranges(l.columns)))
		}
	}
}

// checkChoice verifies that the automatically selected columns are the data of the input.
func (l *layout) checkChoice(first, body []record, candidates []candidate, separator rune) error {
	if len(candidates) == 0 && !l.json && !l.vectors {
		if err := checkSparse(first); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(candidates, func(c candidate) bool { return c.fractions }) {
		if err := l.checkErrorResponse(body); err != nil {
			return err
		}
	}
	if err := l.resolve(body, candidates); err != nil {
		return err
	}
	if err := l.checkEnvelope(body); err != nil {
		return err
	}
	return l.checkFragments(body, separator)
}

// checkVectorLength refuses the input at once if its first vector is too long, instead of listing that error for each row.
func (l *layout) checkVectorLength(body []record) error {
	texts, _ := l.split(body[0].cells[l.columns[0]]) // an invalid cell is reported later
	if len(texts) > store.MaxDimension {
		return tooWide(int64(len(texts)), "write one sample per record, or reduce the dimension")
	}
	return nil
}

// checkDimension compares the number of columns with the dimension of the stored samples, if any.
func (l *layout) checkDimension(stored int) error {
	if stored == 0 || stored == len(l.columns) {
		return nil
	}
	why := fmt.Sprintf("%s of numbers, but the existing samples have dimension %d", health.Count(len(l.columns), "column"), stored)
	return &Refusal{why, "select columns with --columns, or replace the existing data with --replace"}
}

// used returns the columns that make up a sample.
func (l *layout) used() []Column {
	used := make([]Column, len(l.columns))
	for i, c := range l.columns {
		used[i] = Column{Number: c + 1, Name: strings.Join(append([]string{l.name(c)}, l.packing.keys...), ".")}
	}
	return used
}

// header finds the records above the samples, such as a title, names or units, and sets l.skip and
// l.names. If forced is set, the first record is a header whatever it holds.
func (l *layout) header(first []record, forced bool) {
	for l.skip < len(first) && l.isHeaderRow(first[l.skip], l.skip) {
		l.skip++
	}
	if l.skip > 0 && l.isCounts(first[0]) {
		l.counted = true
		l.declared, _ = strconv.ParseInt(strings.TrimSpace(first[0].cells[0]), 10, 64) // isCounts has parsed it
	}
	if forced {
		l.skip = max(l.skip, min(1, len(first)))
	}

	// Of the header rows that have the table's width, the one with the most names supplies them.
	mostNamed := 0
	for _, r := range first[:l.skip] {
		if isSeparatorLine(r) {
			continue
		}

		names := namesOf(r)
		// R does not name its column of row numbers. An empty last column would explain the missing name too.
		if len(names) > 1 && len(names) == l.width-1 && !l.isEmpty(first[l.skip:], l.width-1) {
			names = append([]string{""}, names...)
		}
		named := len(cli.Matching(names, func(name string) bool { return name != "" }))
		if len(names) == l.width && named > mostNamed {
			l.names, mostNamed = names, named
		}
	}

	if l.skip > 0 {
		l.leftOut = append(l.leftOut, "header in "+lines(first[0].line, first[l.skip-1].line))
	}
}

// isSeparatorLine reports whether r is a line such as "sep=;", which tells Excel the separator and names no column.
func isSeparatorLine(r record) bool { return slices.Equal(r.cells, []string{"sep=", ""}) }

// numberInText matches a number that is not part of a name such as x1 or dim_0.
var numberInText = lazyRegexp(`(^|[^\pL\d_])\d`)

// isOnlyHeader reports whether records without any sample are one line of names, apart from comments. Text with many
// numbers is more likely a row with an unknown separator, unless forced says that it is a header.
func (l *layout) isOnlyHeader(records []record, forced bool) bool {
	records = cli.Matching(records, func(r record) bool { return !isComment(r, l.width) })
	if len(records) != 1 {
		return false
	}

	cells := records[0].cells
	unsplit := len(cli.Matching(cells, func(cell string) bool { return kindOf(cell) == words && numberInText().MatchString(cell) }))
	return forced || 2*unsplit <= len(cells)
}

// lines formats a range of line numbers for a message.
func lines(from, to int) string {
	if from == to {
		return fmt.Sprintf("line %d", from)
	}
	return fmt.Sprintf("lines %d to %d", from, to)
}

// isHeaderRow reports whether r, the record at the given index, precedes the samples. Such a record is
// a comment, or has no values, or only numbers the columns, or is a word2vec header.
func (l *layout) isHeaderRow(r record, index int) bool {
	if r.problem != "" {
		return false
	}
	if isComment(r, l.width) {
		return true
	}
	if index == 0 && l.isCounts(r) {
		return true
	}

	var numbers []string
	for _, cell := range r.cells {
		switch kindOf(cell) {
		case number:
			numbers = append(numbers, cell)
		case vector:
			return false
		case words:
			if len(r.cells) == l.width && isPackedValue(cell) {
				return false
			}
		case nothing:
			if strings.TrimSpace(cell) != "" {
				return false // a marker such as NA stands for a value
			}
		}
	}

	if numbers == nil {
		return true
	}
	// A row of 0 and 1 alone could well be a sample, unless the others have fractions.
	unlikeSample := len(numbers) > 2 || l.fractions
	return index == 0 && unlikeSample && countsFrom(numbers, 0)
}

// isPackedValue reports whether a cell holds a vector and so cannot be a column name.
func isPackedValue(cell string) bool {
	p := inspect(cell)
	if p.length > 2 && (p.fractions || p.readable) {
		return true
	}
	// Otherwise only its syntax shows a vector: JSON, or a call such as tensor([0.5]).
	isJSON := p.path != ""
	isCall := p.fractions && callPrefix().MatchString(cell)
	return p.length > 0 && (isJSON || isCall)
}

// isCounts reports whether r is a word2vec header: the number of rows, then the number of values
// that follow the key in each row.
func (l *layout) isCounts(r record) bool {
	return len(r.cells) == 2 && l.width > 2 && isWhole(r.cells[0]) && strings.TrimSpace(r.cells[1]) == strconv.Itoa(l.width-1)
}

// countsFrom reports whether cells hold consecutive numbers that start at n.
func countsFrom(cells []string, n int) bool {
	for i, cell := range cells {
		if strings.TrimSpace(cell) != strconv.Itoa(n+i) {
			return false
		}
	}
	return true
}

// isComment reports whether a record is a comment, in a table of the given width. It must start with #.
// Such a record is a row with a label like #cats instead if numbers follow, and it either has the
// table's width or has no further words.
func isComment(r record, width int) bool {
	if len(r.cells) == 0 || !strings.HasPrefix(r.cells[0], "#") {
		return false
	}
	holds := func(kinds ...kind) bool {
		return slices.ContainsFunc(r.cells[1:], func(cell string) bool { return slices.Contains(kinds, kindOf(cell)) })
	}
	if len(r.cells) == width {
		return !holds(number, vector)
	}
	return holds(words) || !holds(number, vector)
}

// namesOf reads a record, which may be a comment, as column names.
func namesOf(r record) []string {
	names := cli.Map(r.cells, strings.TrimSpace)
	if len(names) > 0 && strings.HasPrefix(names[0], "#") {
		names[0] = strings.TrimSpace(names[0][1:])
		if names[0] == "" {
			names = names[1:]
		}
	}
	return names
}

// choose selects the columns of the sample: those in o.Columns, or else the one column of vectors, or
// else all numeric columns that are not row numbers or IDs. It returns the skipped text columns that
// appear to hold vectors.
func (l *layout) choose(body []record, separator rune, o Options) (candidates []candidate, err error) {
	var vectors, numeric []int
	chosen, err := l.parseColumns(o.Columns)
	if err != nil {
		return nil, err
	}

	for _, c := range l.orAll(chosen) {
		switch cellKind := l.columnKind(body, c); {
		case cellKind == vector:
			vectors = append(vectors, c)
		case len(chosen) == 1 && cellKind == words:
			// The user chose one text column. Unless it holds vectors, its cells fail later as numbers.
			if found, ok := l.candidateIn(body, c); ok && found.readable {
				vectors = chosen
				l.packing = found.packing
			} else {
				numeric = chosen
			}
		case chosen != nil:
			numeric = append(numeric, c)
		case cellKind == nothing:
			l.empty = append(l.empty, c)
			if c < len(l.names) && l.names[c] != "" { // otherwise it is a trailing separator on each line
				l.leftOut = append(l.leftOut, "empty column "+l.title(c))
			}
		case cellKind == words:
			l.labels = true
			l.leftOut = append(l.leftOut, "text in column "+l.title(c))
			if found, ok := l.candidateIn(body, c); ok {
				candidates = append(candidates, found)
			}
		case c == 0 && l.counted:
			l.leftOut = append(l.leftOut, "IDs in column "+l.title(c))
		case (separator != 0 || l.names != nil) && l.isIndex(body, c):
			l.leftOut = append(l.leftOut, "row numbers in column "+l.title(c))
		default:
			numeric = append(numeric, c)
		}
	}

	choseVectorAndNumbers := chosen != nil && len(vectors) == 1 && len(numeric) > 0
	if len(vectors) > 1 || choseVectorAndNumbers {
		return nil, l.refuseTwoVectors(vectors[0], append(vectors, numeric...)[1])
	}

	l.columns = numeric
	if len(vectors) == 1 {
		l.selectVector(vectors[0], numeric)
	}
	return candidates, nil
}

// refuseTwoVectors returns the refusal for two columns that could each be the samples. A single object may instead be a
// dictionary of samples, of which --columns would load only one.
func (l *layout) refuseTwoVectors(a, b int) *Refusal {
	hint := "choose one with --columns"
	if l.oneObject {
		hint = objectHint + "; to load one vector as the only sample, choose it with --columns"
	}
	return &Refusal{fmt.Sprintf("columns %s and %s both contain vectors", l.title(a), l.title(b)), hint}
}

// orAll returns the chosen columns, or all columns if chosen is nil.
func (l *layout) orAll(chosen []int) []int {
	if chosen == nil {
		for c := range l.width {
			chosen = append(chosen, c)
		}
	}
	return chosen
}

// selectVector makes the vectors in a column the samples, and skips the numeric columns.
func (l *layout) selectVector(column int, numeric []int) {
	l.columns, l.vectors = []int{column}, true
	for _, c := range numeric {
		l.leftOut = append(l.leftOut, "numbers in column "+l.title(c))
	}
}

// columnKind returns the most common kind of cell in column c. In the first column, a tie between
// numbers and words goes to words.
func (l *layout) columnKind(body []record, c int) kind {
	var counts [words + 1]int
	hasNaN := false
	for _, r := range body {
		// Python also writes NaN for a missing text or vector, so it must not outnumber those.
		if l.json && r.cells[c] == "NaN" {
			hasNaN = true
			continue
		}
		counts[kindOf(r.cells[c])]++
	}

	switch {
	case counts[vector] > counts[words]+counts[number]:
		return vector
	case counts[words] > counts[number], counts[words] == counts[number] && counts[words] > 0 && c == 0:
		return words
	case counts[number] > 0:
		return number
	case counts[vector] > 0: // as many vectors as words
		return words
	case hasNaN:
		return number
	}
	return nothing
}

// isEmpty reports whether no record has a value in column c.
func (l *layout) isEmpty(body []record, c int) bool {
	return !slices.ContainsFunc(body, func(r record) bool { return c < len(r.cells) && strings.TrimSpace(r.cells[c]) != "" })
}

// isIndex reports whether column c numbers the records. If the columns have names, an index holds
// integers and has a name such as "id", or an empty one. Otherwise only the first column can be an
// index, if it counts up from 0 or 1 and the table has fractions.
func (l *layout) isIndex(body []record, c int) bool {
	cells := cli.Map(body, func(r record) string { return r.cells[c] })
	if l.names == nil {
		return c == 0 && l.fractions && len(body) > 2 && (countsFrom(cells, 0) || countsFrom(cells, 1))
	}

	if c > 0 && l.paddedTitle {
		return false
	}
	return c < len(l.names) && slices.Contains([]string{"", "id", "_id", "index", "unnamed: 0"}, strings.ToLower(l.names[c])) &&
		!slices.ContainsFunc(cells, func(cell string) bool { return !isWhole(cell) })
}

var digits = lazyRegexp(`^\d+ *$`)

// isDecimal reports whether each record could be one number with a decimal comma.
func isDecimal(body []record) bool {
	return !slices.ContainsFunc(body, func(r record) bool {
		return len(r.cells) != 2 || !isWhole(r.cells[0]) || !digits().MatchString(r.cells[1])
	})
}

// name returns the name of a column, or "" if it has none.
func (l *layout) name(c int) string {
	if c >= len(l.names) {
		return ""
	}
	return l.names[c]
}

// title returns a column's number, and its name if it has one.
func (l *layout) title(c int) string {
	if l.name(c) == "" {
		return strconv.Itoa(c + 1)
	}
	return fmt.Sprintf("%d (%s)", c+1, strings.Trim(quoted(l.names[c]), `"`))
}

// parseColumns parses Options.Columns and preserves their order. It returns nil if text is empty.
func (l *layout) parseColumns(text string) (chosen []int, err error) {
	if text == "" {
		return nil, nil
	}

	isChosen := make([]bool, l.width)
	choose := func(c int) {
		if !isChosen[c] {
			isChosen[c] = true
			chosen = append(chosen, c)
		}
	}

	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		low, lowErr := strconv.Atoi(from)
		high, highErr := strconv.Atoi(to)

		switch namedColumn := slices.Index(l.names, part); {
		case lowErr == nil && highErr == nil && 1 <= low && low <= high && high <= l.width:
			for c := low - 1; c < high; c++ {
				choose(c)
			}
		case namedColumn >= 0:
			choose(namedColumn)
		default:
			return nil, &Refusal{fmt.Sprintf("column %s not found; the last column is %d", quoted(part), l.width), "use column numbers (starting at 1), ranges or names, for example --columns 2-4,x"}
		}
	}
	return chosen, nil
}

// noNumbers returns the error that explains why no column holds samples.
func (l *layout) noNumbers(first []record) error {
	if len(first) == 0 {
		return &Refusal{"the input is empty", ""}
	}
	if first[0].problem != "" {
		return &Refusal{Fault{Line: first[0].line, Why: first[0].problem}.String(), ""}
	}
	if l.oneObject {
		return &Refusal{"the input is a single JSON object, and none of its values is a number or a vector", objectHint}
	}
	begin := quoted(strings.Join(first[0].cells, " "))
	return &Refusal{
		fmt.Sprintf("no numeric columns found; line %d starts with %s", first[0].line, begin),
		"check that the input has rows of numbers, or specify the column separator, for example --sep ';'",
	}
}
