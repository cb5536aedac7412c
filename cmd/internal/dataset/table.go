package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

// maxSpan limits the bytes of a record whose quoted cells span lines, each of which can have MaxRecord bytes.
const maxSpan = 4 * MaxRecord

// A table is the source for delimited text.
type table struct {
	text      *bufio.Reader
	separator rune
	quoting   Quoting
	decimal   DecimalMark
	line      int      // number of the last line consumed
	ahead     []string // lines that were read but not consumed
	err       error    // what ended the text after those lines
	cut       bool     // the text ended without a line break
	width     int      // of the previous record
	ambiguous *Refusal // about the separator, or else the first quote with two readings
}

// next returns the next record that is not blank.
func (t *table) next() (record, error) {
	for {
		if !t.peek(0) {
			return record{}, t.err
		}
		r, lineCount := t.split(t.ahead[0], t.quoting != QuotingNone)
		if lineCount == 0 {
			return record{}, recordTooLong(t.line+1, "if quotes are ordinary characters, use --quoting none")
		}
		if lineCount > 1 && t.quoting == "" {
			r, lineCount = t.checkSpan(r, lineCount)
		}
		r.line = t.line + 1
		t.line += lineCount
		t.ahead = t.ahead[lineCount:]
		if r.problem != "" || !isBlank(r.cells) {
			t.decimal.ungroup(r.cells)
			t.width = len(r.cells)
			return r, nil
		}
	}
}

// peek reads lines until t.ahead[i] exists, and reports whether it does. If not, t.err says why.
func (t *table) peek(i int) bool {
	for len(t.ahead) <= i && t.err == nil {
		line, err := t.text.ReadSlice('\n')
		t.err = err
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			t.err = recordTooLong(t.line+len(t.ahead)+1, "write one sample per line")
		case err != nil && !errors.Is(err, io.EOF):
			t.err = fmt.Errorf("read data: %w", err)
		case len(line) > 0:
			// Joined files, and those written a row at a time, have byte order marks after the first line too.
			line = bytes.TrimLeft(line, "\ufeff")
			t.ahead = append(t.ahead, string(bytes.TrimSuffix(line, []byte("\n"))))
			t.cut = err != nil // io.EOF came before a line break
		}
	}
	return i < len(t.ahead)
}

// split returns the record that starts with text, and its number of lines. If quotes is set, cells may
// be quoted and continue on later lines, so text must be t.ahead[0]. A quote has a meaning only if it
// opens a cell and its counterpart ends it. The number of lines is 0 if the record is too large.
func (t *table) split(text string, quotes bool) (r record, lines int) {
	if !quotes || !strings.Contains(text, `"`) {
		if t.separator == ' ' {
			return record{cells: strings.Fields(text)}, 1
		}
		return record{cells: strings.Split(text, string(t.separator))}, 1
	}

	text = t.trim(text)
	lines = 1
	size := len(text)
	for more := true; more; {
		var cell, unquoted string
		if inner, opens := strings.CutPrefix(text, `"`); opens {
			content, after, end, closed := t.unquote(inner, lines)
			switch trailing, _, _ := t.cutCell(after); {
			case closed && strings.TrimSpace(trailing) == "":
				for _, line := range t.ahead[lines:end] {
					size += len(line) + 1
				}
				cell = content
				text = after
				lines = end
				r.quoted = append(r.quoted, content)
			case (!closed || end > lines) && !t.allowsOpenQuote(lines):
				return record{problem: "unterminated quoted field; if quotes are ordinary characters, use --quoting none"}, lines
			}
		}

		unquoted, text, more = t.cutCell(text)
		r.cells = append(r.cells, cell+strings.TrimSpace(unquoted))
		if size > maxSpan || len(r.cells) > MaxRecord {
			return record{}, 0
		}
	}
	return r, lines
}

// allowsOpenQuote reports whether a quote that is not closed is an ordinary character, as it is between
// spaces or tabs, which often have no quoting. The quote is in the given line of the record. Between
// tabs, an open quote in an incomplete last line is a sign of truncation instead.
func (t *table) allowsOpenQuote(lines int) bool {
	if t.separator == ' ' {
		return true
	}
	truncated := t.cut && lines >= len(t.ahead)
	return t.separator == '\t' && t.quoting == "" && !truncated
}

// trim removes leading white space that is not a separator of its own.
func (t *table) trim(text string) string {
	return strings.TrimLeftFunc(text, func(c rune) bool { return unicode.IsSpace(c) && (c != t.separator || c == ' ') })
}

// cutCell slices text around its first separator, and trims the rest. A space matches any run of
// white space.
func (t *table) cutCell(text string) (cell, rest string, found bool) {
	if t.separator != ' ' {
		cell, rest, found = strings.Cut(text, string(t.separator))
	} else if i := strings.IndexFunc(text, unicode.IsSpace); i >= 0 {
		cell = text[:i]
		rest = text[i:]
		found = t.trim(text[i:]) != ""
	} else {
		cell = text
	}
	return cell, t.trim(rest), found
}

// unquote finds the closing quote for text, which follows an opening quote in the given line of the
// record. It returns the content, the text after it and the line of the record that it ends in.
func (t *table) unquote(text string, line int) (content, after string, end int, closed bool) {
	var all []byte
	for len(all) <= MaxRecord {
		before, after, found := strings.Cut(text, `"`)
		all = append(all, before...)
		switch {
		case strings.HasPrefix(after, `"`): // a doubled quote stands for one
			all = append(all, '"')
			text = after[1:]
		case found:
			return string(all), after, line, true
		case t.separator == ' ' || !t.peek(line):
			return "", "", line, false
		default: // the cell continues on the next line
			all = append(all, '\n')
			text = t.ahead[line]
			line++
		}
	}
	return "", "", line, false
}

// checkSpan examines a record whose quoted cell spans n lines, and returns the record to use and its
// number of lines. If the lines are also rows by themselves, two stray quotes may have swallowed them,
// and it notes that. For tabs, which are seldom quoted, it then returns only the first line, unless
// some line is unlike a row.
func (t *table) checkSpan(r record, n int) (record, int) {
	last, _ := t.split(t.ahead[n-1], false)
	alikeLines, otherLines := 0, 0
	for _, line := range t.ahead[:n-1] {
		if row, _ := t.split(line, false); areAlike(row.cells, last.cells) {
			alikeLines++
		} else if !isBlank(row.cells) {
			otherLines++
		}
	}
	widthFits := len(last.cells) == len(r.cells) || len(last.cells) == t.width
	if alikeLines == 0 || !widthFits {
		return r, n
	}
	t.ambiguous = cmp.Or(t.ambiguous, ambiguity(
		lines(t.line+1, t.line+n)+" are one row with a quoted cell or separate rows",
		"use --quoting csv for one row, or --quoting none for separate rows"))
	if otherLines == 0 && t.separator == '\t' {
		return t.split(t.ahead[0], false)
	}
	return r, n
}

// areAlike reports whether two rows have the same width, and data in the same column.
func areAlike(a, b []string) bool {
	for c := 0; c < len(a) && len(a) == len(b); c++ {
		if holdsData(a[c]) && holdsData(b[c]) {
			return true
		}
	}
	return false
}

func isBlank(cells []string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return strings.TrimSpace(cell) != "" })
}
