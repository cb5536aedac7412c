package node

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/g2g-net/g2g/node/store"
)

// Backup writes an archive of the data directory to w. It does not involve the event loop.
func (n doors) Backup(ctx context.Context, w io.Writer, skipSamples bool) error {
	err := n.dir.Backup(ctx, w, time.Now(), store.BackupOptions{SkipSamples: skipSamples})
	switch {
	case err != nil && n.life.over():
		return ErrStopped
	case errors.Is(err, store.ErrNoNetwork):
		return ErrNoNetwork
	}
	return err
}
