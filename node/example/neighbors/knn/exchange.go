package knn

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"

	"github.com/g2g-net/g2g/node"
)

const (
	numBuckets   = 256
	itemOverhead = 4   // bytes that each item takes in a batch in addition to its length
	maxPeers     = 256 // limit of Store.differing
)

// A bucketSet has one bit per bucket.
type bucketSet [numBuckets / 8]byte

// A digest describes a store to a peer. The bucket hashes show where two stores differ, and the
// filter shows which records are missing there.
type digest struct {
	Buckets [numBuckets]uint32
	Skip    bucketSet // buckets that Filter leaves out
	Filter  filter
}

// Have returns a digest of the local records, including tombstones. If they do not all fit in the
// filter, it covers only the buckets that differed in the previous transfer from this peer.
func (s *Store) Have(_ context.Context, from node.ID) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := digest{Buckets: s.buckets}
	if differing, ok := s.differing[from]; ok && len(s.entries) > filterCapacity {
		for i := range d.Skip {
			d.Skip[i] = ^differing[i]
		}
	}
	var hashes []uint64
	for _, e := range s.entries {
		if !hasBit(d.Skip[:], e.bucket()) {
			hashes = append(hashes, e.hash)
		}
	}
	d.Filter = newFilter(s.random(), hashes)
	return binary.Append(nil, binary.BigEndian, &d)
}

// Offer returns the set of buckets that differ, followed by records that the peer certainly lacks, up
// to room bytes in total. Because it sends no duplicates, it makes progress whenever one record fits.
func (s *Store) Offer(_ context.Context, _ node.ID, have []byte, room int) ([][]byte, error) {
	var d digest
	if _, err := binary.Decode(have, binary.BigEndian, &d); err != nil || d.Filter.Size == 0 {
		return nil, errors.New("invalid digest")
	}

	s.mu.RLock()
	defer s.mu.RUnlock()

	var differing bucketSet
	for b := range uint64(numBuckets) {
		if s.buckets[b] != d.Buckets[b] {
			setBit(differing[:], b)
		}
	}
	if differing == (bucketSet{}) {
		return nil, nil
	}

	items := [][]byte{differing[:]}
	room -= len(differing) + itemOverhead
	// The peer also lacks the versions that it has already replaced. Starting at a random position
	// keeps those from filling every batch.
	count := uint64(len(s.entries))
	start := s.random() % max(count, 1)
	for i := range count {
		e := &s.entries[(start+i)%count]
		size := e.size() + itemOverhead
		if size <= room && hasBit(differing[:], e.bucket()) && !hasBit(d.Skip[:], e.bucket()) && d.Filter.lacks(e.hash) {
			items = append(items, e.encode())
			room -= size
		}
	}
	return items, nil
}

// Accept stores the records that are newer than the local versions. If the peer sent invalid items,
// it returns an error, and the node skips that peer for an hour.
func (s *Store) Accept(_ context.Context, from node.ID, items [][]byte) (fresh int, err error) {
	// As Offer builds a batch, the first item is the set of differing buckets, and the others are
	// records.
	if len(items) == 0 || len(items[0]) != len(bucketSet{}) {
		return 0, errors.New("invalid bucket set")
	}
	entries := make([]entry, len(items)-1)
	for i, item := range items[1:] {
		if entries[i], err = decode(item, s.dimension); err != nil {
			return 0, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.differing) >= maxPeers {
		clear(s.differing)
	}
	s.differing[from] = bucketSet(items[0])
	if fresh, err = s.merge(entries); err != nil {
		slog.Error("failed to store records from peer", "error", err)
		return 0, fmt.Errorf("%w: %w", node.ErrBusy, err) // a local failure is not the peer's fault
	}
	return fresh, nil
}

// Accepted does nothing, because every node keeps all records.
func (s *Store) Accepted(node.ID, [][]byte) {}
