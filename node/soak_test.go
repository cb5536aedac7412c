package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// One of eight nodes is killed every 1.5 s, and is restarted or replaced by a new member. The first node keeps running,
// and must retain little about the others.
func TestMemoryUnderChurn(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 8; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}

		restarts := 0
		restartNext := func() {
			k := 1 + restarts%7 // every node but the first, in turn
			nodes[k].kill()
			restarts++
			if restarts%30 == 0 {
				nodes[k] = nw.joinServer(7+restarts/30, nodes[0])
			} else {
				nodes[k].start()
			}
			nw.advance(1500 * time.Millisecond)
		}

		// The first node is measured alone and at rest. Otherwise, the heap would vary with the number of connections
		// that happen to be open.
		measure := func() int {
			for _, other := range nodes[1:] {
				other.kill()
			}
			nw.advance(3 * time.Minute)

			runtime.GC() // the buffers in a sync.Pool survive one collection, including those of earlier tests
			heap := int(heapNow())
			t.Logf("%d restarts: %.2f MB, %d goroutines", restarts, float64(heap)/1e6, runtime.NumGoroutine())
			return heap
		}

		nw.advance(time.Minute) // until all have the connections that they want
		before := measure()
		for end := time.Now().Add(minutes(1)); time.Now().Before(end); {
			restartNext()
		}

		// The first node keeps the latest events, a day's nominations and the members that were replaced. The test itself
		// keeps about 700 bytes for the cleanup of each start.
		if grown := measure() - before; grown > 500_000+2000*restarts {
			t.Errorf("the heap grew by %d bytes in %d restarts, want at most 500 KB and 2 KB per restart", grown, restarts)
		}
	})
}
