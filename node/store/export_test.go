package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// exportedRows is enough samples of randomSamples for three batches of an export.
const exportedRows = 5000

// An exportResult is what an export has passed to its caller.
type exportResult struct {
	count, dimension int
	columns          []string
	samples          [][]float32
}

// runExport exports s. Unless stall is nil, it calls stall after the first batch, like a reader that stops for a while.
func runExport(ctx context.Context, s *Samples, stall func()) (got exportResult, err error) {
	begin := func(count, dimension int, columns []string) error {
		got = exportResult{count: count, dimension: dimension, columns: columns}
		return nil
	}
	err = s.Export(ctx, begin, func(batch [][]float32) error {
		if got.samples == nil && stall != nil {
			stall()
		}
		got.samples = append(got.samples, batch...)
		return nil
	})
	return got, err
}

// expectExport fails the test unless an export of s yields exactly the samples in want.
func expectExport(t *testing.T, s *Samples, want [][]float32, stall func()) {
	t.Helper()
	got, err := runExport(t.Context(), s, stall)
	testutil.NoError(t, err)

	want = slices.SortedFunc(slices.Values(want), slices.Compare)
	slices.SortFunc(got.samples, slices.Compare)
	if got.count != len(want) || !slices.EqualFunc(got.samples, want, slices.Equal) {
		t.Errorf("announced %d samples and sent %d, want exactly the %d that were loaded", got.count, len(got.samples), len(want))
	}
}

// dirWithSamples returns a data directory in which the samples have been loaded.
func dirWithSamples(t *testing.T, samples [][]float32) *Dir {
	t.Helper()
	d := openDir(t, t.TempDir())
	_, _, err := loadSamples(d.Samples(), samples)
	testutil.NoError(t, err)
	return d
}

func TestExportOfEmptyStore(t *testing.T) {
	d := openDir(t, t.TempDir())
	expectExport(t, d.Samples(), nil, nil)
	if slices.Contains(listFiles(t, d.Path()), SamplesFile) {
		t.Errorf("the export created %s", SamplesFile)
	}

	cleared := dirWithSamples(t, randomSamples(1, 3)).Samples()
	testutil.Must(cleared.Clear(now, ownSamples))
	expectExport(t, cleared, nil, nil)
}

// The writes run on the goroutine of the export, so they deadlock if it holds a lock or transaction.
func TestStalledExportKeepsItsSnapshot(t *testing.T) {
	samples := randomSamples(1, exportedRows)
	d := dirWithSamples(t, samples)
	files := listFiles(t, d.Path())
	expectExport(t, d.Samples(), samples, nil)

	expectExport(t, d.Samples(), samples, func() {
		testutil.Must(d.Samples().Clear(now, ownSamples))
		_, _, err := loadSamples(d.Samples(), series(0, 100, 3))
		testutil.NoError(t, err)
		testutil.Must(d.Samples().Pass())
	})
	if got := listFiles(t, d.Path()); !slices.Equal(got, files) {
		t.Errorf("the directory has %q after the export, want %q", got, files)
	}
}

func TestExportOmitsALoadInProgress(t *testing.T) {
	samples := randomSamples(1, exportedRows)
	d := dirWithSamples(t, samples)
	s := d.Samples()
	names := slices.Repeat([]string{"x"}, len(samples[0]))
	naming := testutil.Must(s.Begin(now, LoadOptions{}))
	testutil.NoError(t, naming.Add(samples[0]))
	testutil.NoError(t, naming.NameColumns(names))
	testutil.Must(naming.Commit())

	s.limits.batch = 100 // so that the load can write before its commit
	load := testutil.Must(s.Begin(now, LoadOptions{Replace: true}))
	for _, sample := range series(0, 250, 3) {
		testutil.NoError(t, load.Add(sample))
	}
	if got := testutil.Must(runExport(t.Context(), s, nil)); !slices.Equal(got.columns, names) {
		t.Errorf("got columns %q during a load, want %q", got.columns, names)
	}
	expectExport(t, s, samples, func() { testutil.Must(load.Commit()) })
}

func TestExportDetectsDamage(t *testing.T) {
	for name, change := range map[string]func(value []byte) []byte{
		"flipped bit":  func(v []byte) []byte { v[len(v)-1] ^= 1; return v },
		"extra value":  func(v []byte) []byte { return append(v, 1, 2, 3, 4) },
		"future load":  func(v []byte) []byte { v[0] = 0xff; return v },
		"empty sample": func([]byte) []byte { return nil },
	} {
		s := dirWithSamples(t, randomSamples(1, 10)).Samples()
		testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
			k, v := tx.bucket(bucketSamples).Cursor().Last()
			return tx.bucket(bucketSamples).Put(bytes.Clone(k), change(bytes.Clone(v)))
		}))
		if _, err := runExport(t.Context(), s, nil); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", name, err)
		}
	}
}

func TestFullDiskFailsTheExportButNotTheWrite(t *testing.T) {
	d := dirWithSamples(t, randomSamples(1, exportedRows))
	defer InjectFaults(d.Path(), func(_, step string) error {
		if step == "copy "+SamplesFile {
			return syscall.ENOSPC
		}
		return nil
	})()
	_, err := runExport(t.Context(), d.Samples(), func() { testutil.Must(d.Samples().Clear(now, ownSamples)) })
	if !errors.Is(err, ErrNoRoom) {
		t.Errorf("got %v, want ErrNoRoom", err)
	}
}

func TestInterruptedExport(t *testing.T) {
	d := dirWithSamples(t, randomSamples(1, exportedRows))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := runExport(ctx, d.Samples(), cancel); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	if _, err := runExport(t.Context(), d.Samples(), func() { testutil.NoError(t, d.Close()) }); err == nil {
		t.Error("the export succeeded although the database was closed")
	}
}

// A node that stops does not wait for its exports, which then cannot remove a file from the closed directory.
func TestExportLeavesNoFileInAClosedDirectory(t *testing.T) {
	samples := randomSamples(1, exportedRows)
	d := dirWithSamples(t, samples)
	expectExport(t, d.Samples(), samples, func() {
		testutil.Must(d.Samples().Clear(now, ownSamples))
		testutil.NoError(t, d.Close())
	})
	if files := listFiles(t, d.Path()); slices.ContainsFunc(files, isTemporary) {
		t.Errorf("the directory has %q, want no temporary file", files)
	}
}

// Each export stalls while the next one starts. A write in between must not free its place.
func TestConcurrentExportsAreLimited(t *testing.T) {
	s := dirWithSamples(t, series(0, 1, 2)).Samples()
	running := 0
	var startNext func()
	startNext = func() {
		_, err := runExport(t.Context(), s, func() {
			running++
			_, _, err := loadSamples(s, series(running, 1, 2))
			testutil.NoError(t, err)
			if running <= maxExports {
				startNext()
			}
		})
		if err != nil && !errors.Is(err, ErrExporting) {
			t.Errorf("got %v, want ErrExporting", err)
		}
	}
	startNext()

	if running != maxExports {
		t.Errorf("%d exports ran at once, want %d", running, maxExports)
	}
	expectExport(t, s, series(0, maxExports+1, 2), nil)
}
