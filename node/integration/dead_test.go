package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A dead peer stays listed for dead.keep. Otherwise, the alarm for a node that dies at night would clear by itself
// before the morning.
func TestDeadPeersAreListedForDeadKeep(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		longKeeper, victim := nw.joinServer(1, f), nw.joinServer(2, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, longKeeper, victim}, 2)
		cfg := longKeeper.cfg
		cfg.Dead.Keep = 30 * time.Minute
		longKeeper.reload(cfg)
		id := victim.ID()
		nw.advance(10 * time.Second) // no dial that could announce the leave is in progress
		victim.kill()

		// The founder has the default dead.keep of 10 minutes.
		nw.advance(view.Forget + time.Minute)
		expectErrorContains(t, errors.New(f.eventDetails(gossip.KindForgotten)[0]), "no longer tracked after being dead for 10m")
		nw.advance(15 * time.Minute)
		if p := longKeeper.peer(id); p == nil || p.State != view.Dead || f.peer(id) != nil {
			t.Errorf("after 26 minutes: got %+v, want a dead peer that only the node with the longer dead.keep lists", p)
		}

		// After a second crash, wait until the longer dead.keep has passed too.
		victim.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{f, longKeeper, victim}, 2)
		nw.advance(10 * time.Second)
		victim.kill()
		nw.advance(32 * time.Minute)
		if events := longKeeper.eventDetails(gossip.KindForgotten); longKeeper.peer(id) != nil || len(events) != 1 {
			t.Errorf("after 32 minutes: want the peer forgotten with one event, got events %q", events)
		}
		stopAll([]*testNode{f, longKeeper})
	})
}
