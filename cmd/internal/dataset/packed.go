package dataset

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/node/store"
)

// A packing describes a vector inside a cell that kindOf classifies as text, such as
// "tensor([0.5, 1.])", "0.5 1.0" or a nested JSON object. The zero value means no vector.
type packing struct {
	length    int      // number of values; an estimate unless readable
	fractions bool     // some value is not an integer
	readable  bool     // unpack can extract the values
	keys      []string // object keys that lead to a readable nested vector
	path      string   // from a JSON cell to the vectors: a quoted key for each object, and [] for each array
}

const (
	numberPattern   = `[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?`
	fractionPattern = `[-+]?\d*\.\d+(?:[eE][-+]?\d+)?`

	// minBareIntegers is the length from which integers without brackets count as a vector rather
	// than, for example, a phone number.
	minBareIntegers = 8
	maxNesting      = 16
)

var (
	callPrefix = lazyRegexp(`^[A-Za-z_][\w.]*\(`)
	// callSuffix matches trailing arguments such as dtype=float32.
	callSuffix = lazyRegexp(`^\s*(,\s*[a-z_]+=.*)?$`)
	// numberRun matches two or more numbers or index:value pairs after an opening bracket.
	numberRun = lazyRegexp(`[\[({<]\s*(?:\d+: ?)?` + numberPattern + `(?:[\s,;]+(?:\d+: ?)?` + numberPattern + `)+`)
	// sparsePairs matches a cell of index:value pairs.
	sparsePairs = lazyRegexp(`^\d+:` + numberPattern + `(?:[\s,;]+\d+:` + numberPattern + `)+$`)
	// interval matches a half-open interval, such as the bins of pandas.cut.
	interval = lazyRegexp(`^(\([^,]+,[^,]+\]|\[[^,]+,[^,)]+\))$`)
	// encoded matches Base64, hexadecimal and Python bytes literals.
	encoded    = lazyRegexp(`^([A-Za-z0-9+/]{16,}={0,2}|[A-Za-z0-9+/]{6,}={1,2}|\\x[0-9a-f]{8,}|b['"].*\\x.*)$`)
	vectorName = lazyRegexp(`(^|_)(embeddings?|vectors?|vec|emb|features)$`)
)

func hasFraction(text string) bool { return strings.ContainsAny(text, ".eE") }

// inspect looks for a vector in a cell: a list of numbers, a vector inside JSON, or runs of numbers in
// a notation that cannot be unpacked. It returns the zero packing if there is none.
func inspect(cell string) packing {
	cell = strings.TrimSpace(cell)
	if cell == "" || interval().MatchString(cell) {
		return packing{}
	}

	if texts, bracketed := splitList(cell); len(texts) > 1 && isNumbers(texts) {
		p := packing{length: len(texts), fractions: slices.ContainsFunc(texts, isFraction), readable: true}
		if bracketed || p.fractions || p.length >= minBareIntegers {
			return p
		}
		return packing{}
	}

	var value any
	if (cell[0] == '{' || cell[0] == '[') && json.Unmarshal([]byte(cell), &value) == nil {
		return inspectJSON(value)
	}

	var p packing
	switch {
	case strings.IndexByte("[({<", cell[0]) >= 0 || callPrefix().MatchString(cell) || strings.HasPrefix(cell, "list"):
		for _, run := range numberRun().FindAllString(cell, -1) {
			p.length += len(splitValues(run[1:])) // run[0] is the opening bracket
			p.fractions = p.fractions || hasFraction(run)
		}
	case sparsePairs().MatchString(cell) && hasFraction(cell):
		p.length, p.fractions = len(splitValues(cell)), true
	}
	return p
}

// inspectNamed is like inspect. If the name of the cell suggests a vector, it also accepts encoded
// binary data.
func inspectNamed(cell string, namedLikeVector bool) packing {
	p := inspect(cell)
	if p.length == 0 && namedLikeVector && encoded().MatchString(cell) {
		return packing{length: max(3, len(cell)*3/16), fractions: true} // as float32 values in Base64
	}
	return p
}

func isFraction(cell string) bool {
	x, err := parseNumber(cell, false)
	return err == nil && x != float32(int64(x))
}

// isNumbers reports whether texts are numbers. Missing and non-finite values are allowed among
// them, so that they are reported as errors later.
func isNumbers(texts []string) bool {
	found := false
	for _, text := range texts {
		_, err := parseNumber(text, false)
		if err == nil {
			found = true
		} else if !isPlaceholder(text) {
			return false
		}
	}
	return found
}

// isPlaceholder reports whether text represents a number that is missing, not finite or abbreviated.
func isPlaceholder(text string) bool {
	text = strings.ToLower(strings.TrimSpace(text))
	return isMissing(text) || slices.Contains([]string{"nan", "inf", "-inf", "infinity", "-infinity", "..."}, text)
}

// splitList strips calls and brackets from a list and splits it into values. It also reports whether
// there were brackets.
func splitList(cell string) (texts []string, bracketed bool) {
	if call := callPrefix().FindString(cell); call != "" && strings.HasSuffix(cell, ")") {
		cell = cell[len(call)-1:]
		// Keep only the list of a call such as array([1, 2], dtype=float32).
		if end := strings.LastIndexByte(cell, ']'); end > 0 && callSuffix().MatchString(cell[end+1:len(cell)-1]) {
			cell = cell[1 : end+1]
		}
	}
	for len(cell) >= 2 && slices.Contains([]string{"[]", "()", "{}", "<>"}, cell[:1]+cell[len(cell)-1:]) {
		cell = strings.TrimSpace(cell[1 : len(cell)-1])
		bracketed = true
	}
	if bracketed {
		cell = strings.ReplaceAll(cell, "'", "") // Python quotes numbers that are strings
	}
	return splitValues(cell), bracketed
}

// splitValues splits text at semicolons or bars, whichever comes first, or else at commas, or else at
// white space.
func splitValues(text string) []string {
	if i := strings.IndexAny(text, ";|"); i >= 0 {
		return strings.Split(text, text[i:i+1])
	}
	if strings.Contains(text, ",") {
		return strings.Split(text, ",")
	}
	return strings.Fields(text)
}

// inspectJSON describes the longest vector in a decoded JSON value. The result is readable only if
// there is exactly one vector and objects alone lead to it.
func inspectJSON(value any) (best packing) {
	found := map[string]packing{}
	findVectors(value, packing{readable: true}, 0, found)
	maps.DeleteFunc(found, func(_ string, p packing) bool { return p.length < 2 })
	for _, path := range slices.Sorted(maps.Keys(found)) {
		if p := found[path]; p.outranks(best) {
			best = p
		}
	}
	best.readable = best.readable && len(found) == 1 && len(best.keys) > 0
	return best
}

// outranks reports whether p is more likely than other to be the data.
func (p packing) outranks(other packing) bool {
	if p.fractions != other.fractions {
		return p.fractions
	}
	return p.length > other.length
}

// findVectors records the vectors within a JSON value in found, by their path. The at argument holds
// the path and keys that lead to the value, and depth is how deeply the value is nested.
func findVectors(value any, at packing, depth int, found map[string]packing) {
	if depth > maxNesting {
		return
	}

	// add counts an element toward the vector at this path, if it is a number or a string that holds
	// one.
	add := func(element any, readable bool) {
		x, ok := element.(float64)
		if text, isText := element.(string); isText {
			parsed, err := parseNumber(text, false)
			x, ok = float64(parsed), err == nil
		}
		if ok {
			soFar := found[at.path]
			p := at
			p.length = soFar.length + 1
			p.fractions = soFar.fractions || x != float64(int64(x))
			p.readable = p.readable && readable
			found[at.path] = p
		}
	}

	switch value := value.(type) {
	case string:
		named := len(at.keys) > 0 && vectorName().MatchString(snakeCase(at.keys[len(at.keys)-1]))
		if p := inspectNamed(value, named); p.length > 0 {
			at.length = p.length
			at.fractions = p.fractions
			at.readable = at.readable && isVector(value)
			found[at.path] = at
		}
	case []any:
		inner := packing{path: at.path + "[]"}
		for _, element := range value {
			add(element, true)
			findVectors(element, inner, depth+1, found)
		}
	case map[string]any:
		for key, element := range value {
			if isWhole(key) { // a typed array from JavaScript, or a sparse vector
				add(element, false)
			}
			inner := packing{readable: at.readable, keys: append(slices.Clip(at.keys), key), path: at.path + strconv.Quote(key)}
			findVectors(element, inner, depth+1, found)
		}
	}
}

// unpack returns the values of a cell that is packed like p.
func (p packing) unpack(cell string) ([]string, error) {
	if strings.TrimSpace(cell) == "" {
		return nil, errors.New("missing value")
	}
	if len(p.keys) == 0 {
		texts, _ := splitList(strings.TrimSpace(cell))
		return texts, nil
	}
	for _, key := range p.keys {
		var object map[string]json.RawMessage
		if json.Unmarshal([]byte(cell), &object) != nil || object[key] == nil {
			return nil, fmt.Errorf("missing key %s", quoted(key))
		}
		cell = scalar(object[key])
	}
	return elements(cell)
}

// A candidate is a text column that appears to hold vectors.
type candidate struct {
	packing
	column int
	ragged bool // the lengths differ between records
}

// candidateIn examines text column c, and describes the most vector-like of its cells. It reports true
// if most cells that have a value hold vectors, or if one certainly does.
func (l *layout) candidateIn(body []record, c int) (candidate, bool) {
	found := candidate{column: c}
	namedLikeVector := vectorName().MatchString(snakeCase(l.name(c)))
	filled := 0
	packed := 0
	certain := false

	for _, r := range body {
		cell := strings.TrimSpace(r.cells[c])
		if isMissing(cell) {
			continue
		}
		filled++

		p := inspectNamed(cell, namedLikeVector)
		if p.length == 0 {
			continue
		}
		packed++

		// Fractions under a name like "embedding", in JSON or in a plain list are certainly a vector, even if
		// most records have an error message or nothing instead.
		if p.fractions && !certain {
			certain = namedLikeVector || p.path != "" || (p.length > 2 && isVector(cell))
		}
		if packed > 1 && p.length != found.length {
			found.ragged = true
		}
		if p.outranks(found.packing) {
			found.packing = p
		}

		// Such long vectors are slow to inspect, and cannot be loaded whatever follows.
		onlyHugeVectors := packed == filled && p.fractions && p.length > store.MaxDimension
		if onlyHugeVectors && packed >= minSniffRecords {
			break
		}
	}

	return found, certain || 2*packed > filled
}

// isMinor reports whether the candidate is more likely metadata, such as a list of tags or a
// location, than the data of a file with the given number of numeric columns.
func (c candidate) isMinor(numericColumns int) bool {
	if c.fractions {
		return c.length == 2 && numericColumns >= 2 // such as latitude and longitude
	}
	if c.ragged && numericColumns >= 1 {
		return true
	}
	return c.length <= numericColumns
}

// resolve decides between the candidates and the columns that would otherwise be loaded. It selects
// a candidate that is clearly the data, and refuses ambiguous input. A candidate is clearly the data if
// there are no numeric columns, or if it has fractions and more values than there are such columns.
func (l *layout) resolve(body []record, candidates []candidate) error {
	if l.vectors {
		return l.checkRivals(body, candidates)
	}

	candidates = slices.DeleteFunc(candidates, func(c candidate) bool {
		minor := c.isMinor(len(l.columns))
		if minor {
			l.noteSkipped(c, c.fractions || !l.fractions)
		}
		return minor
	})
	if len(candidates) == 0 {
		return nil
	}

	best := candidates[0]
	for _, c := range candidates {
		if c.outranks(best.packing) {
			best = c
		}
	}

	if l.json && len(body) == 1 && len(candidates) > 1 {
		return &Refusal{"the input is a single JSON object that holds several vectors", objectHint}
	}

	outweighsColumns := best.fractions && best.length > len(l.columns)
	obvious := len(l.columns) == 0 || outweighsColumns
	if len(candidates) > 1 || !best.readable || !obvious {
		return l.refuseCandidate(best)
	}

	// The best candidate is the data, so its column no longer counts as skipped text.
	l.leftOut = slices.DeleteFunc(l.leftOut, func(text string) bool { return text == "text in column "+l.title(best.column) })
	l.labels = slices.ContainsFunc(l.leftOut, func(text string) bool { return strings.HasPrefix(text, "text in") })
	l.selectVector(best.column, l.columns)
	l.packing = best.packing
	return nil
}

// checkRivals refuses the input if a candidate is more likely the data than the selected column of
// plain vectors. If the evidence is weaker, it only notes that the candidate is skipped.
func (l *layout) checkRivals(body []record, candidates []candidate) error {
	chosen, _ := l.candidateIn(body, l.columns[0]) // already known to hold vectors
	for _, c := range candidates {
		rival := c.outranks(chosen.packing) && (c.fractions || !c.ragged)
		named := vectorName().MatchString(snakeCase(l.name(c.column) + c.path))
		chosenNamed := vectorName().MatchString(snakeCase(l.name(chosen.column)))
		betterNamed := named && !chosenNamed
		switch {
		case rival && betterNamed, !chosen.fractions && (rival || c.path == "[]"):
			return l.refuseCandidate(c)
		case rival:
			l.noteSkipped(c, named == chosenNamed)
		}
	}
	return nil
}

// noteSkipped notes an ambiguity if a skipped candidate is as plausible as the selected columns, and could be loaded
// instead. Any other candidate is metadata, and gets a warning.
func (l *layout) noteSkipped(c candidate, plausible bool) {
	loadable := c.readable && !c.ragged
	if plausible && loadable {
		l.ambiguous = cmp.Or(l.ambiguous, l.refuseCandidate(c))
		return
	}
	l.warnings = append(l.warnings, fmt.Sprintf("column %s holds lists of numbers but is skipped", l.title(c.column)))
}

// refuseCandidate returns the refusal for a column that appears to hold vectors but is not loaded. The
// hint depends on whether the column can be selected, extracted with jq, or only rewritten.
func (l *layout) refuseCandidate(c candidate) *Refusal {
	why := fmt.Sprintf("column %s appears to hold vectors in a form that is not supported", l.title(c.column))
	hint := "write each vector as [0.25, -0.5] or as one column per value"
	switch {
	case c.readable:
		why = fmt.Sprintf("cannot tell whether to load the vectors in column %s or other columns", l.title(c.column))
		hint = fmt.Sprintf("use --columns %d to load these vectors", c.column+1)
	case c.path != "" && l.json && l.names != nil:
		why = fmt.Sprintf("column %s holds vectors inside nested JSON", l.title(c.column))
		return &Refusal{why, nestedHint}
	}
	if len(l.columns) > 0 {
		hint += "; to load the other numbers instead, use --columns " + ranges(l.columns)
	}
	return &Refusal{why, hint}
}
