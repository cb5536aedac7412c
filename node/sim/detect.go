package sim

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// grace is how long after its end a fault can still justify a verdict.
const grace = 30 * time.Second

// faults records the injected failures and their detection.
type faults struct {
	episodes []*episode
	open     map[pair]*holding // those whose subject is still down
	mistakes False
}

// A pair holds the indexes of a node and of a peer in its view.
type pair struct{ holder, subject int }

// An episode is a group of nodes that failed at the same moment.
type episode struct {
	at       int64
	text     string
	subjects int
	holdings []*holding
}

// A holding tracks how one node detects the failure of a peer in its view.
type holding struct {
	pair
	life   int  // of the holder
	active bool // the subject was an active peer
	void   bool // the holder failed too
	closed bool // the subject has recovered

	// When the holder first dropped the subject, marked it late and marked it dead; never until then.
	dropped int64
	late    int64
	dead    int64
}

// episode starts tracking every node that has one of the failing nodes in its view.
func (w *world) episode(a Action, nodes []*node) {
	e := &episode{at: w.now, text: a.Text, subjects: len(nodes)}
	w.episodes = append(w.episodes, e)
	if w.open == nil {
		w.open = map[pair]*holding{}
	}
	failing := make(map[*node]bool, len(nodes))
	for _, n := range nodes {
		failing[n] = true
		w.voidDetectionsBy(n)
	}
	for _, holder := range w.nodes {
		if !holder.up() || failing[holder] {
			continue
		}
		for _, held := range holder.machine.Entries() {
			subject := w.byID[held.ID]
			if failing[subject] && !held.State.Fallen() {
				e.hold(w, holder, subject)
			}
		}
	}
}

// hold starts tracking how holder detects the failure of subject.
func (e *episode) hold(w *world, holder, subject *node) {
	h := &holding{
		pair: pair{holder.index, subject.index}, life: holder.life, active: holder.machine.Active(subject.id),
		dropped: never, late: never, dead: never,
	}
	e.holdings = append(e.holdings, h)
	w.open[h.pair] = h
}

// voidDetectionsBy cancels the pending detections of a node that is itself failing.
func (w *world) voidDetectionsBy(n *node) {
	for _, e := range w.episodes {
		for _, h := range e.holdings {
			if h.holder == n.index && !h.closed && h.dead == never {
				h.void = true
			}
		}
	}
}

// closeDetectionsOf stops tracking the detection of a node that has recovered.
func (w *world) closeDetectionsOf(n *node) {
	for _, e := range w.episodes {
		for _, h := range e.holdings {
			if h.subject == n.index && !h.closed {
				h.closed = true
				delete(w.open, h.pair)
			}
		}
	}
}

// onEvent handles an event at the moment that a machine emits it.
func (w *world) onEvent(n *node, ev gossip.Event) {
	subject := w.byID[ev.Peer]
	if subject == nil {
		return
	}
	switch ev.Kind {
	case gossip.KindDead, gossip.KindLate, gossip.KindUnreached, gossip.KindLeft:
		h := w.open[pair{n.index, subject.index}]
		if h != nil {
			h.record(w.now, ev.Kind)
		}
		// A death is the wrong verdict on a leave, even though it ends the detection.
		if h == nil || subject.leftHealthy {
			w.countFalsePositive(n, subject, ev.Kind)
		}
	case gossip.KindBroadcast:
		w.delivered(n, records.BroadcastID{Sender: subject.identity.Key(), Number: ev.Number})
	case gossip.KindMisbehaved, gossip.KindClone:
		w.checks.fail(n, "wrongly reported %s for misbehavior: %s", subject.name, ev.Detail)
	}
}

// record notes the time of a verdict of kind k, unless an earlier time is already noted. A verdict
// implies the weaker ones: a dead peer also counts as late, and a late peer as dropped.
func (h *holding) record(now int64, k gossip.Kind) {
	h.dropped = min(h.dropped, now)
	if k != gossip.KindUnreached {
		h.late = min(h.late, now)
	}
	if k == gossip.KindDead || k == gossip.KindLeft {
		h.dead = min(h.dead, now)
	}
}

// countFalsePositive counts a verdict if its subject is healthy and reachable, or if it reports the
// leave of such a subject as a death.
func (w *world) countFalsePositive(observer, subject *node, k gossip.Kind) {
	healthy := subject.working() && w.faultFree(subject)
	leaveAsDeath := subject.leftHealthy && k == gossip.KindDead
	wrong := healthy || leaveAsDeath
	if !wrong || w.wasPartitioned(observer, subject) {
		return
	}

	observerHealthy := w.faultFree(observer)
	switch k {
	case gossip.KindDead:
		w.mistakes.Dead++
		if observerHealthy {
			w.mistakes.DeadHealthy++
		}
	case gossip.KindLate:
		w.mistakes.Late++
		if observerHealthy {
			w.mistakes.LateHealthy++
		}
	case gossip.KindLeft:
		w.checks.fail(observer, "marked %s as left, but that node did not leave", subject.name)
	}
}

// faultFree reports whether a node has been free of faults for the grace period.
func (w *world) faultFree(n *node) bool { return n.healthy != never && w.now-n.healthy >= int64(grace) }

// wasPartitioned reports whether two nodes were partitioned within the grace period.
func (w *world) wasPartitioned(a, b *node) bool {
	if w.partitioned(a, b) {
		return true
	}
	justHealed := w.now-w.healed < int64(grace)
	separated := a.old.side != b.old.side || a.old.cut || b.old.cut
	return justHealed && separated
}

// pollHoldings finds the detections that emitted no event, such as an entry that another replaced.
func (w *world) pollHoldings() {
	for _, e := range w.episodes {
		for _, h := range e.holdings {
			holder := w.nodes[h.holder]
			// Skip a detection that is over, and one whose holder is down or has restarted since the
			// failure.
			if h.closed || h.void || h.dead != never || !holder.up() || holder.life != h.life {
				continue
			}
			h.poll(w.now, holder.machine, w.nodes[h.subject].id)
		}
	}
}

// poll records the verdict that the holder's machine m currently shows for the subject, if any. A
// subject that is no longer in the view counts as dead.
func (h *holding) poll(now int64, m *gossip.Machine, subject pki.ID) {
	held := m.Held(subject)
	switch {
	case held == nil || held.State.Fallen():
		h.record(now, gossip.KindDead)
	case held.State == view.Late:
		h.record(now, gossip.KindLate)
	case h.dropped == never && !m.Active(subject):
		h.record(now, gossip.KindUnreached)
	}
}
