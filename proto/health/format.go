package health

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// This file holds the formatters that findings, commands and the dashboard share, so that a value reads the same in all.

// Day is the unit d of durations.
const Day = 24 * time.Hour

// MaxMillis is the longest duration, in milliseconds.
const MaxMillis = int64(math.MaxInt64 / time.Millisecond)

// Millis converts milliseconds to a duration, clamped so that it does not overflow.
func Millis(ms int64) time.Duration {
	return time.Duration(min(max(ms, -MaxMillis), MaxMillis)) * time.Millisecond
}

// Span formats a duration with at most two units. It truncates.
func Span(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Span(-max(d, -math.MaxInt64)) // the lowest duration cannot be negated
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

// ShortSpan formats a duration in a single unit. It truncates.
func ShortSpan(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + ShortSpan(-max(d, -math.MaxInt64))
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(time.Second/10).Seconds())
	case d < 3*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 3*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 3*Day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/Day)
}

// InDays formats a duration exactly, in the syntax of flags, omitting zero units: 90d, 1d12h, 30m.
func InDays(d time.Duration) string {
	if d < time.Minute {
		return d.String()
	}
	text := ""
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{Day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if n := d / unit.length; n > 0 {
			text += strconv.Itoa(int(n)) + unit.name
		}
		d %= unit.length
	}
	if d > 0 {
		text += d.String()
	}
	return text
}

// Count formats a number with a noun, which it pluralizes.
func Count[N int | uint64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// Ordinal formats n as 1st, 2nd, 3rd and so on.
func Ordinal[N int | uint32](n N) string {
	suffix := "th"
	teen := n%100/10 == 1 // 11th, 12th and 13th are exceptions
	if last := n % 10; last >= 1 && last <= 3 && !teen {
		suffix = []string{"st", "nd", "rd"}[last-1]
	}
	return fmt.Sprint(n) + suffix
}

// Percent formats a fraction as a percentage. A positive fraction below 1% is "<1%", so that it does not look like zero.
func Percent(f float64) string {
	if f > 0 && f < 0.01 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", 100*f)
}

// ByteRate formats a number of bytes per second in decimal units.
func ByteRate(bytes uint64) string {
	switch {
	case bytes < 1000:
		return fmt.Sprintf("%d B/s", bytes)
	case bytes < 1e6:
		return fmt.Sprintf("%.0f KB/s", float64(bytes)/1e3)
	}
	return fmt.Sprintf("%.1f MB/s", float64(min(bytes, 1e15))/1e6)
}

// JoinFirst joins the first limit names and counts the rest, as in "a, b and 3 more".
func JoinFirst(names []string, limit int) string {
	named := names[:min(len(names), limit)]
	return AndMore(strings.Join(named, ", "), len(names)-len(named))
}

// AndMore appends the number of omitted items, if there are any, to the text of a list.
func AndMore(list string, omitted int) string {
	if omitted <= 0 {
		return list
	}
	return fmt.Sprintf("%s and %d more", list, omitted)
}
