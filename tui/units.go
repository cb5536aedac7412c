package tui

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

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
