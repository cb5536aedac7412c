// Package sim simulates g2g networks in virtual time.
// This package is not meant for programs to import.
//
// Each simulated node runs a [gossip.Machine], the same state machine as a real node. The simulator
// drives the nodes from a single event queue, using a seeded random number generator and a model of
// the network. It does not encode or sign messages and starts no goroutines. A given plan and seed
// always produce an identical report.
//
// Throughout a run, the simulator checks that:
//
//   - A node's saved counters never decrease, and a node never announces a sequence number before saving it.
//   - No message exceeds its size limits.
//   - No broadcast is delivered to the same node twice.
//   - Recorded heartbeat ages are accurate. This is checked every simulated second on up to 100 nodes.
//
// At the end, it checks that the healthy nodes have received every broadcast from the last ten minutes.
//
// Use [Parse] to convert a scenario into plans, and [Run] to simulate each plan. The package owns
// the scenario language, the network model and the invariant checks. It must not read a real clock,
// do I/O or make protocol decisions, which belong to package gossip.
package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// checkInterval is how often the whole world is inspected.
const checkInterval = time.Second

// Run simulates p and returns a report when the simulation finishes. If progress is not nil, Run
// calls it once per simulated second. If ctx is canceled, Run returns the context's error and no
// report. An action that selects no node also ends the run with an error. Invariant violations are
// recorded in [Report.Checks] rather than returned as errors.
func Run(ctx context.Context, p Plan, seed uint64, progress func(at time.Duration, running int)) (*Report, error) {
	w, err := newWorld(p, seed)
	if err != nil {
		return nil, fmt.Errorf("simulate: %w", err)
	}
	for at := checkInterval; ; at = min(at+checkInterval, p.Length) {
		w.run(at)
		if w.err != nil {
			return nil, p.labeled(w.err)
		}
		w.inspect()
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if progress != nil {
			progress(at, w.running)
		}
		if at == p.Length {
			w.checkDeliveries()
			return w.report(seed), nil
		}
	}
}

// A world is a network in virtual time. All randomness comes from one generator, which also seeds
// the generator of each machine.
//
//  1. Time is nanoseconds since the world began, and never goes back.
//  2. Whatever happens, happens in an event, in the order of the queue.
type world struct {
	plan           Plan
	r              *rand.Rand
	now            int64
	queue          queue
	nodes          []*node // in the order of their starts
	byID           map[pki.ID]*node
	running        int
	founder        *pki.Identity
	genesis        pki.Genesis
	network        pki.NetworkID
	token          pki.Token                   // of a plan with Token set
	observe        func(*node, gossip.Effects) // called with the effects of every step, for tests
	observeTraffic func(f *flight, size int)   // called with the size of every request and response, for tests
	loss           float64
	healed         int64         // when the last split or cut ended
	joined         int64         // when the plan starts its last node
	drifts         bool          // some clock runs too fast or too slow
	savesAddresses bool          // some node restarts, so address caches must be saved
	turnovers      int           // number of turnover actions so far; only the last one is in effect
	err            error         // of the first action that selected no node
	spare          *gossip.Spare // reusable buffers of finished exchanges

	faults
	phases     []phase
	checks     checks
	overlays   []Overlay
	orders     []Presence
	settled    settling
	deliveries []*delivery
}

// epoch is the time at which every world begins, on a clock without skew.
var epoch = time.Unix(1_800_000_000, 0).UTC()

// newWorld creates the network and its members, and schedules their starts and the plan's actions. No
// event has run yet when it returns.
func newWorld(p Plan, seed uint64) (*world, error) {
	w := &world{
		plan: p, r: rand.New(rand.NewPCG(seed, 1)), byID: make(map[pki.ID]*node, p.Nodes), loss: p.Loss,
		healed: -int64(grace), // so that the start does not count as a recent heal
		spare:  &gossip.Spare{},
	}
	w.savesAddresses = slices.ContainsFunc(p.Actions, func(a Action) bool { return a.Verb == "restart" })
	if err := w.found(); err != nil {
		return nil, err
	}

	w.beginPhase("joining")
	for _, a := range p.Actions { // queued before the starts, so that a skew at 0s applies to them
		w.at(int64(a.At), func() { w.act(a) })
	}

	for i := range p.Nodes {
		n, err := w.admit()
		if err != nil {
			return nil, err
		}
		// The starts are evenly spaced. After the loop, w.joined is the time of the last one.
		w.joined = int64(p.Join) * int64(i) / int64(p.Nodes)
		w.at(w.joined, func() { w.start(n) })
	}

	if p.Joined {
		w.at(w.joined, w.acquaint)
	}
	w.settled.begin(w.joined, "the last start")
	w.at(w.joined+int64(calm), w.endJoining)
	return w, nil
}

// at schedules f for the given time, or for now if that time has passed.
func (w *world) at(when int64, f func()) {
	w.queue.put(event{at: max(when, w.now), kind: function, do: f})
}

// run processes all events up to and including the given time.
func (w *world) run(until time.Duration) {
	for e := w.queue.next(); e != nil && e.at <= int64(until); e = w.queue.next() {
		w.now = e.at
		w.happen(w.queue.take())
	}
	w.now = int64(until)
}

// happen runs one event.
func (w *world) happen(e event) {
	switch e.kind {
	case function:
		e.do()
	case timer:
		e.node.timer()
	case request:
		e.call.arrive()
	case answer, timeout, refused:
		e.call.end(e.kind)
	}
}
