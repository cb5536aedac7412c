package replication

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// begin takes a slot for a transfer to a peer, if one is free and the budget allows it.
func (r *Replicator) begin(to pki.ID) (dataSource, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rate == 0 || r.source == nil || r.sending[to] || len(r.sending) >= MaxSending || r.out.limiter.Tokens() <= 0 {
		return nil, false
	}
	r.sending[to] = true
	return r.source, true
}

// end frees the slot that begin has taken.
func (r *Replicator) end(to pki.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sending, to)
}

// Give returns a batch of this node's data for a member, of at most capacity bytes. Have is the member's description
// of its own data. Unless Give fails, the caller must call the returned function once, with whether the member
// acknowledged the batch.
func (r *Replicator) Give(ctx context.Context, to pki.ID, have []byte, capacity int) ([][]byte, func(bool), error) {
	r.in.meter.Add(time.Now(), len(have))
	if caller, ok := transport.MemberFrom(ctx); ok && r.Self.AwaitRecordsFor(ctx, caller, false) != nil {
		return nil, nil, transport.ErrBusy
	}
	source, ok := r.begin(to)
	if !ok {
		return nil, nil, transport.ErrBusy
	}

	capacity = min(capacity, source.maxBatch(&r.out))
	ctx, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()

	warnLate := sync.OnceFunc(func() {
		r.warn("timed out offering data to a peer", "peer", to.Short(), "limit", transport.TransferTime.String())
	})
	lateTimer := time.AfterFunc(transport.TransferTime, warnLate) // the program may never return
	offered, done, err := source.offer(ctx, to, have, capacity)
	if !lateTimer.Stop() || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		warnLate()
	}

	offered = r.fit(offered, capacity)
	size := bytesOf(offered)
	r.out.spend(max(size, transport.MaxHave)) // a search that finds nothing has a cost too
	if err != nil {
		r.end(to)
		if errors.Is(err, core.ErrBusy) {
			return nil, nil, transport.ErrBusy
		}
		if ctx.Err() == nil {
			r.warn("failed to offer data to a peer", "peer", to.Short(), "error", err)
		}
		return nil, nil, err
	}

	r.out.meter.Add(time.Now(), size)
	return offered, func(acked bool) {
		defer r.end(to)
		acked = acked && r.beginAccepted()
		if acked {
			defer r.accepted.Done()
		}
		done(offered, acked)
	}, nil
}

// beginAccepted reports whether the program may still be notified of an acknowledgment. If so, the caller must
// call r.accepted.Done afterward.
func (r *Replicator) beginAccepted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.accepted.Add(1)
	}
	return !r.closed
}

// fit returns the leading items that fit in capacity, except for those that no batch can hold.
func (r *Replicator) fit(items [][]byte, capacity int) (fitting [][]byte) {
	capacity += transfers.ItemFrame // a message has space for the first item's overhead
	for _, item := range items {
		if len(item) > transport.MaxRoom {
			r.warn("skipped an item that is too large to replicate", "bytes", len(item), "limit", transport.MaxRoom)
			continue
		}
		capacity -= len(item) + transfers.ItemFrame
		if capacity < 0 {
			break
		}
		fitting = append(fitting, item)
	}
	return fitting
}
