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

// A picker spreads calls over connected peers until it is replaced. It does not allocate,
// except to present credentials.
type picker struct {
	turn    *atomic.Uint32 // round-robin counter, shared with the policy
	from    []choice       // at least one
	ejected []choice       // ejected peers that would otherwise get calls

	connect   func() // opens another connection; called at most once
	connectAt int32  // which call, counting from 1, triggers connect
	picks     atomic.Int32
}

// A choice is a connected peer.
type choice struct {
	link  *link
	first balancer.Picker // of the link's pick_first
}

// Pick chooses the connection for a call.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	if p.connect != nil && p.picks.Load() < p.connectAt && p.picks.Add(1) == p.connectAt {
		p.connect()
	}
	c := p.choose()
	r, err := c.first.Pick(info)
	if err != nil {
		return r, err
	}
	c.link.begin()
	r.Done = c.link.done
	c.link.present(&r)
	if report, ok := info.Ctx.Value(pickedKey{}).(func(pki.ID)); ok {
		report(c.link.peer)
	}
	return r, nil
}

// choose returns an ejected peer that is due for a probe, or else the peer with the fewest calls in
// flight. Ties are broken round-robin.
func (p *picker) choose() choice {
	for _, c := range p.ejected {
		if c.link.branch.breaker.tryProbe(time.Now()) {
			return c
		}
	}
	if len(p.from) == 1 {
		return p.from[0]
	}
	turn, n := p.turn.Add(1), uint32(len(p.from)) //nolint:gosec // at most the number of peers
	best := p.from[turn%n]
	for i := uint32(1); i < n; i++ {
		if c := p.from[(turn+i)%n]; c.link.running.Load() < best.link.running.Load() {
			best = c
		}
	}
	return best
}

// A waiter makes calls wait for the next picker.
type waiter struct {
	connect func() // as in picker
	called  atomic.Bool
}

// Pick makes the call wait.
func (w *waiter) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	if w.connect != nil && w.called.CompareAndSwap(false, true) {
		w.connect()
	}
	return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
}

// An errPicker fails every call that is not wait-for-ready.
type errPicker struct{ err error }

// Pick returns the error.
func (r errPicker) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	return balancer.PickResult{}, r.err
}

// publish gives gRPC the current state and picker. The caller holds p.mu.
func (p *policy) publish() {
	p.cc.UpdateState(p.state())
}

func (p *policy) state() balancer.State {
	if len(p.order) == 0 {
		return balancer.State{ConnectivityState: connectivity.TransientFailure, Picker: errPicker{p.none}}
	}
	if active := p.active(); len(active) > 0 {
		return balancer.State{ConnectivityState: connectivity.Ready, Picker: p.pickerOf(active)}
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
		return balancer.State{ConnectivityState: connectivity.Idle, Picker: &waiter{connect: p.connectAsync}}
	}
	return balancer.State{ConnectivityState: connectivity.TransientFailure, Picker: errPicker{p.failures()}}
}

// pickerOf returns a picker that spreads calls over active. The caller holds p.mu.
func (p *policy) pickerOf(active []*branch) *picker {
	k := &picker{turn: &p.turn}
	for _, b := range active {
		k.from = append(k.from, choice{b.link, b.state.Picker})
	}
	for _, b := range p.order {
		if b.target.tier > active[0].target.tier {
			break
		}
		if b.connected() && b.breaker.ejected() && !slices.Contains(active, b) {
			k.ejected = append(k.ejected, choice{b.link, b.state.Picker})
		}
	}
	if next := p.next(time.Now()); next != nil {
		k.connect, k.connectAt = p.connectAsync, 1
		if slices.Index(p.order, next) > slices.Index(p.order, active[0]) {
			k.connectAt = 2 // a program that makes one call needs one connection
		}
	}
	return k
}

// connectAsync starts connecting to the next peer because a call needs it. It does not block.
func (p *policy) connectAsync() { go p.ExitIdle() }

// maxNamed limits the peers that an error names.
const maxNamed = 4

// failures returns an error that explains why no peer is connected. The caller holds p.mu.
func (p *policy) failures() error {
	var texts []string
	for _, b := range p.order[:min(len(p.order), maxNamed)] {
		err := b.err
		if err == nil {
			err = errors.New("no connection")
		}
		texts = append(texts, fmt.Sprintf("%s (%s): %v", b.target.name, b.target.id.Short(), err))
	}
	if more := len(p.order) - maxNamed; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more", more))
	}
	return errors.New("no peer that serves this service is reachable: " + strings.Join(texts, "; "))
}
