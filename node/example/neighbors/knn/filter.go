package knn

import "math/rand/v2"

const (
	filterBytes  = 3000 // so that a digest fits in the 4 KiB that Have may return
	filterBits   = 8 * filterBytes
	filterHashes = 4

	// filterCapacity is the number of records beyond which a filter is truncated.
	filterCapacity = filterBits / filterHashes
)

// A filter is a Bloom filter of record hashes. A false positive hides a missing record from one
// transfer only, because every filter has a new salt.
//
// Beyond filterCapacity, Bits holds only the start of the filter, and each transfer finds a random
// part of the missing records.
type filter struct {
	Salt uint64
	Size uint64 // number of bits in the whole filter
	Bits [filterBytes]byte
}

// newFilter returns a filter that contains the hashes. It stores only the first filterBits bits.
func newFilter(salt uint64, hashes []uint64) filter {
	f := filter{Salt: salt, Size: max(filterBits, filterHashes*uint64(len(hashes)))}
	for _, hash := range hashes {
		for _, p := range f.positions(hash) {
			if p < filterBits {
				setBit(f.Bits[:], p)
			}
		}
	}
	return f
}

// lacks reports whether it is certain that hash is not in the filter.
func (f *filter) lacks(hash uint64) bool {
	for _, p := range f.positions(hash) {
		if p < filterBits && !hasBit(f.Bits[:], p) {
			return true
		}
	}
	return false
}

// positions returns the bits that stand for a hash. They may lie beyond the stored part of the filter.
func (f *filter) positions(hash uint64) (positions [filterHashes]uint64) {
	source := rand.NewPCG(f.Salt, hash)
	for i := range positions {
		positions[i] = source.Uint64() % f.Size
	}
	return positions
}

func setBit(bits []byte, i uint64)      { bits[i/8] |= 1 << (i % 8) }
func hasBit(bits []byte, i uint64) bool { return bits[i/8]&(1<<(i%8)) != 0 }
