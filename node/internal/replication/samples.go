package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/store"
)

// A LoadBatch is a part of the input of a load.
type LoadBatch struct {
	Samples [][]float32
	Columns []string // the names of the columns, which may only come with or after the first sample
	More    bool     // another batch follows
}

// Loaded is the result of loading samples.
type Loaded struct {
	Added      int        // number of new samples
	Duplicates int        // number of samples that were already present
	Stat       store.Stat // totals after the load
	Removed    int        // number of samples that ReplaceData deleted
	Displaced  int        // number of other nodes' samples that were dropped because the store is full
}

// Load adds the batches of samples that next returns, atomically.
func (r *Replicator) Load(ctx context.Context, opt store.LoadOptions, next func() (LoadBatch, error)) (loaded Loaded, err error) {
	if r.Life.Stopped.Reached() {
		return loaded, core.ErrStopped
	}

	// Storing many samples takes long, and must not continue while the node stops.
	commitCtx, cancel := r.Life.Bind(ctx)
	defer cancel()

	load, err := r.Dir.Samples().Begin(time.Now(), opt)
	if err != nil {
		return loaded, orBusy(err)
	}
	load.FindSpares = r.findSparesForLoad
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
		return loaded, core.ErrStopped
	}
	if load.Displaced > 0 && !opt.DryRun {
		r.Log.Warn("a load displaced samples of other nodes because the store is full, so some may have no replica",
			"samples", load.Displaced, "limit", r.Dir.Samples().Capacity(), "hint", capacityHint)
	}
	return Loaded{
		Added: load.Added, Duplicates: load.Duplicate, Removed: load.Removed, Displaced: load.Displaced, Stat: stat,
	}, err
}

// loadSome adds the next batch to load, and reports whether more follow. A panic in next becomes an error.
func (r *Replicator) loadSome(ctx context.Context, load *store.Load, next func() (LoadBatch, error)) (more bool, err error) {
	defer r.Panics.Catch("load data: next", &err)
	batch, err := next()
	if err == nil {
		err = ctx.Err()
	}
	for i := 0; err == nil && i < len(batch.Samples); i++ {
		err = add(load, batch.Samples[i])
	}
	if err != nil || len(batch.Columns) == 0 {
		return batch.More, err
	}

	if err := load.NameColumns(batch.Columns); err != nil {
		return false, fmt.Errorf("load data: %w: %w", core.ErrInvalid, err)
	}
	return batch.More, nil
}

// add adds a sample to load. It validates the sample first, so that invalid input is not reported as a storage error.
func add(load *store.Load, sample []float32) error {
	if err := signature.CheckSample(sample, load.Dimension()); err != nil {
		return fmt.Errorf("load data: %w: %w", core.ErrInvalid, err)
	}
	return load.Add(sample)
}

// Clear deletes the samples that this node loaded, or else those that it received.
func (r *Replicator) Clear(received bool) (removed int, err error) {
	if r.Life.Stopped.Reached() {
		return 0, core.ErrStopped
	}
	removed, err = r.Dir.Samples().Clear(time.Now(), received)
	return removed, orBusy(err)
}

// Origins lists the nodes that loaded the stored samples.
func (r *Replicator) Origins() ([]store.Origin, error) {
	if r.Life.Stopped.Reached() {
		return nil, core.ErrStopped
	}
	return r.Dir.Samples().Origins(time.Now())
}

// Stat returns the number and size of the stored samples.
func (r *Replicator) Stat() (store.Stat, error) {
	if r.Life.Stopped.Reached() {
		return store.Stat{}, core.ErrStopped
	}
	return r.Dir.Samples().Stat()
}

// SampleState complements [store.Stat] for the admin API.
type SampleState struct {
	Hash           uint64   // 0 if there is none
	Columns        []string // nil if the names are unknown
	SwappedColumns bool     // another origin has one of those names in another position
	OverCapacity   bool     // some samples may have no replica
}

// State returns what describes the stored samples besides their number and size.
func (r *Replicator) State() (SampleState, error) {
	stat, err := r.Dir.Samples().Stat()
	if err != nil {
		return SampleState{}, err
	}
	columns, swapped, err := r.Dir.Samples().Columns()
	return SampleState{Hash: stat.Hash, Columns: columns, SwappedColumns: swapped, OverCapacity: r.unreplicated.Load()}, err
}

// Draw returns up to count distinct samples, chosen at random.
func (r *Replicator) Draw(count int) ([][]float32, error) {
	if r.Life.Stopped.Reached() {
		return nil, core.ErrStopped
	}
	return r.Dir.Samples().Draw(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), count)
}

// orBusy marks the error of a concurrent load as [core.ErrBusy].
func orBusy(err error) error {
	if errors.Is(err, store.ErrLoading) {
		return fmt.Errorf("%w: %w", core.ErrBusy, err)
	}
	return err
}

// Export passes on all stored samples, as [store.Samples.Export] does.
func (r *Replicator) Export(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	if r.Life.Stopped.Reached() {
		return core.ErrStopped
	}

	err := r.Dir.Samples().Export(ctx, begin, send)
	switch {
	case errors.Is(err, store.ErrExporting):
		return fmt.Errorf("%w: %w; try again when one has ended", core.ErrBusy, err)
	case err != nil && r.Life.Stopped.Reached(): // the database was closed during the export
		return core.ErrStopped
	}
	return err
}

// DimensionSpacing is the minimum time between two warnings about peers of another dimension.
const DimensionSpacing = 10 * time.Minute

// dimensionWatch is the event loop's record of peers whose data has another dimension.
type dimensionWatch struct {
	seen   bool      // the previous check found such a peer
	warned bool      // the latest event was a warning
	next   time.Time // earliest time of the next warning
}

// checkDimensions emits a warning if peers hold data of another dimension, and another event once
// none does. It warns only after two consecutive checks, because dimensions differ briefly while a
// replacement of the data spreads.
func (r *Replicator) checkDimensions(now time.Time, machine *gossip.Machine) {
	watch := &r.dimensions
	own, peers := machine.OtherDimensions()
	switch {
	case len(peers) == 0 && watch.warned:
		watch.warned = false
		r.Events.Emit(gossip.Event{Kind: gossip.KindDimension, Severity: gossip.Info,
			Detail: "no alive peer has data of another dimension"})
	case len(peers) > 0 && watch.seen && !watch.warned && !now.Before(watch.next):
		watch.warned, watch.next = true, now.Add(DimensionSpacing)
		peer := peers[0]
		detail := fmt.Sprintf("the peer's data has dimension %d but this node's has %d, so the two are incompatible",
			peer.Summary.Dimension, own)
		if len(peers) > 1 {
			detail += fmt.Sprintf(" (%d peers differ; g2g doctor lists them)", len(peers))
		}
		r.Events.Emit(gossip.Event{Kind: gossip.KindDimension, Severity: gossip.Warning, Peer: peer.ID, Name: peer.Name,
			Detail: detail})
	}
	watch.seen = len(peers) > 0
}
