package admin

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A sampleExporter is a Node that can read back all of its samples. It calls begin once, and then send for each batch,
// which must fit a message.
type sampleExporter interface {
	ExportData(ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error) error
}

// ExportData streams a description of the stored samples, and then the samples in batches.
func (s *service) ExportData(pb *adminpb.ExportDataRequest, stream adminpb.Admin_ExportDataServer) error {
	node, ok := s.node.(sampleExporter)
	if !ok {
		return s.UnimplementedAdminServer.ExportData(pb, stream)
	}

	begin := func(samples, dimension int, columns []string) error {
		first := &adminpb.ExportDataResponse{Count: count(samples), Dimension: count(dimension), Columns: columns}
		if proto.Size(first) > MaxMessage { // the names must not prevent the export
			first.Columns = nil
		}
		return stream.Send(first)
	}
	return node.ExportData(stream.Context(), begin, func(samples [][]float32) error {
		batch := &adminpb.ExportDataResponse{Samples: make([]*adminpb.Sample, len(samples))}
		for i, sample := range samples {
			batch.Samples[i] = &adminpb.Sample{Values: sample}
		}
		return stream.Send(batch)
	})
}
