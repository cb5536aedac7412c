package sim

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

// After collectFrom, the next collection starts at the given heap size. If the live heap is already larger, it starts after
// proportional growth.
func TestCollectorWaitsForTheHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	for _, c := range []struct {
		live, size, minGoal, maxGoal uint64 // MiB
	}{
		{live: 0, size: 256, minGoal: 240, maxGoal: 280},  // the goal is about size
		{live: 64, size: 256, minGoal: 240, maxGoal: 280}, // likewise
		{live: 256, size: 64, minGoal: 350, maxGoal: 420}, // the goal is about 1.5 times live
	} {
		// Allocate enough to bring the live heap to c.live.
		runtime.GC()
		alreadyLive := []metrics.Sample{{Name: "/gc/heap/live:bytes"}} // what earlier tests left counts, too
		metrics.Read(alreadyLive)
		ballast := make([]byte, c.live<<20-min(c.live<<20, alreadyLive[0].Value.Uint64()))
		runtime.GC()
		collectFrom(int64(c.size << 20))
		goal := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}}
		metrics.Read(goal)
		if goal[0].Value.Uint64() < c.minGoal<<20 || goal[0].Value.Uint64() > c.maxGoal<<20 {
			t.Errorf("with %d MiB live and a size of %d MiB, the heap goal is %d MiB, want %d to %d",
				c.live, c.size, goal[0].Value.Uint64()>>20, c.minGoal, c.maxGoal)
		}
		runtime.KeepAlive(ballast)
	}
}
