package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/store"
)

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
