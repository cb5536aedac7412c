package proxy

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/grpcx"
)

// A frame is one encoded message, or a piece of one.
type frame struct {
	data  mem.BufferSlice
	piece grpcx.Piece
}

// receive reads the next message or piece of a stream.
func (f *frame) receive(from messageStream, r *grpcx.WindowReader) error {
	if err := from.RecvMsg(f); err != nil {
		return err
	}
	f.piece = r.Piece()
	return nil
}

// messageSize returns the size of the whole message.
func (f *frame) messageSize() int { return max(f.data.Len(), f.piece.Total) }

// isPiece reports whether the frame is anything but a whole, uncompressed message.
func (f *frame) isPiece() bool { return f.piece != grpcx.Piece{} }

// message returns the argument for one SendMsg that passes the frame on. The caller must still free the frame.
func (f *frame) message() any {
	if f.isPiece() {
		return f.piece.Prepare(f.data)
	}
	return f
}

// free releases the frame's buffers, which must not be used afterward.
func (f *frame) free() {
	f.data.Free()
	f.data = nil
}

// Codec returns the codec that passes frames through unchanged.
func Codec() encoding.CodecV2 { return grpcx.Codec{} }

// Encode returns a new reference to the frame's bytes, which gRPC frees after sending them.
func (f *frame) Encode() (mem.BufferSlice, error) {
	f.data.Ref()
	return f.data, nil
}

// Decode takes a reference to data, because gRPC frees its own.
func (f *frame) Decode(data mem.BufferSlice) error {
	data.Ref()
	f.data = data
	return nil
}
