package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// maxEvictorLead is how far a purge may be postdated, so that it follows an eviction whose signer's clock is ahead
// of this node's. Peers ignore a purge that is dated a day ahead.
const maxEvictorLead = 12 * time.Hour

// Load adds the batches of samples that next returns, atomically.
func (r *Replicator) Load(
	ctx context.Context, opt store.LoadOptions, next func() (samples [][]float32, more bool, err error),
) (loaded report.Loaded, err error) {
	if r.Life.Stopped.Reached() {
		return loaded, nodeerr.ErrStopped
	}

	// Storing many samples takes long, and must not continue while the node stops.
	commitCtx, cancel := r.Life.Bind(ctx)
	defer cancel()

	load, err := r.Dir.Samples().Begin(time.Now(), opt)
	if err != nil {
		return loaded, orBusy(err)
	}
	defer func() { // next may call runtime.Goexit, and Abort does nothing after Commit
		if err := load.Abort(); err != nil {
			r.Log.Error("failed to roll back data load", "error", err)
		}
	}()

	for more := true; more; {
		if more, err = r.loadSome(ctx, load, next); err != nil {
			return loaded, err
		}
	}

	stat, err := load.CommitContext(commitCtx)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return loaded, nodeerr.ErrStopped
	}
	if load.Displaced > 0 && !opt.DryRun {
		r.Log.Warn("a load displaced samples of other nodes because the store is full, so some may have no replica",
			"samples", load.Displaced, "limit", r.Dir.Samples().Capacity(), "hint", capacityHint)
	}
	return report.Loaded{
		Added: load.Added, Duplicates: load.Duplicate, Removed: load.Removed, Displaced: load.Displaced, Stat: statOf(stat),
	}, err
}

// loadSome adds the next batch to load, and reports whether more follow. A panic in next becomes an error.
func (r *Replicator) loadSome(ctx context.Context, load *store.Load, next func() ([][]float32, bool, error)) (more bool, err error) {
	defer r.Panics.Catch("load data: next", &err)
	samples, more, err := next()
	if err == nil {
		err = ctx.Err()
	}
	for i := 0; err == nil && i < len(samples); i++ {
		err = add(load, samples[i])
	}
	return more, err
}

// add adds a sample to load. It validates the sample first, so that invalid input is not reported as a storage error.
func add(load *store.Load, sample []float32) error {
	if err := signature.CheckSample(sample, load.Dimension()); err != nil {
		return fmt.Errorf("load data: %w: %w", nodeerr.ErrInvalid, err)
	}
	return load.Add(sample)
}

// Clear deletes the samples that this node loaded, or else those that it received.
func (r *Replicator) Clear(received bool) (removed int, err error) {
	if r.Life.Stopped.Reached() {
		return 0, nodeerr.ErrStopped
	}
	removed, err = r.Dir.Samples().Clear(time.Now(), received)
	return removed, orBusy(err)
}

// Purge deletes the samples of an origin that is not running, here and on all members.
func (r *Replicator) Purge(ctx context.Context, origin pki.ID) (removed int, err error) {
	m, err := r.Self.Require()
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	s, err := r.Self.Snapshot(ctx)
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	if s.Evicted != "" {
		return 0, fmt.Errorf("purge data: %w", nodeerr.NotMember(s.Evicted))
	}

	running := slices.ContainsFunc(s.Peers, func(p gossip.Peer) bool { return p.ID == origin && !p.State.Fallen() })
	_, replicates := r.currentSource().(sampleSource)
	switch {
	case origin == r.Self.ID() || running:
		return 0, fmt.Errorf("purge data: %w: %s is running; clear its data there, or evict it first", nodeerr.ErrInvalid, origin.Short())
	case !replicates || !m.Listening():
		return 0, fmt.Errorf("purge data: %w: this node does not replicate samples, so no peer would learn of the purge; "+
			`use a server-mode node with signature.source = "data" and a data.rate above 0`, nodeerr.ErrInvalid)
	}

	evictedAt, err := r.EvictedAt(ctx, origin)
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	now := time.Now()
	if evictedAt.After(now) && evictedAt.Sub(now) < maxEvictorLead {
		now = evictedAt // a purge stands only if it is dated after the eviction
	}

	removed, err = r.Dir.Samples().Purge(now, origin)
	return removed, orBusy(err)
}

// Origins lists the nodes that loaded the stored samples.
func (r *Replicator) Origins() ([]report.DataOrigin, error) {
	if r.Life.Stopped.Reached() {
		return nil, nodeerr.ErrStopped
	}
	stored, err := r.Dir.Samples().Origins(time.Now())
	origins := make([]report.DataOrigin, len(stored))
	for i, o := range stored {
		origins[i] = report.DataOrigin(o)
	}
	return origins, err
}

// Stat returns the number and size of the stored samples.
func (r *Replicator) Stat() (report.DataStat, error) {
	if r.Life.Stopped.Reached() {
		return report.DataStat{}, nodeerr.ErrStopped
	}
	stat, err := r.Dir.Samples().Stat()
	return statOf(stat), err
}

// State returns the hash of the stored samples, and whether the network holds more than fit on a node.
func (r *Replicator) State() (hash uint64, overCapacity bool, err error) {
	stat, err := r.Dir.Samples().Stat()
	return stat.Hash, r.overCapacity.Load(), err
}

func statOf(s store.Stat) report.DataStat {
	return report.DataStat{Count: s.Count, Dimension: s.Dimension, Bytes: s.Bytes, Received: s.Received}
}

// Draw returns up to count distinct samples, chosen at random.
func (r *Replicator) Draw(count int) ([][]float32, error) {
	if r.Life.Stopped.Reached() {
		return nil, nodeerr.ErrStopped
	}
	return r.Dir.Samples().Draw(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), count)
}

// orBusy marks the error of a concurrent load as [nodeerr.ErrBusy].
func orBusy(err error) error {
	if errors.Is(err, store.ErrLoading) {
		return fmt.Errorf("%w: %w", nodeerr.ErrBusy, err)
	}
	return err
}
