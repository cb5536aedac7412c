package resume

import "sync"

// chunkSize is also the most that an idle stream holds.
const chunkSize = 16 << 10

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// A buffer holds the bytes of a stream between two offsets.
type buffer struct {
	start, end uint64
	chunks     []*[chunkSize]byte // each begins at a multiple of chunkSize; the first has the byte at start
	allocated  func(bytes int64)
}

func (k *buffer) size() int64 { return int64(k.end - k.start) } //nolint:gosec // see Config.Limit

// append adds a copy of b.
func (k *buffer) append(b []byte) {
	for len(b) > 0 {
		if k.end%chunkSize == 0 {
			k.chunks = append(k.chunks, chunks.Get().(*[chunkSize]byte))
			k.allocated(chunkSize)
		}
		n := copy(k.chunks[len(k.chunks)-1][k.end%chunkSize:], b)
		k.end += uint64(n) //nolint:gosec // not negative
		b = b[n:]
	}
}

// at returns some of the bytes from an offset on. They are valid until the next release.
func (k *buffer) at(offset uint64) []byte {
	rest := k.chunks[offset/chunkSize-k.start/chunkSize][offset%chunkSize:]
	return rest[:min(uint64(len(rest)), k.end-offset)]
}

// release drops the bytes before an offset, which must be between start and end.
func (k *buffer) release(offset uint64) {
	k.drop(int(offset/chunkSize - k.start/chunkSize)) //nolint:gosec // at most len(k.chunks)
	k.start = offset
}

// free drops all bytes. Only the offsets may be used afterward.
func (k *buffer) free() {
	k.drop(len(k.chunks))
	k.start = k.end
}

// drop returns the first n chunks to the pool.
func (k *buffer) drop(n int) {
	for i := range n {
		chunks.Put(k.chunks[i])
		k.chunks[i] = nil
	}
	k.chunks = k.chunks[n:]
	k.allocated(int64(-n * chunkSize))
}
