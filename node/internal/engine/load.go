package engine

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

// seenAfter is how long a query's ID is kept after its budget, while copies may still be in flight.
const seenAfter = time.Second

// load is the number of running queries and the bytes that they have reserved.
type load struct{ running, held int }

// begin admits a request from a peer or from the local node. It returns nil for a duplicate, and
// [fanout.ErrBusy] if too many queries are running.
func (e *Engine) begin(ctx context.Context, from pki.ID, r Request, began time.Time) (*work, error) {
	// Check for a duplicate first, to avoid verifying its signature.
	if e.hasSeen(r.ID) {
		return nil, nil
	}

	ctx, report := base.TakeInterim[[]fanout.Answer](ctx)
	ctx, t := e.admit(ctx, from, r)

	e.mu.Lock()
	defer e.mu.Unlock()

	// admit ran without the lock, so another copy of the request may have begun since the first check.
	if e.seen.knows(r.ID) || e.seen.knows(t.seenAs(r.ID)) {
		return nil, nil
	}
	local := from == e.cfg.ID
	peerAtLimit := !local && e.by[from].running >= MaxRunningPeer
	served := !local && !isLookup(r.Name)
	deferred := served && e.deferred
	if e.all.running >= MaxRunning || peerAtLimit || deferred {
		return nil, fanout.ErrBusy
	}

	w := &work{engine: e, from: from, local: local, req: r, task: t, began: began, until: began.Add(r.Budget)}
	e.seen.add(t.seenAs(r.ID), w.until.Add(seenAfter))
	// A refused query is answered with the reason instead of by its handler.
	if w.handler != nil && t.refusal != nil {
		w.handler = func(context.Context, []byte) ([]byte, error) { return nil, fanout.Refusal(t.refusal) }
	}

	if served {
		ctx, w.served = e.Served.Begin(ctx)
	}
	w.ctx, w.cancel = context.WithDeadline(ctx, w.until)
	w.parts.Store(1) // for run; answer adds one for the handler
	w.req.hold = w.hold
	w.report = report
	e.add(from, load{running: 1})
	return w, nil
}

// hasSeen reports whether the node remembers a query's ID, after forgetting the expired ones.
func (e *Engine) hasSeen(id ID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.seen.sweep(time.Now())
	return e.seen.knows(id)
}

// add adds delta, which may be negative, to the total load and to that of a sender. The caller holds
// the lock.
func (e *Engine) add(from pki.ID, delta load) {
	sum := func(a load) load { return load{a.running + delta.running, a.held + delta.held} }
	e.all = sum(e.all)
	e.by[from] = sum(e.by[from])
	if e.by[from] == (load{}) {
		delete(e.by, from)
	}
}

// end is called when run or the handler has ended. The last call frees the query's slot.
func (w *work) end() {
	if w.parts.Add(-1) > 0 {
		return
	}
	w.cancel()
	w.engine.mu.Lock()
	defer w.engine.mu.Unlock()
	w.engine.add(w.from, load{running: -1})
	w.engine.seen.finish(w.seenAs(w.req.ID), w.from)
}

// hold reserves memory for answers, and reports whether enough was available.
func (w *work) hold(bytes int) bool {
	e := w.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	senderLimit := MaxHeldPeer
	if w.local {
		senderLimit = MaxHeld
	}
	if e.all.held+bytes > MaxHeld || e.by[w.from].held+bytes > senderLimit {
		return false
	}
	w.held += bytes
	e.add(w.from, load{held: bytes})
	return true
}

// release returns part of the reserved memory.
func (w *work) release(bytes int) {
	if bytes == 0 {
		return
	}
	w.engine.mu.Lock()
	defer w.engine.mu.Unlock()
	w.held -= bytes
	w.engine.add(w.from, load{held: -bytes})
}

// free returns all of the reserved memory. No call may be in flight.
func (w *work) free() { w.release(w.held) }
