package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"slices"
)

const (
	keysPerChunk = 4096
	minKeySlots  = 16 // a power of two
)

type sampleHash = [sha256.Size]byte

// loadKeys holds the distinct keys of a load. A key's position is the number of keys that were added before it.
//
// It needs about 40 bytes per key. A map would need over twice as much, and a single slice would exist twice while it
// grows.
type loadKeys struct {
	count  int
	chunks [][]sampleHash // all but the last have keysPerChunk keys
	slots  []uint32       // a hash table with linear probing, at most half full: a position plus 1, or 0 if free
	seed   maphash.Seed   // keeps crafted samples from colliding in slots
}

// A keyRef refers to one of the loadKeys.
type keyRef struct {
	prefix   uint32 // of the key; decides nearly every comparison without a cache miss
	position uint32
}

func (k *loadKeys) at(position uint32) *sampleHash {
	return &k.chunks[position/keysPerChunk][position%keysPerChunk]
}

// add gives a key the next position, unless it has one already. It reports whether the key is new.
func (k *loadKeys) add(key sampleHash) bool {
	if 2*k.count >= len(k.slots) {
		k.grow()
	}
	slot := k.slot(&key)
	if *slot != 0 {
		return false
	}

	if k.count%keysPerChunk == 0 {
		k.chunks = append(k.chunks, nil)
	}
	last := len(k.chunks) - 1
	k.chunks[last] = append(k.chunks[last], key)
	k.count++
	*slot = uint32(k.count) //nolint:gosec // a load ends at the store's limit
	return true
}

// slot returns the slot that refers to a key, or else the free one in which it belongs.
func (k *loadKeys) slot(key *sampleHash) *uint32 {
	mask := uint64(len(k.slots) - 1) //nolint:gosec // add has created the table
	i := maphash.Bytes(k.seed, key[:]) & mask
	for k.slots[i] != 0 && *k.at(k.slots[i] - 1) != *key {
		i = (i + 1) & mask
	}
	return &k.slots[i]
}

// grow doubles the hash table.
func (k *loadKeys) grow() {
	k.seed = maphash.MakeSeed()
	k.slots = make([]uint32, max(minKeySlots, 2*len(k.slots)))
	for position := range uint32(k.count) { //nolint:gosec // a load ends at the store's limit
		*k.slot(k.at(position)) = position + 1
	}
}

// sorted returns all keys in ascending order. It frees the hash table, so no key may be added afterward.
func (k *loadKeys) sorted() []keyRef {
	k.slots = nil
	refs := make([]keyRef, k.count)
	for position := range uint32(k.count) { //nolint:gosec // a load ends at the store's limit
		refs[position] = keyRef{prefix: binary.BigEndian.Uint32(k.at(position)[:]), position: position}
	}
	slices.SortFunc(refs, func(a, b keyRef) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return bytes.Compare(k.at(a.position)[:], k.at(b.position)[:])
	})
	return refs
}
