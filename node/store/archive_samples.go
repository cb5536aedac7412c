package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// The samples of other members must not follow a node into another network. Deleting them would lose any last copy,
// and leave them in the free pages that a backup includes. The node therefore archives the file, and continues with
// a new one that holds only what it loaded itself.

// archivedSamples returns the name that samples.db gets when it is archived at a Unix time.
func archivedSamples(unix int64) string { return fmt.Sprintf("%s-%d", SamplesFile, unix) }

// archiveForeignSamples archives samples.db before a directory without a membership gets one, unless it has lost
// its membership of that same network. Archive may never have run: state.db can be lost, and 0.8 kept all samples.
func (d *Dir) archiveForeignSamples(genesis pki.Genesis, now time.Time) error {
	if has, err := d.hasNetwork(); err != nil || has || d.hasAdmissionsOf(genesis) {
		return err
	}
	unix := now.Unix()
	for d.contains(archivedSamples(unix)) {
		unix++
	}
	return d.samples.archive(archivedSamples(unix), now)
}

// archive keeps samples.db under another name, and replaces it with a file that holds only this node's samples. It
// does nothing unless the file holds something of other members, so it can be repeated after a crash.
func (s *Samples) archive(name string, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loading {
		return ErrLoading
	}

	replacement := temporaryName(SamplesFile)
	defer func() { _ = s.dir.root.Remove(replacement) }() // already gone on success
	var foreign bool
	err := s.locked("archive samples", func(*Dir) error {
		if err := s.prepare(now); err != nil {
			return err
		}
		return s.read(func(t *sampleTx) (err error) {
			if foreign, err = t.holdsForeignData(); err != nil || !foreign {
				return err
			}
			return t.copyOwnData(replacement)
		})
	})

	switch {
	case errors.Is(err, ErrDamaged): // nothing in it can be trusted to be the node's own
		return errors.Join(s.forget(), s.dir.moveIntoPlace(SamplesFile, name, true))
	case err != nil || !foreign:
		return err
	}

	if err := s.forget(); err != nil {
		return err
	}
	// samples.db must exist at every moment, so it is not simply renamed.
	if err := s.dir.linkOrCopy(SamplesFile, name); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := s.dir.moveIntoPlace(replacement, SamplesFile, true); err != nil {
		return err
	}
	return s.dir.syncDir(SamplesFile)
}

// forget closes the database, and discards what the store remembers of it. The caller holds s.mu.
func (s *Samples) forget() (err error) {
	if s.inner != nil {
		s.detachSnapshots()
		err = s.inner.closeState()
	}
	s.inner = nil
	s.scan = scan{}
	s.ranges = nil
	s.share = share{}
	s.corrected = nil
	s.hash.Store(0)
	s.usage.Store(nil)
	return err
}

// holdsForeignData reports whether the store has the manifest of another origin, or a sample of an unknown one.
func (t *sampleTx) holdsForeignData() (foreign bool, err error) {
	err = t.eachHeader(func(h records.ManifestHeader, _ int) { foreign = foreign || h.Origin != t.index.Owner })
	return foreign || t.index.Unlabeled > 0, err
}

// copyOwnData creates a database with this node's samples, manifest and column names. The samples keep their labels,
// so that the node can still delete their replicas if it returns to the network. The first use builds the index.
func (t *sampleTx) copyOwnData(name string) (err error) {
	target := &Dir{path: t.s.dir.path, root: t.s.dir.root}
	buckets := []string{bucketMeta, bucketSamples, bucketLabels, bucketReceived, bucketManifests, bucketColumns}
	if err := target.createState(name, samplesSchema, buckets); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.closeState()) }()
	if err := target.openState(name); err != nil {
		return err
	}

	var copied Stat
	labels := t.bucket(bucketLabels).Cursor()
	for key, _ := labels.First(); key != nil; {
		err := target.update("copy samples", func(tx *bbolt.Tx) error {
			for n := 0; key != nil && n < t.s.batchSize(t.stat.Dimension); key, _ = labels.Next() {
				if l, _ := t.label(key); l.origin != t.index.Owner || !t.holds(key) {
					continue
				}
				if err := t.copySample(tx, key, &copied); err != nil {
					return err
				}
				n++
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	return target.update("copy manifest", func(tx *bbolt.Tx) error { return t.copyOwnRecords(tx, copied) })
}

// copySample copies a sample and its label to another database, and counts it in copied.
func (t *sampleTx) copySample(to *bbolt.Tx, key []byte, copied *Stat) error {
	t.s.steps.Add(1)
	sample, err := sampleOf(key, t.bucket(bucketSamples).Get(key))
	if err != nil {
		return err
	}
	if err := copied.Sum.Add(sample); err != nil {
		return err
	}

	// After a restore, a node's own samples return from its peers.
	if t.isReceived(key) {
		copied.Received++
		if err := to.Bucket([]byte(bucketReceived)).Put(t.rankedKey(key), nil); err != nil {
			return err
		}
	}
	return errors.Join(t.copyValue(to, bucketSamples, key), t.copyValue(to, bucketLabels, key))
}

// copyOwnRecords completes a database to which this node's samples have been copied.
func (t *sampleTx) copyOwnRecords(to *bbolt.Tx, copied Stat) error {
	owner := t.index.Owner[:]
	errs := []error{t.copyValue(to, bucketManifests, owner), t.copyValue(to, bucketColumns, owner)}
	for _, key := range []string{keyLoad, keyRanks, keyRecent, keyCapacity} {
		errs = append(errs, t.copyValue(to, bucketMeta, []byte(key)))
	}
	return errors.Join(append(errs, saveTotals(to, copied))...)
}

// copyValue copies the value of a key to another database, if there is one.
func (t *sampleTx) copyValue(to *bbolt.Tx, bucket string, key []byte) error {
	if t.bucket(bucket) == nil || t.bucket(bucket).Get(key) == nil {
		return nil
	}
	target := to.Bucket([]byte(bucket))
	target.FillPercent = bulkFill // the keys arrive in order
	return target.Put(key, bytes.Clone(t.bucket(bucket).Get(key)))
}
