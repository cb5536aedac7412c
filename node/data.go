package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/store"
)

// ErrNoRoom is returned when an operation needs to write to disk, but the data directory is full or
// read-only. It is also returned if a database cannot grow because the process has reached its
// virtual memory limit.
var ErrNoRoom = store.ErrNoRoom

// Items is the interface that an application implements to replicate its own data. An item is an
// opaque byte string. The node decides when to transfer items, with which peer, and how many bytes
// to allow. The application decides which items to send. Items is an alias for [report.Items] and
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
type Items = report.Items

// LoadData adds samples to the node's data. The samples then replicate to other members. They do
// not replicate if data.rate is 0, if the node is in client mode, or if signature.source is
// "application".
//
// LoadData calls next repeatedly to get batches of samples. It stops after loading the batch for
// which next returns more == false. The load is atomic: nothing changes if next returns an error,
// if next panics, or if a sample is invalid. That includes a sample of another dimension than those
// stored. The load also fails if it fits only in place of other nodes' samples that may have no other copy.
func (n *Node) LoadData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error) {
	return n.replicator.Load(ctx, store.LoadOptions{}, asBatches(next))
}

// ReplaceData is like [Node.LoadData] but also deletes old samples. A sample is deleted if it was
// loaded on this node earlier and is not part of the new data.
func (n *Node) ReplaceData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error) {
	return n.replicator.Load(ctx, store.LoadOptions{Replace: true}, asBatches(next))
}

func asBatches(next func() (samples [][]float32, more bool, err error)) func() (report.Batch, error) {
	return func() (report.Batch, error) {
		samples, more, err := next()
		return report.Batch{Samples: samples, More: more}, err
	}
}

// ClearData deletes samples and returns how many it deleted. If received is false, it deletes the
// samples that were loaded on this node, and the deletion replicates to peers. If received is true,
// it deletes the local copies of samples received from peers. The node fetches those samples again
// if peers still offer them.
func (n *Node) ClearData(_ context.Context, received bool) (removed int, err error) {
	return n.replicator.Clear(received)
}

// DataOrigins lists the nodes that loaded the stored samples, those with the most samples first.
func (n *Node) DataOrigins(context.Context) ([]DataOrigin, error) { return n.replicator.Origins() }

// PurgeData deletes the samples that an evicted or expired node loaded. It returns how many it
// deleted here; the deletion then replicates to all members. This node must have the authority to
// evict the origin.
//
// The zero ID selects the samples on this node whose origin is unknown. Only a root may purge those.
//
// PurgeData fails with [ErrInvalid] if the origin is still a member, or if this node does not
// replicate samples. It fails with [ErrRefused] if this node lacks the authority, or is no longer a
// member.
func (n *Node) PurgeData(ctx context.Context, origin ID) (removed int, err error) {
	return n.replicator.Purge(ctx, origin, nil)
}

// DataStat returns the number and size of the samples that the node stores.
func (n *Node) DataStat(context.Context) (DataStat, error) { return n.replicator.Stat() }

// DrawData returns up to count distinct samples, chosen at random from the node's data. If the network
// holds more samples than data.capacity, they represent all origins equally, unless count exceeds
// the node's share. A count of at least DataStat.Count returns every stored sample.
func (n *Node) DrawData(_ context.Context, count int) ([][]float32, error) {
	return n.replicator.Draw(count)
}
