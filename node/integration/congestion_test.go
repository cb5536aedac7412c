package integration

import (
	"io"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// The queues of the client's link fill up, so that the RTT rises from 50 ms to a peak within a second. Two peers keep
// using each other, unless the peak exceeds the longest timeout.
func TestCongestedPeerStaysAvailable(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for _, c := range []struct {
		name string
		peak time.Duration
		lost bool // the peers stop using each other
		blip bool // they may do so until the timeouts have adapted
	}{
		{name: "within the call timeout", peak: 1500 * time.Millisecond},
		{name: "beyond the call timeout", peak: 3 * time.Second, blip: true},
		{name: "beyond the longest timeout", peak: 10 * time.Second, lost: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var queued atomic.Int64                      // the queuing delay in each direction
				congested := netip.MustParseAddr("10.0.0.2") // the client's
				nw := &testNetwork{t: t, net: memnet.New(func(from, to netip.Addr) time.Duration {
					if from != congested && to != congested {
						return 25 * time.Millisecond
					}
					return 25*time.Millisecond + time.Duration(queued.Load())
				})}
				nodes := nw.startServers(3)
				server, client := nodes[0], nodes[1]
				l := testutil.Must(server.Listen("files", node.Allow("*")))
				time.Sleep(10 * time.Second) // until the timeouts reflect the empty path
				dialed, accepted := client.connect(l.Addr().String(), l)
				var transfer sync.WaitGroup
				transfer.Go(func() { _, _ = io.Copy(io.Discard, dialed) })
				transfer.Go(func() { _, _ = io.Copy(accepted, accepted) })
				// Send a byte every 50 ms for 40 s. The delay grows during the first 20 ticks.
				for tick := range 800 {
					testutil.Must(dialed.Write([]byte{1}))
					queued.Store(int64(c.peak/2) * int64(min(tick, 20)) / 20)
					time.Sleep(50 * time.Millisecond)
				}
				for tn, peer := range map[*testNode]*testNode{client: server, server: client} {
					lost := slices.ContainsFunc(tn.parts.Events.Ring.Since(time.Hour, time.Now()), func(e core.LoggedEvent) bool {
						return e.Peer == peer.ID() && slices.Contains([]gossip.Kind{gossip.KindUnreached, gossip.KindLate, gossip.KindDead}, e.Kind)
					})
					if c.blip {
						// Earlier events are acceptable, so only the current query order counts.
						lost = !slices.ContainsFunc(tn.parts.Self.Order(), func(p gossip.Place) bool { return p.ID == peer.ID() })
					}
					if lost != c.lost {
						t.Errorf("%s has stopped using %s: got %t, want %t", tn.name, peer.name, lost, c.lost)
					}
				}
				_, _ = dialed.Close(), accepted.Close()
				transfer.Wait()
				queued.Store(0)
				stopAll(nodes)
				synctest.Wait()
			})
		})
	}
}
