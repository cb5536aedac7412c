package knn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node"
)

var table = []byte("records")

// A Store holds one node's records in memory and in a database file. It is safe for concurrent use.
type Store struct {
	db        *bolt.DB
	dimension int
	now       func() time.Time // replaced in tests
	random    func() uint64    // replaced in tests

	mu      sync.RWMutex
	entries []entry        // the latest version of each key, including tombstones
	index   map[string]int // position of each key in entries
	hash    uint64         // XOR of the hashes of all entries
	summary node.Summary   // cached; current if its Hash equals hash

	buckets   [numBuckets]uint32    // XOR of the hashes of the entries in each bucket
	differing map[node.ID]bucketSet // buckets that differed in the last transfer from each peer
}

// Open opens or creates the database file at path, for vectors of the given dimension.
func Open(path string, dimension int) (*Store, error) {
	if dimension < 1 || dimension > MaxDimension {
		return nil, fmt.Errorf("dimension %d is not between 1 and %d", dimension, MaxDimension)
	}

	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	s := &Store{
		db: db, dimension: dimension, now: time.Now, random: rand.Uint64,
		index: map[string]int{}, differing: map[node.ID]bucketSet{},
	}

	err = db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(table)
		if err != nil {
			return err
		}
		return b.ForEach(func(_, item []byte) error {
			e, err := decode(item, dimension)
			if err == nil {
				s.set(e)
			}
			return err
		})
	})
	if err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("load %s: %w", path, err)
	}
	return s, nil
}

// Close closes the database file. Close the node first.
func (s *Store) Close() error { return s.db.Close() }

// Get returns the local version of a key. It reports false if the key is unknown or deleted.
func (s *Store) Get(key string) (Record, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, _ := s.lookup(key) // an unknown key yields an entry without a vector, like a tombstone
	e.Vector = slices.Clone(e.Vector)
	return e.Record, !e.Deleted()
}

// Put inserts or updates records atomically and returns the version that it assigned to them. When
// it returns, the records are on the local disk. Peers fetch them later.
func (s *Store) Put(records ...Record) (version int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// The version is a timestamp, raised if necessary to beat a writer whose clock is ahead.
	version = s.now().UnixNano()
	for _, r := range records {
		old, _ := s.lookup(r.Key)
		version = max(version, old.Version+1)
	}

	entries, seen := make([]entry, len(records)), map[string]bool{}
	for i, r := range records {
		if seen[r.Key] {
			return 0, fmt.Errorf("put %q: duplicate key", r.Key)
		}
		seen[r.Key] = true

		r.Version = version
		if err = r.Check(s.dimension); err == nil {
			// The round trip computes the hashes, and copies the caller's vector.
			entries[i], err = decode(r.encode(), s.dimension)
		}
		if err != nil {
			return 0, fmt.Errorf("put %q: %w", r.Key, err)
		}
	}

	_, err = s.merge(entries)
	return version, err
}

// Delete replaces the records of keys with tombstones.
func (s *Store) Delete(keys ...string) error {
	tombstones := make([]Record, len(keys))
	for i, key := range keys {
		tombstones[i].Key = key
	}
	_, err := s.Put(tombstones...)
	return err
}

// merge stores the entries that are newer than the local versions and returns how many there were.
// It changes nothing if it fails. The caller must hold s.mu.
func (s *Store) merge(entries []entry) (fresh int, err error) {
	// Sorted inserts are much faster in bbolt.
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.Key, b.Key) })

	var newer []entry
	for _, e := range entries {
		if last := len(newer) - 1; last >= 0 && newer[last].Key == e.Key {
			// The batch has several versions of this key.
			if e.replaces(newer[last]) {
				newer[last] = e
			}
		} else if old, ok := s.lookup(e.Key); !ok || e.replaces(old) {
			newer = append(newer, e)
		}
	}
	if len(newer) == 0 {
		return 0, nil
	}

	err = s.db.Update(func(tx *bolt.Tx) error {
		for _, e := range newer {
			if err := tx.Bucket(table).Put([]byte(e.Key), e.encode()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("write records: %w", err)
	}

	for _, e := range newer {
		s.set(e)
	}
	return len(newer), nil
}

func (s *Store) lookup(key string) (entry, bool) {
	if i, ok := s.index[key]; ok {
		return s.entries[i], true
	}
	return entry{}, false
}

// set stores e in memory in place of any other version of its key, and updates the hashes of the store
// and of the key's bucket.
func (s *Store) set(e entry) {
	i, ok := s.index[e.Key]
	if !ok {
		i = len(s.entries)
		s.index[e.Key] = i
		s.entries = append(s.entries, entry{})
	}
	change := s.entries[i].hash ^ e.hash // XOR removes the old hash and adds the new one
	s.hash ^= change
	s.buckets[e.bucket()] ^= uint32(change >> 32)
	s.entries[i] = e
}
