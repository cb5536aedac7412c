package grpcx

import (
	"testing"

	"google.golang.org/grpc/mem"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A footprint is a message that records the capacity of the buffers in which it has arrived.
type footprint struct {
	raw
	capacity int
}

func (f *footprint) Decode(data mem.BufferSlice) error {
	for _, b := range data {
		f.capacity += cap(b.ReadOnlyData())
	}
	return nil
}

func TestBuffersFitTheirFrames(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLink(t, NewBudget(0), 0)
		for _, upload := range []bool{false, true} {
			for _, size := range []int{1 << 10, 2 << 10, 4 << 10, 8 << 10} {
				l.transfer(upload, sendAll(content[:size], func() int { return size }), func(s stream, _ *WindowReader) {
					var got footprint
					if err := s.RecvMsg(&got); err != nil || got.capacity > size+size/4 {
						t.Errorf("upload=%t: %d bytes take %d (error %v), want at most a quarter more", upload, size, got.capacity, err)
					}
				})
			}
		}
	})
}
