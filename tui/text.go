package tui

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

// wrap breaks text into lines of at most w cells, at spaces where possible.
func wrap(text string, w int) (lines []string) {
	for width(text) > w && w > 1 {
		end := prefixEnd(text, w)
		// Break at the last space that fits, unless only indentation precedes it.
		if space := strings.LastIndexByte(text[:end+1], ' '); space > 0 && strings.TrimSpace(text[:space]) != "" {
			end = space
		}
		lines = append(lines, text[:end])
		text = strings.TrimLeft(text[end:], " ")
	}
	return append(lines, text)
}

// wrapRow is like wrap, but indents the further lines of a table row to its second column, which begins
// after the first run of two spaces.
func wrapRow(row string, w int) []string {
	label, rest, _ := strings.Cut(row, "  ")
	rest = strings.TrimLeft(rest, " ")
	indent := width(row) - width(rest)
	if rest == "" || indent > w/3 {
		return wrap(row, w)
	}
	lines := wrap(rest, w-indent)
	for i := range lines {
		lines[i] = pad(label, indent) + lines[i]
		label = "" // only the first line has the label
	}
	return lines
}

// A field is a labeled value in a details panel.
type field struct {
	label string
	words []word
}

// textField returns a field whose value has one style.
func textField(label string, s style, text string) field { return field{label, []word{{s, text}}} }

// labelWidth is the width of a field's label.
const labelWidth = 11

// wrapFields returns one field per line. It wraps a value that has a single style and does not fit in
// width w, and leaves values with several styles as they are.
func wrapFields(fields []field, w int) (lines []field) {
	for _, f := range fields {
		if len(f.words) != 1 {
			lines = append(lines, f)
			continue
		}
		for _, part := range wrap(f.words[0].text, w-labelWidth) {
			lines = append(lines, field{f.label, []word{{f.words[0].style, part}}})
			f.label = "" // only the first line has the label
		}
	}
	return lines
}

// drawFields draws fields and returns the number of lines that they take. If they do not fit, the last
// line says so. A field with a command is never cut, because its start could be a different command.
func drawFields(a area, fields []field) int {
	lines := wrapFields(fields, a.w)
	if len(lines) > a.h && a.h > 0 {
		kept, start := a.h-1, 0
		for _, f := range fields {
			end := start + len(wrapFields([]field{f}, a.w))
			// If the cut falls inside a field with a command, drop the whole field.
			if start < kept && kept < end && strings.Contains(f.words[0].text, "g2g ") {
				kept = start
			}
			start = end
		}
		lines = append(lines[:kept], field{"…", []word{{dim, health.Count(len(lines)-kept, "more line")}}})
	}
	for y, f := range lines {
		a.put(0, y, dim, f.label)
		a.words(labelWidth, y, f.words)
	}
	return len(lines)
}

// commaList joins items, or returns "-" if there are none.
func commaList(items []string) string { return orDash(strings.Join(items, ", ")) }

// someOf lists the first names, up to limit, and counts the others.
func someOf(names []string, limit int) string {
	var some []string
	for _, name := range names[:min(len(names), limit)] {
		some = append(some, fit(name, 16))
	}
	return strings.Join(some, ", ") + andMore(len(names)-limit)
}

// andMore counts the items that a summary leaves out.
func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" +%d", n)
}

// latency formats an RTT with about two significant digits.
func latency(ms float64) string {
	switch {
	case math.IsNaN(ms) || ms < 0:
		return "-"
	case ms < 1:
		return fmt.Sprintf("%.2fms", ms)
	case ms < 9.95:
		return fmt.Sprintf("%.1fms", ms)
	case ms < 999.5:
		return fmt.Sprintf("%.0fms", ms)
	case ms < 9950:
		return fmt.Sprintf("%.1fs", ms/1000)
	}
	return fmt.Sprintf("%.0fs", min(ms/1000, 1e6))
}

// seconds is like health.ShortSpan without tenths, for values that update once per second.
func seconds(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%ds", max(0, d/time.Second))
	}
	return health.ShortSpan(d)
}

// divergenceText formats the divergence of two data signatures.
func divergenceText(d float64) string {
	if math.IsNaN(d) || d < 0 {
		return "-"
	}
	if d >= 9.995 {
		return fmt.Sprintf("%.0f", min(d, 99999))
	}
	return fmt.Sprintf("%.2f", d)
}

// fit truncates text to width w, with an ellipsis.
func fit(text string, w int) string {
	switch {
	case width(text) <= w:
		return text
	case w <= 0:
		return ""
	}
	return text[:prefixEnd(text, w-1)] + "…"
}

// fitName is like fit, but keeps a number at the end, which is often all that distinguishes two names.
func fitName(name string, w int) string {
	stem := strings.TrimRight(name, "0123456789")
	if number := name[len(stem):]; 2*len(number) < w {
		return fit(stem, w-len(number)) + number
	}
	return fit(name, w)
}

// prefixEnd returns the length in bytes of the longest prefix of text that fits in width w.
func prefixEnd(text string, w int) int {
	for i, r := range text {
		w -= runeWidth(r)
		if w < 0 {
			return i
		}
	}
	return len(text)
}

// pad appends spaces to text up to width w.
func pad(text string, w int) string { return text + strings.Repeat(" ", max(0, w-width(text))) }

// short returns enough of an ID to distinguish it on screen. Commands accept it as a PEER prefix.
func short(id string) string { return id[:min(len(id), 14)] }

// orNaN returns *v, or NaN if v is nil.
func orNaN(v *float64) float64 {
	if v == nil {
		return math.NaN()
	}
	return *v
}
