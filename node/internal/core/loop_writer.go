package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/store"
)

const (
	// saveAgain is the time between attempts to write to a disk that is full or read-only.
	saveAgain = 2 * time.Second

	// counterWait is how long the event loop waits, in any one second, for the counters in the
	// node's own member record to be saved.
	counterWait = 100 * time.Millisecond

	// flushTimeout is how long a stopping node waits for its last writes.
	flushTimeout = 30 * time.Second

	// seedsEvery is the minimum time between two checks for new seed addresses.
	seedsEvery = 500 * time.Millisecond
)

// ErrFlushTimeout means that the disk did not finish the last writes of a stopping node.
var ErrFlushTimeout = fmt.Errorf("save state: the disk did not finish writing within %s; "+
	"changes that were reported as successful are saved, but later ones may be lost", flushTimeout)

// A writer saves one batch at a time in the background. The changes made in the meantime are merged
// into the next batch.
//
// A slow disk thus causes fewer writes rather than a longer queue. Only what depends on a write waits for it:
//
//   - For a token, token use, token revocation or eviction made on this node: the caller and the signed record.
//   - For a broadcast from this node: the caller, the broadcast and its local delivery.
//   - For a broadcast from a peer: its local delivery. The node forwards it immediately.
//   - For a certificate rotation or revocation, or a seed address changed on this node: the caller.
//   - For an access record from a peer: its events and listings. The node enforces and forwards it immediately.
//
// Nothing waits for the other records and addresses that come from peers, because the node learns them again after
// a crash.
type writer struct {
	// Safe for concurrent use.
	failure atomic.Pointer[error] // why the disk is not writable; nil if it is
	latency writeLatency

	// Owned by the event loop.
	writing     *batch
	queued      *batch
	again       time.Time     // when to try an unwritable disk again
	seeds       []gossip.Seed // as last handed to the writer
	seedsAt     time.Time     // when to check for new seed addresses
	waited      time.Duration // for counters, since waitedSince
	waitedSince time.Time
	stopping    bool // whether the final flush has begun

	recordWrites *rate.Limiter
	peerWrites   *rate.Limiter // those that a peer waits for
	recordsLost  bool          // access records are only in memory, because their write failed
}

// err returns why the disk is not writable, or nil if it is.
func (w *writer) err() error {
	if failure := w.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// next returns the batch that takes new changes.
func (w *writer) next() *batch {
	if w.queued == nil {
		w.queued = newBatch()
	}
	return w.queued
}

// pending returns the batches that are not saved yet, oldest first.
func (w *writer) pending() []*batch {
	return lists.Filter([]*batch{w.writing, w.queued}, func(b *batch) bool { return b != nil })
}

// last returns the newest batch that is not saved yet, or nil, for a caller to wait for.
func (w *writer) last() *batch { return cmp.Or(w.queued, w.writing).hasten() }

// DiskErr returns why the disk is not writable, or nil if it is.
func (l *Loop) DiskErr() error { return l.disk.err() }

// DiskDelay returns how long the slowest recent or pending write took.
func (l *Loop) DiskDelay(now time.Time) time.Duration { return l.disk.latency.worst(now) }

// save hands a turn's changes to the writer. It takes the broadcast deliveries out of e, because
// they must wait until their IDs are saved. It sets l.fatal if the node cannot continue.
func (l *Loop) save(e *gossip.Effects) {
	if l.fatal == nil {
		l.fatal = l.Dir.Err()
	}
	var b *batch
	if !e.Save.IsZero() {
		b = l.disk.next()
		b.merge(e.Save)
		moveIf(&b.events, &e.Events, isDelivery)
	}
	l.advanceWriter()
	if e.Save.Own != nil {
		l.awaitCounters(b)
	}
}

// SaveSeeds hands the seed addresses to the writer if they have changed. A failure to save them is
// not fatal, and the loop tries again. It runs in the loop.
func (l *Loop) SaveSeeds() {
	if seeds := l.machine.Seeds(); !slices.Equal(seeds, l.disk.seeds) {
		l.disk.seeds = seeds
		l.disk.next().seeds = seeds
		l.advanceWriter()
	}
}

// advanceWriter completes the write in progress if it has ended, and starts the next one. It does
// not block.
func (l *Loop) advanceWriter() {
	w, now := &l.disk, time.Now()
	if b := w.writing; b != nil {
		if !base.IsClosed(b.written) {
			l.deliverExpired(now)
			return
		}
		w.writing = nil
		l.recordResult(now, b)
		l.complete(b, b.err)
	}

	failure := w.err()
	cannotRetry := failure != nil && (now.Before(w.again) || l.machine == nil)
	if l.fatal != nil || cannotRetry {
		if b := w.queued; b != nil { // the next attempt saves the whole state
			w.queued = nil
			l.complete(b, cmp.Or(l.fatal, failure))
		}
		return
	}

	if failure != nil {
		// The changes since the failure are only in memory, so the retry writes the whole state.
		w.next().hasten().whole = true
	}
	if b := w.queued; b != nil && !w.postpones(now, b) {
		w.writing, w.queued = b, nil
		l.startWrite(now, b)
	}
}

// startWrite writes a batch in the background, and wakes the event loop when the write has ended.
func (l *Loop) startWrite(now time.Time, b *batch) {
	save := func() error { return l.Dir.Save(b.save) }
	if b.whole {
		state := l.machine.Saved()
		state.AddressCache = slices.Clone(state.AddressCache) // the machine changes it in place
		save = func() error { return l.Dir.SaveAll(state) }
	}
	l.saves.Add(1)
	l.disk.latency.begin(now)
	l.Go(func() {
		if b.seeds != nil {
			b.seedsErr = l.Dir.SaveSeeds(l.networkID, b.seeds)
		}
		b.err = save()
		l.disk.latency.end(time.Now())
		close(b.written)
		l.Offer(func(time.Time, *gossip.Machine) {}) // if the inbox is full, a turn is due anyway
	})
}

// recordResult updates the node's state after a write. While the disk is full or read-only, the
// node runs from memory. Any other error is fatal.
func (l *Loop) recordResult(now time.Time, b *batch) {
	wasUnwritable := l.disk.err() != nil
	switch err := b.err; {
	case errors.Is(err, store.ErrNoRoom):
		l.disk.failure.Store(&err)
		l.disk.again = now.Add(saveAgain)
		if wasUnwritable {
			return
		}
		advice := "; free up space or make the disk writable"
		if errors.Is(err, store.ErrNoMemory) {
			advice = "" // the error includes its own advice
		}
		l.Events.Emit(gossip.Event{Kind: gossip.KindDisk, Severity: gossip.Error, Detail: fmt.Sprintf(
			"%v%s. Until then, this node keeps its state in memory "+
				"and cannot issue tokens, admit nodes or revoke access", err, advice)})
	case err != nil:
		l.fatal = cmp.Or(l.fatal, err)
	case wasUnwritable:
		l.disk.failure.Store(nil)
		l.Events.Emit(gossip.Event{Kind: gossip.KindDisk, Severity: gossip.Info,
			Detail: "the disk is writable again and all state has been saved"})
	}
}

// complete releases everything that waits for a batch. After a fatal error, it releases only the
// callers.
func (l *Loop) complete(b *batch, err error) {
	if failure := cmp.Or(b.seedsErr, err); b.seeds != nil && failure != nil {
		l.Log.Debug("failed to save seed addresses", "error", failure)
		l.disk.seeds = nil // so that the next check finds them changed
		l.disk.seedsAt = time.Now().Add(saveAgain)
	}
	if l.fatal == nil {
		for _, s := range b.sends {
			l.machine.RestartCall(time.Now(), s.Call)
			l.send(s)
		}
		l.emit(b.events)
	}
	l.disk.recordsLost = err != nil && (b.records || l.disk.recordsLost)
	b.result = err
	close(b.done)
}

// awaitCounters gives the disk a moment to save the counters in the node's member record before
// any peer sees the record. Heartbeats refer to that record, so the node does not wait for a slow
// disk. That is safe because the counters follow the clock: after a crash, the node skips past
// those that were not saved, as it does after a restore from a backup.
//
// If the clock was set back, the node's peers return the newer record, and the node moves past that. A member that
// is starting up always waits for its counters before it serves.
func (l *Loop) awaitCounters(b *batch) {
	w, now := &l.disk, time.Now()
	if now.Sub(w.waitedSince) >= time.Second {
		w.waited, w.waitedSince = 0, now
	}
	if w.waited < counterWait && w.latency.worst(now) < counterWait {
		l.blockOn(b, time.After(counterWait-w.waited))
		w.waited += time.Since(now)
	}
}

// blockOn blocks the event loop until b is complete or the timeout fires, and reports whether b is
// complete. A nil batch is complete, and a nil timeout never fires.
func (l *Loop) blockOn(b *batch, timeout <-chan time.Time) bool {
	for b != nil && !b.completed() {
		select {
		case <-l.disk.writing.written:
			l.advanceWriter()
		case <-timeout:
			return false
		}
	}
	return true
}

// Flush waits until the writes that are pending now have ended. A full or read-only disk is not an
// error here; DiskErr reports it.
func (l *Loop) Flush(ctx context.Context, submit Submit) error {
	var b *batch
	err := submit(ctx, func(time.Time, *gossip.Machine) { b = l.disk.last() })
	if err == nil {
		err = b.wait(ctx)
	}
	if errors.Is(err, store.ErrNoRoom) {
		return nil
	}
	return err
}

// SaveAll writes the machine's whole state and waits for that write. The state includes the changes that the machine
// would save only later. SaveAll returns the error of the write, unless DiskErr has reported one before.
func (l *Loop) SaveAll(ctx context.Context, submit Submit) error {
	var b *batch
	var wasUnwritable bool
	err := submit(ctx, func(_ time.Time, m *gossip.Machine) {
		if m == nil {
			return
		}
		wasUnwritable = l.disk.err() != nil
		l.disk.again = time.Time{} // the disk may have recovered since the last attempt
		b = l.disk.next().hasten()
		b.whole = true
		l.disk.seeds = m.Seeds()
		b.seeds = l.disk.seeds
	})
	if err != nil || b == nil {
		return err
	}

	err = b.wait(ctx)
	if err == nil {
		err = b.seedsErr
	}
	if wasUnwritable && errors.Is(err, store.ErrNoRoom) {
		return nil
	}
	return err
}

// FinalFlush saves the state of a stopping node. It keeps running jobs while it waits for the writes
// that are already pending. It returns ErrFlushTimeout if the disk does not finish in time.
//
// A full disk is only logged, so the node still exits normally.
func (l *Loop) FinalFlush() error {
	w := &l.disk
	w.stopping = true
	w.again = time.Time{} // try an unwritable disk once more
	mayHoldSends := w.operations() > 0
	if l.machine != nil {
		l.SaveSeeds()
	}
	l.Commit()

	timeout := time.After(flushTimeout)
	inTime := true
	for b := w.last(); inTime && b != nil && !b.completed(); {
		select {
		case j := <-l.inbox:
			l.perform(j)
		case <-w.writing.written:
			l.Commit()
		case <-timeout:
			inTime = false
		}
	}

	// The saved operations have released their calls to peers. Give those calls time to finish.
	if mayHoldSends && inTime {
		l.awaitCalls()
	}

	if !inTime || !l.blockOn(w.last(), timeout) {
		for _, b := range w.pending() {
			b.result = ErrFlushTimeout
			close(b.done)
		}
		return ErrFlushTimeout
	}
	if err := w.err(); err != nil {
		l.Log.Error("stopping without saving the latest state", "error", err)
	}
	return nil
}

// A batch is one write of the node's state, together with everything that waits for it.
type batch struct {
	// What to write. These fields do not change once the write has started.
	save  gossip.Save
	whole bool          // write the machine's whole state instead of save
	seeds []gossip.Seed // nil if unchanged

	// Set by the writer before it closes written.
	err      error
	seedsErr error
	written  chan struct{}

	// What waits for the write. Owned by the event loop.
	operations int
	records    bool      // it changes access records
	hastenedAt time.Time // when a caller first needed it; see writer.postpones
	withheld   gossip.Withheld
	sends      []gossip.Send
	events     []gossip.Event

	// Set by the event loop before it closes done.
	result error
	done   chan struct{}
}

func newBatch() *batch { return &batch{written: make(chan struct{}), done: make(chan struct{})} }

func (b *batch) completed() bool { return base.IsClosed(b.done) }

// hasten marks the batch as one that a caller waits for, so that its write is not postponed. It returns b, which may be
// nil.
func (b *batch) hasten() *batch {
	if b != nil && b.hastenedAt.IsZero() {
		b.hastenedAt = time.Now()
	}
	return b
}

// wait blocks until the batch is complete, and returns the result of its write. A nil batch is
// complete. The event loop must not call wait.
func (b *batch) wait(ctx context.Context) error {
	if b == nil {
		return nil
	}
	select {
	case <-b.done:
		return b.result
	case <-ctx.Done():
		return ctx.Err()
	}
}

// merge adds later changes, so that writing the batch has the same result as writing each in turn.
func (b *batch) merge(s gossip.Save) {
	b.records = b.records || s.ChangesAccess()
	if s.Own != nil || s.HeardChanged {
		b.hasten()
	}
	if !b.whole {
		merged := b.save.Merge(s)
		b.whole = !merged
	}
	if b.whole {
		b.save = gossip.Save{} // the whole state includes these changes
	}
}

// moveIf moves the elements that match from one slice to the end of another, keeping their order.
func moveIf[T any](to, from *[]T, match func(T) bool) {
	*from = slices.DeleteFunc(*from, func(v T) bool {
		if !match(v) {
			return false
		}
		*to = append(*to, v)
		return true
	})
}

// DiskDelayWindow is how long a finished write counts toward the reported disk delay.
const DiskDelayWindow = time.Minute

// writeLatency tracks how long the node's writes take. It is safe for concurrent use.
type writeLatency struct {
	mu      sync.Mutex
	begun   time.Time       // of the write in progress; zero if there is none
	slowest []finishedWrite // in the window; each is later and faster than the one before it
}

type finishedWrite struct {
	at   time.Time
	took time.Duration
}

func (l *writeLatency) begin(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun = now
}

func (l *writeLatency) end(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := now.Sub(l.begun)
	// An earlier write that was no slower than this one can never be the worst again.
	l.slowest = slices.DeleteFunc(l.slowest, func(w finishedWrite) bool {
		return w.took <= took || now.Sub(w.at) >= DiskDelayWindow
	})
	l.slowest = append(l.slowest, finishedWrite{now, took})
	l.begun = time.Time{}
}

// worst returns the age of the write in progress or the duration of the slowest recent write,
// whichever is longer.
func (l *writeLatency) worst(now time.Time) (d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun.IsZero() {
		d = now.Sub(l.begun)
	}
	for _, w := range l.slowest {
		if now.Sub(w.at) < DiskDelayWindow {
			d = max(d, w.took)
		}
	}
	return d
}
