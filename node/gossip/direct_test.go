package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
)

// stall ends what makes a node's beats: it goes on to answer.
func (tn *testNode) stall() { tn.nextHeartbeat = time.Time{} }

func (tn *testNode) proceed() { tn.step(func() { tn.nextHeartbeat = tn.nw.now }) }

// everywhereStalled tells who does not hold a node for stalled.
func (nw *testNetwork) everywhereStalled(victim *testNode) func() string {
	return func() string {
		for _, a := range nw.nodes {
			if e := a.view.Get(victim.ID()); a != victim && (e.State != view.Dead || e.Reason != stale.Stalled.String()) {
				return a.name + " holds it " + e.State.String() + " " + e.Reason
			}
		}
		return ""
	}
}

// Who answers and does no work is found by its own word, far sooner than the limit on ages that come by gossip allows; once it works again
// those that had it active have it so again, and it is found as soon the next time.
func TestStalledIsFoundByItsOwnWord(t *testing.T) {
	nw := newNetwork(t, 9)
	nw.startServers(12)
	nw.waitFor(30*time.Second, nw.allAlive)
	nw.advance(time.Minute)
	victim, others := nw.nodes[4], slices.Delete(slices.Clone(nw.nodes), 4, 5)
	for range 2 {
		for _, a := range others {
			a.events = nil
		}
		victim.stall()
		nw.waitFor(6*time.Second, nw.everywhereStalled(victim))
		unmoved(t, victim, others)
		nw.advance(20 * time.Second)
		victim.proceed()
		nw.waitFor(10*time.Second, nw.allAlive)
		nw.advance(20 * time.Second)
		for _, id := range victim.active.ids {
			if a := nw.byID[id]; !a.Active(victim.ID()) {
				t.Errorf("%s no longer has it active, and it has that one", a.name)
			}
		}
	}
}

// Who says that its beats are old makes others ask, and stretches nobody's limit: who stalls then is found as soon as ever.
func TestOldOwnWordHurtsNobody(t *testing.T) {
	nw, liar, honest := liarWorld(t)
	lies(nw, time.Minute, liar, honest, func(*testNode) Message {
		b := liar.Beat(nw.now)
		b.Age += 10 * time.Second
		return JoinRequest{Contact: liar.ownRecord, Beat: b}
	})
	unmoved(t, liar, honest)
	honest[0].stall()
	nw.waitFor(6*time.Second, nw.everywhereStalled(honest[0]))
}

// Who says that its last beat is brand new, again and again, is as old as that beat was seen.
func TestYoungOwnWordDelaysNothing(t *testing.T) {
	nw, liar, honest := liarWorld(t)
	liar.stall()
	stalled := nw.everywhereStalled(liar)
	for begun := nw.now; stalled() != ""; {
		if nw.now.Sub(begun) > 10*time.Second {
			t.Fatal(stalled())
		}
		lies(nw, 200*time.Millisecond, liar, honest, func(*testNode) Message {
			return JoinRequest{Contact: liar.ownRecord, Beat: view.Beat{Sequence: liar.heartbeat.Sequence, Link: liar.heartbeat.Link}}
		})
	}
	unmoved(t, liar, honest)
}
