package proxy

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/codec"
)

// A frame is one encoded message.
type frame struct{ data mem.BufferSlice }

// free releases the frame's buffers, which must not be used afterward.
func (f *frame) free() {
	f.data.Free()
	f.data = nil
}

// Codec returns the codec that passes frames through unchanged.
func Codec() encoding.CodecV2 { return codec.Codec{} }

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
