package core

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	// briefHold limits the wait of calls that depend on no role.
	briefHold = records.BriefCatchUp

	// roleHold limits the wait of calls that depend on a role, in case the event loop does not end that wait.
	roleHold = records.CatchUpLimit + 3*time.Second
)

// A hold makes new calls wait while the node catches up after a start or a suspension.
type hold struct {
	mu       sync.Mutex
	state    holdState
	lastSeen time.Time     // when the process last ran, on the wall clock; zero before the node is a member
	changed  chan struct{} // closed when state changes
}

// A holdState says which calls wait, and for which peer.
type holdState struct {
	resumed time.Time // see gossip.Machine.Resumed
	all     bool      // calls that depend on no role wait too
	last    pki.ID    // see gossip.Machine.LastAwaited
}

// set records that the process ran at now, and the state of the hold. It wakes the waiting calls if that state has
// changed. The caller holds the lock.
func (h *hold) set(now time.Time, state holdState) {
	h.lastSeen = now.Round(0)
	if state != h.state {
		close(h.changed)
		h.state = state
		h.changed = make(chan struct{})
	}
}

// publishHold copies the machine's catch-up state to the hold, which can release waiting calls. It must therefore
// follow the publication of the records that those calls have waited for.
func (s *Self) publishHold(now time.Time, machine *gossip.Machine) {
	resumed, all := machine.Resumed(now)
	state := holdState{resumed: resumed, all: all, last: machine.LastAwaited()}

	s.hold.mu.Lock()
	defer s.hold.mu.Unlock()
	s.hold.set(now, state)
}

// heldFor returns how much longer a call may have to wait. It detects a suspension itself, because the
// calls that arrived during one can be ahead of the event loop. Unless it needs roles, the call does not wait for
// the peer excused, which may be zero.
func (s *Self) heldFor(needsRoles bool, excused pki.ID) (left time.Duration, changed <-chan struct{}) {
	h := &s.hold
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if h.lastSeen.IsZero() {
		return 0, nil
	}
	if now.Sub(h.lastSeen) > records.SuspendedAfter && !s.Life.Stopping.Reached() {
		h.set(now, holdState{resumed: now, all: true})
		s.Loop.Offer(func(time.Time, *gossip.Machine) {}) // wakes the event loop, whose timer may not have fired yet
	}
	h.lastSeen = now.Round(0) // without the monotonic clock, which can stop during a suspension

	onlyExcusedIsLeft := !excused.IsZero() && excused == h.state.last
	switch {
	case h.state.resumed.IsZero():
	case needsRoles:
		left = roleHold - now.Sub(h.state.resumed)
	case h.state.all && !onlyExcusedIsLeft:
		left = briefHold - now.Sub(h.state.resumed)
	}
	return left, h.changed
}

// CatchingUp reports whether a new call may have to wait in AwaitRecords. It does not block.
func (s *Self) CatchingUp() bool {
	left, _ := s.heldFor(true, pki.ID{})
	return left > 0
}

// AwaitRecords blocks until the node has fetched the records that it missed while it was stopped or
// suspended, or has given up.
func (s *Self) AwaitRecords(ctx context.Context, needsRoles bool) error {
	return s.awaitRecords(ctx, needsRoles, pki.ID{}, nil)
}

// awaitRecords is like AwaitRecords, but excuses the caller once callerRestarts is closed.
func (s *Self) awaitRecords(ctx context.Context, needsRoles bool, caller pki.ID, callerRestarts <-chan struct{}) error {
	var excused pki.ID
	for {
		left, changed := s.heldFor(needsRoles, excused)
		if left <= 0 {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-callerRestarts:
			excused = caller
			callerRestarts = nil
		case <-s.Life.Stopping:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AwaitRecordsFor is like AwaitRecords, and then verifies the caller again, because the fetched records may evict it. A
// caller without a chain is not verified.
func (s *Self) AwaitRecordsFor(ctx context.Context, caller pki.Member, needsRoles bool) error {
	return s.AwaitRecordsForCall(ctx, caller, needsRoles, nil)
}

// AwaitRecordsForCall is like AwaitRecordsFor. Once callerRestarts is closed, a call that needs no role waits for all peers
// but its own caller, which cannot answer before the call has ended. An evicted caller gains nothing by that, because it
// could as well answer that it has no records.
func (s *Self) AwaitRecordsForCall(ctx context.Context, caller pki.Member, needsRoles bool, callerRestarts <-chan struct{}) error {
	err := s.awaitRecords(ctx, needsRoles, caller.ID, callerRestarts)
	switch {
	case err != nil || caller.Chain.IsZero():
	case caller.Certificate.ID.IsZero():
		err = s.CheckMembership(caller.Chain)
	default:
		_, err = s.Trust().JudgeWith(caller.Certificate, s.Member().Gate.VerifyChain)
	}
	return err
}
