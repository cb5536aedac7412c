package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/resume"
)

// This file drives the rules of package patience for one resumable connection.

var (
	errPeerGone        = errors.New("the peer has closed the connection")
	errPeerOrRelayGone = errors.New("the peer or its relay has closed the connection")
)

// surroundings are the facts about a resumable connection that only a review knows.
type surroundings struct {
	path             patience.Path
	heard, peerHeard time.Time
}

// tell passes an event to the rules, and takes the next step.
func (s *resumable) tell(event func(*patience.Session)) {
	s.mu.Lock()
	event(&s.rules)
	s.mu.Unlock()
	s.step()
}

// review takes the next step with new surroundings.
func (s *resumable) review(around surroundings) {
	s.mu.Lock()
	s.reviewed = around
	s.mu.Unlock()
	s.step()
}

// step applies the rules of package patience. It does not block.
func (s *resumable) step() {
	if s.State().Ended {
		s.end()
		return
	}

	step, leave := s.decide()
	if step.End != patience.Continues {
		s.giveUp(step.End)
		return
	}

	if step.Discard {
		s.Detach()
	}
	if step.Probe || step.Receipt {
		s.paced.requestReceipt(step.Probe)
	}
	if leave {
		go s.sendCallsElsewhere() // this may be gRPC's reader, which must not wait for the pool's lock
	}
	if step.TestAlternative {
		go s.testAlternative()
	}
}

// sendCallsElsewhere makes new calls use another connection, as well as those that can start over.
func (s *resumable) sendCallsElsewhere() {
	if s.registry.isNewest(s.entry) {
		s.entry.owner.Redial()
	}
	s.entry.sent.restart()
}

// decide returns the next step, starts or stops its dial, and schedules the step after it. It also reports whether new
// calls must now leave the connection, so that they do not queue on one that may be lost.
func (s *resumable) decide() (step patience.Step, leave bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	state := s.State()
	if state.Ended {
		return patience.Step{}, false
	}
	facts := s.facts(now, state)
	step = s.rules.Next(now, facts)

	s.waiting = Waiting{}
	if step.Waiting {
		s.waiting = Waiting{Peer: s.entry.claims.ID, Inbound: s.entry.inbound, Since: facts.LastRead, Until: step.Until}
	}
	if s.entry.load != nil {
		s.entry.load.SetWaiting(s.waiting.Since, state.Kept)
	}

	if s.timer != nil {
		s.timer.Stop()
	}
	if !step.Again.IsZero() {
		s.timer = time.AfterFunc(step.Again.Sub(now), s.step)
	}

	if step.Interrupt {
		s.interrupt()
	}
	if step.Dial {
		ctx, cancel := context.WithCancel(s.open)
		s.interrupt = cancel
		go func() {
			defer cancel()
			s.redial(ctx, step)
		}()
	}

	leave = facts.Caller && facts.Detached && !facts.Attaching && !s.replaced
	s.replaced = s.replaced || leave
	return step, leave
}

// facts describes the connection for package patience. The caller holds the lock.
func (s *resumable) facts(now time.Time, state resume.State) patience.SessionFacts {
	c := s.carrier.Load()
	f := patience.SessionFacts{
		Carrier: c.facts(now), Path: s.reviewed.path, Heard: s.reviewed.heard, PeerHeard: s.reviewed.peerHeard,
		Caller: !s.entry.inbound, Stopping: s.registry.stopping.Load(), Attaching: s.attaching > 0,
		Used: s.paced.used.Swap(false), Written: state.Written, OwesReceipt: s.paced.owesReceipt(),
		LastFIN: time.Unix(0, s.lastFIN.Load()),
	}
	f.Detached = state.Detached
	f.Proxied = s.proxied()
	if f.Detached && f.Relayed && f.Break != patience.Lost {
		f.RelayRuns = s.registry.connectedSince(c.entry.socket().RemoteAddr(), f.BrokeAt)
	}

	if f.Caller {
		f.Busy = s.entry.sent.busy()
		f.Hold = time.Duration(s.hold.Load())
		f.Yields = s.pool.retrying.yields(s)
	} else {
		f.Busy = s.entry.busy()
		f.Hold = s.entry.load.Hold()
		f.Undelivered = f.Stopping && s.paced.undelivered()
	}
	return f
}

// giveUp ends the connection, which fails its calls.
func (s *resumable) giveUp(why patience.Ending) {
	reason := errPeerGone
	switch why {
	case patience.OwnLoss:
		reason = errOwnLoss
	case patience.TimedOut:
		silence := time.Since(time.Unix(0, s.entry.onPath().lastRead.Load()))
		reason = fmt.Errorf("gave up after %s without a path to the peer", silence.Round(time.Second))
	case patience.PeerGone, patience.Continues:
		if s.entry.onPath().relayed() {
			reason = errPeerOrRelayGone
		}
	}

	if s.entry.load != nil {
		s.entry.load.Abandon(reason.Error(), s.paced.undelivered())
	}
	s.entry.abort(reason)
}

// end releases a connection whose stream has ended.
func (s *resumable) end() {
	s.entry.end()

	s.mu.Lock()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()

	if s.pool != nil {
		s.pool.retrying.resign(s)
	}
}
