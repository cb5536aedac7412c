package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/gossip"
)

// maxUnsaved limits the operations whose changes wait for the disk.
const maxUnsaved = 256

var errBacklog = also{fmt.Errorf("%d operations are already waiting for the disk", maxUnsaved), errFull}

// A submitter runs a function in the event loop, like [Node.do].
type submitter func(context.Context, func(time.Time, *gossip.Machine)) error

// An operation changes the machine, and must be on disk before its caller or a peer learns of it.
type operation func(time.Time, *gossip.Machine) error

// durably runs op in the event loop, then waits outside the loop until its changes are saved.
//
// It returns ErrNoRoom without running op if the disk is not writable, and ErrBusy if too many
// operations are waiting. If op's own write finds the disk full, or if ctx ends during that write,
// durably returns an error, but the changes remain and are saved later.
func (n *Node) durably(ctx context.Context, submit submitter, op operation) error {
	if err := n.retryDisk(ctx, submit); err != nil {
		return err
	}
	var b *batch
	var verdict error
	err := submit(ctx, func(now time.Time, m *gossip.Machine) { b, verdict = n.runOperation(now, m, op) })
	if err := firstOf(err, verdict); err != nil {
		return err
	}
	if err = b.wait(ctx); err != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("the change is still waiting for the disk; it may be in effect, but a crash would lose it: %w", err)
	}
	return err
}

// retryDisk tries an unwritable disk again, because it may have recovered since the last attempt.
func (n *Node) retryDisk(ctx context.Context, submit submitter) error {
	if n.disk.err() == nil {
		return nil
	}
	var b *batch
	err := submit(ctx, func(time.Time, *gossip.Machine) {
		n.disk.again = time.Time{}
		n.turn(nil)
		b = n.disk.writing
	})
	if err != nil {
		return err
	}
	return b.wait(ctx)
}

// runOperation runs op and holds back what reveals its changes. It returns the batch to wait for.
func (n *Node) runOperation(now time.Time, m *gossip.Machine, op operation) (*batch, error) {
	d := &n.disk
	switch {
	case d.stopping:
		return nil, ErrStopped
	case d.err() != nil:
		return nil, d.err()
	case d.operations() >= maxUnsaved:
		return nil, errBacklog
	}
	rulings := m.RulingHashes()
	err := op(now, m) // it may have made changes even if it fails
	e := m.Effects()
	b := d.lastOperation() // an op that changes nothing may be a retry of one that is not saved yet
	if !e.Save.IsZero() {
		b = d.next()
		b.operations++
		b.statements.add(n.ID(), e, rulings)
		moveIf(&b.sends, &e.Sends, carriesStatement)
		moveIf(&b.notices, &e.Notices, isTokenEvent)
	}
	n.apply(e, nil)
	return b, err
}

func (d *diskState) operations() (count int) {
	for _, b := range d.pending() {
		count += b.operations
	}
	return count
}

// lastOperation returns the newest pending batch that holds the changes of an operation, or nil.
func (d *diskState) lastOperation() *batch {
	for _, b := range slices.Backward(d.pending()) {
		if b.operations > 0 {
			return b
		}
	}
	return nil
}

func isTokenEvent(e gossip.Notice) bool {
	return e.Kind == gossip.KindNominated || e.Kind == gossip.KindAdmitted || e.Kind == gossip.KindRevoked
}

func isDelivery(e gossip.Notice) bool { return e.Kind == gossip.KindBroadcast }

// emit emits events that have waited for the disk, except for broadcasts whose senders have lost
// their membership in the meantime, and those from before a restore.
func (n *Node) emit(notices []gossip.Notice) {
	for _, e := range notices {
		if n.skipRestored(e) {
			continue
		}
		if err := n.checkSender(e.Sender); err == nil || errors.Is(err, ErrEvictedID) {
			n.events.tell(e)
		}
	}
}

// deliverExpired delivers the waiting broadcasts that are too old to be accepted again after a
// crash. This limits their number if the disk hangs.
func (n *Node) deliverExpired(now time.Time) {
	var expired []gossip.Notice
	for _, b := range n.disk.pending() {
		moveIf(&expired, &b.notices, func(e gossip.Notice) bool {
			return isDelivery(e) && broadcasts.Expired(e.Number, now)
		})
	}
	n.emit(expired)
}

// postponeDeliveries leaves the peers' broadcasts that still wait for the disk to the node's next
// run. Event handlers may be gone by the time the write ends.
func (n *Node) postponeDeliveries() {
	var waiting []gossip.Notice
	for _, b := range n.disk.pending() {
		moveIf(&waiting, &b.notices, func(e gossip.Notice) bool { return isDelivery(e) && e.Peer != n.ID() })
	}
	for _, e := range waiting {
		n.machine.PostponeBroadcast(broadcasts.ID{Sender: e.Sender.Subject(), Number: e.Number})
	}
}
