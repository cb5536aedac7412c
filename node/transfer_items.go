package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// Items is the interface that an application implements to replicate its own data. An item is an
// opaque byte string. The node decides when to transfer items, with which peer, and how many bytes
// to allow. The application decides which items to send. Items is an alias for [admin.Items] and
// has these methods:
//
//	Have(ctx context.Context, from ID) ([]byte, error)
//	Offer(ctx context.Context, to ID, have []byte, room int) ([][]byte, error)
//	Accept(ctx context.Context, from ID, items [][]byte) (fresh int, err error)
//	Accepted(to ID, items [][]byte)
//
// A node pulls items from a peer in four steps:
//
//   - Have runs on the receiver. It returns a description of the data that the receiver already
//     has, so that the sender can skip that data. The application defines the format. The result
//     may be empty and must not exceed 4 KiB.
//   - Offer runs on the sender with the result of Have, and returns the items to send. The node
//     sends the leading items that fit in room, counting 4 extra bytes for each but the first.
//     Room is between 2 and 56 KiB and depends on the speed of the link. It grows if little or
//     nothing fits. An item over 56 KiB is skipped with a warning. Do not modify the items afterward.
//   - Accept runs on the receiver. It stores the items and returns how many were new. If it returns
//     an error, the whole batch is rejected and the node stops requesting data from that peer for
//     an hour. Return [ErrBusy] to decline a batch without this penalty.
//   - Accepted runs on the sender once the receiver has accepted the items. It can be a no-op. It is
//     not called if the acknowledgment is lost, and it omits items that came back to this node in
//     the meantime.
//
// To move items rather than copy them, delete them in Accepted. No item is lost, although one may
// be duplicated, provided that Accept returns nil only once all items are stored durably, that
// Accepted finishes deleting before it returns, and that an item has the same bytes on every node.
//
// The methods are called concurrently and must return when ctx is done, which is after 2 seconds.
//
// To enable replication, set Options.Items and select the "application" source:
//
//	cfg := node.DefaultConfig()
//	cfg.Signature.Source = "application"
//	n, err := node.Start(ctx, dir, cfg, node.Options{Token: token, Items: myStore})
//
// Then call [Node.PublishSummary] regularly. Nodes pull from a peer as soon as its data signature or
// content hash differs from their own. Without a content hash, a change that leaves the data
// signature the same is found by polling, which takes up to a minute per hop.
type Items = admin.Items

// A dataSource is the data that a node exchanges: the built-in samples or a program's items.
type dataSource interface {
	// request returns the description of local data to send to a peer.
	request(ctx context.Context, p *puller) ([]byte, error)
	// accept stores the peer's response. An error that wraps badItems is the peer's fault.
	accept(ctx context.Context, p *puller, items [][]byte) (batchResult, error)
	// offer returns items for a peer. Unless it fails, call done once with the items that the peer
	// acknowledged, if it did.
	offer(ctx context.Context, to pki.ID, have []byte, room int) (items [][]byte, done func(taken [][]byte, ok bool), err error)
}

// A batchResult is what one response achieved.
type batchResult struct {
	fresh  int  // the number of items that were new or deleted
	more   bool // the peer has more to send in this round
	larger bool // an item may not have fit in the batch
}

// badItems is the reason that a peer's items were rejected.
type badItems struct{ error }

func (e badItems) Unwrap() error { return e.error }

// ownData returns the data that this node exchanges, or nil if it has none.
func (n *Node) ownData(cfg config.Config) dataSource {
	switch {
	case cfg.Signature.Source == config.SourceData:
		return sampleSource{n}
	case n.opt.Items == nil:
		return nil
	}
	return newProgramSource(n.opt.Items)
}

// A programSource exchanges a program's items.
type programSource struct {
	items     Items
	handovers *handovers
}

func newProgramSource(items Items) programSource { return programSource{items, newHandovers()} }

func (s programSource) request(ctx context.Context, p *puller) ([]byte, error) {
	have, err := s.items.Have(ctx, p.id)
	if err == nil && len(have) > transport.MaxHave {
		err = fmt.Errorf("Items.Have returned %d bytes (limit %d)", len(have), transport.MaxHave)
	}
	p.blind = len(have) == 0
	return have, err
}

func (s programSource) accept(ctx context.Context, p *puller, items [][]byte) (r batchResult, err error) {
	if len(items) > 0 {
		err = s.handovers.accept(ctx, items, func() (err error) {
			r.fresh, err = s.items.Accept(ctx, p.id, items)
			return err
		})
	}
	if _, panicked := errors.AsType[*panics.Error](err); err != nil && !panicked && !errors.Is(err, ErrBusy) && ctx.Err() == nil {
		err = badItems{err}
	}
	r.fresh = min(max(0, r.fresh), len(items))
	// A sender that knows nothing about the receiver may fill every small batch with the same items.
	r.larger = r.fresh == 0 && (p.blind || 2*bytesOf(items) < p.link.Batch())
	return r, err
}

func (s programSource) offer(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, func([][]byte, bool), error) {
	h := s.handovers.begin()
	items, err := s.items.Offer(ctx, to, have, room)
	if err != nil {
		s.handovers.end(h)
		return nil, nil, err
	}
	return items, func(taken [][]byte, ok bool) {
		defer s.handovers.end(h)
		if ok {
			s.items.Accepted(to, s.handovers.release(h, taken))
		}
	}, nil
}

// A sampleSource exchanges the samples in the data directory.
type sampleSource struct{ node *Node }

func (s sampleSource) request(_ context.Context, p *puller) ([]byte, error) {
	have, err := s.node.dir.Samples().Request(time.Now(), &p.samples, p.link.Batch())
	return have, orBusy(err)
}

func (s sampleSource) accept(_ context.Context, p *puller, items [][]byte) (batchResult, error) {
	took, err := s.node.dir.Samples().Accept(time.Now(), &p.samples, items)
	if errors.Is(err, store.ErrItems) {
		return batchResult{}, badItems{err}
	}
	if took.Overrode {
		s.node.trade.warn("this node's samples were purged while it was away or unreachable, and are replicating again",
			"hint", "run g2g data clear here to delete them")
	}
	if took.NoRoom {
		s.node.trade.warn("too many nodes have loaded data; ignoring the samples and deletions of further nodes",
			"limit_bytes", store.MaxManifestBytes)
	}
	return batchResult{fresh: took.Fresh, more: took.More, larger: took.Stuck}, orBusy(err)
}

func (s sampleSource) offer(_ context.Context, _ pki.ID, have []byte, room int) ([][]byte, func([][]byte, bool), error) {
	items, err := s.node.dir.Samples().Answer(time.Now(), have, room)
	return items, func([][]byte, bool) {}, err
}
