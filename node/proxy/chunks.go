package proxy

import "sync"

// chunkSize makes a message with its 5-byte prefix fill two HTTP/2 frames.
const chunkSize = 32<<10 - 5

// chunks holds the buffers into which tunnels read.
var chunks = new(chunkPool)

// A chunkPool is a mem.BufferPool for buffers of up to chunkSize. Unlike gRPC's pools, it does not clear a buffer, which
// costs more than a small read. A buffer can therefore hold the data of another tunnel, and its user must cut it to the
// bytes that it has written.
type chunkPool struct{ free sync.Pool }

// Get returns a buffer of the given length, whose capacity is chunkSize.
func (p *chunkPool) Get(length int) *[]byte {
	buffer, ok := p.free.Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, chunkSize))
	}
	*buffer = (*buffer)[:length]
	return buffer
}

// Put takes back a buffer that came from Get.
func (p *chunkPool) Put(buffer *[]byte) { p.free.Put(buffer) }
