package node

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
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

// skipRestored reports whether e is a broadcast from before the latest restore, and logs it if so.
// The node may have delivered it after the backup was made.
func (n *Node) skipRestored(e gossip.Notice) bool {
	restored := n.dir.RestoredAt()
	if restored.After(n.started) { // the clock has been set back since
		restored = n.started
	}
	if !isDelivery(e) || restored.IsZero() || e.Number > uint64(max(0, restored.UnixMilli())) {
		return false
	}
	n.log.Warn("skipped a broadcast that was sent before the restore", "broadcast", e.Broadcast, "sender", e.Peer.Short())
	return true
}
