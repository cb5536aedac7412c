package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// These hints are for JSON whose samples lie below its records. A single object whose values are alike can be a dictionary
// from key to sample, or the columns of a pandas table, which is why neither is loaded.
const (
	nestedHint = "extract the samples first: jq -c '.data[]' FILE | g2g data load -, with their path in place of .data[]"
	objectHint = nestedHint + ", or .[] if each value is a sample; " +
		"if each is a column, write one record per sample, for example with to_json(orient='records') in pandas"
)

// values is the source for JSON. Its records are arrays or objects, either in sequence or within an
// array. The keys of objects name the columns.
type values struct {
	text     *bufio.Reader
	line     int
	names    []string
	column   map[string]int
	closed   bool // new keys no longer become columns
	selected bool // the user has chosen the columns, so the data of new keys is not wanted
	depth    int  // of the open arrays around the records
	inArray  bool // the records are elements of an array

	// Each record reuses the memory of these.
	raw     []byte
	decoder jsontext.Decoder
}

// next returns the next JSON array or object as a record. Malformed JSON yields a record with a
// problem, not an error.
func (v *values) next() (record, error) {
	c, err := v.begin()
	if errors.Is(err, io.EOF) && v.depth > 0 {
		v.depth = 0 // so that the next call returns io.EOF
		return record{line: v.line, problem: "the input is truncated: the outer JSON array is not closed"}, nil
	}
	if err != nil {
		return record{}, err
	}

	r := record{line: v.line}
	if c != '[' && c != '{' {
		r.problem = fmt.Sprintf("expected a JSON array or object, found %q", c)
		return r, v.skipLine()
	}

	text, problem, err := v.value(c)
	if err != nil || problem != "" {
		r.problem = problem
		return r, err
	}

	if c == '[' {
		r.cells, r.problem = array(text)
	} else {
		r.cells, r.problem = v.object(text)
	}
	return r, nil
}

// begin returns the first character of the next record. It skips the syntax of any enclosing array.
func (v *values) begin() (byte, error) {
	for {
		c, err := v.char()
		switch {
		case err != nil:
			return 0, err
		case c == ']':
			v.depth = max(0, v.depth-1)
		case strings.IndexByte(" \t\n,", c) >= 0:
		case strings.IndexByte("/#`", c) >= 0: // a comment or a Markdown code fence
			if err := v.skipLine(); err != nil {
				return 0, err
			}
		case c == '[' && v.isList():
			v.depth++
			v.inArray = true
		default:
			return c, nil
		}
	}
}

// isList reports whether the array that was just opened holds arrays or objects.
func (v *values) isList() bool {
	for n := 1; ; n++ {
		b, err := v.text.Peek(n)
		if err != nil {
			return false
		}
		if c := b[n-1]; strings.IndexByte(" \t\n", c) < 0 {
			return c == '[' || c == '{'
		}
	}
}

// char consumes one byte, and counts the lines.
func (v *values) char() (byte, error) {
	c, err := v.text.ReadByte()
	if c == '\n' {
		v.line++
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("read data: %w", err)
	}
	return c, err
}

// skipLine consumes the rest of the line. The end of the input is not an error.
func (v *values) skipLine() error {
	for {
		if c, err := v.char(); err != nil || c == '\n' {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return err
		}
	}
}

// value reads an array or an object to its end, given its opening bracket, which is already consumed.
// It only matches brackets and does not validate the JSON. If the input ends first, it returns a
// problem instead of the text. The text is valid until the next call.
func (v *values) value(first byte) (text []byte, problem string, err error) {
	v.raw = append(v.raw[:0], first)
	depth := 1
	inString := false
	escaped := false
	for startLine := v.line; depth > 0; {
		if !escaped {
			v.raw = append(v.raw, v.ordinary(MaxRecord-len(v.raw))...)
		}
		c, err := v.char()
		if errors.Is(err, io.EOF) {
			v.depth = 0 // avoid a second error
			return nil, "unterminated JSON array or object", nil
		}
		if err != nil {
			return nil, "", err
		}

		switch {
		case escaped:
			escaped = false
		case inString:
			escaped = c == '\\'
			inString = c != '"'
		case c == '"':
			inString = true
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		}

		v.raw = append(v.raw, c)
		if len(v.raw) > MaxRecord {
			return nil, "", recordTooLong(startLine, objectHint)
		}
	}
	return v.raw, "", nil
}

// special marks line breaks, and the characters that decide where an array or object ends.
var special = [256]bool{'"': true, '\\': true, '[': true, ']': true, '{': true, '}': true, '\n': true}

// ordinary consumes the buffered characters before the next special one, up to a limit. They are valid until the next read.
func (v *values) ordinary(limit int) []byte {
	run, _ := v.text.Peek(min(limit, v.text.Buffered())) // cannot fail for buffered text
	for i, c := range run {
		if special[c] {
			run = run[:i]
			break
		}
	}
	_, _ = v.text.Discard(len(run))
	return run
}

// array splits a JSON array into cells.
func array(text []byte) (cells []string, problem string) {
	// Without strings or nesting, every comma separates two cells, so the decoder is not needed.
	inner, closed := bytes.CutSuffix(text[1:], []byte("]"))
	if closed && !bytes.ContainsAny(inner, `"[{`) {
		return strings.Split(string(inner), ","), ""
	}
	var list []jsontext.Value
	if err := json.Unmarshal(quoteNonFinite(text), &list); err != nil {
		return nil, notJSON(err)
	}
	return cli.Map(list, scalar), ""
}

// lenient makes a decoder accept what package json does: the last of two equal keys counts, and text may have any encoding.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// object converts a JSON object to cells, with each value in the column of its key.
func (v *values) object(text []byte) (cells []string, problem string) {
	text = quoteNonFinite(text)
	cells, err := v.members(text)
	if err != nil {
		// Package json words the error as it does for an array.
		return nil, notJSON(cmp.Or(json.Unmarshal(text, new(jsontext.Value)), err))
	}
	return cells, ""
}

// members is like object, but returns the decoder's error. It scans each value only once.
func (v *values) members(text []byte) (cells []string, err error) {
	d := &v.decoder
	d.Reset(bytes.NewBuffer(text), lenient...) // the decoder reads this type of reader in place
	if _, err := d.ReadToken(); err != nil {
		return nil, err
	}

	cells = make([]string, len(v.names))
	for {
		key, err := d.ReadToken()
		if err != nil {
			return nil, err
		}
		if key.Kind() == '}' {
			return cells, nil
		}
		name := key.String() // the next read invalidates key
		value, err := d.ReadValue()
		if err != nil {
			return nil, err
		}

		i, known := v.column[name]
		switch {
		case known:
			cells[i] = scalar(value)
		case !v.closed:
			v.column[name] = len(v.names)
			v.names = append(v.names, name)
			cells = append(cells, scalar(value))
		case !v.selected && isUnexpected(scalar(value)):
			// The key is not a column. An extra cell makes the row too wide, so its data is not dropped silently.
			cells = append(cells, scalar(value))
		}
	}
}

// nonFinite lists the words that Python writes for the numbers that JSON lacks.
var nonFinite = []string{"NaN", "Infinity", "-Infinity"}

// quoteNonFinite turns the nonFinite words outside strings into strings. The decoder accepts those, and they become the
// same cells as in a table.
func quoteNonFinite(text []byte) []byte {
	if !bytes.Contains(text, []byte("NaN")) && !bytes.Contains(text, []byte("Infinity")) {
		return text
	}

	var valid []byte
	copied := 0
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++ // the escaped character may be a quote
		case !inString:
			found := slices.IndexFunc(nonFinite, func(word string) bool { return bytes.HasPrefix(text[i:], []byte(word)) })
			if found >= 0 {
				valid = append(valid, text[copied:i]...)
				valid = strconv.AppendQuote(valid, nonFinite[found])
				copied = i + len(nonFinite[found])
				i = copied - 1
			}
		}
	}
	return append(valid, text[copied:]...)
}

func notJSON(err error) string { return "invalid JSON: " + err.Error() }

// scalar converts a JSON value to a cell. A string loses its quotes, and null becomes "".
func scalar(value jsontext.Value) string {
	switch value.Kind() {
	case 'n':
		return ""
	case '"':
		var short [64]byte                                  // spares most strings a second allocation
		text, _ := jsontext.AppendUnquote(short[:0], value) // it replaces invalid UTF-8, and the rest is validated
		return string(text)
	}
	return string(value)
}
