package serve

import (
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/config"
)

// percent is how much garbage there may be now.
func percent() int {
	p := debug.SetGCPercent(100)
	debug.SetGCPercent(p)
	return p
}

// Garbage is left where it is while a node starts, and no longer.
func TestStartLeavesGarbage(t *testing.T) {
	t.Setenv("GOGC", "")
	usual := percent()
	synctest.Test(t, func(t *testing.T) {
		gc := tuneGC(config.Config{})
		if p := percent(); p != startGCPercent {
			t.Errorf("%d %% at the start", p)
		}
		time.Sleep(startupTime + time.Second) // virtual
		if p := percent(); p != usual {
			t.Errorf("%d %% afterwards, %d before", p, usual)
		}
		gc.configure(config.Config{Routes: make([]config.Passage, 1)})
		if p := percent(); p != proxyGCPercent {
			t.Errorf("%d %% with a route", p)
		}
		gc.stop()
		tuneGC(config.Config{}).stop()
		if p := percent(); p != usual {
			t.Errorf("%d %% at an early end, %d before", p, usual)
		}
	})
	t.Setenv("GOGC", "50")
	defer tuneGC(config.Config{}).stop()
	if p := percent(); p != usual {
		t.Errorf("%d %% where the environment has its own, %d before", p, usual)
	}
}
