package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// A job is a function for the event loop to run. done is closed when its turn has ended. Both the
// loop and a caller that gives up call take, and only the first succeeds.
type job struct {
	run   func(now time.Time, m *gossip.Machine)
	taken atomic.Bool
	err   error
	done  chan struct{}
}

func (j *job) take() bool { return j.taken.CompareAndSwap(false, true) }

// do runs f in the event loop and waits for it, but not for the disk; see durably. The machine is
// nil without a network. do fails if the inbox is full. If ctx ends first, f never runs.
func (n *Node) do(ctx context.Context, f func(now time.Time, m *gossip.Machine)) error {
	j := &job{run: f, done: make(chan struct{})}
	select {
	case n.inbox <- j:
	default:
		return errFull
	}
	return n.await(ctx, j)
}

// doFor is do for a member's request, of which only so many may wait.
func (n *Node) doFor(ctx context.Context, member pki.ID, f func(now time.Time, m *gossip.Machine)) error {
	if !n.waiting.enter(member) {
		return errFull
	}
	defer n.waiting.leave(member)
	return n.do(ctx, f)
}

func (n *Node) await(ctx context.Context, j *job) error {
	select {
	case <-j.done:
		return j.err
	case <-ctx.Done():
		if j.take() {
			return ctx.Err()
		}
		<-j.done // its turn has begun
		return j.err
	case <-n.life.stopped:
		if j.take() {
			return ErrStopped
		}
		<-j.done
		return j.err
	}
}

// post is do for the node's own results: it waits for a place, since a result that is lost is a call that never ends.
func (n *Node) post(f func(now time.Time, m *gossip.Machine)) {
	j := &job{run: f, done: make(chan struct{})}
	select {
	case n.inbox <- j:
	case <-n.life.stopped:
	}
}

// offer is post for what may be lost: it does not wait for a place.
func (n *Node) offer(f func(now time.Time, m *gossip.Machine)) {
	select {
	case n.inbox <- &job{run: f, done: make(chan struct{})}:
	default:
	}
}

// loop owns the machine. Each turn calls the machine, then carries out its effects.
func (n *Node) loop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n.fatal == nil {
		timer.Reset(n.wait(time.Now()))
		select {
		case j := <-n.inbox:
			n.work.jobs.Add(1)
			n.perform(j)
		case <-timer.C:
			n.work.timers.Add(1)
			n.advance()
		case <-ctx.Done():
			n.life.wish()
			n.goodbye()
			return
		case <-n.life.stop:
			n.goodbye()
			return
		}
	}
}

func (n *Node) perform(j *job) {
	if !j.take() {
		return
	}
	now := time.Now()
	n.catchUp(now)
	n.lookAround(now)
	j.run(now, n.machine)
	n.turn(j)
	n.tidy(now)
}

// wait is the time to the next turn that is due. A timer does not see that the clock was set or that the machine slept: what ends by the
// calendar is looked at once a minute at least.
func (n *Node) wait(now time.Time) time.Duration {
	if n.machine == nil {
		return time.Minute
	}
	d := min(time.Minute, n.renewal.at.Sub(now), n.machine.Deadline().Sub(now))
	if n.order.changed {
		d = min(d, n.order.next().Sub(now))
	}
	return d
}

func (n *Node) advance() {
	if n.machine == nil {
		return
	}
	now := time.Now()
	if now.Before(n.machine.Deadline()) && !n.renewal.due(now) {
		n.turn(nil) // for an order that waited
		return
	}
	n.catchUp(now)
	if n.renewal.due(now) {
		_ = n.rotate(now) // logged; it is tried again
	}
	n.lookAround(now)
	n.machine.Advance(now)
	n.turn(nil)
	n.tidy(now)
}

// lookAround sees, in a turn that there is anyway, whether this host has other addresses.
func (n *Node) lookAround(now time.Time) {
	if n.machine != nil && !now.Before(n.addresses.lookAt) {
		n.addresses.lookAt = now.Add(interfacesEvery)
		n.moveIfMust(now)
	}
}

// tidy saves new seed addresses and closes idle connections, after a turn that was due anyway.
func (n *Node) tidy(now time.Time) {
	if n.machine == nil {
		return
	}
	if !now.Before(n.disk.seedsAt) {
		n.disk.seedsAt = now.Add(seedsEvery)
		n.keepSeeds()
	}
	if now.Before(n.hosts.lookAt) {
		return
	}
	n.hosts.lookAt = now.Add(hostsEvery)
	n.watchMembership(now)
	n.member.Load().registry.CloseOut(n.trust.Load(), now) // streams end with a membership that expires
	n.member.Load().registry.CloseSilent(int32(silentCaller / hostsEvery))
	n.checkDimensions(now)
	n.watchRelays(now)
	hosts := n.machine.Hosts()
	n.hosts.Store(&hosts)
	n.member.Load().pool.Sweep(idleConnection, n.machine.Warm)
}

// turn carries out the effects that the machine has gathered, and ends the job j if there is one.
func (n *Node) turn(j *job) {
	var effects gossip.Effects
	if n.machine != nil {
		effects = n.machine.Effects()
	}
	n.apply(effects, j)
}

// apply carries out effects. After a fatal error, it sends nothing.
func (n *Node) apply(effects gossip.Effects, j *job) {
	n.peers.Observe(effects)
	n.save(&effects)
	if n.fatal != nil {
		if j != nil {
			j.err = n.fatal
			close(j.done)
		}
		return
	}
	if effects.Trust {
		n.trust.Store(n.machine.Trust())
		n.enforce(n.machine.Trust())
	}
	n.order.changed = n.order.changed || effects.Order || effects.Trust
	if now := time.Now(); n.order.changed && !now.Before(n.order.next()) {
		n.publishOrder(now)
	}
	n.abandon(effects.Notices)
	if n.machine != nil {
		if c := n.machine.Contact(); n.contact.Swap(c) != c {
			n.configureHub()
		}
		n.applyRelays(effects)
		n.renew(time.Now())
	}
	for _, s := range effects.Sends {
		s.Request = n.disk.withoutUnsaved(s.Request)
		n.send(s)
	}
	for _, v := range effects.Visits {
		n.visit(v)
	}
	if j != nil {
		close(j.done)
	}
	n.work.turns.Add(1)
	n.sample()
	for _, notice := range effects.Notices {
		n.events.tell(notice)
	}
}

// sample keeps figures of the peers for who looks at the node later, in a turn that there is anyway.
func (n *Node) sample() {
	if now := time.Now(); n.machine != nil && n.past.Due(now) {
		n.readings = n.machine.Readings(now, n.readings)
		n.past.Add(now, n.readings)
	}
}

// enforce closes what the new Trust no longer allows.
func (n *Node) enforce(t *pki.Trust) {
	if m := n.member.Load(); m != nil {
		for id, epoch := range t.MinEpoch {
			m.registry.CloseBelow(id, epoch)
		}
		m.registry.CloseOut(t, time.Now())
		n.relays.hub.Enforce(t.MinEpoch)
		if !t.Rulings.IsEmpty() {
			n.services.calls.Recheck()
		}
	}
}

// send has a worker make a call, if there is a place for it.
func (n *Node) send(s gossip.Send) {
	if !n.workers.begin() {
		n.machine.Fail(time.Now(), s.Call, gossip.Declined) // this node's own fault, not the peer's
		return
	}
	if !n.workers.give(s) {
		n.tasks.Go(func() { n.run(s) })
	}
}

// run is a worker: it makes a call, and then those that it is given.
func (n *Node) run(s gossip.Send) {
	for more := true; more; s, more = n.workers.next(n.life.stopped) {
		n.call(s)
	}
}

func (n *Node) call(s gossip.Send) {
	m, begun := n.member.Load(), time.Now()
	resp, err := m.ask(s)
	err = m.pool.WithHandshakeError(s.To, err)
	n.workers.end()
	n.post(func(now time.Time, machine *gossip.Machine) {
		if err != nil {
			machine.Fail(now, s.Call, m.failure(s.To, begun, err))
			n.reached(now, err)
			if transport.LeafRefused(err) {
				machine.LeafRefused(now)
			}
			if why, shunned := transport.Shunned(err); shunned {
				machine.Shunned(now, s.To, why)
			}
			n.log.Debug("call failed", "peer", s.To.Short(), "error", err)
			return
		}
		machine.Reply(now, s.Call, resp)
		n.reached(now, nil)
	})
}

// goodbye tells the active peers, and waits a little for them to hear it.
func (n *Node) goodbye() {
	if n.machine == nil {
		return
	}
	n.machine.Leave(time.Now())
	n.postponeDeliveries()
	n.turn(nil)
	n.awaitCalls()
}

// awaitCalls runs jobs until the node's calls to peers have ended, for at most goodbyeTime.
func (n *Node) awaitCalls() {
	limit := time.NewTimer(goodbyeTime)
	defer limit.Stop()
	for n.workers.underWay() > 0 && n.fatal == nil {
		select {
		case j := <-n.inbox:
			n.perform(j)
		case <-limit.C:
			return
		}
	}
}
