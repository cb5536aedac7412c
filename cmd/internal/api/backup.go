package api

import (
	"context"
	"errors"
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
	stream, err := c.RPC.Backup(ctx, &adminpb.BackupRequest{SkipSamples: skipSamples, MaxFormat: 2})
	for err == nil {
		var part *adminpb.BackupResponse
		if part, err = stream.Recv(); err != nil {
			break
		}
		idle.Stop()
		if _, err := w.Write(part.GetData()); err != nil {
			return err
		}
		idle.Reset(backupIdleTimeout)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, io.EOF):
		return nil
	}
	return c.ended(err)
}
