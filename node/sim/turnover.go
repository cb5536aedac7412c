package sim

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
)

// minLife is the shortest mean life that a turnover action accepts.
const minLife = time.Minute

// beginTurnover starts replacing members, and ends any earlier turnover. It does not time the
// convergence, because the network never stops changing.
func (w *world) beginTurnover(a Action) {
	if len(w.replaceable()) == 0 {
		w.rejectEmpty(a)
		return
	}

	if p := w.currentPhase(); p.name != "turnover" || p.from != w.now { // a phase without a length has no rates
		w.beginPhase("turnover")
	}
	w.turnovers++
	w.replacePeriodically(w.turnovers, a.Every)
}

// replacePeriodically replaces random members at even intervals, so that they have the given mean
// life, for as long as w.turnovers equals turnover.
func (w *world) replacePeriodically(turnover int, life time.Duration) {
	if w.turnovers != turnover {
		return
	}

	// A member that is down misses its turn, so that failures do not shorten the life of the others.
	members := w.replaceable()
	n := members[w.r.IntN(len(members))]
	if n.working() {
		w.replace(n)
	}

	spacing := int64(life) / int64(len(members))
	w.at(w.now+spacing, func() { w.replacePeriodically(turnover, life) })
}

// replaceable returns the members that a turnover may replace. The first node stays, because it issues
// the standing token.
func (w *world) replaceable() []*node { return lists.Filter(w.nodes[1:], (*node).member) }

// member reports whether the node is still part of the network, running or not.
func (n *node) member() bool { return !n.replaced }

// replace makes a node leave permanently, and starts a new member in its region.
func (w *world) replace(n *node) {
	w.voidDetectionsBy(n)
	n.replaced = true
	n.leave()
	n.healthy = never
	n.release()

	w.addMember(w.plan.Regions[n.region].Name)
}

// release frees the state that only a restart or a check of the node would need. The node itself
// stays in the world, because views and calls still refer to it.
func (n *node) release() {
	n.disk = gossip.Saved{Own: n.disk.Own}
	n.seen = nil
	n.checked = nil
	n.checkedSpare = nil
	n.made = nil
	n.madeOf = 0 // matches no incarnation, so the ages of its heartbeats are no longer checked
}
