package node

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
)

// A dead peer stays listed for dead.keep. Otherwise, the alarm for a node that dies at night would clear by itself
// before the morning.
func TestDeadPeersAreListedForDeadKeep(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		keeps, dies := nw.joinServer(1, f), nw.joinServer(2, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, keeps, dies}, 2)
		cfg := keeps.cfg
		cfg.Dead.Keep = 30 * time.Minute
		keeps.reload(cfg)
		id := dies.ID()
		nw.advance(10 * time.Second) // no dial that could announce the leave is in progress
		dies.kill()
		nw.advance(view.Forget + time.Minute)
		expectErrorContains(t, errors.New(f.eventDetails(gossip.KindForgotten)[0]), "no longer tracked after being dead for 10m")
		nw.advance(15 * time.Minute)
		if p := keeps.peer(id); p == nil || p.State != view.Dead || f.peer(id) != nil {
			t.Errorf("after 26 minutes: got %+v, want a dead peer that only the node with the longer dead.keep lists", p)
		}
		dies.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{f, keeps, dies}, 2)
		nw.advance(10 * time.Second)
		dies.kill()
		nw.advance(32 * time.Minute)
		if events := keeps.eventDetails(gossip.KindForgotten); keeps.peer(id) != nil || len(events) != 1 {
			t.Errorf("after 32 minutes: want the peer forgotten with one event, got events %q", events)
		}
		stopAll([]*testNode{f, keeps})
	})
}
