package dataset

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A dictionary from key to sample is one JSON object whose values are alike. So are the columns of a pandas table, which
// is why neither is loaded. The hints for an ordinary record would select one value, and so load one sample.

// The shapes of values, apart from objects, whose shape is their keys.
const (
	vectorShape  = "vector"
	recordsShape = "records"
)

// explainKeyed returns the refusal for an input that is a dictionary of samples, or else the given one.
func (l *layout) explainKeyed(body []record, refusal error) error {
	if !l.oneObject || len(body) != 1 {
		return refusal
	}
	filter, ok := samplesFilter(body[0].cells)
	if !ok {
		return refusal
	}
	return &Refusal{
		fmt.Sprintf("the input is a single JSON object with %d similar values, which may be samples or columns", len(body[0].cells)),
		keyedHint(".[]"+filter) + "; if each is a column, write one record per sample, for example with to_json(orient='records') in pandas",
	}
}

// checkNestedKeyed refuses a single JSON object if a column of it holds a dictionary of vectors.
func (l *layout) checkNestedKeyed(body []record, column int) error {
	if !l.oneObject || len(body) != 1 {
		return nil
	}
	filter, ok := findKeyed(body[0].cells[column], 0)
	if !ok {
		return nil
	}
	return &Refusal{
		fmt.Sprintf("column %s holds a JSON object with several vectors", l.title(column)),
		keyedHint(jqKey(l.name(column)) + filter),
	}
}

// severalVectorsHint returns the hint for records with several columns of vectors. A single object may instead be a
// dictionary of samples with some other keys.
func (l *layout) severalVectorsHint() string {
	if l.oneObject {
		return keyedHint(".[] | arrays") + "; to load one vector as the only sample, choose it with --columns"
	}
	return "choose one with --columns"
}

func keyedHint(filter string) string {
	return fmt.Sprintf("if each value is a sample, extract them first: jq -c '%s' FILE | g2g data load -", filter)
}

// findKeyed returns the jq path from a cell to the samples of a dictionary of vectors within it.
func findKeyed(cell string, depth int) (filter string, ok bool) {
	members := membersOf(cell)
	values := slices.Collect(maps.Values(members))
	holdsVectors := slices.ContainsFunc(values, func(value string) bool { return inspect(value).length > 0 })
	if !holdsVectors || depth > maxNesting {
		return "", false
	}
	if filter, ok := samplesFilter(values); ok {
		return "[]" + filter, true
	}

	for _, key := range slices.Sorted(maps.Keys(members)) {
		if filter, ok := findKeyed(members[key], depth+1); ok {
			return jqKey(key) + filter, true
		}
	}
	return "", false
}

// samplesFilter reports whether there are several values that all have the same shape, and returns the jq path from each
// to its samples. Missing values do not count.
func samplesFilter(values []string) (filter string, ok bool) {
	values = cli.Matching(values, func(value string) bool { return !isMissing(value) })
	if len(values) < 2 {
		return "", false
	}

	shape, filter := shapeOfValue(values[0])
	differs := func(value string) bool {
		otherShape, otherFilter := shapeOfValue(value)
		return otherShape != shape || otherFilter != filter
	}
	return filter, shape != "" && !slices.ContainsFunc(values[1:], differs)
}

// shapeOfValue classifies a value that may hold samples, and returns the jq path to them unless the value is itself one. The
// shape is empty for any other value.
func shapeOfValue(value string) (shape, filter string) {
	p := inspect(value)
	switch {
	case strings.Contains(p.filter, "[]"):
		return vectorShape, rowsOf(p.filter)
	case p.length > 0:
		return vectorShape + p.filter, ""
	case !strings.ContainsAny(value, "0123456789"):
		return "", ""
	case listOfRecords().MatchString(value):
		return recordsShape, "[]"
	}
	return strings.Join(slices.Sorted(maps.Keys(membersOf(value))), ","), ""
}

// membersOf returns the values of a JSON object as cells. It returns none if the cell is not an object.
func membersOf(cell string) map[string]string {
	var object map[string]json.RawMessage
	if json.Unmarshal([]byte(cell), &object) != nil {
		return nil
	}
	members := make(map[string]string, len(object))
	for key, value := range object {
		members[key] = scalar(value)
	}
	return members
}
