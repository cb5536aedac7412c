package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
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
	whole := testutil.Must(d.root.ReadFile(RevocationsFile))
	// Cut at the start, in the header, after the header, in a record, and before the last record.
	sizes := []int{0, 5, len(revocationsFile.header), len(whole) / 2, len(wholeRecords(revocationsFile.recordFormat, whole[:len(whole)-1]))}
	for _, size := range sizes {
		testutil.NoError(t, d.root.WriteFile(RevocationsFile, whole[:size], 0o600))
		warnings := 0
		got := d.Tables(genesis, func(error) { warnings++ })
		if len(got.Revocations) != want || warnings != 1 || !bytes.Equal(testutil.Must(d.root.ReadFile(RevocationsFile)), whole) {
			t.Errorf("cut at %d: got %d of %d records and %d warnings, want all, one warning and a repaired file",
				size, len(got.Revocations), want, warnings)
		}
	}
	// A crash between the two writes leaves the second copy stale. That copy must be updated from the first.
	stale := gossip.Tables{Revocations: testutil.Must(d.Revocations(genesis))[1:]}
	testutil.NoError(t, d.saveRecords(revocationsFile.secondCopy(), revocationsFile.encode(stale)))
	got := d.Tables(genesis, func(err error) { t.Error(err) })
	if _, second := d.tableBytes(revocationsFile); len(got.Revocations) != want || !bytes.Equal(second, whole) {
		t.Errorf("with a stale copy: %d of %d records", len(got.Revocations), want)
	}
}

// If the query marks are missing, damaged or ahead of the clock, the node refuses all queries sent before its start. A
// node that lost nothing refuses none.
func TestLostQueryMarksCoverEverythingBeforeTheStart(t *testing.T) {
	d := openDir(t, t.TempDir())
	start := time.UnixMilli(5000)
	// refusedUntil simulates a start and returns the mark of the zero ID, which applies to all senders.
	refusedUntil := func() int64 {
		marks, _ := d.ResumeQueryMarks(start)
		return marks[pki.ID{}]
	}
	first := refusedUntil()
	// The admissions file shows that the node has run before, so missing marks count as lost from now on.
	testutil.NoError(t, d.saveAdmissions(records.AdmissionLog{Rewrite: true}))
	if second := refusedUntil(); first != 0 || second != 0 {
		t.Errorf("a node that lost nothing refuses queries until %d and %d", first, second)
	}
	for name, damage := range map[string]func() error{
		"missing":       func() error { return d.root.Remove(QueriesFile) },
		"empty":         func() error { return d.root.WriteFile(QueriesFile, nil, 0o600) },
		"in the future": func() error { return d.SaveQueryMarks(engine.ReplayMarks{{}: 1 << 50}) },
	} {
		testutil.NoError(t, damage())
		if got := refusedUntil(); got != start.UnixMilli() {
			t.Errorf("%s: queries are refused until %d, want the start time %d", name, got, start.UnixMilli())
		}
	}
}

// If the file with the time of the restore is truncated, RestoredAt returns its modification time.
func TestDamagedRestoreTimeIsTheFilesTime(t *testing.T) {
	dir, at := t.TempDir(), time.Unix(1_800_000_000, 0)
	path := filepath.Join(dir, restoredFile)
	testutil.NoError(t, os.WriteFile(path, []byte("1800"), 0o600)) // no final newline
	testutil.NoError(t, os.Chtimes(path, at, at))
	if got := openDir(t, dir).RestoredAt(); !got.Equal(at) {
		t.Errorf("RestoredAt = %v, want the file's modification time %v", got, at)
	}
}
