package admin

import (
	"strings"
	"time"
)

// unixMillis returns t in Unix milliseconds, or 0 for the zero time, which means never.
func unixMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// millis returns d in whole milliseconds, or 0 if it is negative because the clock was set back.
func millis(d time.Duration) int64 { return max(0, d).Milliseconds() }

// floatMillis returns d in fractional milliseconds.
func floatMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// count converts a number that is known to fit in a uint32.
func count(n int) uint32 { return uint32(n) } //nolint:gosec // bounded by the view

// utf8Of replaces invalid UTF-8, which protobuf rejects. Only text that quotes external errors
// needs it, because names and labels are validated.
func utf8Of(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// textOf returns an ID as text, or "" for the zero ID.
func textOf[ID interface {
	IsZero() bool
	String() string
}](id ID) string {
	if id.IsZero() {
		return ""
	}
	return id.String()
}
