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
		live, size, least, most uint64 // MiB
	}{
		{0, 256, 240, 280},
		{64, 256, 240, 280},
		{256, 64, 350, 420},
	} {
		runtime.GC()
		others := []metrics.Sample{{Name: "/gc/heap/live:bytes"}} // what earlier tests left counts, too
		metrics.Read(others)
		held := make([]byte, c.live<<20-min(c.live<<20, others[0].Value.Uint64()))
		runtime.GC()
		collectFrom(int64(c.size << 20))
		goal := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}}
		if metrics.Read(goal); goal[0].Value.Uint64() < c.least<<20 || goal[0].Value.Uint64() > c.most<<20 {
			t.Errorf("with %d MiB live and a size of %d MiB, the heap goal is %d MiB, want %d to %d",
				c.live, c.size, goal[0].Value.Uint64()>>20, c.least, c.most)
		}
		runtime.KeepAlive(held)
	}
}
