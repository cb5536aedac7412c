package admin

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxDrawn bounds the samples of one request.
const maxDrawn = 1000

// ShowSignature gives a node's signature in full.
func (s *service) ShowSignature(ctx context.Context, pb *adminpb.ShowSignatureRequest) (*adminpb.ShowSignatureResponse, error) {
	var id pki.ID
	if pb.GetPeer() != "" {
		var err error
		if id, err = pki.ParseID(pb.GetPeer()); err != nil {
			return nil, invalidf("show signature: %v", err)
		}
	}
	sig, err := s.node.ShowSignature(ctx, id)
	if err != nil {
		return nil, err
	}
	resp := &adminpb.ShowSignatureResponse{
		Id: sig.ID.String(), Name: sig.Name, Sequence: sig.Sequence, AgeMs: span(sig.Age), Count: sig.Count, Dimension: count(sig.Dimension),
		Mean: sig.Mean, Histogram: sig.Histogram, Short: sig.IsShort(), Published: sig.Published,
	}
	if sig.Comparable {
		resp.Distance = &sig.Distance
	}
	return resp, nil
}

// PublishSignature publishes an application's data signature and echoes its content hash.
func (s *service) PublishSignature(ctx context.Context, pb *adminpb.PublishSignatureRequest) (*adminpb.PublishSignatureResponse, error) {
	sequence, err := s.node.PublishWithHash(ctx, pb.GetMean(), pb.GetHistogram(), pb.GetCount(), pb.GetHash())
	if err != nil {
		return nil, err
	}
	return &adminpb.PublishSignatureResponse{Sequence: sequence, Hash: pb.GetHash()}, nil
}

// errCut is a load whose stream ends without a commit.
var errCut = errors.New("load data: the stream ended without a commit, so nothing was loaded")

func cut(err error) error {
	if errors.Is(err, io.EOF) {
		return invalid{errCut}
	}
	return err
}

// LoadData takes a stream of samples.
func (s *service) LoadData(stream grpc.ClientStreamingServer[adminpb.LoadDataRequest, adminpb.LoadDataResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return cut(err)
	}
	load, done := s.node.LoadData, false
	if first.GetReplace() {
		load = s.node.ReplaceData
	}
	loaded, err := load(stream.Context(), func() (samples [][]float32, more bool, err error) {
		if done {
			return nil, false, nil
		}
		pb := first
		if first = nil; pb == nil {
			if pb, err = stream.Recv(); err != nil {
				return nil, false, cut(err)
			}
		}
		done = pb.GetCommit()
		for _, sample := range pb.GetSamples() {
			samples = append(samples, sample.GetValues())
		}
		return samples, true, nil
	})
	if err != nil {
		return err
	}
	return stream.SendAndClose(&adminpb.LoadDataResponse{
		Added: count(loaded.Added), Duplicates: count(loaded.Duplicates), Removed: count(loaded.Removed), Stat: statOf(loaded.Stat),
	})
}

// ClearData removes samples.
func (s *service) ClearData(ctx context.Context, req *adminpb.ClearDataRequest) (*adminpb.ClearDataResponse, error) {
	removed, err := s.node.ClearData(ctx, req.GetReceived())
	if err != nil {
		return nil, err
	}
	return &adminpb.ClearDataResponse{Removed: count(removed)}, nil
}

// DataStat tells how much data there is.
func (s *service) DataStat(ctx context.Context, _ *adminpb.DataStatRequest) (*adminpb.DataStatResponse, error) {
	stat, err := s.node.DataStat(ctx)
	if err != nil {
		return nil, err
	}
	return statOf(stat), nil
}

func statOf(stat DataStat) *adminpb.DataStatResponse {
	return &adminpb.DataStatResponse{Count: count(stat.Count), Dimension: count(stat.Dimension), Bytes: stat.Bytes, Received: count(stat.Received)}
}

// DrawData draws samples at random.
func (s *service) DrawData(pb *adminpb.DrawDataRequest, stream grpc.ServerStreamingServer[adminpb.Sample]) error {
	n := int(max(1, pb.GetCount()))
	if n > maxDrawn {
		return invalidf("draw data: count %d exceeds the limit of %d samples", n, maxDrawn)
	}
	samples, err := s.node.DrawData(stream.Context(), n)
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
