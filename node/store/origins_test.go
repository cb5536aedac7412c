package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

func idOf(s *Samples) pki.ID { return testutil.Must(s.dir.Identity()).ID() }

// loadAt loads samples at sampleTime plus offset, and commits the load.
func loadAt(t *testing.T, s *Samples, offset time.Duration, opt LoadOptions, all [][]float32) {
	t.Helper()
	l := testutil.Must(s.Begin(sampleTime.Add(offset), opt))
	for _, sample := range all {
		testutil.NoError(t, l.Add(sample))
	}
	testutil.Must(l.Commit())
}

// copyFiles returns the samples of a new data directory that has some files of another.
func copyFiles(t *testing.T, from *Samples, names ...string) *Samples {
	t.Helper()
	path := t.TempDir()
	for _, name := range names {
		data := testutil.Must(os.ReadFile(filepath.Join(from.dir.path, name)))
		testutil.NoError(t, os.WriteFile(filepath.Join(path, name), data, 0o600))
	}
	return openDir(t, path).Samples()
}

// downgrade removes from the file what earlier g2g versions do not write.
func downgrade(t *testing.T, s *Samples) {
	t.Helper()
	testutil.NoError(t, s.inner.update("downgrade", func(tx *bbolt.Tx) error {
		return errors.Join(tx.DeleteBucket([]byte(bucketLabels)), tx.DeleteBucket([]byte(bucketManifests)),
			tx.DeleteBucket([]byte(bucketQueue)), tx.Bucket([]byte(bucketMeta)).Delete([]byte(keyIndex)))
	}))
}

// expectOrigins fails the test unless s lists exactly the given origins, in that order.
func expectOrigins(t *testing.T, s *Samples, want ...Origin) {
	t.Helper()
	if got := testutil.Must(s.Origins(sampleTime)); !slices.Equal(got, want) {
		t.Errorf("the origins are %v, want %v", got, want)
	}
}

// A node that missed any number of replacements does not bring the old samples back.
func TestDeletionsOutliveTombstones(t *testing.T) {
	a, b, away := storeWithSamples(t, 1, 50), emptyStore(t), emptyStore(t)
	// Without tombstones, only the manifests can carry deletions.
	a.limits.tombstones, b.limits.tombstones = 0, 0
	replicateInRing(t, a, b, away)
	// Each replacement keeps 5 of the original samples and adds 30 new ones. The node away misses all three.
	for seed := range uint64(3) {
		loadAt(t, a, 0, LoadOptions{Replace: true}, append(randomSamples(10+seed, 30), randomSamples(1, 5)...))
		if n := pull(t, b, a); seed > 0 && n != 60 {
			t.Errorf("%d samples changed, want only the 30 deleted and the 30 new ones", n)
		}
	}
	pull(t, b, away)
	expectSampleCount(t, 35, b)
	pull(t, away, b)
	expectSampleCount(t, 35, away)
}

// After an upgrade, copies get their labels without being sent again, and can then be purged.
func TestUpgradedFilesGetOrigins(t *testing.T) {
	a, b, retired := storeWithSamples(t, 1, 50), storeWithSamples(t, 2, 20), storeWithSamples(t, 3, 7)
	replicateInRing(t, a, b, retired)
	downgrade(t, a)
	downgrade(t, b)
	expectSampleCount(t, 77, a, b)
	// b labels its own 20 samples. The origin of the 57 that it received is unknown.
	expectOrigins(t, b, Origin{Count: 57}, Origin{idOf(b), 20})
	// Pulling from a transfers only the labels of a's samples.
	var p Pull
	for more := true; more; {
		items := testutil.Must(a.Answer(sampleTime, testutil.Must(b.Request(sampleTime, &p, 4096)), 56<<10))
		if slices.ContainsFunc(items, func(item []byte) bool { return item[0] == itemLabeled || item[0] == itemSample }) {
			t.Error("the values of a sample were sent again")
		}
		more = testutil.Must(b.Accept(sampleTime, &p, items)).More
	}
	replicateInRing(t, a, b)
	// The retired node took no part, so the origin of its 7 samples stays unknown.
	expectOrigins(t, b, Origin{idOf(a), 50}, Origin{idOf(b), 20}, Origin{Count: 7})
	if n := testutil.Must(b.Purge(sampleTime, pki.ID{})); n != 7 {
		t.Errorf("purged %d samples of unknown origin, want 7", n)
	}
	replicateInRing(t, a, b)
	expectSampleCount(t, 70, a, b)
}

// If samples.db is copied to another node, that node becomes the origin of the samples that were loaded into it. They
// survive a deletion by the first node.
func TestCopiedFileChangesOwner(t *testing.T) {
	a := storeWithSamples(t, 1, 10)
	b := copyFiles(t, a, SamplesFile)
	testutil.Must(b.Origins(sampleTime)) // the first use rebuilds the index
	expectOrigins(t, b, Origin{idOf(b), 10})
	testutil.Must(a.Clear(sampleTime, ownSamples))
	replicateInRing(t, a, b)
	expectSampleCount(t, 10, a, b)
}

// A restored node deletes what it had deleted, and peers keep what it had loaded since the backup.
func TestRestoreLosesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		files     []string
		loadFirst int // samples that the restored node loads before it reaches a peer
		want      int
	}{
		"an old backup":                   {[]string{IdentityFile, SamplesFile}, 0, 25},
		"a backup without samples":        {[]string{IdentityFile}, 0, 25},
		"a load before the first contact": {[]string{IdentityFile}, 3, 28},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := storeWithSamples(t, 1, 10), emptyStore(t)
			restored := rollback{c.files, true}.copyOf(t, a)
			// After the backup, a keeps 5 of its 10 samples and adds 20, which makes 25.
			loadAt(t, a, time.Hour, LoadOptions{Replace: true}, append(randomSamples(1, 5), randomSamples(3, 20)...))
			replicateInRing(t, a, b)
			loadAt(t, restored, 2*time.Hour, LoadOptions{}, randomSamples(4, c.loadFirst))
			replicateInRing(t, restored, b)
			expectSampleCount(t, c.want, restored, b)
			// The restored node is the origin of all these samples, so it can delete them.
			if n := testutil.Must(restored.Clear(sampleTime.Add(3*time.Hour), ownSamples)); n != c.want {
				t.Errorf("cleared %d samples, want %d", n, c.want)
			}
			replicateInRing(t, restored, b)
			expectSampleCount(t, 0, restored, b)
		})
	}
}

// No member can delete the samples of a running origin permanently. The origin keeps its samples and overrides the
// purge, and its node logs a warning.
func TestOriginOverridesPurges(t *testing.T) {
	a, b := storeWithSamples(t, 1, 10), emptyStore(t)
	replicateInRing(t, a, b)
	// b ignores a purge with the highest version, and tombstones for labeled samples, even from their origin.
	highestPurge := append([]byte{itemManifest}, records.PurgeManifest(idOf(a), 1<<63-1).Encoded...)
	testutil.Must(b.Accept(sampleTime, &Pull{}, [][]byte{highestPurge}))
	testutil.Must(b.Accept(sampleTime, &Pull{Peer: idOf(a)}, tombstonesFor(randomSamples(1, 1))))
	expectSampleCount(t, 10, b)
	// A regular purge takes effect, until the origin learns of it and overrides it.
	if n := testutil.Must(b.Purge(sampleTime.Add(time.Hour), idOf(a))); n != 10 {
		t.Errorf("purged %d samples, want 10", n)
	}
	if !pullWith(t, &Pull{}, a, b).Overrode {
		t.Error("the origin did not report the purge")
	}
	replicateInRing(t, a, b)
	expectSampleCount(t, 10, a, b)
}

// A purge also deletes the copies without labels that a peer holds, and they cannot bring the samples back.
func TestPurgeReachesUnlabeledCopies(t *testing.T) {
	retired, s, unlabeled := storeWithSamples(t, 1, 10), emptyStore(t), emptyStore(t)
	pull(t, s, retired)
	offer(t, unlabeled, randomSamples(1, 10))
	testutil.Must(s.Purge(sampleTime.Add(time.Second), idOf(retired)))
	pull(t, s, unlabeled)
	pull(t, unlabeled, s)
	expectSampleCount(t, 0, s, unlabeled)
}

// When the space for manifests runs out, a store forgets those of origins without samples. If it can forget none, it
// reports NoRoom. A member could otherwise exhaust its memory with manifests for made-up origins.
func TestManifestsAreBounded(t *testing.T) {
	s, origin := emptyStore(t), storeWithSamples(t, 2, 10)
	s.limits.manifestBytes = 10 * (manifestOverhead + 200)
	pull(t, s, origin)
	for i := range 100 {
		invented := records.PurgeManifest(testutil.Identity(fmt.Sprint(i)).ID(), records.ManifestClock(sampleTime)+uint64(i))
		if testutil.Must(s.Accept(sampleTime, &Pull{}, [][]byte{append([]byte{itemManifest}, invented.Encoded...)})).NoRoom {
			t.Fatal("manifests without samples were not forgotten")
		}
	}
	testutil.NoError(t, s.inspect("check", sampleTime, func(tx *sampleTx) error {
		// Each manifest costs more than manifestOverhead, and the limit is less than 14 times that.
		if n := tx.bucket(bucketManifests).Stats().KeyN; n > 13 {
			t.Errorf("%d manifests are stored, want at most 13", n)
		}
		return nil
	}))
	// The manifest of the real origin was kept, and can still be replaced with a purge.
	expectOrigins(t, s, Origin{idOf(origin), 10})
	testutil.Must(s.Purge(sampleTime.Add(time.Second), idOf(origin)))
	expectSampleCount(t, 0, s)
	// This store has space for only one manifest.
	full := emptyStore(t)
	full.limits.manifestBytes = manifestOverhead + 200
	if pullWith(t, &Pull{}, full, origin).NoRoom || !pullWith(t, &Pull{}, full, storeWithSamples(t, 4, 5)).NoRoom {
		t.Error("only the second origin should be reported as not fitting")
	}
}

// invalidateIndex makes the next use of the file rebuild its index.
func invalidateIndex(t *testing.T, s *Samples) {
	t.Helper()
	testutil.NoError(t, s.inner.update("invalidate", func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketMeta)).Delete([]byte(keyIndex))
	}))
}

// Neither a backup from before the upgrade nor rebuilding the index again deletes what was loaded since.
func TestRestoreAcrossVersionsLosesNothing(t *testing.T) {
	a, b := storeWithSamples(t, 1, 10), emptyStore(t)
	downgrade(t, a)
	restored := copyFiles(t, a, IdentityFile, SamplesFile)
	loadAt(t, a, time.Hour, LoadOptions{}, randomSamples(3, 20))
	replicateInRing(t, a, b)
	// Origins makes the restored node rebuild its index, at a time after the load that its backup lacks.
	testutil.Must(restored.Origins(sampleTime.Add(2 * time.Hour)))
	replicateInRing(t, restored, b)
	expectSampleCount(t, 30, restored, b)
	invalidateIndex(t, restored)
	testutil.Must(restored.Origins(sampleTime.Add(3 * time.Hour)))
	replicateInRing(t, restored, b)
	expectSampleCount(t, 30, restored, b)
}

// An origin is restored from a backup that has tombstones for samples which it loaded again later. Those tombstones delete
// nothing, even if the backup is from before samples had labels.
func TestRestoredTombstonesDeleteNothing(t *testing.T) {
	for _, unlabeled := range []bool{false, true} {
		origin, peer := storeWithSamples(t, 1, 10), emptyStore(t)
		loadAt(t, origin, time.Minute, LoadOptions{Replace: true}, randomSamples(1, 4))
		if unlabeled {
			downgrade(t, origin)
		}
		restored := rollback{[]string{IdentityFile, SamplesFile}, true}.copyOf(t, origin)

		loadAt(t, origin, time.Hour, LoadOptions{}, randomSamples(1, 10))
		replicateInRing(t, origin, peer)
		testutil.Must(restored.Origins(sampleTime.Add(2 * time.Hour)))
		pullWith(t, &Pull{Peer: idOf(restored)}, peer, restored)
		replicateInRing(t, restored, peer)
		expectSampleCount(t, 10, restored, peer)
	}
}

// A peer whose unlabeled copies were deleted by a purge gets the samples back through a relay once the origin overrides it.
func TestUnlabeledCopiesRecoverThroughRelay(t *testing.T) {
	origin, relay, unlabeled := storeWithSamples(t, 1, 10), emptyStore(t), emptyStore(t)
	replicateInRing(t, origin, relay)
	offer(t, unlabeled, randomSamples(1, 10))
	testutil.Must(relay.Purge(sampleTime.Add(time.Second), idOf(origin)))
	pull(t, unlabeled, relay)
	expectSampleCount(t, 0, unlabeled)

	// The origin learns of the purge and overrides it.
	replicateInRing(t, origin, relay)
	pull(t, unlabeled, relay)
	expectSampleCount(t, 10, origin, relay, unlabeled)
}
