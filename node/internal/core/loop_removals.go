package core

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// A node enforces a removal at once, but reports it only when a crash can no longer undo it. Events do not
// wait for a full disk, however.

const (
	// Each write of access records replaces a whole file. Those that no caller waits for are spaced
	// out after a burst, so that a member that signs thousands cannot keep the disk busy.
	recordWriteBurst   = 8
	recordWriteSpacing = 5 * time.Second

	// A peer that waits for the confirmation of a removal has a write begin at once, within these wider limits.
	peerWriteBurst   = 256
	peerWriteSpacing = time.Second

	// maxHeldEvents limits the events that wait for one write.
	maxHeldEvents = 4096
)

var errUnsaved = errors.New("this node's disk is slow or not writable, so a crash would undo its latest evictions and changes of roles")

// lastRecords returns the newest pending batch with access records, or nil.
func (w *writer) lastRecords() *batch {
	for _, b := range [...]*batch{w.queued, w.writing} {
		if b != nil && b.records {
			return b
		}
	}
	return nil
}

// holdRemovals moves the events that may report an unsaved removal to its batch. Later events about the
// same peer follow them, so that handlers see both in order.
func (l *Loop) holdRemovals(events *[]gossip.Event) {
	b := l.disk.lastRecords()
	if b == nil {
		return
	}
	moveIf(&b.events, events, func(e gossip.Event) bool {
		if reportsAccess(e) {
			return true
		}
		return !e.Peer.IsZero() && slices.ContainsFunc(l.disk.pending(), func(b *batch) bool {
			return slices.ContainsFunc(b.events, func(held gossip.Event) bool { return reportsAccess(held) && held.Peer == e.Peer })
		})
	})
	// Too many events wait, so emit early all but the broadcast deliveries and token events.
	if len(b.events) > maxHeldEvents {
		var early []gossip.Event
		moveIf(&early, &b.events, func(e gossip.Event) bool { return !isDelivery(e) && !isTokenEvent(e) })
		l.emit(early)
	}
}

// reportsAccess reports whether e announces a change of membership, roles or a token's validity.
func reportsAccess(e gossip.Event) bool {
	return e.Kind == gossip.KindEvicted || e.Kind == gossip.KindRoles || e.Kind == gossip.KindRevoked || e.Kind == gossip.KindVouched
}

// postpones reports whether the write of b has to wait for recordWriteSpacing. If the rate limit applies to b and
// allows the write, the call counts toward that limit.
func (w *writer) postpones(now time.Time, b *batch) bool {
	return b.records && b.hastenedAt.IsZero() && !w.stopping && !w.recordWrites.AllowN(now, 1)
}

// Saved returns a Submit that also waits until the access records that its function has seen are on
// disk. If the write fails, or callers have waited longer than patience for it, the Submit still succeeds
// and stores the reason in unsaved.
func (l *Loop) Saved(submit Submit, patience time.Duration, unsaved *error) Submit {
	return func(ctx context.Context, f LoopFunc) error {
		var b *batch
		var lost bool
		err := submit(ctx, func(now time.Time, m *gossip.Machine) {
			f(now, m)
			b = l.disk.lastRecords().hasten()
			lost = l.disk.recordsLost
		})
		if err == nil && b != nil {
			limited, cancel := context.WithDeadline(ctx, b.hastenedAt.Add(patience))
			defer cancel()
			lost = b.wait(limited) != nil
			err = ctx.Err() // only the end of the caller's own context is an error
		}
		if lost {
			*unsaved = errUnsaved
		}
		return err
	}
}

// doSavedFor is like DoFor, but also waits until the access records that f has seen are on disk. It returns ErrFull if
// they are not within gossip.CallTimeout, so that the peer asks again.
func (l *Loop) doSavedFor(ctx context.Context, peer pki.ID, f LoopFunc) error {
	var b *batch
	var lost bool
	err := l.DoFor(ctx, peer, func(now time.Time, m *gossip.Machine) {
		f(now, m)
		b = l.disk.lastRecords()
		lost = l.disk.recordsLost
		if b != nil && b.hastenedAt.IsZero() && l.disk.peerWrites.AllowN(now, 1) {
			b.hasten()
		}
	})
	if err != nil {
		return err
	}

	if b != nil {
		limited, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
		defer cancel()
		lost = b.wait(limited) != nil
	}
	if lost {
		return Also(errUnsaved, ErrFull)
	}
	return nil
}
