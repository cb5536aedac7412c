//go:build linux

package store

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// failToGrow runs a write that needs a larger memory map, and makes the kernel refuse that map.
func failToGrow(d *Dir) error {
	d.db.MmapFlags = -1 // invalid; a reopened database has the default again
	return d.update("test", func(tx *bbolt.Tx) error { return put(tx, bucketMeta, "large", make([]byte, 4*initialMapping)) })
}

// A write that cannot grow the memory map fails with ErrNoMemory and changes nothing. The directory stays usable and
// locked.
func TestStateIsReopenedAfterAFailedMapping(t *testing.T) {
	d := populatedDir(t)
	before := describeState(d)
	if err := failToGrow(d); !errors.Is(err, ErrNoMemory) || !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "ulimit -v") {
		t.Fatalf("got %v, want ErrNoMemory", err)
	}
	if after := describeState(d); after != before {
		t.Errorf("state changed from\n%s\nto\n%s", before, after)
	}
	testutil.NoError(t, d.Err())
	testutil.NoError(t, d.Save(exampleSave(d)))
	if _, err := Open(d.Path()); !errors.Is(err, ErrBusy) {
		t.Errorf("second Open: got %v, want ErrBusy", err)
	}
	saved := describeState(d)
	testutil.NoError(t, d.Close())
	if got := describeState(openDir(t, d.Path())); got != saved {
		t.Errorf("after a restart, got\n%s\nwant\n%s", got, saved)
	}
}

// A load that cannot grow the memory map fails with ErrNoMemory. The file is truncated, and a smaller load succeeds.
func TestSamplesAreReopenedAfterAFailedMapping(t *testing.T) {
	d := foundedDir(t)
	s := d.Samples()
	_, _, err := loadSamples(s, series(0, 10, 100))
	testutil.NoError(t, err)
	// bbolt extends large files beyond their memory map. Such a file must not be mapped whole.
	file := filepath.Join(d.Path(), SamplesFile)
	testutil.NoError(t, os.Truncate(file, 2*initialMapping))
	s.inner.db.MmapFlags = -1 // invalid, so the kernel refuses the next map
	if _, _, err := loadSamples(s, series(10, 5000, 100)); !errors.Is(err, ErrNoMemory) {
		t.Fatalf("got %v, want ErrNoMemory", err)
	}
	if info, err := os.Stat(file); err != nil || info.Size() > initialMapping {
		t.Errorf("the file is larger than its last memory map: %v, %v", info, err)
	}
	if stat, _, err := loadSamples(s, series(10, 5, 100)); err != nil || stat.Count != 15 {
		t.Errorf("next load: got %d samples, error %v; want 15", stat.Count, err)
	}
	testutil.NoError(t, scanSamples(s))
}

// If a database cannot be reopened after losing its memory map, the write and Err both report that. No sample is lost.
func TestFailureToReopenIsReported(t *testing.T) {
	for _, name := range []string{StateFile, SamplesFile} {
		t.Run(name, func(t *testing.T) {
			d := foundedDir(t)
			_, _, err := loadSamples(d.Samples(), series(0, 10, 2))
			testutil.NoError(t, err)
			defer InjectFaults(d.Path(), func(path, step string) error {
				if path == d.Path() && step == "reopen "+name {
					return errors.New("injected")
				}
				return nil
			})()
			err = failToGrow(map[string]*Dir{StateFile: d, SamplesFile: d.samples.inner}[name])
			if err == nil || !strings.Contains(err.Error(), "cannot reopen "+name) || !errors.Is(err, d.Err()) {
				t.Fatalf("got %v, and Err returns %v", err, d.Err())
			}
			testutil.NoError(t, d.Close())
			if stat, err := openDir(t, d.Path()).Samples().Stat(); err != nil || stat.Count != 10 {
				t.Errorf("after a restart: got %d samples, error %v; want 10", stat.Count, err)
			}
		})
	}
}
