package sim

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// calm is the delay between the last start and the measurement of idle traffic.
const calm = 30 * time.Second

// viewSize returns the number of peers that each node tracks.
func (p *Plan) viewSize() int {
	v := view.New(pki.ID{})
	v.Size(p.View)
	return v.Bound()
}

// enoughPeers returns how many alive peers every node must list in a network larger than the view.
func (p *Plan) enoughPeers() int { return min(p.viewSize(), view.MaxServers) * 3 / 4 }

// settling tracks how long the network takes to converge after each action.
type settling struct {
	since     int64
	notBefore int64 // when the last node of a gradual join starts
	waiting   bool
	rows      []Settled
}

// A Settled reports how long the network took to converge after an action.
type Settled struct {
	After string   `json:"after"`
	AtS   float64  `json:"at_s"`
	TookS *float64 `json:"took_s"` // nil if the network had not converged by the next action or the end of the run
	Still string   `json:"still"`  // why the network had not converged, if TookS is nil
}

// begin starts timing the convergence after an action.
func (s *settling) begin(now int64, what string) {
	s.since, s.waiting = now, true
	s.rows = append(s.rows, Settled{After: what, AtS: time.Duration(now).Seconds(), Still: "not checked yet"})
}

// unconverged returns why the network has not converged, or "" if it has. In a converged network,
// each working node lists exactly the working nodes, as far as its view allows, and the active
// links connect all nodes.
func (w *world) unconverged() string {
	working := lists.Filter(w.nodes, (*node).working)
	for _, n := range working {
		if what := n.viewProblem(len(working)); what != "" {
			return what
		}
	}
	if components := w.activeComponents(); components > 1 {
		return "the graph of active links is disconnected"
	}
	return ""
}

// viewProblem describes what is wrong with the node's view, or returns "". The network has the given
// number of working nodes, including this one.
func (n *node) viewProblem(working int) string {
	alive := 0
	for _, e := range n.machine.Entries() {
		subject := n.w.byID[e.ID]
		listedAlive := e.State == view.Alive
		switch {
		case listedAlive && !subject.working():
			return n.name + " still lists " + subject.name + " as alive"
		case !listedAlive && subject.working() && !n.w.partitioned(n, subject) && e.State != view.Unheard:
			return n.name + " wrongly lists " + subject.name + " as " + e.State.String()
		case listedAlive:
			alive++
		}
	}
	wantAlive := working - 1
	if wantAlive > n.w.plan.viewSize() {
		// The view cannot hold all peers, so it only has to list enough of them.
		wantAlive = n.w.plan.enoughPeers()
	}
	if alive < wantAlive {
		return fmt.Sprintf("%s lists only %d of %d expected peers as alive", n.name, alive, wantAlive)
	}
	return ""
}

// activeComponents returns the number of connected components that the active links form among the
// nodes that are up.
func (w *world) activeComponents() int {
	up, indexOf := w.upNodes()
	g := make(graph, len(up))
	for i, n := range up {
		for _, id := range n.machine.ActivePeers() {
			if j, ok := indexOf[id]; ok {
				g[i] = append(g[i], j)
			}
		}
	}
	count, _ := g.components()
	return count
}

// inspect runs the periodic checks and measurements, once per simulated second.
func (w *world) inspect() {
	w.currentPhase().nodeSeconds += w.running
	w.pollHoldings()
	w.checks.inspect(w)
	s := &w.settled
	if !s.waiting || w.now < max(w.joined, s.notBefore) {
		return
	}
	row := &s.rows[len(s.rows)-1]
	row.Still = w.unconverged()
	if row.Still == "" {
		row.TookS = new(time.Duration(w.now - s.since).Seconds())
		s.waiting = false
	}
}

// disturbed records that a fault or repair is being applied now.
func (w *world) disturbed(a Action) {
	w.settled.begin(w.now, a.Text)
	if w.currentPhase().name != "faults" {
		w.beginPhase("faults")
	}
}
