package config

import (
	"testing"
	"time"
)

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 10 * time.Second: "10s", time.Minute: "1m", 10 * time.Minute: "10m", time.Hour: "1h", 100 * time.Hour: "100h",
		time.Hour + time.Second: "1h0m1s", 90 * time.Minute: "1h30m", -time.Hour: "-1h", 1500 * time.Microsecond: "1.5ms", 70 * time.Second: "1m10s",
	} {
		got := formatDuration(d)
		if back, err := time.ParseDuration(got); got != want || err != nil || back != d {
			t.Errorf("formatDuration(%d) = %q, want %q", d, got, want)
		}
	}
}
