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

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/signature"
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
	times := map[float32]int{}
	for range 2000 {
		drawn, err := s.Draw(random, 5)
		testutil.NoError(t, err)
		once := map[float32]bool{}
		for _, sample := range drawn {
			once[sample[0]], times[sample[0]] = true, times[sample[0]]+1
		}
		if len(once) != 5 {
			t.Fatalf("Draw = %v, want 5 distinct samples", drawn)
		}
	}
	for i := range 20 {
		if n := times[float32(i)]; n < 400 || n > 600 {
			t.Errorf("sample %d was drawn %d times, want 400 to 600", i, n)
		}
	}
	if drawn, err := s.Draw(random, 100); err != nil || len(drawn) != 20 {
		t.Errorf("Draw(100) returned %d samples, %v; want all 20", len(drawn), err)
	}
}

func TestLoadsAreAllOrNothing(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	_, _, err := loadSamples(s, series(0, 5, 4))
	testutil.NoError(t, err)
	before, err := s.Stat()
	testutil.NoError(t, err)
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
	testutil.NoError(t, l.Add(series(99, 1, 4)[0]))
	testutil.NoError(t, l.flush())
	drawn, err := s.Draw(rand.New(rand.NewPCG(1, 2)), 100)
	testutil.NoError(t, err)
	if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, before) || len(drawn) != 5 {
		t.Errorf("during the load: got %+v, %v and %d drawn samples, want the previous 5 samples", stat, err, len(drawn))
	}
	testutil.NoError(t, scanSamples(s))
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
	for _, all := range [][][]float32{append(series(2900, 200, 2), series(2900, 200, 2)...), series(0, 7, 3), nil} {
		before, err := s.Stat()
		testutil.NoError(t, err)
		for _, commit := range []bool{false, true} {
			l, err := s.Begin(sampleTime, LoadOptions{Replace: true})
			testutil.NoError(t, err)
			for _, sample := range all {
				testutil.NoError(t, l.Add(sample))
			}
			testutil.NoError(t, l.flush())
			testutil.NoError(t, scanSamples(s))
			if !commit {
				testutil.NoError(t, l.Abort())
				if stat, err := s.Stat(); err != nil || !reflect.DeepEqual(stat, before) {
					t.Errorf("Stat after Abort = %+v, %v; want %+v", stat, err, before)
				}
				continue
			}
			stat, err := l.Commit()
			testutil.NoError(t, err)
			want := sumOf(t, all[:min(len(all), 200)])
			if !stat.Sum.SameSamples(want) || l.Removed != before.Count+l.Added-stat.Count {
				t.Errorf("got %+v with %d added and %d removed, want only the new samples and consistent counts",
					stat, l.Added, l.Removed)
			}
			testutil.NoError(t, scanSamples(s))
		}
	}
	_, _, err = loadSamples(s, series(0, 30, 2))
	testutil.NoError(t, err)
	if n, err := s.Clear(sampleTime, false); err != nil || n != 30 {
		t.Errorf("Clear = %d, %v; want 30", n, err)
	}
	if n, err := s.Clear(sampleTime, false); err != nil || n != 0 {
		t.Errorf("second Clear = %d, %v; want 0", n, err)
	}
}

func TestLoadIsBounded(t *testing.T) {
	s := openDir(t, t.TempDir()).Samples()
	s.limits.samples = 8
	_, _, err := loadSamples(s, series(0, 3, 1))
	testutil.NoError(t, err)
	if _, _, err := loadSamples(s, series(0, 9, 1)); !errors.Is(err, ErrFull) || err.Error() != "load data: too many samples (maximum 100000)" {
		t.Errorf("one sample too many: got %v, want ErrFull", err)
	}
	expectSampleCount(t, 3, s)
	_, _, err = loadSamples(s, series(0, 8, 1))
	testutil.NoError(t, err)
	expectSampleCount(t, 8, s)
}

// Whichever step of a load fails, the next Open finds either the old samples or the complete load.
func TestLoadFailsAtEveryStep(t *testing.T) {
	for n := 1; ; n++ {
		path := t.TempDir()
		d := openDir(t, path)
		if n%2 == 0 {
			_, _, err := loadSamples(d.Samples(), series(0, 5, 2))
			testutil.NoError(t, err)
		}
		before, err := d.Samples().Stat()
		testutil.NoError(t, err)
		count, name := 0, ""
		undo := InjectFaults(path, func(_, step string) error {
			if count++; count >= (n+1)/2 {
				if name == "" {
					name = step
				}
				return fmt.Errorf("no step after %s", name)
			}
			return nil
		})
		after, _, err := loadSamples(d.Samples(), series(3, 7, 2))
		undo()
		testutil.NoError(t, d.Close())
		s := openDir(t, path).Samples()
		got, errAfter := s.Stat()
		testutil.NoError(t, errAfter)
		whole := before.Count + 5
		if before.Count == 0 {
			whole = 7
		}
		if got.Count != before.Count && got.Count != whole || err == nil && after.Count != whole {
			t.Fatalf("failure at %s: %d samples before and %d after (load error %v), want all or nothing",
				name, before.Count, got.Count, err)
		}
		testutil.NoError(t, scanSamples(s))
		stored := 0
		testutil.NoError(t, s.use("count", func(d *Dir) error {
			return d.view(func(tx *bbolt.Tx) error {
				return tx.Bucket([]byte(bucketSamples)).ForEach(func(_, _ []byte) error { stored++; return nil })
			})
		}))
		if stored != got.Count {
			t.Fatalf("failure at %s: the file has %d samples, but Stat counts %d", name, stored, got.Count)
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
		if want == "3 bytes" {
			want = "49 stored samples" // a truncated sample is not counted
		}
		if err == nil || !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), StateFile) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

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
		return put(tx, bucketMeta, keySchema, binary.BigEndian.AppendUint32(nil, 2))
	}))
	testutil.NoError(t, d.Close())
	if _, err := openDir(t, path).Samples().Begin(sampleTime, LoadOptions{}); err == nil || !strings.Contains(err.Error(), "unsupported schema version 2 (expected 1)") {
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
