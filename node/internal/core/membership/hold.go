package membership

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/trust/records"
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
	resumed  time.Time     // see gossip.Machine.Resumed
	all      bool          // calls that depend on no role wait too
	lastSeen time.Time     // when the process last ran, on the wall clock; zero before the node is a member
	changed  chan struct{} // closed when resumed or all changes
}

// set records that the process ran at now, and the state of the hold. It wakes the waiting calls if that state has
// changed. The caller holds the lock.
func (h *hold) set(now, resumed time.Time, all bool) {
	h.lastSeen = now.Round(0)
	if !resumed.Equal(h.resumed) || all != h.all {
		close(h.changed)
		h.resumed = resumed
		h.all = all
		h.changed = make(chan struct{})
	}
}

// publishHold copies the machine's catch-up state to the hold, which can release waiting calls. It must therefore
// follow the publication of the records that those calls have waited for.
func (s *Self) publishHold(now time.Time, machine *gossip.Machine) {
	resumed, all := machine.Resumed(now)
	s.hold.mu.Lock()
	defer s.hold.mu.Unlock()
	s.hold.set(now, resumed, all)
}

// heldFor returns how much longer a call may have to wait. It detects a suspension itself, because the
// calls that arrived during one can be ahead of the event loop.
func (s *Self) heldFor(needsRoles bool) (left time.Duration, changed <-chan struct{}) {
	h := &s.hold
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if h.lastSeen.IsZero() {
		return 0, nil
	}
	if now.Sub(h.lastSeen) > records.SuspendedAfter && !s.Life.Stopping.Reached() {
		h.set(now, now, true)
		s.Loop.Offer(func(time.Time, *gossip.Machine) {}) // wakes the event loop, whose timer may not have fired yet
	}
	h.lastSeen = now.Round(0) // without the monotonic clock, which can stop during a suspension
	switch {
	case h.resumed.IsZero():
	case needsRoles:
		left = roleHold - now.Sub(h.resumed)
	case h.all:
		left = briefHold - now.Sub(h.resumed)
	}
	return left, h.changed
}

// CatchingUp reports whether a new call may have to wait in AwaitRecords. It does not block.
func (s *Self) CatchingUp() bool {
	left, _ := s.heldFor(true)
	return left > 0
}

// AwaitRecords blocks until the node has fetched the records that it missed while it was stopped or
// suspended, or has given up.
func (s *Self) AwaitRecords(ctx context.Context, needsRoles bool) error {
	for {
		left, changed := s.heldFor(needsRoles)
		if left <= 0 {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-s.Life.Stopping:
			return nodeerr.ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AwaitRecordsFor is like AwaitRecords, and then verifies the caller again, because the fetched records may evict it. A
// caller without a chain is not verified.
func (s *Self) AwaitRecordsFor(ctx context.Context, caller pki.Member, needsRoles bool) error {
	err := s.AwaitRecords(ctx, needsRoles)
	switch {
	case err != nil || caller.Chain.IsZero():
	case caller.Leaf.ID.IsZero():
		err = s.CheckMembership(caller.Chain)
	default:
		_, err = s.Trust().JudgeWith(caller.Leaf, s.Member().Gate.VerifyChain)
	}
	return err
}
