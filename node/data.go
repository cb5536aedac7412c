package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/admin"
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
	return n.load(ctx, (*store.Samples).Begin, next)
}

// ReplaceData is like [Node.LoadData] but also deletes old samples. A sample is deleted if it was
// loaded on this node earlier and is not part of the new data.
func (n *Node) ReplaceData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (admin.Loaded, error) {
	return n.load(ctx, func(s *store.Samples) (*store.Load, error) { return s.Replace(time.Now()) }, next)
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

// orBusy tells callers of the API that a load is under way.
func orBusy(err error) error {
	if errors.Is(err, store.ErrLoading) {
		return fmt.Errorf("%w: %w", admin.ErrBusy, err)
	}
	return err
}

func (n *Node) load(
	ctx context.Context, begin func(*store.Samples) (*store.Load, error), next func() (samples [][]float32, more bool, err error),
) (loaded admin.Loaded, err error) {
	if n.life.over() {
		return loaded, ErrStopped
	}
	load, err := begin(n.dir.Samples())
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
