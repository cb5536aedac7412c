package serve

import (
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/config"
)

// gcPercent returns the current GC target percentage.
func gcPercent() int {
	p := debug.SetGCPercent(100)
	debug.SetGCPercent(p)
	return p
}

// The GC target is raised during startup and while the node has a route, unless GOGC is set.
func TestGCPercentIsRaisedDuringStartup(t *testing.T) {
	t.Setenv("GOGC", "")
	usual := gcPercent()
	synctest.Test(t, func(t *testing.T) {
		gc := tuneGC(config.Config{})
		if p := gcPercent(); p != startGCPercent {
			t.Errorf("GC percent at startup = %d, want %d", p, startGCPercent)
		}
		time.Sleep(startupTime + time.Second) // virtual
		if p := gcPercent(); p != usual {
			t.Errorf("GC percent after startup = %d, want %d", p, usual)
		}
		gc.configure(config.Config{Routes: make([]config.Rule, 1)})
		if p := gcPercent(); p != proxyGCPercent {
			t.Errorf("GC percent with a route = %d, want %d", p, proxyGCPercent)
		}
		gc.stop()
		tuneGC(config.Config{}).stop()
		if p := gcPercent(); p != usual {
			t.Errorf("GC percent after stopping during startup = %d, want %d", p, usual)
		}
	})

	// The runtime reads GOGC only at startup, so the percentage stays as it is unless tuneGC changes it.
	t.Setenv("GOGC", "50")
	defer tuneGC(config.Config{}).stop()
	if p := gcPercent(); p != usual {
		t.Errorf("GC percent with GOGC set = %d, want %d", p, usual)
	}
}
