package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/health"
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

// Milliseconds is Span for a number of milliseconds.
func Milliseconds(ms int64) string { return health.Span(health.Millis(ms)) }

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
		return "in " + health.Span(t.Sub(now))
	}
	return health.Span(now.Sub(*t)) + " ago"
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
func ListFirst(names []string) string { return health.JoinFirst(names, MaxNamed) }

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
