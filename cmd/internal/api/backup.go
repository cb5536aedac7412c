package api

import (
	"context"
	"io"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// backupIdleTimeout limits the wait for the next part of a backup. It is long because the node
// verifies all of its samples before it sends the first part.
const backupIdleTimeout = 5 * time.Minute

// Backup writes an archive of the node's data directory to w.
func (c *Client) Backup(ctx context.Context, w io.Writer, skipSamples bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(backupIdleTimeout, func() { cancel(TimeoutError(c.Dir)) })
	defer idle.Stop()
	err := each(ctx, c.RPC.Backup, &adminpb.BackupRequest{SkipSamples: skipSamples, MaxFormat: 2}, func(part *adminpb.BackupResponse) error {
		idle.Stop() // the time that w takes does not count against the node
		defer idle.Reset(backupIdleTimeout)
		_, err := w.Write(part.GetData())
		return err
	})
	if err == nil || ctx.Err() != nil {
		return context.Cause(ctx) // nil unless the backup timed out or was canceled
	}
	return c.IfStopped(err, "the backup is incomplete; the node may be restarting, so try again")
}
