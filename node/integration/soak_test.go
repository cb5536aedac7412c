package integration

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// One of eight nodes is killed every 1.5 s, and is restarted or replaced by a new member. The first node keeps running.
// A restart may add only to its events, which the test fills to core.RingSize beforehand. A new member adds one entry
// to each of several tables that have limits and tests of their own: the view (view.MaxFallen), the address cache
// (gossip.MaxCachedAddresses), the admission records (records.MaxAdmissions), the certificates (transport.MaxCertificates) and the tokens.
func TestMemoryUnderChurn(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		first := nw.startFounder()
		var others []*testNode
		for i := range 7 {
			others = append(others, nw.joinServer(1+i, first))
		}
		defer stopAll(others)

		for i := range core.RingSize {
			first.parts.Events.Ring.Add(time.Now(), gossip.Event{Kind: gossip.KindAlive, Detail: fmt.Sprint("an event of typical length: ", i)})
		}

		restarts, newMembers := 0, 0
		restartNext := func() {
			k := restarts % len(others)
			others[k].kill()
			restarts++
			if restarts%30 == 0 {
				newMembers++
				others[k] = nw.joinServer(len(others)+newMembers, first)
			} else {
				// start would register a cleanup, which stays on the heap.
				testutil.NoError(t, others[k].startUnsupervised())
				others[k].launch()
			}
			nw.advance(1500 * time.Millisecond)
		}

		// The first node is measured alone and without connections. It keeps dialing the members that it has lost, so the
		// heap would otherwise vary with the attempts that happen to be in its pool.
		measure := func() int {
			for _, other := range others {
				other.kill()
			}
			nw.advance(3 * time.Minute)
			first.parts.Self.Member().Pool.Keep(func(pki.ID) bool { return false })
			synctest.Wait()

			runtime.GC() // the buffers in a sync.Pool survive one collection, including those of earlier tests
			heap := int(heapNow())
			t.Logf("%d restarts, %d new members: %.2f MB, %d goroutines", restarts, newMembers, float64(heap)/1e6, runtime.NumGoroutine())
			return heap
		}

		nw.advance(time.Minute) // until all have the connections that they want
		before := measure()
		for end := time.Now().Add(minutes(1)); time.Now().Before(end); {
			restartNext()
		}

		// The constant part is mostly the runtime's, which keeps the descriptors of goroutines that have ended.
		if grown, limit := measure()-before, 500_000+12_000*newMembers; grown > limit {
			t.Errorf("the heap grew by %d bytes in %d restarts with %d new members, want at most %d", grown, restarts, newMembers, limit)
		}
	})
}
