package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/text"
)

// List joins words for a table cell.
func List(words []string) string { return strings.Join(words, ",") }

// YesNo formats a boolean for a table.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// Span formats a duration with at most two units.
func Span(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Span(-d)
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// Milliseconds is Span for a number of milliseconds.
func Milliseconds(ms int64) string { return Span(time.Duration(ms) * time.Millisecond) }

// Count formats a number with a noun, which it pluralizes.
func Count[N int | uint64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// Until formats a time and its distance from now.
func Until(t *time.Time, now time.Time) string {
	if t == nil {
		return ""
	}
	return fmt.Sprintf("%s (%s)", Moment(t), Relative(t, now))
}

// Relative formats the distance of a time from now.
func Relative(t *time.Time, now time.Time) string {
	switch {
	case t == nil:
		return ""
	case t.After(now):
		return "in " + Span(t.Sub(now))
	}
	return Span(now.Sub(*t)) + " ago"
}

// Date formats the day of a time.
func Date(t *time.Time) string {
	day, _, _ := strings.Cut(Moment(t), "T")
	return day
}

// Moment formats a time for a table.
func Moment(t *time.Time) string {
	if t == nil {
		return ""
	}
	return t.Format(time.RFC3339)
}

// shortIDLength is long enough to be unambiguous in any network that fits on a screen. Commands
// accept a short ID as a prefix.
const shortIDLength = 14

// ShortID abbreviates an ID for display.
func ShortID(id string) string { return id[:min(len(id), shortIDLength)] }

// Named formats an ID with its display name.
func Named(id, name string) string {
	if name == "" {
		return id
	}
	return fmt.Sprintf("%s (%s)", id, name)
}

// MaxNamed is the most peers that a message names.
const MaxNamed = 8

// ListFirst joins the first MaxNamed names, and counts the rest.
func ListFirst(names []string) string {
	named := names[:min(len(names), MaxNamed)]
	return AndMore(strings.Join(named, ", "), len(names)-len(named))
}

// AndMore appends the number of omitted items, if there are any, to the text of a list.
func AndMore(list string, omitted int) string {
	if omitted <= 0 {
		return list
	}
	return fmt.Sprintf("%s and %d more", list, omitted)
}

// ShellWord quotes a word so that a shell reads it back as one.
func ShellWord(word string) string { return text.ShellWord(word) }

// Fractional formats milliseconds with three significant digits.
func Fractional(ms float64) string {
	text := strconv.FormatFloat(ms, 'g', 3, 64)
	if strings.Contains(text, "e") {
		text = strconv.FormatFloat(ms, 'f', 0, 64)
	}
	return text + "ms"
}

// Map returns the result of f for each element of list.
func Map[T, R any](list []T, f func(T) R) (out []R) {
	for _, v := range list {
		out = append(out, f(v))
	}
	return out
}

// Matching returns the elements of list for which keep is true.
func Matching[T any](list []T, keep func(T) bool) []T {
	var found []T
	for _, element := range list {
		if keep(element) {
			found = append(found, element)
		}
	}
	return found
}
