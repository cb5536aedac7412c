package grpcx

import (
	"context"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// A QueueMark is an empty buffer at the end of a message. gRPC frees it once it has written the message.
type QueueMark struct {
	mem.SliceBuffer
	references atomic.Int32
	freed      chan struct{}
}

// NewQueueMark returns a mark that no message has yet.
func NewQueueMark() *QueueMark { return &QueueMark{freed: make(chan struct{}, 1)} }

// Ref implements mem.Buffer.
func (m *QueueMark) Ref() { m.references.Add(1) }

// Free implements mem.Buffer.
func (m *QueueMark) Free() {
	if m.references.Add(-1) != 0 {
		return
	}
	select {
	case m.freed <- struct{}{}:
	default:
	}
}

// Wait blocks until gRPC has written all messages with the mark, or ctx has ended.
func (m *QueueMark) Wait(ctx context.Context) {
	for m.references.Load() > 0 {
		select {
		case <-m.freed:
		case <-ctx.Done():
			return
		}
	}
}

// SendAndFlush sends a message on a stream of a service from [BySubtype]. It then blocks until gRPC has written
// that message, and so all earlier ones, or the stream has ended.
func SendAndFlush(s grpc.ServerStream, message any) error {
	m := marked{message: withSubtype(message, Subtype(s.Context())), mark: NewQueueMark()}
	if err := s.SendMsg(m); err != nil {
		return err
	}
	m.mark.Wait(s.Context())
	return nil
}

// A marked message is encoded with a QueueMark.
type marked struct {
	message any
	mark    *QueueMark
}

func (m marked) Encode() (mem.BufferSlice, error) {
	data, err := Codec{}.Marshal(m.message)
	m.mark.Ref() // gRPC frees the result
	return append(slices.Clip(data), m.mark), err
}

func (m marked) Decode(data mem.BufferSlice) error { return Codec{}.Unmarshal(data, m.message) }
