package cli

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

func TestDurationFlags(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90d": 90 * health.Day, "1d12h": 36 * time.Hour, "36h": 36 * time.Hour, "1h30m": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"0": 0, "0d": 0, "1d1ns": health.Day + 1, "1m0.5s": time.Minute + 500*time.Millisecond,
	} {
		var d, again duration
		if err := d.Set(text); err != nil || time.Duration(d) != want {
			t.Errorf("Set(%q): got %s (%v), want %s", text, time.Duration(d), err, want)
		}
		if err := again.Set(d.String()); err != nil || again != d {
			t.Errorf("%s is written %s, which is read as %s: %v", text, d.String(), time.Duration(again), err)
		}
	}
	for _, text := range []string{"", "d", "1", "soon", "1.5d", "-1d", "1d-1h", "1d2d", "1h1d", "65536d", "1d200000h", "1D"} {
		if d := new(duration); d.Set(text) == nil {
			t.Errorf("Set(%q) was accepted as %s", text, d)
		}
	}
}
