package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// An index holds the totals of the labels, manifests and tombstone queue. Releases 0.1 and 0.2
// changed the samples without maintaining any of these, which Check reveals.
type index struct {
	Check         [sha256.Size]byte
	Owner         pki.ID // the origin of the samples that were loaded here
	SampleHash    uint64 // the exclusive or of hashOf over all samples
	ManifestHash  uint64 // the exclusive or of the hashes of all manifest headers
	ManifestBytes int64
	Unlabeled     int64 // the number of samples without a label
	Queued        int64 // the length of bucketQueue
	Sweep         bool  // whether samples remain that their origin's manifest no longer lists
}

// hashOf returns a sample's contribution to the hash of a set.
func hashOf(key []byte) uint64 { return hashOfPrefix(binary.BigEndian.Uint64(key)) }

// hashOfPrefix is hashOf for the first 8 bytes of the key, which are all that it depends on.
func hashOfPrefix(prefix uint64) uint64 { return signature.Mix(prefix) }

// hash returns a value that is equal on two nodes if neither has anything to fetch from the other.
func (x index) hash() uint64 {
	hash := x.SampleHash ^ x.ManifestHash
	if x.Unlabeled > 0 {
		hash ^= signature.Mix(uint64(x.Unlabeled))
	}
	return hash
}

// checkOf hashes the values that every g2g version updates when it changes the samples.
func checkOf(tx *bbolt.Tx) [sha256.Size]byte {
	var b []byte
	for _, key := range []string{keyLoad, keyLoading, keySum, keyReceived, keyDeletions} {
		b = append(append(b, key...), tx.Bucket([]byte(bucketMeta)).Get([]byte(key))...)
	}
	return sha256.Sum256(b)
}

// readIndex returns the index, or a zero one if it is missing or out of date.
func readIndex(tx *bbolt.Tx) (x index, valid bool, err error) {
	b, err := get(tx, bucketMeta, keyIndex)
	if err != nil || b == nil {
		return index{}, false, err
	}
	if _, err := binary.Decode(b, binary.BigEndian, &x); err != nil {
		return index{}, false, damaged(bucketMeta, keyIndex, "%w", err)
	}
	if x.Check != checkOf(tx) {
		return index{}, false, nil
	}
	return x, true, nil
}

func (x index) save(tx *bbolt.Tx) error {
	x.Check = checkOf(tx)
	b, err := binary.Append(nil, binary.BigEndian, x)
	if err != nil {
		return err
	}
	return put(tx, bucketMeta, keyIndex, b)
}

// reindex rebuilds the index of a file that an earlier g2g version or another node wrote. It keeps
// every sample, and labels the loaded ones that lack a valid label.
func (t *sampleTx) reindex(now time.Time) error {
	t.index, t.indexed = index{Owner: t.s.identity.ID(), Sweep: true}, true
	if err := t.rebuildQueue(); err != nil {
		return err
	}
	if err := t.eachHeader(func(h records.ManifestHeader, size int) { t.countManifest(h, size, +1) }); err != nil {
		return err
	}
	for _, c := range t.namesByPrecedence() {
		t.index.ManifestBytes += int64(len(c.encoded))
	}

	ownManifest, err := t.manifest(t.index.Owner)
	if err != nil {
		return err
	}
	deleted, err := t.dropStaleLabels()
	if err != nil {
		return err
	}
	live := ownManifest.Live.Minus(deleted)

	firstSerial := nextVersion(ownManifest.Version, now)
	nextSerial := firstSerial
	c := t.bucket(bucketSamples).Cursor()
	for k, _ := c.First(); k != nil; k, _ = c.Next() {
		t.s.steps.Add(1)
		t.index.SampleHash ^= hashOf(k)
		l, labeled := t.label(k)
		switch received := t.isReceived(k); {
		case received && !labeled:
			t.index.Unlabeled++
		case !received && (l.origin != t.index.Owner || !live.Has(l.serial)):
			if err := t.setLabel(k, label{t.index.Owner, nextSerial}); err != nil {
				return err
			}
			nextSerial++
		}
	}

	// The manifest is still right if no sample was labeled or deleted.
	if nextSerial == firstSerial && len(deleted) == 0 {
		return nil
	}
	// As in a load, the manifest also lists the unused serial numbers since its last version. If the file came
	// from a backup, peers may hold samples with those numbers.
	return t.sign(nextSerial+1, live.With(records.SerialRun{From: ownManifest.Version, To: nextSerial}))
}

// dropStaleLabels removes the labels of samples that are gone. It returns the serial numbers of
// those that were this node's own.
func (t *sampleTx) dropStaleLabels() (records.SerialSet, error) {
	var stale [][]byte
	var serials []uint64
	c := t.bucket(bucketLabels).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		t.s.steps.Add(1)
		if t.holds(k) {
			continue
		}
		stale = append(stale, bytes.Clone(k))
		if l, _ := parseLabel(v); l.origin == t.index.Owner {
			serials = append(serials, l.serial)
		}
	}
	return records.SerialSetOf(serials), deleteKeys(t.bucket(bucketLabels), stale...)
}
