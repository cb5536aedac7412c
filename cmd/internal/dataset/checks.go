package dataset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// The checks in this file reject input that parses as a table but whose numeric columns are not
// its data. They do not apply if the user selects the columns.

// These patterns match JSON keys after snakeCase.
var (
	errorKey   = lazyRegexp(`^(errors?|error_(message|msg|description)|errmsg|exception|fault)$`)
	messageKey = lazyRegexp(`^(message|msg|detail|reason|title|description|status_(message|text))$`)
	statusKey  = lazyRegexp(`^((http_|error_|err)?(status|code|status_code)|errno|retry_after)$`)
)

// checkErrorResponse refuses JSON that is an error response from a web API.
func (l *layout) checkErrorResponse(body []record) error {
	if !l.json || l.names == nil || len(body) == 0 || l.vectors {
		return nil
	}

	statusColumns := len(cli.Matching(l.columns, func(c int) bool { return statusKey().MatchString(snakeCase(l.name(c))) }))
	oneRecord := len(body) == 1
	onlyStatus := statusColumns > 0 && statusColumns == len(l.columns)
	for c, cell := range body[0].cells {
		// Only text can describe an error. A value such as "error": false says that there is none.
		if kindOf(cell) != words || slices.Contains([]string{"false", "[]", "{}"}, cell) {
			continue
		}

		name := snakeCase(l.name(c))
		isError := errorKey().MatchString(name) && (oneRecord || onlyStatus)
		// Data can have a message column too, so that name needs more evidence.
		unlikeData := onlyStatus || (oneRecord && (statusColumns > 0 || len(l.columns) < 2))
		isErrorMessage := messageKey().MatchString(name) && unlikeData
		if isError || isErrorMessage {
			why := fmt.Sprintf("the input is an error response, not data: %s is %s", quoted(l.name(c)), quoted(cell))
			return &Refusal{why, downloadHint}
		}
	}

	if oneRecord && onlyStatus {
		return &Refusal{"the input is a status response, not data", downloadHint}
	}
	return nil
}

var (
	listOfRecords = lazyRegexp(`^\[\s*[\[{]`)
	// axisName matches the keys of lists that describe the data, as in the "split" JSON of pandas.
	axisName = lazyRegexp(`(^|_)(ids?|index|indices|columns|labels|shape)$`)
)

// checkEnvelope refuses a single JSON object that wraps a list of records, as in
// {"count": 2, "items": [{"x": 1}, {"x": 2}]}.
func (l *layout) checkEnvelope(body []record) error {
	if !l.json || l.names == nil || len(body) != 1 {
		return nil
	}
	// If the selected vector is not a list of IDs or labels, it is the data of the object.
	if l.vectors && !axisName().MatchString(snakeCase(l.name(l.columns[0]))) {
		return nil
	}
	for c, cell := range body[0].cells {
		if listOfRecords().MatchString(cell) && strings.ContainsAny(cell, "0123456789") {
			return &Refusal{fmt.Sprintf("column %s holds records inside nested JSON", l.title(c)), nestedHint}
		}
	}
	return nil
}

var (
	sparsePair = lazyRegexp(`^(\d+|qid):` + numberPattern + `$`)
	clockTime  = lazyRegexp(`^\d\d?:[0-5]\d$`)
)

// checkSparse refuses the LIBSVM format, in which a class label precedes index:value pairs.
func checkSparse(first []record) error {
	sparseLines := 0
	for _, r := range first {
		line, _, _ := strings.Cut(strings.Join(r.cells, " "), "#")
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		pairs := fields[1:]
		// The line is sparse if every field after the label is a pair, unless all could be times such
		// as 12:30.
		if !slices.ContainsFunc(pairs, func(s string) bool { return !sparsePair().MatchString(s) }) &&
			slices.ContainsFunc(pairs, func(s string) bool { return !clockTime().MatchString(s) }) {
			sparseLines++
		}
	}
	if 2*sparseLines <= len(first) {
		return nil
	}
	return &Refusal{
		"sparse index:value vectors, as in LIBSVM files, are not supported",
		"convert them to dense rows, for example with sklearn.datasets.load_svmlight_file and numpy.save",
	}
}

// These patterns match the first and last value of a vector when the wrong separator has left them
// attached to a bracket or to the neighboring column.
var (
	vectorStart = lazyRegexp(`(\[\s*` + numberPattern + `|[({\t,;|]\s*"?` + fractionPattern + `)[,;]?$`)
	vectorEnd   = lazyRegexp(`^(` + numberPattern + `\s*\]|` + fractionPattern + `(\s*[)}]|"?[\t,;|]\S))`)
	// labeledValue matches a label and a value that only a space separates.
	labeledValue = lazyRegexp(`\S ` + fractionPattern + `$`)
)

// isWholeList reports whether a cell is a complete list, rather than an ID followed by one value.
func isWholeList(cell string) bool {
	texts, bracketed := splitList(cell)
	pairWithoutID := len(texts) == 2 && !isWhole(texts[0])
	complete := bracketed || len(texts) > 2 || pairWithoutID
	return (complete && isNumbers(texts)) || interval().MatchString(cell)
}

// splitVector returns a column that holds a fragment of a vector next to a number, if at least half of
// the records have such a fragment. Otherwise it returns -1.
func splitVector(records []record, decimalCommas bool) int {
	column, found := -1, 0
	for _, r := range records {
		isNumber := func(c int) bool {
			if c < 0 || c >= len(r.cells) {
				return false
			}
			_, err := parseNumber(r.cells[c], decimalCommas)
			return err == nil
		}

		for c, cell := range r.cells {
			if kindOf(cell) != words || isWholeList(strings.TrimSpace(cell)) {
				continue
			}

			cell = scalarCall().ReplaceAllString(strings.TrimSpace(cell), "$1")
			nextEndsVector := c+1 < len(r.cells) && vectorEnd().MatchString(strings.TrimSpace(r.cells[c+1]))
			startsVector := vectorStart().MatchString(cell) && (isNumber(c+1) || nextEndsVector)
			endsVector := isNumber(c-1) && vectorEnd().MatchString(cell)
			if startsVector || endsVector {
				column = c
				found++
				break
			}
		}
	}

	if 2*found < len(records) {
		return -1
	}
	return column
}

// checkFragments refuses a table whose separator cuts through its vectors.
func (l *layout) checkFragments(body []record, separator rune) error {
	if l.json || l.vectors || len(l.columns) == 0 {
		return nil
	}
	c := splitVector(body, l.decimalCommas)
	// In rows such as "a 0.25,0.5,0.75", the first value is stuck to the label, so its column counts as text.
	firstNumeric := l.columns[0]
	lacksStuckValue := func(r record) bool {
		label := r.cells[firstNumeric-1]
		return !labeledValue().MatchString(label) || isWholeList(label) || !hasFraction(r.cells[firstNumeric])
	}
	if c < 0 && firstNumeric > 0 && l.names == nil && separator != '\t' && !slices.ContainsFunc(body, lacksStuckValue) {
		c = firstNumeric - 1
	}
	if c >= 0 {
		return &Refusal{
			fmt.Sprintf("column %s appears to hold part of a vector that the separator splits", l.title(c)),
			"put each vector in double quotes, set the separator with --sep, or select the columns with --columns",
		}
	}
	return nil
}
