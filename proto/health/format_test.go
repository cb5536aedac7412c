package health

import (
	"testing"
	"time"
)

func TestSpan(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0:                               "0ms",
		999 * time.Millisecond:          "999ms",
		1500 * time.Millisecond:         "1.5s",
		9999 * time.Millisecond:         "9.9s",
		59 * time.Second:                "59s",
		61 * time.Second:                "1m01s",
		23*time.Hour + 59*time.Minute:   "23h59m",
		50 * time.Hour:                  "2d02h",
		-1500 * time.Millisecond:        "-1.5s",
		47*time.Hour + 59*time.Minute:   "47h59m",
		59*time.Minute + 59*time.Second: "59m59s",
	} {
		if got := Span(d); got != want {
			t.Errorf("Span(%d) = %q, want %q", d, got, want)
		}
	}
}

func TestOrdinal(t *testing.T) {
	for n, want := range map[uint32]string{1: "1st", 2: "2nd", 3: "3rd", 4: "4th", 10: "10th", 11: "11th", 22: "22nd", 113: "113th"} {
		if got := Ordinal(n); got != want {
			t.Errorf("Ordinal(%d) = %s, want %s", n, got, want)
		}
	}
}

func TestInDaysOmitsOnlyZeroUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{
		200 * time.Millisecond: "200ms", 10 * time.Second: "10s", time.Minute: "1m", 90 * time.Second: "1m30s", 36 * time.Hour: "1d12h",
	} {
		if got := InDays(d); got != want {
			t.Errorf("InDays(%s) = %q, want %q", d, got, want)
		}
	}
}
