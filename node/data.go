package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/store"
)

// ErrNoRoom is returned when an operation needs to write to disk, but the data directory is full or
// read-only. It is also returned if a database cannot grow because the process has reached its
// virtual memory limit.
var ErrNoRoom = store.ErrNoRoom

// Items is the interface that an application implements to replicate its own data. An item is an
// opaque byte string. The node decides when to transfer items, with which peer, and how many bytes
// to allow. The application decides which items to send.
//
// A node pulls items from a peer by calling the four methods in order. They are called concurrently and
// must return when ctx is done, which is after 2 seconds.
//
// To move items rather than copy them, delete them in Accepted. No item is lost, although one may
// be duplicated, provided that Accept returns nil only once all items are stored durably, that
// Accepted finishes deleting before it returns, and that an item has the same bytes on every node.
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
type Items interface {
	// Have runs on the receiver. It returns a description of the data that the receiver already
	// has, so that the sender can skip that data. The application defines the format. The result
	// may be empty and must not exceed 4 KiB.
	Have(ctx context.Context, from ID) ([]byte, error)

	// Offer runs on the sender with the result of Have, and returns the items to send. The node
	// sends the leading items that fit in room, counting 4 extra bytes for each but the first.
	// Room is between 2 and 56 KiB and depends on the speed of the link. It grows if little or
	// nothing fits. An item over 56 KiB is skipped with a warning. Do not modify the items afterward.
	Offer(ctx context.Context, to ID, have []byte, room int) ([][]byte, error)

	// Accept runs on the receiver. It stores the items and returns how many were new. If it returns
	// an error, the whole batch is rejected and the node stops requesting data from that peer for
	// an hour. Return ErrBusy to decline a batch without this penalty.
	Accept(ctx context.Context, from ID, items [][]byte) (fresh int, err error)

	// Accepted runs on the sender once the receiver has accepted the items. It can be a no-op. It is
	// not called if the acknowledgment is lost, and it omits items that came back to this node in
	// the meantime.
	Accepted(to ID, items [][]byte)
}

// Loaded is the result of [Node.LoadData] or [Node.ReplaceData].
type Loaded struct {
	Added      int      // number of new samples
	Duplicates int      // number of samples that were already present
	Stat       DataStat // totals after the load
	Removed    int      // number of samples that ReplaceData deleted
	Displaced  int      // number of other nodes' samples that were dropped because the store is full
}

// DataStat describes the samples that a node stores.
type DataStat struct {
	Count     int   // total number of samples
	Dimension int   // number of values per sample
	Bytes     int64 // total size of the values
	Received  int   // how many of the samples came from peers
}

// LoadData adds samples to the node's data. The samples then replicate to other members. They do
// not replicate if data.rate is 0, if the node is in client mode, or if signature.source is
// "application".
//
// LoadData calls next repeatedly to get batches of samples. It stops after loading the batch for
// which next returns more == false. The load is atomic: nothing changes if next returns an error,
// if next panics, or if a sample is invalid. That includes a sample of another dimension than those
// stored. The load also fails if it fits only in place of other nodes' samples that may have no other copy.
func (n *Node) LoadData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error) {
	return n.load(ctx, store.LoadOptions{}, next)
}

// ReplaceData is like [Node.LoadData] but also deletes old samples. A sample is deleted if it was
// loaded on this node earlier and is not part of the new data.
func (n *Node) ReplaceData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error) {
	return n.load(ctx, store.LoadOptions{Replace: true}, next)
}

func (n *Node) load(ctx context.Context, opt store.LoadOptions, next func() ([][]float32, bool, error)) (Loaded, error) {
	l, err := n.instance().Replicator.Load(ctx, opt, func() (replication.LoadBatch, error) {
		samples, more, err := next()
		return replication.LoadBatch{Samples: samples, More: more}, err
	})
	stat := DataStat{Count: l.Stat.Count, Dimension: l.Stat.Dimension, Bytes: l.Stat.Bytes, Received: l.Stat.Received}
	return Loaded{Added: l.Added, Duplicates: l.Duplicates, Stat: stat, Removed: l.Removed, Displaced: l.Displaced}, err
}

// DrawData returns up to count distinct samples, chosen at random from the node's data. If the network
// holds more samples than data.capacity, they represent all origins equally, unless count exceeds
// the node's share. A count of at least the number of stored samples returns all of them.
func (n *Node) DrawData(_ context.Context, count int) ([][]float32, error) {
	return n.instance().Replicator.Draw(count)
}
