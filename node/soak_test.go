package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// One of eight nodes is killed every 1.5 s, and is restarted or replaced by a new member. The first node keeps running,
// and the others are always young, so any growth of the heap is what the first one retains about them.
func TestMemoryUnderChurn(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 8; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.advance(time.Minute) // until all have the connections that they want
		restarts := 0
		measure := func() int {
			heap := int(heapNow())
			t.Logf("%d restarts: %.1f MB, %d goroutines", restarts, float64(heap)/1e6, runtime.NumGoroutine())
			return heap
		}
		before := measure()
		for end := time.Now().Add(minutes(1)); time.Now().Before(end); {
			k := 1 + restarts%7 // every node but the first, in turn
			nodes[k].kill()
			restarts++
			if restarts%30 == 0 {
				nodes[k] = nw.joinServer(7+restarts/30, nodes[0])
			} else {
				nodes[k].start()
			}
			nw.advance(1500 * time.Millisecond)
			if restarts%100 == 0 {
				measure()
			}
		}
		// The allowance is for the latest events and a day's nominations, which the first node keeps.
		if grown := measure() - before; grown > 1_000_000+1000*restarts {
			t.Errorf("the heap grew by %d bytes in %d restarts, want at most 1 MB and 1 KB per restart", grown, restarts)
		}
		stopAll(nodes)
	})
}
