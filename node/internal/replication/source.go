package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A dataSource is the data that a node exchanges: the built-in samples or a program's items.
type dataSource interface {
	// request returns the description of local data to send to a peer.
	request(ctx context.Context, p *peerState) ([]byte, error)
	// accept stores the peer's response. An error that wraps badItems is the peer's fault.
	accept(ctx context.Context, p *peerState, items [][]byte) (batchResult, error)
	// offer returns items for a peer. Unless it fails, call done once with the items that the peer
	// acknowledged, if it did.
	offer(ctx context.Context, to pki.ID, have []byte, capacity int) (items [][]byte, done func(acked [][]byte, ok bool), err error)
	// maxBatch returns the largest batch in the direction of a budget.
	maxBatch(*budget) int
}

// A batchResult is what one response achieved.
type batchResult struct {
	fresh  int  // the number of items that were new or deleted
	more   bool // the peer has more to send in this round
	larger bool // an item may not have fit in the batch

	disputes []store.Dispute
}

// badItems is the reason that a peer's items were rejected.
type badItems struct{ error }

func (e badItems) Unwrap() error { return e.error }

// A programSource exchanges a program's items.
type programSource struct {
	items     Items
	handovers *handovers
}

func newProgramSource(items Items) programSource { return programSource{items, newHandovers()} }

func (programSource) maxBatch(*budget) int { return transport.MaxRoom }

func (s programSource) request(ctx context.Context, p *peerState) ([]byte, error) {
	have, err := s.items.Have(ctx, p.id)
	if err == nil && len(have) > transport.MaxHave {
		err = fmt.Errorf("Items.Have returned %d bytes (limit %d)", len(have), transport.MaxHave)
	}
	p.blind = len(have) == 0
	return have, err
}

func (s programSource) accept(ctx context.Context, p *peerState, items [][]byte) (r batchResult, err error) {
	if len(items) > 0 {
		err = s.handovers.accept(ctx, items, func() (err error) {
			r.fresh, err = s.items.Accept(ctx, p.id, items)
			return err
		})
	}
	// An error is the peer's fault, unless the program panicked, is busy or ran out of time.
	_, panicked := errors.AsType[*base.PanicError](err)
	if err != nil && !panicked && !errors.Is(err, core.ErrBusy) && ctx.Err() == nil {
		err = badItems{err}
	}
	r.fresh = min(max(0, r.fresh), len(items))
	// If nothing was new, a larger batch may help in two cases. A sender that knows nothing about the receiver may
	// fill every small batch with the same items. And a batch under half full may have ended at a large item.
	r.larger = r.fresh == 0 && (p.blind || 2*bytesOf(items) < p.link.Batch())
	return r, err
}

func (s programSource) offer(ctx context.Context, to pki.ID, have []byte, capacity int) ([][]byte, func([][]byte, bool), error) {
	h := s.handovers.begin()
	items, err := s.items.Offer(ctx, to, have, capacity)
	if err != nil {
		s.handovers.end(h)
		return nil, nil, err
	}
	return items, func(acked [][]byte, ok bool) {
		defer s.handovers.end(h)
		if ok {
			s.items.Accepted(to, s.handovers.release(h, acked))
		}
	}, nil
}

// A sampleSource exchanges the samples in the data directory.
type sampleSource struct{ *Replicator }

func (sampleSource) maxBatch(b *budget) int { return b.maxBatch() }

func (s sampleSource) request(_ context.Context, p *peerState) ([]byte, error) {
	have, err := s.Dir.Samples().Request(time.Now(), &p.samples, p.link.Batch())
	return have, orBusy(err)
}

func (s sampleSource) accept(_ context.Context, p *peerState, items [][]byte) (batchResult, error) {
	took, err := s.Dir.Samples().Accept(time.Now(), &p.samples, items)
	if errors.Is(err, store.ErrItems) {
		return batchResult{}, badItems{err}
	}

	if took.SameManifests {
		p.otherSamples = !took.SameSamples
	}

	s.logAccepted(took)
	return batchResult{fresh: took.Fresh, more: took.More, larger: took.Stuck, disputes: took.Disputes}, orBusy(err)
}

// logAccepted logs what an operator must know about received items.
func (r *Replicator) logAccepted(took store.Accepted) {
	if took.Overrode {
		r.warn("this node's samples were purged while it was away or unreachable, and are replicating again",
			"hint", "run g2g data clear here to delete them")
	}
	if took.Dropped > 0 {
		r.Log.Warn("deleted samples that were loaded on this node, because peers hold a deletion that its samples.db had missed",
			"samples", took.Dropped, "hint", "this is expected after a restore; run g2g data load again to bring them back")
	}
	if took.Merged {
		r.warn("peers hold changes of this node that its samples.db had missed; keeping their samples and those loaded since",
			"hint", "deleted samples may have returned; check the clock, and repeat any g2g data clear or load --replace")
	}
	if took.SwappedColumns {
		r.warn("two nodes have loaded samples with the same column names in different orders, so their values are swapped",
			"hint", "run g2g data load --replace on one of them, with the other's order in --columns; g2g data export on each names its order")
	}
	if took.NoRoom {
		r.warn("too many nodes have loaded data; ignoring the samples and deletions of further nodes",
			"limit_bytes", store.MaxManifestBytes)
	}
}

func (s sampleSource) offer(_ context.Context, _ pki.ID, have []byte, capacity int) ([][]byte, func([][]byte, bool), error) {
	if s.Life.StopRequested.Reached() { // a member must not rely on this node's samples any longer
		return nil, nil, core.ErrBusy
	}
	items, err := s.Dir.Samples().Answer(time.Now(), have, capacity)
	return items, func([][]byte, bool) {}, err
}
