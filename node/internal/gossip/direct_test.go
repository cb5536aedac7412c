package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
)

// stall stops the node's heartbeats. It keeps answering calls.
func (tn *testNode) stall() { tn.nextHeartbeat = time.Time{} }

// resumeHeartbeats undoes stall.
func (tn *testNode) resumeHeartbeats() { tn.step(func() { tn.nextHeartbeat = tn.nw.now }) }

// allListAsStalled returns a condition for waitFor: every other node lists victim as dead because it has stalled.
func (nw *testNetwork) allListAsStalled(victim *testNode) func() string {
	return func() string {
		for _, a := range nw.nodes {
			if e := a.view.Get(victim.ID()); a != victim && (e.State != view.Dead || e.Reason != liveness.Stalled.String()) {
				return a.name + " lists the stalled node as " + e.State.String() + " " + e.Reason
			}
		}
		return ""
	}
}

// A node that answers calls but makes no progress is detected from the heartbeat age that it reports itself, much
// sooner than the threshold for gossiped ages allows. After it recovers, its active links are mutual again, and
// a second stall is detected as quickly.
func TestStallIsDetectedFromDirectHeartbeats(t *testing.T) {
	nw := newNetwork(t, 9)
	nw.startServers(12)
	nw.waitFor(30*time.Second, nw.allAlive)
	nw.advance(time.Minute)
	victim := nw.nodes[4]
	others := slices.Delete(slices.Clone(nw.nodes), 4, 5)
	for range 2 {
		for _, a := range others {
			a.events = nil
		}
		victim.stall()
		nw.waitFor(6*time.Second, nw.allListAsStalled(victim))
		expectNoFalseVerdicts(t, victim, others)
		nw.advance(20 * time.Second)
		victim.resumeHeartbeats()
		nw.waitFor(10*time.Second, nw.allAlive)
		nw.advance(20 * time.Second)
		for _, id := range victim.active.ids {
			if a := nw.byID[id]; !a.Active(victim.ID()) {
				t.Errorf("the recovered node has %s as an active peer, but not the other way around", a.name)
			}
		}
	}
}

// A member that reports its own heartbeats as old gets probed, but raises no node's failure threshold. Another
// node's stall is detected as quickly as usual.
func TestOverstatedOwnHeartbeatAgeRaisesNoThreshold(t *testing.T) {
	nw, liar, honest := networkWithLiar(t)
	sendLies(nw, time.Minute, liar, honest, func(*testNode) Message {
		b := liar.Heartbeat(nw.now)
		b.Age += 10 * time.Second
		return JoinRequest{MemberRecord: liar.ownRecord, Heartbeat: b}
	})
	expectNoFalseVerdicts(t, liar, honest)
	honest[0].stall()
	// The same limit as without a liar, in TestStallIsDetectedFromDirectHeartbeats.
	nw.waitFor(6*time.Second, nw.allListAsStalled(honest[0]))
}

// A stalled member keeps reporting its last heartbeat with age 0. Its peers still measure the age from when they
// first saw that heartbeat.
func TestUnderstatedOwnHeartbeatAgeHidesNoStall(t *testing.T) {
	nw, liar, honest := networkWithLiar(t)
	liar.stall()
	undetected := nw.allListAsStalled(liar) // returns "" once every node has detected the stall
	for begun := nw.now; undetected() != ""; {
		if nw.now.Sub(begun) > 10*time.Second {
			t.Fatalf("the stall is not detected after 10s: %s", undetected())
		}
		sendLies(nw, 200*time.Millisecond, liar, honest, func(*testNode) Message {
			return JoinRequest{MemberRecord: liar.ownRecord, Heartbeat: view.Heartbeat{Sequence: liar.heartbeat.Sequence, Link: liar.heartbeat.Link}}
		})
	}
	expectNoFalseVerdicts(t, liar, honest)
}
