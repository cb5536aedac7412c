package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/pki"
)

// picker spreads calls over connected peers, until another picker takes its place. It allocates nothing.
type picker struct {
	turn *atomic.Uint32 // the policy's
	from []choice       // at least one
	out  []choice       // peers that fail, and would else be called rather than these or beside them

	better func() // makes another connection; it is called once, by the call that wants it
	wants  int32  // the number of that call
	asked  atomic.Int32
}

// choice is a connected peer.
type choice struct {
	link  *link
	first balancer.Picker // of the link's pick_first
}

// Pick takes a connection.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	if p.better != nil && p.asked.Load() < p.wants && p.asked.Add(1) == p.wants {
		p.better()
	}
	c := p.choose()
	r, err := c.first.Pick(info)
	if err != nil {
		return r, err
	}
	c.link.begin()
	r.Done = c.link.done
	if tell, ok := info.Ctx.Value(pickedKey{}).(func(pki.ID)); ok {
		tell(c.link.peer)
	}
	return r, nil
}

// choose gives the peer with the fewest calls under way; of several each in turn.
func (p *picker) choose() choice {
	for _, c := range p.out {
		if c.link.branch.standing.try(time.Now()) {
			return c
		}
	}
	if len(p.from) == 1 {
		return p.from[0]
	}
	turn, n := p.turn.Add(1), uint32(len(p.from)) //nolint:gosec // at most spread, or the peers of an order
	best := p.from[turn%n]
	for i := uint32(1); i < n; i++ {
		if c := p.from[(turn+i)%n]; c.link.running.Load() < best.link.running.Load() {
			best = c
		}
	}
	return best
}

// waiter has calls wait for the next picker.
type waiter struct {
	better func() // as picker's
	asked  atomic.Bool
}

// Pick has the call wait.
func (w *waiter) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	if w.better != nil && w.asked.CompareAndSwap(false, true) {
		w.better()
	}
	return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
}

// refuser fails calls, unless they wait for a connection.
type refuser struct{ err error }

// Pick fails.
func (r refuser) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	return balancer.PickResult{}, r.err
}

// show gives gRPC the picker of now. The policy's mu is held.
func (p *policy) show() {
	p.cc.UpdateState(p.state())
}

func (p *policy) state() balancer.State {
	if len(p.order) == 0 {
		return balancer.State{ConnectivityState: connectivity.TransientFailure, Picker: refuser{p.none}}
	}
	if front := p.front(); len(front) > 0 {
		return balancer.State{ConnectivityState: connectivity.Ready, Picker: p.pickerOf(front)}
	}
	idle := false
	for _, b := range p.order {
		switch b.state.ConnectivityState {
		case connectivity.Connecting:
			return balancer.State{ConnectivityState: connectivity.Connecting, Picker: &waiter{}}
		case connectivity.Idle:
			idle = true
		case connectivity.Ready, connectivity.TransientFailure, connectivity.Shutdown:
		}
	}
	if idle {
		return balancer.State{ConnectivityState: connectivity.Idle, Picker: &waiter{better: p.wanted}}
	}
	return balancer.State{ConnectivityState: connectivity.TransientFailure, Picker: refuser{p.failures()}}
}

// pickerOf spreads calls over the front. The lock is held.
func (p *policy) pickerOf(front []*branch) *picker {
	k := &picker{turn: &p.turn}
	for _, b := range front {
		k.from = append(k.from, choice{b.link, b.state.Picker})
	}
	for _, b := range p.order {
		if b.target.tier > front[0].target.tier {
			break
		}
		if b.connected() && b.standing.out() && !slices.Contains(front, b) {
			k.out = append(k.out, choice{b.link, b.state.Picker})
		}
	}
	if next := p.next(time.Now()); next != nil {
		k.better, k.wants = p.wanted, 1
		if slices.Index(p.order, next) > slices.Index(p.order, front[0]) {
			k.wants = 2 // a program that makes one call needs one connection
		}
	}
	return k
}

// wanted connects to whoever comes first, without waiting: there is a call.
func (p *policy) wanted() { go p.ExitIdle() }

// maxNamed bounds the peers that an error names.
const maxNamed = 4

// failures says why nobody is connected. The lock is held.
func (p *policy) failures() error {
	var texts []string
	for _, b := range p.order[:min(len(p.order), maxNamed)] {
		why := b.why
		if why == nil {
			why = errors.New("no connection")
		}
		texts = append(texts, fmt.Sprintf("%s (%s): %v", b.target.name, b.target.id.Short(), why))
	}
	if more := len(p.order) - maxNamed; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more", more))
	}
	return errors.New("no peer that serves this service is reachable: " + strings.Join(texts, "; "))
}
