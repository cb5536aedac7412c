package node

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
)

// The fault: a node dies at night, and in the morning no peer lists it as dead: the alarm has ended by itself.
func TestDeadAreKeptAsLongAsWanted(t *testing.T) {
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
			t.Errorf("after 26 minutes %+v is listed", p)
		}
		dies.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{f, keeps, dies}, 2)
		nw.advance(10 * time.Second)
		dies.kill()
		nw.advance(32 * time.Minute)
		if told := keeps.eventDetails(gossip.KindForgotten); keeps.peer(id) != nil || len(told) != 1 {
			t.Errorf("after 32 minutes it is listed, or the events are %q", told)
		}
		stopAll([]*testNode{f, keeps})
	})
}
