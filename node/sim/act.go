package sim

import (
	"math"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// act applies one action of the plan.
func (w *world) act(a Action) {
	if a.Verb != "measure" && a.Verb != "broadcast" && a.Verb != "skew" { // a skew must have no visible effect
		w.disturbed(a)
	}
	switch a.Verb {
	case "kill":
		w.lose(a, w.choose(a.Who, (*node).up), (*node).kill)
	case "leave":
		w.lose(a, w.choose(a.Who, (*node).up), (*node).leave)
	case "stall":
		w.lose(a, w.choose(a.Who, func(n *node) bool { return n.up() && !n.stalled }), func(n *node) { n.stalled = true })
	case "stop":
		w.halt(a, (*node).stop)
	case "block":
		w.halt(a, (*node).block)
	case "close", "reject":
		w.each(w.choose(a.Who, (*node).up), func(n *node) {
			n.closes, n.rejects = true, a.Verb == "reject"
			n.close(a)
		})
	case "continue":
		w.each(w.choose(a.Who, func(n *node) bool { return n.stopped || n.blocked || n.flapping || n.stalled }), (*node).resume)
	case "restart":
		w.each(w.choose(a.Who, func(n *node) bool { return n.machine == nil && n.life > 0 }), w.restart)
	case "join":
		w.grow(a.Count)
	case "split":
		w.each(w.choose(a.Who, always), func(n *node) { n.side = 1 })
	case "cut":
		w.each(w.choose(a.Who, always), func(n *node) { n.cut, n.healthy = true, never })
	case "heal":
		w.heal()
	case "loss":
		w.lossy(a)
	case "skew":
		w.drifts = w.drifts || a.Amount != 0
		w.each(w.choose(a.Who, always), func(n *node) { n.skew = skew{int64(a.Offset), a.Amount} })
	case "broadcast":
		w.each(w.choose(a.Who, (*node).working), (*node).broadcast)
	case "measure":
		w.overlays = append(w.overlays, w.overlay())
	}
}

func always(*node) bool { return true }

func (w *world) each(nodes []*node, f func(*node)) {
	for _, n := range nodes {
		f(n)
	}
}

// choose applies a selection to the nodes that qualify, and returns the result in start order.
func (w *world) choose(s Selection, qualifies func(*node) bool) []*node {
	all := lists.Filter(w.nodes, func(n *node) bool { return qualifies(n) && (s.Region < 0 || s.All || n.region == s.Region) })
	count := len(all)
	switch {
	case s.Share > 0:
		count = max(1, int(math.Round(s.Share*float64(len(all)))))
	case s.Count > 0:
		count = s.Count
	case s.Region < 0 && !s.All:
		count = 0 // a share of 0%
	}
	if count >= len(all) {
		return all
	}
	w.r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	all = all[:count]
	slices.SortFunc(all, func(a, b *node) int { return a.index - b.index })
	return all
}

// lose applies a failure to the nodes, and starts measuring its detection.
func (w *world) lose(a Action, nodes []*node, how func(*node)) {
	w.episode(a, nodes)
	for _, n := range nodes {
		n.healthy = never
		how(n)
	}
}

// halt stops or blocks nodes, temporarily or repeatedly if the action says so.
func (w *world) halt(a Action, how func(*node)) {
	nodes := w.choose(a.Who, (*node).up)
	w.lose(a, nodes, how)
	for _, n := range nodes {
		n.flapping = a.Every > 0
		if a.For > 0 {
			w.at(w.now+int64(a.For), func() { w.on(n, a, how) })
		}
	}
}

// on resumes a temporarily stopped node, and schedules its next stop if it is flapping.
func (w *world) on(n *node, a Action, how func(*node)) {
	switch {
	case !n.stopped && !n.blocked:
	case a.Every == 0:
		n.resume()
	case n.flapping:
		n.proceed()
		n.unblock()
		w.at(w.now+int64(a.Every-a.For), func() { w.off(n, a, how) })
	}
}

func (w *world) off(n *node, a Action, how func(*node)) {
	if n.flapping && n.machine != nil {
		how(n)
		w.at(w.now+int64(a.For), func() { w.on(n, a, how) })
	}
}

// close cuts the node's port, temporarily or repeatedly if the action says so. The node stays
// healthy, so any verdict against it is a false positive.
func (n *node) close(a Action) {
	if !n.closes {
		return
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
	n.w.returned(n)
	n.proceed()
	n.unblock()
}

func (w *world) restart(n *node) {
	w.returned(n)
	w.start(n)
}

// grow admits and starts new members.
func (w *world) grow(count int) {
	for range count {
		n, err := w.admit()
		if err != nil {
			w.checks.fail(n, "could not be admitted: %v", err)
			return
		}
		w.start(n)
	}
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

func (w *world) lossy(a Action) {
	if a.Who.All {
		w.loss = a.Amount
		return
	}
	for _, n := range w.choose(a.Who, always) {
		n.loss, n.healthy = a.Amount, never
	}
}
