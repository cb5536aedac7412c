package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// replayFiles keep the node from acting twice on a broadcast or a signed query. They stay in place when
// it leaves a network, because it may join the same one again. They hold only sender IDs and times.
var replayFiles = []string{HeardFile, QueriesFile, restoredFile}

// Archive ends the node's membership so that it can join another network. It returns the files that
// it created, including a copy of the whole state and the renamed founder key. It removes the
// genesis record, chain, nominations, claims, address cache, added seed addresses and the samples of other
// members. The identity, ports and counters stay, because an identity's counters must never decrease.
//
// One transaction commits the change. If the process is killed before it, the node is still a
// member and only unneeded copies remain. If it is killed afterward, the next Open finishes the
// work.
func (d *Dir) Archive(now time.Time) ([]string, error) {
	made, err := d.archive(now.Unix())
	if err != nil {
		return nil, fmt.Errorf("archive: %w", err)
	}
	return made, nil
}

// archive does the work of Archive. The names of the files that it creates contain the Unix time unix.
func (d *Dir) archive(unix int64) ([]string, error) {
	if has, err := d.hasNetwork(); err != nil || !has {
		return nil, errors.Join(err, ErrNoNetwork)
	}

	for d.contains(fmt.Sprintf("archive-%d.db", unix)) { // from a network that was left in the same second
		unix++
	}
	stateCopy, founderCopy := fmt.Sprintf("archive-%d.db", unix), fmt.Sprintf("founder-%d.key", unix)
	if err := d.copyState(stateCopy); err != nil {
		return nil, fmt.Errorf("copy %s to %s: %w", StateFile, stateCopy, err)
	}
	created := []string{filepath.Join(d.path, stateCopy)}

	key, err := d.root.ReadFile(FounderFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		founderCopy = ""
	case err != nil:
		return nil, err
	default:
		if err := d.writeAtomic(founderCopy, false, private(contents(key))); err != nil {
			return nil, fmt.Errorf("copy %s to %s: %w", FounderFile, founderCopy, err)
		}
		clear(key)
		created = append(created, filepath.Join(d.path, founderCopy))
	}

	samplesCopy := archivedSamples(unix)
	if err := d.update("archive", func(tx *bbolt.Tx) error { return dropNetwork(tx, founderCopy, samplesCopy) }); err != nil {
		return nil, err
	}

	// This comes first, because it imports ColumnsFile.
	unfinished := d.finishArchive()
	if d.contains(samplesCopy) {
		created = append(created, filepath.Join(d.path, samplesCopy))
	}

	for _, name := range networkFiles {
		if slices.Contains(replayFiles, name) {
			continue
		}
		// Many of these files are optional, so a failed rename is not an error.
		if aside := fmt.Sprintf("%s-%d", name, unix); d.rename(name, aside) == nil {
			created = append(created, filepath.Join(d.path, aside))
		}
	}

	// Without an empty AdmissionsFile, the next start would report the record of admissions as incomplete.
	return created, errors.Join(d.saveAdmissions(records.AdmissionLog{Rewrite: true}), unfinished)
}

// contains reports whether the directory has an entry with the given name. Unlike has, it reports false if that cannot
// be determined.
func (d *Dir) contains(name string) bool {
	_, err := d.root.Lstat(name)
	return err == nil
}

// hasNetwork reports whether the directory belongs to a network. Like Membership, it fails if the
// stored membership is damaged, but it does not read the identity key.
func (d *Dir) hasNetwork() (has bool, err error) {
	err = d.view(func(tx *bbolt.Tx) error {
		genesis, _, err := membership(tx)
		has = !genesis.IsZero()
		return err
	})
	return has, err
}

// copyState writes a consistent copy of state.db to a new file with the given name.
func (d *Dir) copyState(name string) error {
	return d.writeAtomic(name, false, func(f *os.File) error {
		return d.view(func(tx *bbolt.Tx) error {
			_, err := tx.WriteTo(f)
			return err
		})
	})
}

// dropNetwork deletes everything in state.db that belongs to the network. For finishArchive, it records the
// names for the copies of samples.db and, unless founderCopy is empty, of the founder key.
func dropNetwork(tx *bbolt.Tx, founderCopy, samplesCopy string) error {
	for _, bucket := range []string{bucketNetwork, bucketNominations, bucketClaims, bucketAddressCache} {
		if err := clearBucket(tx, bucket); err != nil {
			return err
		}
	}
	if err := tx.Bucket([]byte(bucketOwn)).Delete([]byte(keyServices)); err != nil {
		return err
	}
	if err := tx.Bucket([]byte(bucketMeta)).Delete([]byte(keyMember)); err != nil {
		return err
	}

	if err := put(tx, bucketMeta, keyArchivedSamples, []byte(samplesCopy)); err != nil || founderCopy == "" {
		return err
	}
	return put(tx, bucketMeta, keyArchived, []byte(founderCopy))
}

// finishArchive does the work that dropNetwork has recorded, if there is any.
func (d *Dir) finishArchive() error {
	if err := d.finishArchiving(keyArchived, d.removeFounder); err != nil {
		return err
	}
	return d.finishArchiving(keyArchivedSamples, func(name string) error { return d.samples.archive(name, time.Now()) })
}

// finishArchiving calls finish with the name of the copy that a key records, if it exists, and then deletes the key.
func (d *Dir) finishArchiving(key string, finish func(name string) error) error {
	var name string
	err := d.view(func(tx *bbolt.Tx) error {
		b, err := get(tx, bucketMeta, key)
		name = string(b)
		return err
	})
	if err != nil || name == "" {
		return err
	}

	if err := finish(name); err != nil {
		return err
	}
	return d.update("end of archive", func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketMeta)).Delete([]byte(key))
	})
}

// removeFounder removes the founder key of an archived network, provided that its copy exists.
func (d *Dir) removeFounder(founderCopy string) error {
	same, err := d.sameFiles(FounderFile, founderCopy)
	if errors.Is(err, fs.ErrNotExist) { // already removed, or kept because there is no copy
		return nil
	}
	if err != nil || !same {
		return err
	}

	if err := d.step("remove %s", FounderFile); err != nil {
		return err
	}
	if err := d.remove(FounderFile); err != nil {
		return err
	}
	return d.syncDir(FounderFile)
}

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
