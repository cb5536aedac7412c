package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
)

// MaxUnsaved limits the operations whose changes wait for the disk.
const MaxUnsaved = 256

var errBacklog = Also(fmt.Errorf("%d operations are already waiting for the disk", MaxUnsaved), ErrFull)

// Durably runs op in the event loop, then waits outside the loop until its changes are saved. No
// peer learns of the signed records that op creates before then.
//
// It returns ErrNoRoom without running op if the disk is not writable, and ErrBusy if too many
// operations are waiting. If op's own write finds the disk full, or if ctx ends during that write,
// Durably returns an error, but the changes remain and are saved later.
//
// An eviction is enforced locally before it is saved. That is safe: if the node crashes first, no caller was told
// that the eviction succeeded, and no peer has the record.
func (l *Loop) Durably(ctx context.Context, submit Submit, op Operation) error {
	if err := l.retryDisk(ctx, submit); err != nil {
		return err
	}
	var b *batch
	err := Try(ctx, submit, func(now time.Time, m *gossip.Machine) (err error) {
		b, err = l.runOperation(now, m, op)
		return err
	})
	if err != nil {
		return err
	}
	if err = b.wait(ctx); err != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("the change is still waiting for the disk; it may be in effect, but a crash would lose it: %w", err)
	}
	return err
}

// retryDisk tries an unwritable disk again, because it may have recovered since the last attempt.
func (l *Loop) retryDisk(ctx context.Context, submit Submit) error {
	if l.disk.err() == nil {
		return nil
	}
	var b *batch
	err := submit(ctx, func(time.Time, *gossip.Machine) {
		l.disk.again = time.Time{} // so that Commit starts a write at once
		l.Commit()
		b = l.disk.writing
	})
	if err != nil {
		return err
	}
	return b.wait(ctx)
}

// runOperation runs op and holds back what reveals its changes. It returns the batch to wait for.
func (l *Loop) runOperation(now time.Time, m *gossip.Machine, op Operation) (*batch, error) {
	w := &l.disk
	switch {
	case w.stopping:
		return nil, ErrStopped
	case w.err() != nil:
		return nil, w.err()
	case w.operations() >= MaxUnsaved:
		return nil, errBacklog
	}
	err := op(now, m) // it may have made changes even if it fails
	e := m.Effects()
	b := w.lastOperation() // an op that changes nothing may rely on a change that is not saved yet
	if !e.Save.IsZero() {
		b = w.next()
		b.operations++
		b.withheld.Add(e)
		moveIf(&b.sends, &e.Sends, gossip.Send.CarriesRecords)
		moveIf(&b.events, &e.Events, isTokenEvent)
	}
	b.hasten()
	l.apply(e, nil)
	return b, err
}

// operations returns the number of operations whose changes are not saved yet.
func (w *writer) operations() (count int) {
	for _, b := range w.pending() {
		count += b.operations
	}
	return count
}

// lastOperation returns the newest pending batch that holds the changes of an operation or access
// records, or nil.
func (w *writer) lastOperation() *batch {
	for _, b := range slices.Backward(w.pending()) {
		if b.operations > 0 || b.records {
			return b
		}
	}
	return nil
}

// withoutUnsaved returns a request or response without the records that are not saved yet.
func (w *writer) withoutUnsaved(msg gossip.Message) gossip.Message {
	for _, b := range w.pending() {
		if b.operations > 0 {
			msg = b.withheld.Filter(msg)
		}
	}
	return msg
}

func isTokenEvent(e gossip.Event) bool {
	return e.Kind == gossip.KindNominated || e.Kind == gossip.KindAdmitted || e.Kind == gossip.KindRevoked
}

func isDelivery(e gossip.Event) bool { return e.Kind == gossip.KindBroadcast }

// emit emits events that have waited for the disk, except for broadcasts whose senders have lost
// their membership in the meantime, and those from before a restore.
func (l *Loop) emit(events []gossip.Event) {
	for _, e := range events {
		if l.skipRestored(e) {
			continue
		}
		// A sender with an evicted ID has joined again and is a member, so its broadcast is delivered.
		if err := l.network.CheckSender(e.Sender); err == nil || errors.Is(err, ErrEvictedID) {
			l.Events.Emit(e)
		}
	}
}

// skipRestored reports whether e is a broadcast from before the latest restore, and logs it if so.
// The node may have delivered it after the backup was made.
func (l *Loop) skipRestored(e gossip.Event) bool {
	restored := l.Dir.RestoredAt()
	if restored.After(l.Started) { // the clock has been set back since the restore
		restored = l.Started
	}
	// A broadcast's number is the time at which it was sent, in Unix milliseconds.
	if !isDelivery(e) || restored.IsZero() || e.Number > uint64(max(0, restored.UnixMilli())) {
		return false
	}
	l.Log.Warn("skipped a broadcast that was sent before the restore", "broadcast", e.Broadcast, "sender", e.Peer.Short())
	return true
}

// deliverExpired delivers the waiting broadcasts that are too old to be accepted again after a
// crash. This limits their number if the disk hangs.
func (l *Loop) deliverExpired(now time.Time) {
	var expired []gossip.Event
	for _, b := range l.disk.pending() {
		moveIf(&expired, &b.events, func(e gossip.Event) bool {
			return isDelivery(e) && records.BroadcastExpired(e.Number, now)
		})
	}
	l.emit(expired)
}

// postponeDeliveries leaves the peers' broadcasts that still wait for the disk to the node's next
// run. Event handlers may be gone by the time the write ends.
func (l *Loop) postponeDeliveries() {
	var waiting []gossip.Event
	for _, b := range l.disk.pending() {
		moveIf(&waiting, &b.events, func(e gossip.Event) bool { return isDelivery(e) && e.Peer != l.ID })
	}
	for _, e := range waiting {
		l.machine.PostponeBroadcast(records.BroadcastID{Sender: e.Sender.Subject(), Number: e.Number})
	}
}
