package admin

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxDrawn limits the samples in one DrawData request.
const maxDrawn = 1000

// ShowSignature returns a node's full data signature.
func (s *service) ShowSignature(ctx context.Context, pb *adminpb.ShowSignatureRequest) (*adminpb.ShowSignatureResponse, error) {
	var id pki.ID
	if pb.GetPeer() != "" {
		var err error
		if id, err = pki.ParseID(pb.GetPeer()); err != nil {
			return nil, invalidf("show signature: %v", err)
		}
	}
	sig, err := s.node.Heartbeat.Show(ctx, id)
	if err != nil {
		return nil, err
	}
	resp := &adminpb.ShowSignatureResponse{
		Id: sig.ID.String(), Name: sig.Name, Sequence: sig.Sequence, AgeMs: millis(sig.Age), Count: sig.Count, Dimension: count(sig.Dimension),
		Mean: sig.Mean, Histogram: sig.Histogram, Short: sig.IsShort(), Published: sig.Published,
	}
	if sig.Comparable {
		resp.Distance = &sig.Divergence
	}
	return resp, nil
}

// PublishSignature publishes an application's data signature and echoes its content hash.
func (s *service) PublishSignature(ctx context.Context, pb *adminpb.PublishSignatureRequest) (*adminpb.PublishSignatureResponse, error) {
	sequence, err := s.node.Heartbeat.Publish(ctx, pb.GetMean(), pb.GetHistogram(), pb.GetCount(), pb.GetHash())
	if err != nil {
		return nil, err
	}
	return &adminpb.PublishSignatureResponse{Sequence: sequence, Hash: pb.GetHash()}, nil
}

// errNoCommit reports a load whose stream ended without a commit.
var errNoCommit = errors.New("load data: the stream ended without a commit, so nothing was loaded")

// loadStreamError returns errNoCommit if a load's stream has ended, and any other error unchanged.
func loadStreamError(err error) error {
	if errors.Is(err, io.EOF) {
		return invalid{errNoCommit}
	}
	return err
}

type loadStream = grpc.ClientStreamingServer[adminpb.LoadDataRequest, adminpb.LoadDataResponse]

// LoadData loads a stream of samples.
func (s *service) LoadData(stream loadStream) error {
	return s.receiveSamples(stream, store.LoadOptions{})
}

// PreviewData reports what LoadData would do.
func (s *service) PreviewData(stream loadStream) error {
	return s.receiveSamples(stream, store.LoadOptions{DryRun: true})
}

// receiveSamples loads the batches of a stream, up to the one that commits, and sends the result to
// the client. The first message says whether the samples replace the stored ones.
func (s *service) receiveSamples(stream loadStream, opt store.LoadOptions) error {
	first, err := stream.Recv()
	if err != nil {
		return loadStreamError(err)
	}
	opt.Replace = first.GetReplace()

	loaded, err := s.node.Replicator.Load(stream.Context(), opt, func() (batch replication.LoadBatch, err error) {
		// The first message has been received already, and is also the first batch.
		pb := first
		first = nil
		if pb == nil {
			if pb, err = stream.Recv(); err != nil {
				return batch, loadStreamError(err)
			}
		}
		return replication.LoadBatch{
			Samples: lists.Map(pb.GetSamples(), (*adminpb.Sample).GetValues), Columns: pb.GetColumns(), More: !pb.GetCommit(),
		}, nil
	})
	if wasCut(stream.Context(), err) {
		return fmt.Errorf("%w; nothing was loaded", base.ErrCut)
	}
	if err != nil {
		return err
	}

	stat := statOf(loaded.Stat)
	stat.OverCapacity = loaded.Displaced > 0
	return stream.SendAndClose(&adminpb.LoadDataResponse{
		Added: count(loaded.Added), Duplicates: count(loaded.Duplicates), Removed: count(loaded.Removed), Stat: stat,
	})
}

// ClearData removes samples.
func (s *service) ClearData(_ context.Context, req *adminpb.ClearDataRequest) (*adminpb.ClearDataResponse, error) {
	removed, err := s.node.Replicator.Clear(req.GetReceived())
	if err != nil {
		return nil, err
	}
	return &adminpb.ClearDataResponse{Removed: count(removed)}, nil
}

// PurgeData deletes the samples of a former member, or those whose origin is unknown.
func (s *service) PurgeData(ctx context.Context, req *adminpb.PurgeDataRequest) (*adminpb.PurgeDataResponse, error) {
	var origin pki.ID // zero for an unknown origin
	if req.GetUnknown() != (req.GetOrigin() == "") {
		return nil, invalidf("purge data: set either origin or unknown")
	}
	if !req.GetUnknown() {
		var err error
		if origin, err = pki.ParseID(req.GetOrigin()); err != nil {
			return nil, invalidf("purge data: %v", err)
		}
	}
	removed, err := s.node.Replicator.Purge(ctx, origin, req.GetFounderSignature())
	if err != nil {
		return nil, err
	}
	return &adminpb.PurgeDataResponse{Removed: count(removed)}, nil
}

// DataOrigins streams the nodes that loaded the stored samples.
func (s *service) DataOrigins(_ *adminpb.DataOriginsRequest, stream grpc.ServerStreamingServer[adminpb.DataOrigin]) error {
	origins, err := s.node.Replicator.Origins()
	for i := 0; err == nil && i < len(origins); i++ {
		pb := &adminpb.DataOrigin{Count: count(origins[i].Count)}
		pb.Id = textOf(origins[i].ID)
		err = stream.Send(pb)
	}
	return err
}

// DataStat reports how much data the node stores.
func (s *service) DataStat(context.Context, *adminpb.DataStatRequest) (*adminpb.DataStatResponse, error) {
	stat, err := s.node.Replicator.Stat()
	if err != nil {
		return nil, err
	}
	state, err := s.node.Replicator.State()
	if err != nil {
		return nil, err
	}

	settings := s.node.Settings()
	resp := statOf(stat)
	resp.Source = settings.Signature.Source
	resp.Rate = uint64(max(0, settings.Data.Rate))
	resp.Hash = hashText(state.Hash)
	resp.Columns = state.Columns
	resp.SwappedColumns = state.SwappedColumns
	resp.OverCapacity = state.OverCapacity
	return resp, nil
}

// hashText formats a content hash. It returns "" for 0, which means that there is none.
func hashText(hash uint64) string {
	if hash == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", hash)
}

func statOf(stat store.Stat) *adminpb.DataStatResponse {
	return &adminpb.DataStatResponse{Count: count(stat.Count), Dimension: count(stat.Dimension), Bytes: stat.Bytes, Received: count(stat.Received)}
}

// DrawData draws samples at random.
func (s *service) DrawData(pb *adminpb.DrawDataRequest, stream grpc.ServerStreamingServer[adminpb.Sample]) error {
	n := max(1, pb.GetCount())
	if n > maxDrawn {
		return invalidf("draw data: count %d exceeds the limit of %d samples", n, maxDrawn)
	}
	samples, err := s.node.Replicator.Draw(int(n))
	if err != nil {
		return err
	}
	for _, sample := range samples {
		if err := stream.Send(&adminpb.Sample{Values: sample}); err != nil {
			return err
		}
	}
	return nil
}

// ExportData streams a description of the stored samples, and then the samples in batches.
func (s *service) ExportData(_ *adminpb.ExportDataRequest, stream adminpb.Admin_ExportDataServer) error {
	begin := func(samples, dimension int, columns []string) error {
		first := &adminpb.ExportDataResponse{Count: count(samples), Dimension: count(dimension), Columns: columns}
		if proto.Size(first) > MaxMessage { // the names must not prevent the export
			first.Columns = nil
		}
		return stream.Send(first)
	}
	return s.node.Replicator.Export(stream.Context(), begin, func(samples [][]float32) error {
		batch := &adminpb.ExportDataResponse{Samples: make([]*adminpb.Sample, len(samples))}
		for i, sample := range samples {
			batch.Samples[i] = &adminpb.Sample{Values: sample}
		}
		return stream.Send(batch)
	})
}
