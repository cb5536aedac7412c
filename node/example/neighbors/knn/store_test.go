package knn

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openAt(t *testing.T, path string, dimension int) *Store {
	t.Helper()
	s, err := Open(path, dimension)
	check(t, err)
	s.db.NoSync = true
	t.Cleanup(func() { s.Close() })
	return s
}

// open returns an empty store for vectors of the given dimension, which is closed when the test ends.
func open(t *testing.T, dimension int) *Store {
	t.Helper()
	return openAt(t, filepath.Join(t.TempDir(), "records.db"), dimension)
}

func put(t *testing.T, s *Store, records ...Record) int64 {
	t.Helper()
	version, err := s.Put(records...)
	check(t, err)
	return version
}

func randomRecords(random *rand.Rand, count, dimension int) []Record {
	records := make([]Record, count)
	for i := range records {
		records[i].Key = fmt.Sprint("key-", i)
		for range dimension {
			records[i].Vector = append(records[i].Vector, random.Float32())
		}
	}
	return records
}

// pull runs one transfer of at most limit bytes as a node does, and returns how many records were sent and how many
// were new. It fails the test if the digest or the batch is too large.
func pull(t *testing.T, to, from *Store, limit int) (sent, fresh int) {
	t.Helper()
	have, err := to.Have(t.Context(), node.ID{})
	check(t, err)
	if len(have) > 4096 {
		t.Fatalf("Have returned %d bytes, want at most 4096", len(have))
	}
	items, err := from.Offer(t.Context(), node.ID{}, have, limit)
	check(t, err)
	for _, item := range items {
		limit -= len(item) + 4
		if limit < 0 {
			t.Fatal("Offer exceeded the size limit")
		}
	}
	if len(items) == 0 {
		return 0, 0
	}
	fresh, err = to.Accept(t.Context(), node.ID{}, items)
	check(t, err)
	return len(items) - 1, fresh // the first item is the bucket set
}

// accept passes encoded records to s as a peer would.
func accept(t *testing.T, s *Store, records ...[]byte) (fresh int, err error) {
	return s.Accept(t.Context(), node.ID{}, append([][]byte{make([]byte, len(bucketSet{}))}, records...))
}

// TestConverges applies random writes, deletes, transfers and restarts to stores with skewed clocks.
// Afterward, every store must hold exactly the winning write of each key.
func TestConverges(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			const dimension, keys = 100, 60
			random := rand.New(rand.NewPCG(seed, 0))
			dir := t.TempDir()
			step := 0
			stores := make([]*Store, 4)
			model := map[string]entry{} // the winning write of each key
			start := func(i int) {
				stores[i] = openAt(t, filepath.Join(dir, fmt.Sprint(i)), dimension)
				stores[i].random = random.Uint64
				// The clocks are coarse, so that versions tie.
				stores[i].now = func() time.Time { return time.Unix(0, int64(step/50+i)) }
			}
			for i := range stores {
				start(i)
			}
			for ; step < 500; step++ {
				i := random.IntN(len(stores))
				switch op := random.IntN(20); {
				case op == 0: // restart
					check(t, stores[i].Close())
					start(i)
				case op < 6: // transfer
					pull(t, stores[i], stores[random.IntN(len(stores))], 2048<<random.IntN(3))
				default: // write, or delete if the record gets no vector
					r := Record{Key: fmt.Sprint(random.IntN(keys)), Label: fmt.Sprint(step)}
					if op < 16 {
						r.Vector = randomRecords(random, 1, dimension)[0].Vector
					}
					r.Version = put(t, stores[i], r)
					e, err := decode(r.encode(), dimension)
					check(t, err)
					if old, ok := model[r.Key]; !ok || e.Version > old.Version || (e.Version == old.Version && e.hash > old.hash) {
						model[r.Key] = e
					}
				}
			}
			for range 50 { // transfer around a ring, with the smallest size limit
				for i, s := range stores {
					pull(t, s, stores[(i+1)%len(stores)], 2048)
				}
			}
			for i, s := range stores {
				if len(s.entries) != len(model) || s.hash != stores[0].hash {
					t.Errorf("store %d has %d keys and hash %x, want %d and %x", i, len(s.entries), s.hash, len(model), stores[0].hash)
				}
				for key, want := range model {
					if got, ok := s.Get(key); ok == want.Deleted() || !reflect.DeepEqual(got, want.Record) {
						t.Errorf("store %d has write %q of key %s, want %q", i, got.Label, key, want.Label)
					}
				}
			}
		})
	}
}

// An empty store catches up within a limited number of transfers, and never receives a record that it already has.
func TestTransfersSendOnlyMissingRecords(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct{ records, batchBytes, maxTransfers int }{
		{1000, 2 << 10, 40},
		{4000, 56 << 10, 10},
		{50_000, 56 << 10, 100}, // far beyond filterCapacity
	} {
		random := rand.New(rand.NewPCG(1, 1))
		from, to := open(t, 8), open(t, 8)
		from.random, to.random = random.Uint64, random.Uint64
		from.now = func() time.Time { return time.Unix(1, 0) }
		converge := func(transferLimit int) {
			t.Helper()
			for transfers := 0; to.hash != from.hash; transfers++ {
				if sent, fresh := pull(t, to, from, c.batchBytes); sent != fresh || transfers == transferLimit {
					t.Fatalf("%+v: transfer %d sent %d records, of which %d were new", c, transfers, sent, fresh)
				}
			}
		}
		records := randomRecords(random, c.records, 8)
		put(t, from, records...)
		converge(c.maxTransfers)
		for _, r := range records[:10] { // one change takes few transfers, whatever the size of the store
			put(t, from, r)
			converge(3)
		}
	}
}

// A vector of 768 values does not fit in a batch of 2 KiB. The transfer skips it and still delivers the smaller record.
func TestLargeRecordDoesNotBlockOthers(t *testing.T) {
	from, to := open(t, 768), open(t, 768)
	put(t, from, Record{Key: "large", Vector: make([]float32, 768)}, Record{Key: "tombstone"})
	if _, fresh := pull(t, to, from, 2048); fresh != 1 {
		t.Errorf("got %d records, want only the tombstone", fresh)
	}
}

// A store can delete a record that it pulled from a peer whose clock is an hour ahead.
func TestLaterWriteBeatsFastClock(t *testing.T) {
	fast, slow := open(t, 1), open(t, 1)
	fast.now = func() time.Time { return time.Now().Add(time.Hour) }
	put(t, fast, Record{Key: "a", Vector: []float32{1}})
	pull(t, slow, fast, 2048)
	check(t, slow.Delete("a"))
	if r, ok := slow.Get("a"); ok {
		t.Errorf("deleted key has record %v", r)
	}
}

// The content hash changes when only the label changes, and when a write repeats the label and so changes only the
// version.
func TestSummaryHashCoversLabelAndVersion(t *testing.T) {
	s, seen := open(t, 1), map[uint64]bool{}
	for _, label := range []string{"a", "b", "b"} {
		put(t, s, Record{Key: "key", Label: label, Vector: []float32{1}})
		summary, err := s.Summary()
		if err != nil || summary.Count != 1 || seen[summary.Hash] {
			t.Fatalf("got %+v, %v; want one record and a new hash", summary, err)
		}
		seen[summary.Hash] = true
	}
}

// Put, Accept and Offer refuse invalid input. A batch with one invalid record stores none of its valid ones.
func TestInvalidInputChangesNothing(t *testing.T) {
	s, valid := open(t, 2), Record{Key: "valid", Vector: []float32{1, 2}}
	for _, r := range []Record{
		valid, // a duplicate key within the batch
		{},
		{Key: strings.Repeat("a", MaxText+1)},
		{Key: "\xff"},
		{Key: "a", Vector: []float32{1}},
		{Key: "a", Vector: []float32{1, float32(math.Inf(1))}},
	} {
		if _, err := s.Put(valid, r); err == nil {
			t.Errorf("Put accepted %v", r)
		}
	}
	item := valid.encode()
	for size := range len(item) {
		if size == len(item)-8 {
			continue // without its two coordinates, the record is a valid tombstone
		}
		_, err := accept(t, s, item, item[:size])
		if err == nil || errors.Is(err, node.ErrBusy) {
			t.Errorf("Accept of a record cut to %d bytes returned %v, want an error other than ErrBusy", size, err)
		}
	}
	if _, err := s.Accept(t.Context(), node.ID{}, [][]byte{item}); err == nil {
		t.Error("Accept accepted a batch without a bucket set")
	}
	for _, have := range [][]byte{nil, make([]byte, 4096)} {
		if _, err := s.Offer(t.Context(), node.ID{}, have, 2048); err == nil {
			t.Errorf("Offer accepted a digest of %d zeros", len(have))
		}
	}
	if len(s.entries) != 0 {
		t.Errorf("the store has %d records, want 0", len(s.entries))
	}
}

func TestAcceptKeepsLatestVersionInBatch(t *testing.T) {
	s := open(t, 1)
	var items [][]byte
	for _, version := range []int64{2, 3, 1} {
		items = append(items, Record{Key: "a", Vector: []float32{1}, Version: version}.encode())
	}
	fresh, err := accept(t, s, items...)
	if r, _ := s.Get("a"); err != nil || fresh != 1 || r.Version != 3 {
		t.Errorf("got version %d, %d new, %v; want version 3, 1 new", r.Version, fresh, err)
	}
}

// If the local write fails, Accept returns ErrBusy, so that the node does not penalize the peer.
func TestDiskFailureDoesNotBlamePeer(t *testing.T) {
	s := open(t, 1)
	check(t, s.Close()) // every write now fails
	_, err := accept(t, s, Record{Key: "a"}.encode())
	if !errors.Is(err, node.ErrBusy) || len(s.entries) != 0 {
		t.Errorf("got %v and %d records, want ErrBusy and none", err, len(s.entries))
	}
}

func TestOpenRejectsOtherDimension(t *testing.T) {
	path := filepath.Join(t.TempDir(), "records.db")
	s := openAt(t, path, 1)
	put(t, s, Record{Key: "a", Vector: []float32{1}})
	check(t, s.Close())
	if _, err := Open(path, 2); err == nil {
		t.Error("Open accepted another dimension")
	}
}
