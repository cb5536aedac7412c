package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/store"
)

// LoadData adds samples to the node's data. The samples then replicate to other members. They do
// not replicate if data.rate is 0, if the node is in client mode, or if signature.source is
// "application".
//
// LoadData calls next repeatedly to get batches of samples. It stops after loading the batch for
// which next returns more == false. The load is atomic: nothing changes if next returns an error,
// if next panics, or if a sample is invalid.
func (n *Node) LoadData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (admin.Loaded, error) {
	return n.load(ctx, store.LoadOptions{}, next)
}

// ReplaceData is like [Node.LoadData] but also deletes old samples. A sample is deleted if it was
// loaded on this node earlier and is not part of the new data.
func (n *Node) ReplaceData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (admin.Loaded, error) {
	return n.load(ctx, store.LoadOptions{Replace: true}, next)
}

// PreviewData returns what LoadData, or with replace ReplaceData, would do, and changes nothing.
func (n doors) PreviewData(ctx context.Context, replace bool, next func() ([][]float32, bool, error)) (admin.Loaded, error) {
	return n.load(ctx, store.LoadOptions{Replace: replace, DryRun: true}, next)
}

// ClearData deletes samples and returns how many it deleted. If received is false, it deletes the
// samples that were loaded on this node, and the deletion replicates to peers. If received is true,
// it deletes the local copies of samples received from peers. The node fetches those samples again
// if peers still offer them.
func (n *Node) ClearData(_ context.Context, received bool) (removed int, err error) {
	if n.life.over() {
		return 0, ErrStopped
	}
	removed, err = n.dir.Samples().Clear(time.Now(), received)
	return removed, orBusy(err)
}

// DataOrigins lists the nodes that loaded the stored samples, those with the most samples first.
func (n *Node) DataOrigins(context.Context) ([]DataOrigin, error) {
	if n.life.over() {
		return nil, ErrStopped
	}
	stored, err := n.dir.Samples().Origins(time.Now())
	origins := make([]DataOrigin, len(stored))
	for i, o := range stored {
		origins[i] = DataOrigin(o)
	}
	return origins, err
}

// PurgeData deletes the samples that a retired or evicted node loaded. It returns how many it
// deleted here; the deletion then replicates to all members. If the origin was not evicted and
// starts again, its samples replicate again.
//
// The zero ID selects the samples on this node whose origin is unknown.
//
// PurgeData fails with [ErrInvalid] if the origin is this node or a peer that is running, or if this
// node does not replicate samples. It fails with [ErrRefused] if this node is no longer a member.
func (n *Node) PurgeData(ctx context.Context, origin ID) (removed int, err error) {
	m, err := n.membership()
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	s, err := n.snapshot(ctx)
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	if s.Evicted != "" {
		return 0, fmt.Errorf("purge data: %w", notMember(s.Evicted))
	}
	running := slices.ContainsFunc(s.Peers, func(p gossip.Peer) bool { return p.ID == origin && !p.State.Fallen() })
	_, replicates := n.trade.now().(sampleSource)
	switch {
	case origin == n.ID() || running:
		return 0, fmt.Errorf("purge data: %w: %s is running; clear its data there, or evict it first", ErrInvalid, origin.Short())
	case !replicates || m.gossipAt == "":
		return 0, fmt.Errorf("purge data: %w: this node does not replicate samples, so no peer would learn of the purge; "+
			`use a server-mode node with signature.source = "data" and a data.rate above 0`, ErrInvalid)
	}
	removed, err = n.dir.Samples().Purge(time.Now(), origin)
	return removed, orBusy(err)
}

// orBusy tells callers of the API that a load is under way.
func orBusy(err error) error {
	if errors.Is(err, store.ErrLoading) {
		return fmt.Errorf("%w: %w", admin.ErrBusy, err)
	}
	return err
}

func (n *Node) load(
	ctx context.Context, opt store.LoadOptions, next func() (samples [][]float32, more bool, err error),
) (loaded admin.Loaded, err error) {
	if n.life.over() {
		return loaded, ErrStopped
	}
	load, err := n.dir.Samples().Begin(time.Now(), opt)
	if err != nil {
		return loaded, orBusy(err)
	}
	whole := false
	defer func() { // also where next ends the goroutine
		if whole {
			return
		}
		if fault := load.Abort(); fault != nil {
			n.log.Error("failed to roll back data load", "error", fault)
		}
	}()
	for more := true; more; {
		if more, err = n.loadSome(ctx, load, next); err != nil {
			return loaded, err
		}
	}
	whole = true // Commit ends the load, whatever comes of it
	stat, err := load.Commit()
	return admin.Loaded{Added: load.Added, Duplicates: load.Duplicate, Removed: load.Removed, Stat: statOf(stat)}, err
}

// loadSome takes what next gives once.
func (n *Node) loadSome(ctx context.Context, load *store.Load, next func() ([][]float32, bool, error)) (more bool, err error) {
	defer n.panics.Catch("load data: next", &err)
	samples, more, err := next()
	if err == nil {
		err = ctx.Err()
	}
	for i := 0; err == nil && i < len(samples); i++ {
		err = add(load, samples[i])
	}
	return more, err
}

// add tells the caller's faults from the folder's.
func add(load *store.Load, sample []float32) error {
	if err := signature.CheckSample(sample, load.Dimension()); err != nil {
		return fmt.Errorf("load data: %w: %w", admin.ErrInvalid, err)
	}
	return load.Add(sample)
}

// DataStat returns the number and size of the samples that the node stores.
func (n *Node) DataStat(context.Context) (admin.DataStat, error) {
	if n.life.over() {
		return admin.DataStat{}, ErrStopped
	}
	stat, err := n.dir.Samples().Stat()
	return statOf(stat), err
}

// DataSettings returns signature.source and data.rate.
func (n doors) DataSettings() (source string, bytesPerSecond uint64) {
	cfg := n.cfg.Load()
	return cfg.Signature.Source, uint64(max(0, cfg.Data.Rate))
}

func statOf(s store.Stat) admin.DataStat {
	return admin.DataStat{Count: s.Count, Dimension: s.Dimension, Bytes: s.Bytes, Received: s.Received}
}

// DrawData returns up to count distinct samples, chosen at random from the node's data.
func (n *Node) DrawData(_ context.Context, count int) ([][]float32, error) {
	if n.life.over() {
		return nil, ErrStopped
	}
	return n.dir.Samples().Draw(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), count)
}
