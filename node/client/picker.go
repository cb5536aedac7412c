package client

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// A picker spreads calls over connected peers until it is replaced. It does not allocate,
// except to present credentials.
type picker struct {
	policy  *policy
	usable  []pki.ID // see branch.usable
	none    error    // for a call that has only unhealthy peers left; nil if there are none
	from    []choice // at least one
	ejected []choice // ejected peers that would otherwise get calls

	connect   func() // opens another connection; called at most once
	connectAt int32  // which call, counting from 1, triggers connect
	picks     atomic.Int32
}

// A choice is a connected peer.
type choice struct {
	link   *link
	first  balancer.Picker // of the link's pick_first
	target target
}

func (b *branch) choice() choice { return choice{b.link, b.state.Picker, b.target} }

// Pick chooses the connection for a call.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	if p.connect != nil && p.picks.Load() < p.connectAt && p.picks.Add(1) == p.connectAt {
		p.connect()
	}
	c := p.choose()
	a, _ := info.Ctx.Value(inflight.AttemptKey{}).(*inflight.Attempt)
	if a != nil && slices.Contains(a.Refused, c.link.peer) && !p.policy.untried(a, &c) {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
	}
	if c.target.unhealthy && (a == nil || a.Waits || slices.Contains(a.Refused, c.link.peer)) {
		return balancer.PickResult{}, p.none
	}
	r, err := c.first.Pick(info)
	if err != nil {
		return r, err
	}
	if a != nil {
		other := slices.ContainsFunc(p.usable, func(id pki.ID) bool { return id != c.link.peer && !slices.Contains(a.Refused, id) })
		a.More.Store(other || p.none != nil)
		if a.Last.Store(!other); !other && (a.Forwarded || c.target.route) { // a header would only slow a Go service down
			r.Metadata = lastHeader
		}
	}
	c.link.begin()
	r.Done = c.link.done
	c.link.present(&r)
	if report, ok := info.Ctx.Value(pickedKey{}).(func(pki.ID)); ok {
		report(c.link.peer)
	}
	return r, nil
}

var lastHeader = metadata.Pairs(inflight.Last, "true")

// untried sets c to the first peer that has not refused the call, if one is left. It reports false if the
// call must wait for a connection to that peer.
func (p *policy) untried(a *inflight.Attempt, c *choice) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.order {
		switch state := b.state.ConnectivityState; {
		case state == connectivity.TransientFailure, slices.Contains(a.Refused, b.target.id), b.target.unhealthy && a.Waits:
		case state == connectivity.Ready:
			*c = b.choice()
			return true
		case state == connectivity.Idle:
			b.wanted = true
			p.reconcileAsyncLocked()
			return false
		default:
			return false
		}
	}
	return true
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
	turn, n := p.policy.turn.Add(1), uint32(len(p.from)) //nolint:gosec // at most the number of peers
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

// publish gives gRPC the current state and picker. The caller holds p.mu.
func (p *policy) publish() {
	s := p.state()
	if !slices.ContainsFunc(p.order, (*branch).usable) { // although calls may try unhealthy peers
		s.ConnectivityState = connectivity.TransientFailure
	}
	p.cc.UpdateState(s)
}

func (p *policy) state() balancer.State {
	if active := p.active(); len(active) > 0 {
		return balancer.State{ConnectivityState: connectivity.Ready, Picker: p.pickerOf(active)}
	}
	idle := false
	for _, b := range p.candidates() {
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
	return balancer.State{ConnectivityState: connectivity.TransientFailure, Picker: base.NewErrPicker(p.failures())}
}

// pickerOf returns a picker that spreads calls over active. The caller holds p.mu.
func (p *policy) pickerOf(active []*branch) *picker {
	k := &picker{policy: p}
	if p.order[len(p.order)-1].target.unhealthy {
		k.none = p.failures()
	}
	for _, b := range active {
		k.from = append(k.from, b.choice())
	}
	for _, b := range p.order {
		if b.usable() {
			k.usable = append(k.usable, b.target.id)
		}
		if b.target.tier <= active[0].target.tier && b.connected() && b.breaker.ejected() && !slices.Contains(active, b) {
			k.ejected = append(k.ejected, b.choice())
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

// failures returns an error that explains why no healthy peer is connected. The caller holds p.mu.
func (p *policy) failures() error {
	if p.none != nil {
		return p.none
	}
	var texts []string
	for _, b := range p.order {
		if !b.target.unhealthy {
			texts = append(texts, fmt.Sprintf("%s (%s): %v", b.target.name, b.target.id.Short(), cmp.Or(b.err, errors.New("no connection"))))
		}
	}
	if more := len(texts) - maxNamed; more > 0 {
		texts = append(texts[:maxNamed], fmt.Sprintf("%d more", more))
	}
	return errors.New("no peer that serves this service is reachable: " + strings.Join(texts, "; "))
}
