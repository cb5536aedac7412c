package admin

import (
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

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
