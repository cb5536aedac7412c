package dataset

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/proto/health"
)

// The checks in this file find input that has a second plausible reading. Such input is refused, and the hint names the
// option for each reading. The refusal waits for the end of the input, because an invalid row is the more precise error.
//
// Until then, a first row such as country,2019,2020 is a sample, and one such as 0,1,2 is a header. The
// separator in 1,200 or 1.200 is a decimal one. A header that is one name short leaves a first column of
// integers as row numbers, and under any other short header every numeric column is loaded.

// ambiguity returns the refusal for an input with two readings. The question completes "cannot tell whether".
func ambiguity(question, hint string) *Refusal {
	return &Refusal{"cannot tell whether " + question, hint}
}

// noteAmbiguity keeps the first ambiguity, because its answer may settle the others.
func (l *layout) noteAmbiguity(question, hint string) {
	l.ambiguous = cmp.Or(l.ambiguous, ambiguity(question, hint))
}

// isLikeExport reports whether the rows are as g2g data export writes them: only values, between commas, and none written
// as an integer. An export has to load without options, so a coincidence among its values causes only a warning.
func (l *layout) isLikeExport(body []record, separator rune) bool {
	hasInteger := func(r record) bool { return slices.ContainsFunc(r.cells, isWhole) }
	return separator == ',' && len(l.columns) == l.width && !slices.ContainsFunc(body, hasInteger)
}

// checkHeader notes if a line that was skipped as a header could be a sample, or if the first sample
// could be a header. The first argument holds all examined records, and body holds those that are
// samples.
func (l *layout) checkHeader(first, body []record) {
	const question, hint = "line %d is a header or a sample", "use --header to skip it, or --no-header to load it"
	if len(body) == 0 {
		return
	}

	// A header such as 0,1,2 is clear if it has an empty cell, or if no row looks like it.
	header := first[0]
	isIntegers := func(r record) bool { return l.integers(r) != nil }
	skippedIntegers := l.skip == 1 && len(header.cells) == l.width && isIntegers(header) && !slices.Contains(header.cells, "")
	if skippedIntegers && (len(l.columns) == 1 || slices.ContainsFunc(body, isIntegers)) {
		l.noteAmbiguity(fmt.Sprintf(question, header.line), hint)
	}

	top, rest := body[0], body[1:]
	if l.names != nil || l.counted || len(rest) == 0 {
		return
	}
	mayBeHeader := l.looksLikeNames(top, rest) || l.lacksLabel(top, rest) || l.dwarfs(top, rest)
	switch {
	case !mayBeHeader:
	case l.skip > 0:
		l.noteAmbiguity(fmt.Sprintf(question, top.line),
			"use --header to skip only the lines above it; to skip it too, remove those lines first")
	case l.likeExport:
		l.warnings = append(l.warnings, fmt.Sprintf("line %d is loaded as a sample; if it is a header, use --header", top.line))
	default:
		l.noteAmbiguity(fmt.Sprintf(question, top.line), hint)
	}
}

// looksLikeNames reports whether r differs from the other rows as numeric column names do: it alone
// holds years, an evenly spaced series such as wavelengths, or integers.
func (l *layout) looksLikeNames(r record, others []record) bool {
	names := l.integers(r)
	// Numeric column names are integers without duplicates.
	if names == nil || len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names) {
		return false
	}
	aloneHasYears := areYears(names)
	aloneHasSeries := isSeries(names)
	otherIntegerRow := false
	for _, other := range others {
		values := l.integers(other)
		aloneHasYears = aloneHasYears && !areYears(values)
		aloneHasSeries = aloneHasSeries && !isSeries(values)
		otherIntegerRow = otherIntegerRow || values != nil
	}
	onlyFractions := !slices.ContainsFunc(others, func(r record) bool {
		return slices.ContainsFunc(l.columns, func(c int) bool { return isWhole(r.cells[c]) })
	})
	// Among other rows of integers, a short series could be a coincidence. So could a pair above a few rows with integers.
	weakPair := len(names) == 2 && !onlyFractions && len(others) <= 3
	clearSeries := aloneHasSeries && !weakPair && (!otherIntegerRow || len(names) > 3)
	onlyIntegerRow := onlyFractions && len(names) > 1 && len(others) > 3
	return aloneHasYears || clearSeries || onlyIntegerRow
}

// lacksLabel reports whether r alone has an empty first cell, as the header of a labeled table does.
func (l *layout) lacksLabel(r record, others []record) bool {
	unlabeled := func(r record) bool { return strings.TrimSpace(r.cells[0]) == "" }
	return !slices.Contains(l.columns, 0) && unlabeled(r) && !slices.ContainsFunc(others, unlabeled)
}

// dwarfs reports whether r holds ascending values that are all ten times those of the other rows, as
// the wavelengths above a table of measurements do.
func (l *layout) dwarfs(r record, others []record) bool {
	magnitudes := func(r record) (sample []float32) {
		for _, c := range l.columns {
			x, _ := parseNumber(r.cells[c], l.decimalCommas) // an invalid cell is reported later
			sample = append(sample, max(x, -x))
		}
		return sample
	}
	top := magnitudes(r)
	return len(top) > 2 && slices.IsSorted(top) &&
		!slices.ContainsFunc(others, func(r record) bool { return 10*slices.Max(magnitudes(r)) >= top[0] })
}

// integers returns the sample in r if it is written as integers, and otherwise nil.
func (l *layout) integers(r record) (values []int) {
	for _, c := range l.columns {
		n, err := strconv.Atoi(strings.TrimSpace(r.cells[c]))
		if err != nil {
			return nil
		}
		values = append(values, n)
	}
	return values
}

// areYears reports whether there are values and all of them lie between 1800 and 2100.
func areYears(values []int) bool {
	return values != nil && slices.Min(values) >= 1800 && slices.Max(values) <= 2100
}

// isSeries reports whether values are evenly spaced. Two values must be consecutive.
func isSeries(values []int) bool {
	for i := 2; i < len(values); i++ {
		if values[i]-values[i-1] != values[1]-values[0] {
			return false
		}
	}
	if len(values) == 2 {
		return values[1] == values[0]+1
	}
	return len(values) > 2
}

// checkWidth notes if the header names fewer columns than the rows have. Either the header is a title,
// or a cell contains the separator. Tables written by R are clear: R omits the name of its first
// column, but quotes that column or counts it from 1.
func (l *layout) checkWidth(header, body []record) {
	width := l.width
	for width > 0 && l.isEmpty(body, width-1) { // trailing separators need no names
		width--
	}
	header = slices.DeleteFunc(slices.Clone(header), func(r record) bool { return l.names == nil && isComment(r, l.width) })
	namesAll := func(r record) bool { return len(namesOf(r)) >= width }
	if len(body) == 0 || len(header) == 0 || l.counted || slices.ContainsFunc(header, namesAll) {
		return
	}

	lastHeader, firstRow := header[len(header)-1], body[0]
	switch {
	case len(lastHeader.cells) < 2, isSeparatorLine(lastHeader): // a title
	case l.names != nil && (firstRow.cells[0] == "1" || slices.Contains(firstRow.quoted, firstRow.cells[0])): // written by R
	case l.names != nil && !slices.Contains(l.columns, 0) && l.columnKind(body, 0) == number:
		l.noteAmbiguity("column 1 holds row numbers or values", fmt.Sprintf(
			"use --columns %s to skip it, or --columns %s to load it", ranges(l.columns), ranges(append([]int{0}, l.columns...))))
	case l.mayHaveSplitCells(body, len(lastHeader.cells)):
		l.noteAmbiguity(
			fmt.Sprintf("cells contain the separator: line %d names %s, but the rows have %d", lastHeader.line, health.Count(len(lastHeader.cells), "column"), width),
			fmt.Sprintf("use --columns %s if they do not, and otherwise put them in double quotes", ranges(l.columns)))
	}
}

// mayHaveSplitCells reports whether a selected column could be a part of a cell, below a header with the given number of
// names. A split number such as 1,5 or a label such as "room 12" leaves integers. A label such as "version 1.5" leaves
// one numeric column for each name, including its own.
func (l *layout) mayHaveSplitCells(body []record, names int) bool {
	holdsIntegers := func(c int) bool {
		return !slices.ContainsFunc(body, func(r record) bool { return !isWhole(r.cells[c]) })
	}
	labelHasNumber := l.labels && len(l.columns) == names
	return labelHasNumber || slices.ContainsFunc(l.columns, holdsIntegers)
}

// checkGroups sets l.grouped if every decimal separator could also be a thousands separator, as in 1,200.
// For points, that is plausible only between semicolons, or between tabs if the column also has integers.
func (l *layout) checkGroups(body []record, separator rune) {
	example := ""
	pointMayGroup := false
	for _, c := range l.columns {
		grouped, whole := false, false
		for _, r := range body {
			switch cell := r.cells[c]; {
			case isWhole(cell):
				whole = true
			case commaGroups().MatchString(cell), (separator == ';' || separator == '\t') && pointGroups().MatchString(cell):
				example = cmp.Or(example, strings.TrimSpace(cell))
				grouped = true
			default:
				return // this cell is neither an integer nor a number in groups of three digits
			}
		}
		if grouped && (whole || separator == ';') {
			pointMayGroup = true
		}
	}

	const question = "the %s in %s separates decimals or thousands"
	const hint = "use --decimal %s for decimals, or --decimal %s for thousands"
	if strings.Contains(example, ",") {
		l.grouped = ambiguity(fmt.Sprintf(question, DecimalComma, example), fmt.Sprintf(hint, DecimalComma, DecimalPoint))
	} else if pointMayGroup {
		l.grouped = ambiguity(fmt.Sprintf(question, DecimalPoint, example), fmt.Sprintf(hint, DecimalPoint, DecimalComma))
	}
}

// showsDecimals reports whether a valid row has a number whose separator cannot be one of thousands.
func (l *layout) showsDecimals(r record) bool {
	return slices.ContainsFunc(l.columns, func(c int) bool {
		cell := r.cells[c]
		return strings.ContainsAny(cell, ".,") && !commaGroups().MatchString(cell) && !pointGroups().MatchString(cell)
	})
}

// reorder puts the selected columns in the order of stored, the column names of the samples loaded
// earlier, if both have the same names. If only some names are shared, it warns when one of those is in
// another position. A name that differs only in case matches if there is no exact match.
func (l *layout) reorder(stored []string) {
	var inStoredOrder []int
	firstMoved := ""
	for i, name := range stored {
		c := slices.Index(l.names, name)
		if c < 0 {
			c = slices.IndexFunc(l.names, func(other string) bool { return strings.EqualFold(other, name) })
		}
		if at := slices.Index(l.columns, c); at >= 0 && at != i {
			firstMoved = cmp.Or(firstMoved, l.title(c))
		}
		inStoredOrder = append(inStoredOrder, c)
	}
	switch {
	case firstMoved == "":
	case slices.Equal(slices.Sorted(slices.Values(inStoredOrder)), l.columns):
		l.warnings = append(l.warnings, fmt.Sprintf(
			"the columns are loaded in the order %s, so that their names match the samples loaded earlier; to keep the order of the input, use --columns %s",
			ranges(inStoredOrder), ranges(l.columns)))
		l.columns = inStoredOrder
	default:
		l.warnings = append(l.warnings, fmt.Sprintf(
			"column %s has another position in the samples loaded earlier; to choose the order, use --columns", firstMoved))
	}
}
