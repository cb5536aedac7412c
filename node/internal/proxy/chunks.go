package proxy

import (
	"sync"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

// chunkSize makes a message with its 5-byte prefix fill two HTTP/2 frames.
const chunkSize = 32<<10 - 5

// smallChunkSize replaces chunkSize while a node has too many calls to give each a whole chunk.
const smallChunkSize = 8<<10 - 5

// chunks holds the buffers into which tunnels read.
var chunks = new(chunkPool)

// A chunkPool is a mem.BufferPool for buffers of up to chunkSize. Unlike gRPC's pools, it does not clear a buffer, which
// costs more than a small read. A buffer can therefore hold the data of another tunnel, and its user must cut it to the
// bytes that it has written.
type chunkPool struct{ free, freeSmall sync.Pool }

// Get returns a buffer of the given length, whose capacity is chunkSize.
func (p *chunkPool) Get(length int) *[]byte {
	buffer, ok := p.free.Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, chunkSize))
	}
	*buffer = (*buffer)[:length]
	return buffer
}

// forCall returns a buffer for one read of a tunnel, which holds it for as long as it is idle or stalled.
func (p *chunkPool) forCall(call *inflight.Call) *[]byte {
	if call.FitsEveryCall(chunkSize) {
		return p.Get(chunkSize)
	}

	buffer, ok := p.freeSmall.Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, smallChunkSize))
	}
	*buffer = (*buffer)[:smallChunkSize]
	return buffer
}

// Put takes back a buffer that came from the pool.
func (p *chunkPool) Put(buffer *[]byte) {
	if cap(*buffer) == smallChunkSize {
		p.freeSmall.Put(buffer)
	} else {
		p.free.Put(buffer)
	}
}
