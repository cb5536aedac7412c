package admin

import (
	"bytes"
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// backupChunk is the maximum size of the data in one BackupResponse.
const backupChunk = 256 << 10

// Backup streams an archive of the data directory.
func (s *service) Backup(pb *adminpb.BackupRequest, stream grpc.ServerStreamingServer[adminpb.BackupResponse]) error {
	return s.node.Backup(stream.Context(), backupWriter{stream}, store.BackupOptions{SkipSamples: pb.GetSkipSamples()})
}

// A backupWriter sends the bytes that are written to it to a client, in chunks.
type backupWriter struct {
	stream grpc.ServerStreamingServer[adminpb.BackupResponse]
}

func (w backupWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, backupChunk) {
		// gRPC may use a message after Send returns, but the caller may reuse p.
		if err := w.stream.Send(&adminpb.BackupResponse{Data: bytes.Clone(chunk)}); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
