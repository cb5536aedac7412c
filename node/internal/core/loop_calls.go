package core

import (
	"context"
	"time"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxCalls = 128 // calls and seed dials in flight
	maxIdle  = 2   // workers that wait for another call
)

// A Network is how the loop reaches peers. Call, Follow and DialSeed block, and run outside the loop.
type Network struct {
	// Call makes one of the machine's calls, and ignores its timeout.
	Call func(context.Context, gossip.Send) (gossip.Message, error)

	// Follow passes the responses of a stream of heartbeats to receive, until the stream ends.
	Follow func(ctx context.Context, f gossip.Follow, receive func(gossip.ProbeResponse)) error

	// Explain adds what is known about the connection to the error of a call.
	Explain func(to pki.ID, err error) error

	// Classify says how a call that began at the given time failed.
	Classify func(to pki.ID, begun time.Time, err error) gossip.Failure

	// DialSeed dials a seed address. It returns the function that records the result.
	DialSeed func(gossip.Visit) LoopFunc

	// CheckSender returns an error if the sender of a broadcast is no longer a member.
	CheckSender func(*pki.Chain) error
}

// send hands a call to a worker, or fails it if too many are in flight.
func (l *Loop) send(s gossip.Send) {
	if !l.workers.begin() {
		l.machine.Fail(time.Now(), s.Call, gossip.Declined) // this node's own failure, not the peer's
		return
	}
	if !l.workers.give(s) {
		l.Go(func() { l.work(s) })
	}
}

// work makes a call, and then every further call that is handed to this worker while it is idle.
func (l *Loop) work(s gossip.Send) {
	for more := true; more; s, more = l.workers.next(l.Life.Stopped) {
		l.call(s)
	}
}

// call makes one call to a peer and passes its result to the machine. It blocks, and runs in a worker.
func (l *Loop) call(s gossip.Send) {
	if outlivesTimeout(s) {
		l.callPastTimeout(s)
		return
	}
	begun := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), s.Timeout)
	defer cancel()
	resp, err := l.network.Call(ctx, s)
	l.finish(s, begun, resp, err)
}

// outlivesTimeout reports whether a call continues after the machine has been informed of its timeout. Only probes and
// joins do. Every failure leads to one of the two, and neither does harm if it arrives late.
func outlivesTimeout(s gossip.Send) bool {
	switch s.Request.(type) {
	case gossip.ProbeRequest, gossip.JoinRequest:
		return s.Timeout < patience.MaxResponseTime
	}
	return false
}

// callPastTimeout is like call, but also reports a response that arrives after the timeout. Otherwise, the
// machine could not tell a slow path from a broken one, and would never learn how long to wait.
func (l *Loop) callPastTimeout(s gossip.Send) {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), patience.MaxResponseTime)
	defer cancel()
	tookOverdueSlot := make(chan bool, 1)
	timeout := time.AfterFunc(s.Timeout, func() {
		keepsWaiting := !l.Life.Stopping.Reached() && base.TrySend(l.workers.overdue, struct{}{})
		if !keepsWaiting {
			cancel()
		}
		l.finish(s, begun, nil, status.FromContextError(context.DeadlineExceeded).Err())
		tookOverdueSlot <- keepsWaiting
	})
	resp, err := l.network.Call(ctx, s)
	if timeout.Stop() { // the call has ended in time
		l.finish(s, begun, resp, err)
		return
	}
	if <-tookOverdueSlot {
		<-l.workers.overdue
	}
	if err == nil {
		l.Post(func(now time.Time, m *gossip.Machine) { m.ReplyLate(now, s.To, begun) })
	}
}

// finish passes the result of a call to the machine.
func (l *Loop) finish(s gossip.Send, begun time.Time, resp gossip.Message, err error) {
	err = l.network.Explain(s.To, err)
	l.workers.end()
	l.Post(func(now time.Time, m *gossip.Machine) {
		if err == nil {
			m.Reply(now, s.Call, resp)
			l.called(now, nil)
			return
		}
		m.Fail(now, s.Call, l.network.Classify(s.To, begun, err))
		l.called(now, err)
		if transport.CertificateRefused(err) {
			m.CertificateRefused(now)
		}
		if why, rejected := transport.Rejected(err); rejected {
			m.Rejected(now, s.To, why)
		}
		l.Log.Debug("gossip call failed", "peer", s.To.Short(), "error", err)
	})
}

// called runs the Called hooks.
func (l *Loop) called(now time.Time, err error) {
	for i := range l.hooks {
		if f := l.hooks[i].Called; f != nil {
			f(now, l.machine, err)
		}
	}
}

// dialSeed dials a seed address in the background. The dial counts as a call in flight.
func (l *Loop) dialSeed(v gossip.Visit) {
	if !l.workers.begin() {
		l.machine.VisitFailed(time.Now(), v.Address, "too many calls in flight")
		return
	}
	l.Go(func() {
		record := l.network.DialSeed(v)
		l.workers.end()
		l.Post(record)
	})
}

// workers limits the calls in flight, and reuses their goroutines, whose stacks have already grown.
type workers struct {
	slots chan struct{} // one value per call in flight
	idle  chan struct{} // one value per idle worker
	calls chan gossip.Send

	overdue chan struct{} // one value per call that has given up its slot, and waits for a late response
}

func newWorkers() workers {
	return workers{
		slots: make(chan struct{}, maxCalls), idle: make(chan struct{}, maxIdle), calls: make(chan gossip.Send),
		overdue: make(chan struct{}, maxCalls),
	}
}

// begin takes a slot for a call, and reports whether there was one.
func (w workers) begin() bool { return base.TrySend(w.slots, struct{}{}) }

func (w workers) end() { <-w.slots }

func (w workers) inFlight() int { return len(w.slots) }

// give hands a call to an idle worker, and reports whether there was one.
func (w workers) give(s gossip.Send) bool { return base.TrySend(w.calls, s) }

// next waits for another call. It reports false if enough workers are idle or the node has stopped.
func (w workers) next(stopped <-chan struct{}) (s gossip.Send, ok bool) {
	if !base.TrySend(w.idle, struct{}{}) {
		return s, false
	}
	defer func() { <-w.idle }()
	select {
	case s = <-w.calls:
		return s, true
	case <-stopped:
		return s, false
	}
}

// streamBuffer has space for a heartbeat and a last message. A follower that falls further behind probes instead.
const streamBuffer = 2

// streams holds this node's two streams of heartbeats. It belongs to the event loop.
type streams struct {
	stopFollowing context.CancelFunc        // ends the stream from the successor; nil before the first
	toFollower    chan gossip.ProbeResponse // nil while there is no follower
}

// AcceptFollower returns the responses to stream to a member. The channel is closed when the stream must end, which can
// be at once.
func (l *Loop) AcceptFollower(ctx context.Context, from pki.ID, req gossip.ProbeRequest) (<-chan gossip.ProbeResponse, error) {
	responses := make(chan gossip.ProbeResponse, streamBuffer)
	err := l.DoFor(ctx, from, func(now time.Time, m *gossip.Machine) {
		if !m.AcceptFollower(now, from, req) {
			close(responses)
			return
		}
		l.dropFollower()
		l.streams.toFollower = responses
	})
	return responses, err
}

// dropFollower ends the stream to the follower, if there is one.
func (l *Loop) dropFollower() {
	if l.streams.toFollower != nil {
		close(l.streams.toFollower)
		l.streams.toFollower = nil
	}
}

// applyStreams carries out the effects on both streams.
func (l *Loop) applyStreams(effects *gossip.Effects) {
	if effects.Streamed != nil {
		base.TrySend(l.streams.toFollower, effects.Streamed.Response)
	}
	if l.machine == nil || l.machine.Follower().IsZero() {
		l.dropFollower()
	}
	if effects.Follow != nil {
		l.follow(*effects.Follow)
	}
}

// follow replaces the stream from the successor. A failure needs no report, because the machine then probes.
func (l *Loop) follow(f gossip.Follow) {
	if l.streams.stopFollowing != nil {
		l.streams.stopFollowing()
	}
	ctx, cancel := context.WithCancel(l.Life.Context())
	l.streams.stopFollowing = cancel
	l.Go(func() {
		defer cancel()
		err := l.network.Follow(ctx, f, func(resp gossip.ProbeResponse) {
			// Waiting for the turn keeps a flood of responses out of the inbox.
			_ = l.Do(ctx, func(now time.Time, m *gossip.Machine) { m.Streamed(now, f.To, resp) })
		})
		l.Log.Debug("stream of heartbeats ended", "peer", f.To.Short(), "error", err)
	})
}
