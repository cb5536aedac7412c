package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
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
