package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/replay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A table that is cut anywhere, also between two records, is repaired from its copy.
func TestTablesAreRepairedFromTheirCopies(t *testing.T) {
	d := foundedDir(t)
	genesis, _, _, err := d.Membership()
	testutil.NoError(t, err)
	const want = 3
	testutil.NoError(t, d.Save(revocationSave(newRevocations(d, want))))
	whole := testutil.Must(d.root.ReadFile(RulingsFile))
	sizes := []int{0, 5, len(rulingsFile.header), len(whole) / 2, len(wholeRecords(rulingsFile.recordFormat, whole[:len(whole)-1]))}
	for _, size := range sizes {
		testutil.NoError(t, d.root.WriteFile(RulingsFile, whole[:size], 0o600))
		warnings := 0
		got := d.Tables(genesis, func(error) { warnings++ })
		if len(got.Rulings) != want || warnings != 1 || !bytes.Equal(testutil.Must(d.root.ReadFile(RulingsFile)), whole) {
			t.Errorf("cut at %d: got %d of %d records and %d warnings, want all, one warning and a repaired file",
				size, len(got.Rulings), want, warnings)
		}
	}
	// A release without copies leaves a stale one, which must not replace the file.
	stale := gossip.Tables{Rulings: testutil.Must(d.Rulings(genesis))[1:]}
	testutil.NoError(t, d.saveRecords(rulingsFile.secondCopy(), rulingsFile.encode(stale)))
	got := d.Tables(genesis, func(err error) { t.Error(err) })
	if _, second := d.tableBytes(rulingsFile); len(got.Rulings) != want || !bytes.Equal(second, whole) {
		t.Errorf("with a stale copy: %d of %d records", len(got.Rulings), want)
	}
}

func TestLostQueryMarksCoverEverythingBeforeTheStart(t *testing.T) {
	d := openDir(t, t.TempDir())
	start := time.UnixMilli(5000)
	floor := func() int64 {
		marks, _ := d.ResumeQueryMarks(start)
		return marks[pki.ID{}]
	}
	first := floor()
	testutil.NoError(t, d.saveAdmissions(admissions.Log{Rewrite: true}))
	if second := floor(); first != 0 || second != 0 {
		t.Errorf("a node that lost nothing refuses queries until %d and %d", first, second)
	}
	for name, damage := range map[string]func() error{
		"missing":       func() error { return d.root.Remove(QueriesFile) },
		"empty":         func() error { return d.root.WriteFile(QueriesFile, nil, 0o600) },
		"in the future": func() error { return d.SaveQueryMarks(replay.Marks{{}: 1 << 50}) },
	} {
		testutil.NoError(t, damage())
		if got := floor(); got != start.UnixMilli() {
			t.Errorf("%s: queries are refused until %d, want the start time %d", name, got, start.UnixMilli())
		}
	}
}

func TestDamagedRestoreTimeIsTheFilesTime(t *testing.T) {
	dir, at := t.TempDir(), time.Unix(1_800_000_000, 0)
	path := filepath.Join(dir, restoredFile)
	testutil.NoError(t, os.WriteFile(path, []byte("1800"), 0o600))
	testutil.NoError(t, os.Chtimes(path, at, at))
	if got := openDir(t, dir).RestoredAt(); !got.Equal(at) {
		t.Errorf("RestoredAt = %v, want the file's modification time %v", got, at)
	}
}
