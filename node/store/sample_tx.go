package store

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// A sampleTx is a transaction on samples.db that keeps the summary and the index consistent with
// the samples. Only a writable one is guaranteed to find all buckets.
type sampleTx struct {
	*bbolt.Tx
	s         *Samples
	day       uint32 // the date to give to tombstones
	stat      Stat
	load      uint64 // the number of the last committed load
	salt      uint64 // of the ranks
	deletions uint64 // the number of tombstones
	index     index
	indexed   bool     // whether index describes the samples
	toggled   []uint64 // the key prefixes of the samples that were added or removed one by one

	capacity   int
	overflowed bool // see keyOverflowed
	toMove     int  // caches witnessesToMove; 0 until then

	manifests  map[pki.ID]records.Manifest // a cache
	cachedRuns int
	buckets    map[string]*bbolt.Bucket // a cache; nil in a writable transaction
}

// read runs a read-only transaction. The caller holds s.mu and has opened the database.
func (s *Samples) read(f func(*sampleTx) error) error {
	return s.inner.view(func(tx *bbolt.Tx) error {
		t := &sampleTx{Tx: tx, s: s, buckets: map[string]*bbolt.Bucket{}}
		if err := t.begin(); err != nil {
			return err
		}
		return f(t)
	})
}

// write runs a writable transaction. The caller holds s.mu and has opened the database.
func (s *Samples) write(what string, now time.Time, f func(*sampleTx) error) error {
	s.detachSnapshots()
	// Adding or removing a sample also updates the scan in progress, which must be undone if nothing is committed.
	scanBefore := s.scan.clone()
	committed := false
	defer s.syncing.Store(nil)

	err := s.inner.update(what, func(tx *bbolt.Tx) error {
		tx.OnCommit(func() { committed = true })
		t := &sampleTx{Tx: tx, s: s, day: dayOf(now)}
		if err := t.begin(); err != nil {
			return err
		}
		if err := t.createBuckets(); err != nil {
			return err
		}

		if err := f(t); err != nil {
			return err
		}
		tx.OnCommit(t.publish)
		s.syncing.Store(new(time.Now()))
		return t.end()
	})
	if !committed {
		s.scan = scanBefore
		s.share.preference = nil // its frontiers may have passed samples that are still stored
	}
	return err
}

// begin reads the stored totals and the index into t.
func (t *sampleTx) begin() (err error) {
	if t.stat, t.load, err = readState(t.Tx); err != nil {
		return err
	}
	// A write that was reported as failed can still have changed the samples, which outdates a correction.
	if t.s.corrected != nil && t.s.corrected.SameSamples(t.stat.Sum) {
		t.stat.Sum = t.s.corrected.Clone()
	}
	if t.deletions, err = number(t.Tx, keyDeletions); err != nil {
		return err
	}
	if t.salt, err = number(t.Tx, keyRanks); err != nil {
		return err
	}
	overflowed, err := number(t.Tx, keyOverflowed)
	if err != nil {
		return err
	}
	t.capacity = t.s.Capacity()
	t.overflowed = (overflowed != 0 && t.staysFull()) || t.stat.Count > t.capacity
	t.index, t.indexed, err = readIndex(t.Tx)
	return err
}

// createBuckets creates the buckets that are missing, and the salt of the ranks if there is none yet.
func (t *sampleTx) createBuckets() error {
	for _, bucket := range []string{bucketReceived, bucketVersions, bucketLabels, bucketManifests, bucketQueue, bucketColumns, bucketUnchecked} {
		if _, err := t.CreateBucketIfNotExists([]byte(bucket)); err != nil {
			return err
		}
	}
	if t.salt != 0 {
		return nil
	}
	var b [8]byte
	_, _ = rand.Read(b[:])                     // never fails
	t.salt = binary.BigEndian.Uint64(b[:]) | 1 // 0 would mean that there is no salt
	return t.setNumber(keyRanks, t.salt)
}

// end trims the tombstones to their limit, and stores the totals and, if it is valid, the index.
func (t *sampleTx) end() error {
	if err := t.trimTombstones(); err != nil {
		return err
	}
	if err := errors.Join(t.saveShare(), t.saveCapacity(), t.saveSchema()); err != nil {
		return err
	}
	if err := t.setNumber(keyDeletions, t.deletions); err != nil {
		return err
	}
	if err := saveTotals(t.Tx, t.stat); err != nil || !t.indexed {
		return err
	}
	return t.index.save(t.Tx)
}

// saveTotals stores the summary of the samples, and how many of them were received.
func saveTotals(tx *bbolt.Tx, stat Stat) error {
	received := binary.BigEndian.AppendUint64(nil, uint64(stat.Received)) //nolint:gosec // at most maxStored
	return errors.Join(put(tx, bucketMeta, keyReceived, received), put(tx, bucketMeta, keySum, stat.Sum.AppendBinary(nil)))
}

// publish updates what the store keeps in memory, once the transaction has committed.
func (t *sampleTx) publish() {
	t.s.corrected = nil
	t.publishUsage()
	t.s.toggleRanges(t.toggled)
	if t.indexed {
		t.publishHashes()
	}
}

func (t *sampleTx) publishHashes() {
	t.s.hash.Store(t.index.hash())
	t.s.manifestHash.Store(t.index.ManifestHash)
}

var errDetached error = remedied{errors.New("the file was deleted or moved while the node was running"), "restart the node"}

// isInPlace reports whether the open database is still the directory's samples.db. If not, its samples and any change
// to them are gone at the next start.
func (t *sampleTx) isInPlace() bool {
	d := t.s.inner
	open, err := d.file.Stat()
	if err != nil {
		return false
	}
	current, err := d.root.Stat(SamplesFile)
	return err == nil && os.SameFile(open, current)
}

func (t *sampleTx) setNumber(key string, n uint64) error {
	return put(t.Tx, bucketMeta, key, binary.BigEndian.AppendUint64(nil, n))
}

// bucket returns a bucket, or nil if it is missing.
func (t *sampleTx) bucket(name string) *bbolt.Bucket {
	if t.Writable() { // bbolt then remembers the buckets itself, and they can be deleted
		return t.Bucket([]byte(name))
	}

	b, known := t.buckets[name]
	if !known {
		b = t.Bucket([]byte(name))
		t.buckets[name] = b
	}
	return b
}

// holds reports whether a sample is stored and belongs to a committed load.
func (t *sampleTx) holds(key []byte) bool { return committed(t.bucket(bucketSamples).Get(key), t.load) }

// rank returns the prefix of a sample's key in bucketReceived. It has no other use, but stored keys depend on it.
func rank(salt uint64, key []byte) uint64 { return signature.Mix(salt ^ binary.BigEndian.Uint64(key)) }

// rankedKey returns a sample's key in bucketReceived.
func (t *sampleTx) rankedKey(key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, rank(t.salt, key)), key...)
}

// isReceived reports whether a sample is a copy from a peer, rather than one that was loaded here.
func (t *sampleTx) isReceived(key []byte) bool {
	received := t.bucket(bucketReceived)
	if received == nil {
		return false
	}
	ranked := t.rankedKey(key)
	k, _ := received.Cursor().Seek(ranked)
	return bytes.Equal(k, ranked)
}

// unmarkReceived records that a sample is not, or is no longer, a copy from a peer.
func (t *sampleTx) unmarkReceived(key []byte) error {
	if !t.isReceived(key) {
		return nil
	}
	t.stat.Received--
	return t.bucket(bucketReceived).Delete(t.rankedKey(key))
}

// add stores a received sample without a label. A full store accepts it only in place of another.
func (t *sampleTx) add(e entry, makeSpace spaceMaker) (added bool, err error) {
	key := e.key
	if t.full() {
		t.overflowed = true
		if ok, err := makeSpace(key); err != nil || !ok {
			return false, err
		}
	}

	t.s.share.reconsider(key, 0)
	t.s.share.changes.gain(rangeOfKey(key))
	if err := t.count(key, e.sample, (*signature.Sum).Add); err != nil {
		return false, err
	}
	t.stat.Received++
	t.index.Unlabeled++
	if err := t.bucket(bucketReceived).Put(t.rankedKey(key), nil); err != nil {
		return false, err
	}
	record := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(e.values)), t.load)
	return true, t.bucket(bucketSamples).Put(key, append(record, e.values...))
}

// remove drops a sample without leaving a tombstone, so the node accepts it again.
func (t *sampleTx) remove(key []byte) error {
	if err := t.unmarkReceived(key); err != nil {
		return err
	}

	v := t.bucket(bucketSamples).Get(key)
	if !committed(v, t.load) {
		return nil
	}

	sample, err := sampleOf(key, v)
	if err != nil {
		return err
	}
	if err := t.count(key, sample, (*signature.Sum).Remove); err != nil {
		return err
	}
	t.s.share.changes.lose(rangeOfKey(key))
	t.s.share.confirmations.forget(key)

	if _, labeled := t.label(key); !labeled {
		t.index.Unlabeled--
	}
	if err := t.bucket(bucketLabels).Delete(key); err != nil {
		return err
	}
	if err := t.bucket(bucketSamples).Delete(key); err != nil {
		return err
	}
	return t.setVersion(key, 1, 0) // version 1 is the default, so this deletes the entry
}

// count applies the addition or removal of a sample to the summary, to the hashes, and to the sum of
// a scan that has already passed the sample.
func (t *sampleTx) count(key []byte, sample []float32, apply func(*signature.Sum, []float32) error) error {
	t.s.steps.Add(1)
	t.index.SampleHash ^= hashOf(key)
	t.toggled = append(t.toggled, binary.BigEndian.Uint64(key))
	if t.s.scan.passed(key) {
		if err := apply(&t.s.scan.sum, sample); err != nil {
			return err
		}
	}
	err := apply(&t.stat.Sum, sample)
	t.recount()
	return err
}

// recount updates the statistics after a change of their sum.
func (t *sampleTx) recount() {
	t.stat.Count, t.stat.Dimension = int(t.stat.Sum.Count()), t.stat.Sum.Dimension() //nolint:gosec // at most maxStored
}
