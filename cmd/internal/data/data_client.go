package data

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// chunkBytes is the size of one message of a load, well below the node's limit.
const chunkBytes = 1 << 20

// statTimeout is long because the node answers only after a large deletion has finished.
const statTimeout = 2 * time.Minute

// exportIdleTimeout limits the wait for the next message of an export. It is long because the first one waits for a
// commit in progress.
const exportIdleTimeout = 5 * time.Minute

// nodeData is the sampleStore of a running node.
type nodeData struct{ *api.Client }

func (c nodeData) Stat(ctx context.Context) (dataView, error) {
	stat, err := c.stat(ctx)
	return dataOf(stat), err
}

func (c nodeData) stat(ctx context.Context) (*adminpb.DataStatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statTimeout)
	defer cancel()
	return c.RPC.DataStat(ctx, &adminpb.DataStatRequest{})
}

func dataOf(s *adminpb.DataStatResponse) dataView {
	return dataView{
		Count: int(s.GetCount()), Dimension: int(s.GetDimension()), Bytes: s.GetBytes(), Received: int(s.GetReceived()),
		Hash: s.GetHash(), OverCapacity: s.GetOverCapacity(), columns: s.GetColumns(), swappedColumns: s.GetSwappedColumns(),
	}
}

func (c nodeData) Draw(ctx context.Context, n int) ([][]float32, error) {
	stream, err := c.RPC.DrawData(ctx, &adminpb.DrawDataRequest{Count: uint32(n)}) //nolint:gosec // at most maxDrawn
	if err != nil {
		return nil, err
	}
	var samples [][]float32
	for {
		sample, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return samples, nil
		}
		if err != nil {
			return nil, err
		}
		samples = append(samples, sample.GetValues())
	}
}

// Export receives an export. It fails if the node sends nothing for exportIdleTimeout.
func (c nodeData) Export(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(exportIdleTimeout, func() { cancel(api.TimeoutError(c.Dir)) })
	defer idle.Stop()

	stream, err := c.RPC.ExportData(ctx, &adminpb.ExportDataRequest{})
	if err != nil {
		return c.exportError(ctx, err)
	}
	first, err := stream.Recv()
	if err != nil {
		return c.exportError(ctx, err)
	}
	if err := begin(int(first.GetCount()), int(first.GetDimension()), first.GetColumns()); err != nil {
		return err
	}

	for {
		idle.Reset(exportIdleTimeout)
		batch, err := stream.Recv()
		idle.Stop() // the time that send takes does not count against the node
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return c.exportError(ctx, err)
		}
		if err := send(cli.Map(batch.GetSamples(), (*adminpb.Sample).GetValues)); err != nil {
			return err
		}
	}
}

// exportError explains why the stream of an export has ended early.
func (c nodeData) exportError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return c.IfStopped(err, "the node may be restarting, so try again")
}

func (c nodeData) Clear(ctx context.Context, received bool) (int, error) {
	reply, err := c.RPC.ClearData(ctx, &adminpb.ClearDataRequest{Received: received})
	return int(reply.GetRemoved()), err
}

// Begin opens the stream for a load, or for a preview if opt.DryRun is set.
func (c nodeData) Begin(ctx context.Context, opt store.LoadOptions) (dataLoad, error) {
	open := c.RPC.LoadData
	if opt.DryRun {
		open = c.RPC.PreviewData
	}
	ctx, cancel := context.WithCancel(ctx)
	stream, err := open(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	return &nodeLoad{node: c.Client, stream: stream, cancel: cancel, replace: opt.Replace}, nil
}

// nodeLoad streams samples to the node in chunks.
type nodeLoad struct {
	node    *api.Client
	stream  adminpb.Admin_LoadDataClient
	cancel  context.CancelFunc
	replace bool
	chunk   []*adminpb.Sample
	bytes   int
}

// Add buffers a sample, and sends the buffer once it holds chunkBytes.
func (l *nodeLoad) Add(sample []float32) error {
	l.chunk = append(l.chunk, &adminpb.Sample{Values: sample})
	l.bytes += 8 + 4*len(sample) // an allowance for framing, and four bytes per value
	if l.bytes < chunkBytes {
		return nil
	}
	return l.send(&adminpb.LoadDataRequest{})
}

// send adds the buffered samples to a request, and sends it. If the node has ended the stream, send returns its reason.
func (l *nodeLoad) send(request *adminpb.LoadDataRequest) error {
	request.Samples = l.chunk
	request.Replace = l.replace
	err := l.stream.Send(request)
	l.chunk, l.bytes = nil, 0
	if errors.Is(err, io.EOF) {
		_, err = l.stream.CloseAndRecv()
	}
	return l.node.IfStopped(err, "nothing was loaded; the node may be restarting, so try again")
}

// Commit sends the remaining samples, asks the node to commit, and returns its result.
func (l *nodeLoad) Commit(columns []string) (loadedView, error) {
	defer l.cancel()
	if err := l.send(&adminpb.LoadDataRequest{Commit: true, Columns: columns}); err != nil {
		return loadedView{}, err
	}
	reply, err := l.stream.CloseAndRecv()
	if err != nil {
		return loadedView{}, err
	}
	stat := dataOf(reply.GetStat())
	return loadedView{
		Added: int(reply.GetAdded()), Duplicates: int(reply.GetDuplicates()), Removed: int(reply.GetRemoved()),
		Count: stat.Count, Dimension: stat.Dimension, Bytes: stat.Bytes, displaces: stat.OverCapacity,
	}, nil
}

// Abort ends the stream without a commit, so the node discards what it received.
func (l *nodeLoad) Abort() error {
	l.cancel()
	return nil
}
