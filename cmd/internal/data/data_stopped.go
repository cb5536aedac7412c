package data

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
)

// withStoppedData calls use with the samples in the data directory of a stopped node. If dir holds
// no node, it returns noNode and does not change dir.
func withStoppedData(a *cli.App, dir string, noNode error, use func(sampleStore) error) error {
	if _, err := os.Lstat(filepath.Join(dir, store.StateFile)); errors.Is(err, fs.ErrNotExist) {
		return noNode
	}
	d, err := store.Open(dir)
	if err != nil {
		return local.BusyHint(err)
	}
	d.Samples().SetCapacity(stoppedCapacity(a, dir, d.Samples()))
	return errors.Join(use(stoppedData{d.Samples()}), d.Close())
}

// stoppedCapacity returns data.capacity for a stopped node. The node's own environment or program may set a value that
// this command does not see, and assuming a lower one would make a load fail. Unless a value is configured
// here, the capacity is therefore at least the one that the node last had.
func stoppedCapacity(a *cli.App, dir string, samples *store.Samples) int {
	loaded, err := config.Load(dir, a.Getenv, nil)
	isSet := func(e config.Entry) bool { return e.Key == "data.capacity" && e.Origin != "default" }
	if err == nil && slices.ContainsFunc(loaded.Entries(), isSet) {
		return loaded.Config.Data.Capacity
	}

	saved, _ := samples.SavedCapacity() // the command reports unreadable samples itself
	capacity := max(saved, store.MaxSamples)
	if err != nil {
		a.Warn("assuming a data.capacity of %d, because the configuration is invalid; run g2g config check", capacity)
	}
	return capacity
}

// stoppedData is the sampleStore in the data directory of a stopped node.
type stoppedData struct{ samples *store.Samples }

func (s stoppedData) Stat(context.Context) (dataView, error) {
	stat, err := s.samples.Stat()
	if err != nil {
		return dataView{}, err
	}
	columns, swapped, err := s.samples.Columns()
	return dataView{
		Count: stat.Count, Dimension: stat.Dimension, Bytes: stat.Bytes, Received: stat.Received, Hash: hashText(stat.Hash),
		columns: columns, swappedColumns: swapped,
	}, err
}

// hashText formats a hash as a running node does. It returns "" for 0, which means that there is none.
func hashText(hash uint64) string {
	if hash == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", hash)
}

func (s stoppedData) Draw(_ context.Context, n int) ([][]float32, error) {
	return s.samples.Draw(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), n)
}

func (s stoppedData) Export(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	return s.samples.Export(ctx, begin, send)
}

func (s stoppedData) Clear(_ context.Context, received bool) (int, error) {
	return s.samples.Clear(time.Now(), received)
}

func (s stoppedData) Begin(ctx context.Context, opt store.LoadOptions) (dataLoad, error) {
	load, err := s.samples.Begin(time.Now(), opt)
	if err != nil {
		return nil, err
	}
	return stoppedLoad{load, func() (store.Stat, error) { return load.CommitContext(ctx) }}, nil
}

// stoppedLoad is the dataLoad of a stoppedData.
type stoppedLoad struct {
	*store.Load
	commit func() (store.Stat, error) // ends early if the command is interrupted
}

func (l stoppedLoad) Commit(columns []string) (loadedView, error) {
	if columns != nil {
		if err := l.NameColumns(columns); err != nil {
			return loadedView{}, errors.Join(err, l.Abort())
		}
	}
	stat, err := l.commit()
	return loadedView{
		Added: l.Added, Duplicates: l.Duplicate, Removed: l.Removed, Count: stat.Count, Dimension: stat.Dimension, Bytes: stat.Bytes,
	}, err
}
