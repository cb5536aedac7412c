package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
)

// stall ends what makes a node's beats: it goes on to answer.
func (a *actor) stall() { a.nextHeartbeat = time.Time{} }

func (a *actor) proceed() { a.do(func() { a.nextHeartbeat = a.w.now }) }

// everywhereStalled tells who does not hold a node for stalled.
func (w *world) everywhereStalled(victim *actor) func() string {
	return func() string {
		for _, a := range w.nodes {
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
	w := newWorld(t, 9)
	w.network(12)
	w.becomes(30*time.Second, w.whole)
	w.run(time.Minute)
	victim, others := w.nodes[4], slices.Delete(slices.Clone(w.nodes), 4, 5)
	for range 2 {
		for _, a := range others {
			a.notices = nil
		}
		victim.stall()
		w.becomes(6*time.Second, w.everywhereStalled(victim))
		unmoved(t, victim, others)
		w.run(20 * time.Second)
		victim.proceed()
		w.becomes(10*time.Second, w.whole)
		w.run(20 * time.Second)
		for _, id := range victim.active.ids {
			if a := w.byID[id]; !a.Active(victim.ID()) {
				t.Errorf("%s no longer has it active, and it has that one", a.name)
			}
		}
	}
}

// Who says that its beats are old makes others ask, and stretches nobody's limit: who stalls then is found as soon as ever.
func TestOldOwnWordHurtsNobody(t *testing.T) {
	w, liar, honest := liarWorld(t)
	lies(w, time.Minute, liar, honest, func(*actor) Message {
		b := liar.Beat(w.now)
		b.Age += 10 * time.Second
		return JoinRequest{Contact: liar.ownRecord, Beat: b}
	})
	unmoved(t, liar, honest)
	honest[0].stall()
	w.becomes(6*time.Second, w.everywhereStalled(honest[0]))
}

// Who says that its last beat is brand new, again and again, is as old as that beat was seen.
func TestYoungOwnWordDelaysNothing(t *testing.T) {
	w, liar, honest := liarWorld(t)
	liar.stall()
	stalled := w.everywhereStalled(liar)
	for begun := w.now; stalled() != ""; {
		if w.now.Sub(begun) > 10*time.Second {
			t.Fatal(stalled())
		}
		lies(w, 200*time.Millisecond, liar, honest, func(*actor) Message {
			return JoinRequest{Contact: liar.ownRecord, Beat: view.Beat{Sequence: liar.heartbeat.Sequence, Link: liar.heartbeat.Link}}
		})
	}
	unmoved(t, liar, honest)
}
