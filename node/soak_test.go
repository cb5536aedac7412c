package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// TestMemoryWhilePeersComeAndGo kills one of eight nodes every 1.5 s and starts it again, or a new member in its place. The first node is never
// touched, and the others are young whenever it is looked: what grows is what the first one keeps of them.
func TestMemoryWhilePeersComeAndGo(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 8; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.advance(time.Minute) // until all have the connections that they want
		restarts := 0
		look := func() int {
			heap := int(heapNow())
			t.Logf("%d restarts: %.1f MB, %d goroutines", restarts, float64(heap)/1e6, runtime.NumGoroutine())
			return heap
		}
		before := look()
		for end := time.Now().Add(minutes(1)); time.Now().Before(end); {
			k := 1 + restarts%7
			nodes[k].kill()
			if restarts++; restarts%30 == 0 {
				nodes[k] = nw.joinServer(7+restarts/30, nodes[0])
			} else {
				nodes[k].start()
			}
			nw.advance(1500 * time.Millisecond)
			if restarts%100 == 0 {
				look()
			}
		}
		if grown := look() - before; grown > 1_000_000+1000*restarts { // the latest events are kept, and a day's nominations
			t.Errorf("it grew by %d bytes", grown)
		}
		stopAll(nodes)
	})
}
