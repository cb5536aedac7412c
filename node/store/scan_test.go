package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// storeAfterOutlier returns a store with the samples 0 to 999, from which a huge value has been deleted. A scan takes
// ten calls of Pass, and the deletion happens in the middle of one.
func storeAfterOutlier(t *testing.T, path string) *Dir {
	t.Helper()
	d := openDir(t, path)
	s := d.Samples()
	s.limits.scanned = 100
	_, _, err := loadSamples(s, append(series(0, 1000, 1), []float32{1e30}))
	testutil.NoError(t, err)
	for range 9 {
		testutil.Must(s.Pass())
	}
	replace := testutil.Must(s.Begin(sampleTime, LoadOptions{Replace: true}))
	for _, sample := range series(0, 1000, 1) {
		testutil.NoError(t, replace.Add(sample))
	}
	if mean := testutil.Must(replace.Commit()).Sum.Signature().Mean[0]; mean == 499.5 {
		t.Fatal("the deletion left the right mean, so there is nothing to correct")
	}
	return d
}

// Two scans correct the mean without a write, which could delay a heartbeat or fail. Closing the store saves it.
func TestScanCorrectsTheMean(t *testing.T) {
	path := t.TempDir()
	d := storeAfterOutlier(t, path)
	steps, undo := failAtStep(path, 1)
	var mean float32
	for range 20 {
		mean = testutil.Must(d.Samples().Pass()).Signature().Mean[0]
	}
	undo()
	if mean != 499.5 || len(*steps) > 0 {
		t.Errorf("got the mean %v after the disk operations %q, want 499.5 after none", mean, *steps)
	}
	testutil.NoError(t, d.Close())
	if mean := stat(t, openDir(t, path).Samples()).Sum.Signature().Mean[0]; mean != 499.5 {
		t.Errorf("got the mean %v after a restart, want 499.5", mean)
	}
}

// A node that loads more often than a scan takes still finishes its scans.
func TestLoadsDoNotRestartTheScan(t *testing.T) {
	s := storeAfterOutlier(t, t.TempDir()).Samples()
	const loads = 25
	for i := range loads {
		testutil.Must(s.Pass())
		addSeries(t, s, 1000+i, 1)
	}
	if got, want := stat(t, s).Sum.Signature().Mean[0], float32(1000+loads-1)/2; got != want {
		t.Errorf("got the mean %v, want %v", got, want)
	}
}

// The hash changes with a commit, not with the next Pass.
func TestHashIsCurrent(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	before := s.Hash()
	_, _, err := loadSamples(s, randomSamples(2, 1))
	testutil.NoError(t, err)
	if got, want := s.Hash(), stat(t, s).Hash; got == before || got != want {
		t.Errorf("got the hash %x after a load and %x before it, want %x", got, before, want)
	}
}

// A store that has lost a sample has no hash, although most steps of its scans succeed and it still accepts writes.
func TestDamagedStoreHasNoHash(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	s.limits.scanned = 5
	var key, value []byte
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		k, v := tx.bucket(bucketSamples).Cursor().First()
		key, value = bytes.Clone(k), bytes.Clone(v)
		return tx.bucket(bucketSamples).Delete(key)
	}))
	if err := scanSamples(s); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	testutil.Must(s.Pass())
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error { return tx.bucket(bucketSamples).Put(key, value) }))
	if s.Hash() != 0 || stat(t, s).Hash != 0 {
		t.Error("the store has a hash before a scan has succeeded")
	}
	_ = scanSamples(s) // the scan in progress has missed the sample
	testutil.NoError(t, scanSamples(s))
	if s.Hash() == 0 {
		t.Error("the store has no hash after a scan has succeeded")
	}
}

// A correction from before a change of the samples is not stored, because that would look like damage.
func TestOutdatedCorrectionIsIgnored(t *testing.T) {
	s := emptyStore(t)
	addSeries(t, s, 0, 10)
	s.corrected = new(sumOf(t, series(0, 9, 1)))
	addSeries(t, s, 10, 1)
	expectSampleCount(t, 11, s)
	testutil.NoError(t, scanSamples(s))
}

// A write that fails leaves no trace in the scan or in a pending correction.
func TestFailedWritesLeaveTheScanIntact(t *testing.T) {
	path := t.TempDir()
	s := storeAfterOutlier(t, path).Samples()
	for range 25 {
		testutil.Must(s.Pass())
	}
	abandon := errors.New("abandoned")
	err := editSamples(s, func(tx *sampleTx) error {
		key, _ := tx.bucket(bucketSamples).Cursor().First()
		testutil.NoError(t, tx.remove(bytes.Clone(key)))
		return abandon
	})
	if mean := testutil.Must(s.Pass()).Signature().Mean[0]; !errors.Is(err, abandon) || mean != 499.5 {
		t.Errorf("got the mean %v after the error %v, want 499.5", mean, err)
	}
	testutil.NoError(t, scanSamples(s))
}
