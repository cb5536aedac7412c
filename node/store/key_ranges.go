package store

import (
	"encoding/binary"
	"math/bits"
)

// To find out where their samples differ, two nodes compare hashes of ranges of keys. The protocol
// calls such a range a bucket, but in this package that word means a table of the database.
//
// Naming every sample would make one new row cost as much as the whole store. Manifests cannot identify the missing
// rows, because they include unused serial numbers, and recursive ranges would need more round trips. The hashes
// are not stored, so the format of samples.db does not depend on them.

const (
	keyRangeBits = 12 // leading bits of a key that select its range
	keyGroupBits = 8  // leading bits of a key that select its group of ranges
	numRanges    = 1 << keyRangeBits
	numGroups    = 1 << keyGroupBits
	groupWidth   = numRanges / numGroups // ranges per group

	rangeSetSize = numRanges / 8 // bytes
)

// rangeOf returns the range that holds a key prefix.
func rangeOf(prefix uint64) uint64 { return prefix >> (64 - keyRangeBits) }

// rangeStart returns the first key prefix of a range.
func rangeStart(keyRange uint64) uint64 { return keyRange << (64 - keyRangeBits) }

// groupOf returns the group that holds a key prefix.
func groupOf(prefix uint64) uint64 { return prefix >> (64 - keyGroupBits) }

// groupStart returns the first key prefix of a group.
func groupStart(group uint64) uint64 { return group << (64 - keyGroupBits) }

// rangeHashes holds the exclusive or of hashOf over the samples in each range. It exists only in memory.
type rangeHashes struct {
	ranges [numRanges]uint64
	total  uint64 // the value of index.SampleHash that the ranges describe
}

// toggle adds the sample with a key prefix, or removes it again.
func (h *rangeHashes) toggle(prefix uint64) {
	hash := hashOfPrefix(prefix)
	h.ranges[rangeOf(prefix)] ^= hash
	h.total ^= hash
}

// group returns the hashes of the ranges in a group.
func (h *rangeHashes) group(group uint64) []uint64 { return h.ranges[group*groupWidth:][:groupWidth] }

// groupHash returns the exclusive or of hashOf over the samples in a group.
func (h *rangeHashes) groupHash(group uint64) (hash uint64) {
	for _, rangeHash := range h.group(group) {
		hash ^= rangeHash
	}
	return hash
}

// rangeHashes returns the hashes of the committed samples, which are valid while the caller holds s.mu. Commits keep
// them current. They are rebuilt if their total shows that they have missed one, which is also the case at first use.
func (t *sampleTx) rangeHashes() *rangeHashes {
	if h := t.s.ranges; h != nil && h.total == t.index.SampleHash {
		return h
	}

	defer readAhead(t.Tx)()
	h := &rangeHashes{}
	c := t.bucket(bucketSamples).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		t.s.steps.Add(1) // keeps the heartbeats going
		if committed(v, t.load) {
			h.toggle(binary.BigEndian.Uint64(k))
		}
	}
	h.total = t.index.SampleHash // even if a damaged file disagrees, because another rebuild would not help
	t.s.ranges = h
	return h
}

// toggleRanges applies committed additions and removals to the range hashes, if there are any. The caller holds s.mu.
func (s *Samples) toggleRanges(prefixes []uint64) {
	if s.ranges == nil {
		return
	}
	for _, prefix := range prefixes {
		s.ranges.toggle(prefix)
	}
}

// A rangeSet is a bitmap of ranges. The highest bit of the first byte is range 0. A nil set has all ranges.
type rangeSet [rangeSetSize]byte

func allRanges() (s rangeSet) {
	for i := range s {
		s[i] = 0xff
	}
	return s
}

func (s rangeSet) minus(other rangeSet) rangeSet {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

func (s rangeSet) union(other rangeSet) rangeSet {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

func (s *rangeSet) add(keyRange uint64) { s[keyRange/8] |= 0x80 >> (keyRange % 8) }

func (s *rangeSet) remove(keyRange uint64) { s[keyRange/8] &^= 0x80 >> (keyRange % 8) }

func (s *rangeSet) has(keyRange uint64) bool { return s[keyRange/8]&(0x80>>(keyRange%8)) != 0 }

func (s *rangeSet) len() (n int) {
	if s == nil {
		return numRanges
	}
	for i := 0; i < len(s); i += 8 {
		n += bits.OnesCount64(binary.BigEndian.Uint64(s[i:]))
	}
	return n
}

// next returns the first key prefix, from a given one on, that is in one of the ranges.
func (s *rangeSet) next(from uint64) (prefix uint64, ok bool) {
	if s == nil {
		return from, true
	}
	for keyRange := rangeOf(from); keyRange < numRanges; keyRange++ {
		if s.has(keyRange) {
			return max(from, rangeStart(keyRange)), true
		}
	}
	return 0, false
}
