package core

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
)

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
	b.records = b.records || changesAccess(&s)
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
