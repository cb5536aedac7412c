package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// series returns n samples whose first values count up from from. Their other values are zero.
func series(from, n, dimension int) [][]float32 {
	all := make([][]float32, n)
	for i := range all {
		all[i] = make([]float32, dimension)
		all[i][0] = float32(from + i)
	}
	return all
}

func sumOf(t *testing.T, all [][]float32) (sum signature.Sum) {
	t.Helper()
	for _, sample := range all {
		testutil.NoError(t, sum.Add(sample))
	}
	return sum
}

// Loads count new and duplicate samples, and the samples and their sum are the same after a restart.
func TestSamplesSurviveRestart(t *testing.T) {
	path := t.TempDir()
	d := openDir(t, path)
	s := d.Samples()
	if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, Stat{}) {
		t.Fatalf("Stat of a new store = %+v, %v; want zero", stat, err)
	}
	if _, err := os.Stat(filepath.Join(path, SamplesFile)); err == nil {
		t.Error("the samples file exists before any sample was loaded")
	}
	testutil.NoError(t, scanSamples(s))
	first := series(0, 2500, 3)
	// The load contains its first 10 samples twice.
	stat, l, err := loadSamples(s, append(series(0, 10, 3), first...))
	testutil.NoError(t, err)
	if l.Added != 2500 || l.Duplicate != 10 || stat.Count != 2500 || stat.Dimension != 3 || stat.Bytes != 2500*3*4 || !stat.Sum.SameSamples(sumOf(t, first)) {
		t.Errorf("got %+v with %d added and %d duplicates, want 2500 samples of dimension 3 and 10 duplicates",
			stat, l.Added, l.Duplicate)
	}
	_, l, err = loadSamples(s, series(2490, 20, 3))
	testutil.NoError(t, err)
	if l.Added != 10 || l.Duplicate != 10 {
		t.Errorf("overlapping load: got %d added and %d duplicates, want 10 each", l.Added, l.Duplicate)
	}
	testutil.NoError(t, scanSamples(s))
	testutil.NoError(t, d.Close())
	s = openDir(t, path).Samples()
	stat, err = s.Stat()
	testutil.NoError(t, err)
	if stat.Count != 2510 || !stat.Sum.SameSamples(sumOf(t, series(0, 2510, 3))) {
		t.Errorf("Stat after a restart = %+v, want the 2510 loaded samples", stat)
	}
	testutil.NoError(t, scanSamples(s))
}

// Draw picks samples uniformly and without replacement.
func TestDraw(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	random := rand.New(rand.NewPCG(1, 2))
	if drawn, err := s.Draw(random, 3); err != nil || drawn != nil {
		t.Errorf("Draw from an empty store = %v, %v; want nil", drawn, err)
	}
	_, _, err := loadSamples(s, series(0, 20, 2))
	testutil.NoError(t, err)
	timesDrawn := map[float32]int{}
	for range 2000 {
		drawn, err := s.Draw(random, 5)
		testutil.NoError(t, err)
		distinct := map[float32]bool{}
		for _, sample := range drawn {
			distinct[sample[0]], timesDrawn[sample[0]] = true, timesDrawn[sample[0]]+1
		}
		if len(distinct) != 5 {
			t.Fatalf("Draw = %v, want 5 distinct samples", drawn)
		}
	}
	// 2000 draws of 5 among 20 samples pick each one 500 times on average.
	for i := range 20 {
		if n := timesDrawn[float32(i)]; n < 400 || n > 600 {
			t.Errorf("sample %d was drawn %d times, want 400 to 600", i, n)
		}
	}
	if drawn, err := s.Draw(random, 100); err != nil || len(drawn) != 20 {
		t.Errorf("Draw(100) returned %d samples, %v; want all 20", len(drawn), err)
	}
}

// A load that fails, is still in progress or is aborted leaves the visible samples unchanged.
func TestLoadsAreAllOrNothing(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, 5, 4))
	testutil.NoError(t, err)
	before, err := s.Stat()
	testutil.NoError(t, err)
	// Each of these loads has 3000 valid samples, followed by an invalid one.
	for want, all := range map[string][][]float32{
		"sample has dimension 3, but the other samples have dimension 4": append(series(10, 3000, 4), series(1, 1, 3)...),
		"sample has no values": append(series(10, 3000, 4), nil),
	} {
		if _, _, err := loadSamples(s, all); err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	l, err := s.Begin(sampleTime, LoadOptions{})
	testutil.NoError(t, err)
	if _, err := s.Begin(sampleTime, LoadOptions{}); !errors.Is(err, ErrLoading) {
		t.Errorf("concurrent load: got %v, want ErrLoading", err)
	}
	// stage writes the sample to the file, but it must not count before Commit.
	testutil.NoError(t, l.Add(series(99, 1, 4)[0]))
	testutil.NoError(t, l.stage(t.Context()))
	drawn, err := s.Draw(rand.New(rand.NewPCG(1, 2)), 100)
	testutil.NoError(t, err)
	if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, before) || len(drawn) != 5 {
		t.Errorf("during the load: got %+v, %v and %d drawn samples, want the previous 5 samples", stat, err, len(drawn))
	}
	testutil.NoError(t, scanSamples(s))
	// Abort can be called twice.
	testutil.NoError(t, l.Abort())
	testutil.NoError(t, l.Abort())
	if _, err := l.Commit(); err == nil {
		t.Error("Commit succeeded after Abort")
	}
	if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, before) {
		t.Errorf("got %+v, %v, want %+v", stat, err, before)
	}
	empty := openDir(t, t.TempDir()).Samples()
	if _, _, err := loadSamples(empty, [][]float32{{1, 2}, {1}}); err == nil || err.Error() != "sample has dimension 1, but the other samples have dimension 2" {
		t.Errorf("first load with two dimensions: got %v, want a dimension error", err)
	}
}

// A replacing load leaves only its own samples, even if they have another dimension. Nothing changes until it commits.
func TestReplace(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, 3000, 2))
	testutil.NoError(t, err)
	// The replacements are: 200 samples given twice, half of them already stored; another dimension; and nothing.
	for _, all := range [][][]float32{append(series(2900, 200, 2), series(2900, 200, 2)...), series(0, 7, 3), nil} {
		before, err := s.Stat()
		testutil.NoError(t, err)
		for _, commit := range []bool{false, true} {
			l, err := s.Begin(sampleTime, LoadOptions{Replace: true})
			testutil.NoError(t, err)
			for _, sample := range all {
				testutil.NoError(t, l.Add(sample))
			}
			testutil.NoError(t, l.stage(t.Context()))
			testutil.NoError(t, scanSamples(s))
			if !commit {
				testutil.NoError(t, l.Abort())
				if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, before) {
					t.Errorf("Stat after Abort = %+v, %v; want %+v", stat, err, before)
				}
				continue
			}
			stat, err := l.finish()
			testutil.NoError(t, err)
			want := sumOf(t, all[:min(len(all), 200)]) // without the repetition in the first replacement
			if !stat.Sum.SameSamples(want) || l.Removed != before.Count+l.Added-stat.Count {
				t.Errorf("got %+v with %d added and %d removed, want only the new samples and consistent counts",
					stat, l.Added, l.Removed)
			}
			testutil.NoError(t, scanSamples(s))
		}
	}
	_, _, err = loadSamples(s, series(0, 30, 2))
	testutil.NoError(t, err)
	if n, err := s.Clear(sampleTime, ownSamples); err != nil || n != 30 {
		t.Errorf("Clear = %d, %v; want 30", n, err)
	}
	if n, err := s.Clear(sampleTime, ownSamples); err != nil || n != 0 {
		t.Errorf("second Clear = %d, %v; want 0", n, err)
	}
}

// A load that would exceed the limit by one sample fails and changes nothing. One that reaches the limit succeeds.
func TestLoadIsBounded(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	s.limits.samples = 8
	_, _, err := loadSamples(s, series(0, 3, 1))
	testutil.NoError(t, err)
	// Add notices if the input alone is too large, and Commit if it is too large together with the stored samples.
	for want, all := range map[string][][]float32{
		"too many samples (maximum 8); raise data.capacity, up to 1000000":            series(0, 9, 1),
		"load data: too many samples (maximum 8); raise data.capacity, up to 1000000": series(3, 6, 1),
	} {
		if _, _, err := loadSamples(s, all); !errors.Is(err, ErrFull) || err.Error() != want {
			t.Errorf("one sample too many: got %v, want ErrFull with the text %q", err, want)
		}
	}
	expectSampleCount(t, 3, s)
	_, _, err = loadSamples(s, series(0, 8, 1))
	testutil.NoError(t, err)
	expectSampleCount(t, 8, s)
}

// Whichever step of a load fails, the next Open finds either the old samples or the complete load.
func TestLoadFailsAtEveryStep(t *testing.T) {
	t.Run("in memory", func(t *testing.T) { failLoadAtEveryStep(t, defaultLimits.batch) })
	t.Run("with a temporary file", func(t *testing.T) { failLoadAtEveryStep(t, 3) })
}

func failLoadAtEveryStep(t *testing.T, batch int) {
	for n := 1; ; n++ {
		path := t.TempDir()
		d := openDir(t, path)
		d.samples.limits.batch = batch
		// Each step fails twice: for odd n in an empty store, and for even n in one with samples 0 to 4.
		if n%2 == 0 {
			_, _, err := loadSamples(d.Samples(), series(0, 5, 2))
			testutil.NoError(t, err)
		}
		before, err := d.Samples().Stat()
		testutil.NoError(t, err)
		count, failedStep := 0, ""
		// Step (n+1)/2 and all later ones fail, so the load cannot clean up either.
		undo := InjectFaults(path, func(_, step string) error {
			if count++; count >= (n+1)/2 {
				if failedStep == "" {
					failedStep = step
				}
				return fmt.Errorf("no step after %s", failedStep)
			}
			return nil
		})
		after, _, err := loadSamples(d.Samples(), series(3, 7, 2))
		undo()
		testutil.NoError(t, d.Close())
		s := openDir(t, path).Samples()
		got, errAfter := s.Stat()
		testutil.NoError(t, errAfter)
		// The load has samples 3 to 9, of which 5 are new unless the store was empty.
		fullCount := before.Count + 5
		if before.Count == 0 {
			fullCount = 7
		}
		if got.Count != before.Count && got.Count != fullCount || err == nil && after.Count != fullCount {
			t.Fatalf("failure at %s: %d samples before and %d after (load error %v), want all or nothing",
				failedStep, before.Count, got.Count, err)
		}
		testutil.NoError(t, scanSamples(s))
		// No sample of a failed load may remain in the file.
		stored := 0
		testutil.NoError(t, s.use("count", func(d *Dir) error {
			return d.view(func(tx *bbolt.Tx) error {
				return tx.Bucket([]byte(bucketSamples)).ForEach(func(_, _ []byte) error { stored++; return nil })
			})
		}))
		if stored != got.Count {
			t.Fatalf("failure at %s: the file has %d samples, but Stat counts %d", failedStep, stored, got.Count)
		}
		if err == nil && n%2 == 0 {
			return
		}
	}
}

// The scan detects a modified, a missing and a truncated sample.
func TestScanDetectsDamage(t *testing.T) {
	for want, damage := range map[string]func(b *bbolt.Bucket, k, v []byte) error{
		"sample does not match its hash": func(b *bbolt.Bucket, k, v []byte) error {
			v = append([]byte(nil), v...)
			v[len(v)-1] ^= 1
			return b.Put(k, v)
		},
		"do not match the saved summary": func(b *bbolt.Bucket, k, _ []byte) error { return b.Delete(k) },
		"3 bytes":                        func(b *bbolt.Bucket, k, _ []byte) error { return b.Put(k, []byte{0, 0, 0}) },
	} {
		s := openDir(t, t.TempDir()).Samples()
		_, _, err := loadSamples(s, series(0, 50, 2))
		testutil.NoError(t, err)
		testutil.NoError(t, scanSamples(s))
		testutil.NoError(t, s.inner.update("harm", func(tx *bbolt.Tx) error {
			b := tx.Bucket([]byte(bucketSamples))
			k, v := b.Cursor().Last()
			return damage(b, append([]byte(nil), k...), v)
		}))
		err = scanSamples(s)
		// The error must not blame state.db, although the text of ErrDamaged names that file.
		if err == nil || !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), StateFile) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A samples.db that is empty or has a newer schema is refused at its first use.
func TestSamplesFileIsDamaged(t *testing.T) {
	path := t.TempDir()
	testutil.NoError(t, os.WriteFile(filepath.Join(path, SamplesFile), nil, 0o600))
	if _, err := openDir(t, path).Samples().Stat(); err == nil || err.Error() != "read data statistics: samples.db: damaged: the file is empty; "+samplesRemedy {
		t.Errorf("Stat with an empty samples file: got %v, want a damage error", err)
	}
	path = t.TempDir()
	d := openDir(t, path)
	_, _, err := loadSamples(d.Samples(), series(0, 5, 2))
	testutil.NoError(t, err)
	testutil.NoError(t, d.Samples().inner.update("harm", func(tx *bbolt.Tx) error {
		return put(tx, bucketMeta, keySchema, binary.BigEndian.AppendUint32(nil, samplesSchema+1))
	}))
	testutil.NoError(t, d.Close())
	if _, err := openDir(t, path).Samples().Begin(sampleTime, LoadOptions{}); err == nil || !strings.Contains(err.Error(), "unsupported schema version 3 (expected at most 2)") {
		t.Errorf("Begin with a newer schema: got %v, want an unsupported version error", err)
	}
}

// BenchmarkLoad loads 100,000 samples into a new data directory.
func BenchmarkLoad(b *testing.B) {
	for _, dimension := range []int{2, 100} {
		all := series(0, MaxSamples, dimension)
		b.Run(fmt.Sprint(dimension), func(b *testing.B) {
			for b.Loop() {
				d := openDir(b, b.TempDir())
				if _, _, err := loadSamples(d.Samples(), all); err != nil {
					b.Fatal(err)
				}
				testutil.NoError(b, d.Close())
			}
		})
	}
}
