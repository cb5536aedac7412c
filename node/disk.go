package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/store"
)

// ErrNoRoom is returned when an operation needs to write to disk, but the data directory is full or
// read-only. It is also returned if a database cannot grow because the process has reached its
// virtual memory limit.
var ErrNoRoom = store.ErrNoRoom

const (
	// saveAgain is the time between attempts to write to a disk that is full or read-only.
	saveAgain = 2 * time.Second

	// counterWait is how long the event loop waits, in any one second, for the counters in the
	// node's own member record to be saved.
	counterWait = 100 * time.Millisecond

	// flushTimeout is how long a stopping node waits for its last writes.
	flushTimeout = 30 * time.Second
)

var errFlushTimeout = fmt.Errorf("save state: the disk did not finish writing within %s; "+
	"changes that were reported as successful are saved, but later ones may be lost", flushTimeout)

// diskState is the state of the node's writer. The writer saves one batch at a time in the
// background, and the changes made in the meantime are merged into the next batch.
type diskState struct {
	// Safe for concurrent use.
	fault   atomic.Pointer[error]               // why the disk is not writable; nil if it is
	scanned atomic.Pointer[signature.Signature] // from the last scan of the samples; nil during one
	latency writeLatency

	// Owned by the event loop.
	writing     *batch
	queued      *batch
	again       time.Time     // when to try an unwritable disk again
	seedsAt     time.Time     // when to check for new seed addresses
	waited      time.Duration // for counters, since waitedSince
	waitedSince time.Time
	stopping    bool // whether the final flush has begun
}

func (d *diskState) err() error {
	if fault := d.fault.Load(); fault != nil {
		return *fault
	}
	return nil
}

// next returns the batch that takes new changes.
func (d *diskState) next() *batch {
	if d.queued == nil {
		d.queued = newBatch()
	}
	return d.queued
}

// pending returns the batches that are not saved yet, oldest first.
func (d *diskState) pending() (list []*batch) {
	for _, b := range [...]*batch{d.writing, d.queued} {
		if b != nil {
			list = append(list, b)
		}
	}
	return list
}

// last returns the newest batch that is not saved yet, or nil.
func (d *diskState) last() *batch {
	if d.queued != nil {
		return d.queued
	}
	return d.writing
}

// save hands a turn's changes to the writer. It takes the broadcast deliveries out of e, because
// they must wait until their IDs are saved. It sets n.fatal if the node cannot continue.
func (n *Node) save(e *gossip.Effects) {
	if n.fatal == nil {
		n.fatal = n.dir.Err()
	}
	var b *batch
	if !e.Save.IsZero() {
		b = n.disk.next()
		b.merge(e.Save)
		moveIf(&b.notices, &e.Notices, isDelivery)
	}
	n.advanceWriter()
	if e.Save.Own != nil {
		n.awaitCounters(b)
	}
}

// advanceWriter completes the write in progress if it has ended, and starts the next one. It does
// not block.
func (n *Node) advanceWriter() {
	d, now := &n.disk, time.Now()
	if b := d.writing; b != nil {
		select {
		case <-b.written:
			d.writing = nil
			n.recordResult(now, b)
			n.complete(b, b.err)
		default:
			n.deliverExpired(now)
			return
		}
	}
	fault := d.err()
	if n.fatal != nil || fault != nil && (now.Before(d.again) || n.machine == nil) {
		if b := d.queued; b != nil { // the next attempt saves the whole state
			d.queued = nil
			n.complete(b, firstOf(n.fatal, fault))
		}
		return
	}
	if fault != nil {
		d.next().whole = true
	}
	if b := d.queued; b != nil {
		d.writing, d.queued = b, nil
		n.startWrite(now, b)
	}
}

func (n *Node) startWrite(now time.Time, b *batch) {
	save := func() error { return n.dir.Save(b.save) }
	if b.whole {
		state := cloneState(n.machine.Saved())
		save = func() error { return n.dir.SaveAll(state) }
	}
	n.work.saves.Add(1)
	n.disk.latency.begin(now)
	n.tasks.Go(func() {
		if b.seeds != nil {
			b.seedsErr = n.dir.SaveSeeds(n.member.Load().genesis.Network(), b.seeds)
		}
		b.err = save()
		n.disk.latency.end(time.Now())
		close(b.written)
		n.offer(func(time.Time, *gossip.Machine) {}) // if the inbox is full, a turn is due anyway
	})
}

// recordResult updates the node's state after a write. While the disk is full or read-only, the
// node runs from memory. Any other error is fatal.
func (n *Node) recordResult(now time.Time, b *batch) {
	failed := n.disk.err() != nil
	switch err := b.err; {
	case errors.Is(err, store.ErrNoRoom):
		n.disk.fault.Store(&err)
		n.disk.again = now.Add(saveAgain)
		if failed {
			return
		}
		advice := "; free up space or make the disk writable"
		if errors.Is(err, store.ErrNoMemory) {
			advice = "" // the error has its own
		}
		n.events.tell(gossip.Notice{Kind: gossip.KindDisk, Severity: gossip.Error, Detail: fmt.Sprintf(
			"%v%s. Until then, this node keeps its state in memory "+
				"and cannot issue tokens, admit nodes or revoke access", err, advice)})
	case err != nil:
		n.fatal = firstOf(n.fatal, err)
	case failed:
		n.disk.fault.Store(nil)
		n.events.tell(gossip.Notice{Kind: gossip.KindDisk, Severity: gossip.Info,
			Detail: "the disk is writable again and all state has been saved"})
	}
}

// complete releases everything that waits for a batch. After a fatal error, it releases only the
// callers.
func (n *Node) complete(b *batch, err error) {
	if failure := firstOf(b.seedsErr, err); b.seeds != nil && failure != nil {
		n.log.Debug("failed to save seed addresses", "error", failure)
		n.seeds, n.disk.seedsAt = nil, time.Now().Add(saveAgain)
	}
	if n.fatal == nil {
		for _, s := range b.sends {
			n.machine.RestartCall(time.Now(), s.Call)
			n.send(s)
		}
		n.emit(b.notices)
	}
	b.result = err
	close(b.done)
}

// awaitCounters gives the disk a moment to save the counters in the node's member record before
// any peer sees the record. Heartbeats refer to that record, so the node does not wait for a slow
// disk. That is safe because the counters follow the clock: after a crash, the node skips past
// those that were not saved, as it does after a restore from a backup.
func (n *Node) awaitCounters(b *batch) {
	d, now := &n.disk, time.Now()
	if now.Sub(d.waitedSince) >= time.Second {
		d.waited, d.waitedSince = 0, now
	}
	if d.waited < counterWait && d.latency.worst(now) < counterWait {
		n.blockOn(b, time.After(counterWait-d.waited))
		d.waited += time.Since(now)
	}
}

// blockOn blocks the event loop until b is complete or the timeout fires, and reports whether b is
// complete. A nil batch is complete, and a nil timeout never fires.
func (n *Node) blockOn(b *batch, timeout <-chan time.Time) bool {
	for b != nil && !b.completed() {
		select {
		case <-n.disk.writing.written:
			n.advanceWriter()
		case <-timeout:
			return false
		}
	}
	return true
}

// flush waits until the writes that are pending now have ended. A full or read-only disk is not an
// error here; the node's Picture reports it.
func (n *Node) flush(ctx context.Context) error {
	var b *batch
	err := n.doWhenFree(ctx, func(time.Time, *gossip.Machine) { b = n.disk.last() })
	if err == nil {
		err = b.wait(ctx)
	}
	if errors.Is(err, ErrNoRoom) {
		return nil
	}
	return err
}

// finalFlush saves the state of a stopping node. It keeps answering requests while it waits for the
// writes that are already pending. It returns errFlushTimeout if the disk does not finish in time.
func (n *Node) finalFlush() error {
	d := &n.disk
	d.stopping, d.again = true, time.Time{}
	sending := d.operations() > 0
	if n.machine != nil {
		n.keepSeeds()
	}
	n.turn(nil)
	timeout, inTime := time.After(flushTimeout), true
	for b := d.last(); inTime && b != nil && !b.completed(); {
		select {
		case j := <-n.inbox:
			n.perform(j)
		case <-d.writing.written:
			n.turn(nil)
		case <-timeout:
			inTime = false
		}
	}
	if sending && inTime {
		n.awaitCalls()
	}
	if !inTime || !n.blockOn(d.last(), timeout) {
		for _, b := range d.pending() {
			b.result = errFlushTimeout
			close(b.done)
		}
		return errFlushTimeout
	}
	if err := d.err(); err != nil {
		n.log.Error("stopping without saving the latest state", "error", err)
	}
	return nil
}
