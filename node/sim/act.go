package sim

import (
	"math"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// act applies one action of the plan.
func (w *world) act(a Action) {
	// A skew does not count as a fault or repair, because wrong clocks must have no visible effect.
	// A turnover has a phase of its own.
	disturbs := !slices.Contains([]string{"measure", "broadcast", "skew", "turnover"}, a.Verb)
	if disturbs {
		w.disturbed(a)
	}

	switch a.Verb {
	case "kill":
		w.applyFailure(a, w.selected(a, (*node).up), (*node).kill)
	case "leave":
		w.applyFailure(a, w.selected(a, (*node).up), (*node).leave)
	case "stall":
		w.applyFailure(a, w.selected(a, func(n *node) bool { return n.up() && !n.stalled }), func(n *node) { n.stalled = true })
	case "stop":
		w.halt(a, (*node).stop)
	case "block":
		w.halt(a, (*node).block)
	case "close", "reject":
		w.each(w.selected(a, (*node).up), func(n *node) {
			n.closes, n.rejects = true, a.Verb == "reject"
			n.close(a)
		})
	case "continue":
		w.each(w.selected(a, func(n *node) bool { return n.stopped || n.blocked || n.flapping || n.stalled }), (*node).resume)
	case "restart":
		// A node without a machine is not running. If its life is 0, it has never started.
		w.each(w.selected(a, func(n *node) bool { return n.member() && n.machine == nil && n.life > 0 }), w.restart)
	case "join":
		w.join(a)
	case "turnover":
		w.beginTurnover(a)
	case "split":
		w.each(w.selected(a, (*node).member), func(n *node) { n.side = 1 })
	case "cut":
		w.each(w.selected(a, (*node).member), func(n *node) { n.cut, n.healthy = true, never })
	case "heal":
		w.heal()
	case "loss":
		w.applyLoss(a)
	case "skew":
		w.drifts = w.drifts || a.Amount != 0
		w.each(w.selected(a, (*node).member), func(n *node) { n.skew = skew{int64(a.Offset), a.Amount} })
	case "broadcast":
		w.each(w.selected(a, (*node).working), (*node).broadcast)
	case "measure":
		w.measure()
	}
}

func (w *world) each(nodes []*node, f func(*node)) {
	for _, n := range nodes {
		f(n)
	}
}

// choose applies a selection to the nodes that qualify, and returns the result in start order.
func (w *world) choose(s Selection, qualifies func(*node) bool) []*node {
	eligible := lists.Filter(w.nodes, func(n *node) bool { return qualifies(n) && (s.Region < 0 || s.All || n.region == s.Region) })
	count := len(eligible)
	switch {
	case s.Share > 0:
		count = portion(s.Share, len(eligible))
	case s.Count > 0:
		count = s.Count
	}
	if count >= len(eligible) {
		return eligible
	}
	if s.Oldest {
		return eligible[:count]
	}

	w.r.Shuffle(len(eligible), func(i, j int) { eligible[i], eligible[j] = eligible[j], eligible[i] })
	eligible = eligible[:count]
	slices.SortFunc(eligible, func(a, b *node) int { return a.index - b.index })
	return eligible
}

// portion returns a positive share of total, rounded to at least 1.
func portion(share float64, total int) int { return max(1, int(math.Round(share*float64(total)))) }

// applyFailure calls fail on each of the nodes, and starts measuring how their peers detect the
// failure.
func (w *world) applyFailure(a Action, nodes []*node, fail func(*node)) {
	w.episode(a, nodes)
	for _, n := range nodes {
		fail(n) // first, because a leave records whether the node was healthy
		n.healthy = never
	}
}

// halt stops or blocks the nodes that an action selects, by calling pause on each. The action says
// whether the pause ends by itself, and whether it repeats.
func (w *world) halt(a Action, pause func(*node)) {
	nodes := w.selected(a, (*node).up)
	w.applyFailure(a, nodes, pause)
	for _, n := range nodes {
		n.flapping = a.Every > 0
		if a.For > 0 {
			w.at(w.now+int64(a.For), func() { w.endPause(n, a, pause) })
		}
	}
}

// endPause resumes a node that was stopped or blocked for a limited time. If the node is flapping,
// endPause also schedules the next call of pause.
func (w *world) endPause(n *node, a Action, pause func(*node)) {
	switch {
	case !n.stopped && !n.blocked: // another action has already resumed or killed it
	case a.Every == 0:
		n.resume()
	case n.flapping:
		n.proceed()
		n.unblock()
		w.at(w.now+int64(a.Every-a.For), func() { w.repeatPause(n, a, pause) })
	}
}

// repeatPause stops or blocks a flapping node again, and schedules the end of that pause. It does
// nothing if the node has been resumed permanently or is no longer running.
func (w *world) repeatPause(n *node, a Action, pause func(*node)) {
	if n.flapping && n.machine != nil {
		pause(n)
		w.at(w.now+int64(a.For), func() { w.endPause(n, a, pause) })
	}
}

// close cuts the node's port, temporarily or repeatedly if the action says so. The node stays
// healthy, so any verdict against it is a false positive.
func (n *node) close(a Action) {
	if !n.closes {
		return // the network has healed since this repetition was scheduled
	}
	n.closed = true
	if a.For == 0 {
		return
	}
	n.w.at(n.w.now+int64(a.For), func() {
		n.closed = false
		if a.Every > 0 {
			n.w.at(n.w.now+int64(a.Every-a.For), func() { n.close(a) })
		}
	})
}

// resume ends a stop, block or stall.
func (n *node) resume() {
	n.flapping = false
	n.stalled = false
	n.healthy = n.w.now
	n.w.closeDetectionsOf(n)
	n.proceed()
	n.unblock()
}

func (w *world) restart(n *node) {
	w.closeDetectionsOf(n)
	w.start(n)
}

// join adds the members of a join action, at once or evenly spaced over its period.
func (w *world) join(a Action) {
	count := a.Count
	if a.Growth > 0 {
		count = portion(a.Growth, w.plan.Nodes)
	}

	for i := range count {
		if a.Over == 0 {
			w.addMember(a.Into)
			continue
		}
		startAt := w.now + int64(a.Over)/int64(count)*int64(i)
		w.at(startAt, func() { w.addMember(a.Into) })
		w.settled.notBefore = max(w.settled.notBefore, startAt)
	}
}

// addMember admits and starts a member in the named region, or in a random one if the name is empty.
func (w *world) addMember(region string) {
	n, err := w.admit()
	if err != nil {
		w.checks.fail(n, "could not be admitted: %v", err)
		return
	}

	if i := w.plan.regionNamed(region); i >= 0 {
		n.region = i
	}
	w.start(n)
}

// heal ends all partitions, port cuts and added loss. It does not restart or resume any node.
func (w *world) heal() {
	w.loss = w.plan.Loss
	w.healed = w.now
	for _, n := range w.nodes {
		n.old = sides{n.side, n.cut}
		if n.cut || n.loss > 0 {
			n.healthy = w.now
		}
		n.side = 0
		n.cut = false
		n.loss = 0
		n.closed = false
		n.closes = false
	}
}

// applyLoss sets the loss rate of the whole network, or of the nodes that the action selects. A node
// with its own loss rate counts as unhealthy until the network heals.
func (w *world) applyLoss(a Action) {
	if a.Who.All {
		w.loss = a.Amount
		return
	}
	for _, n := range w.selected(a, (*node).member) {
		n.loss, n.healthy = a.Amount, never
	}
}
