package store

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

var (
	resourceSamples = flag.Int("samples", 20_000, "number of samples of dimension 768 in TestResources")
	loadedSamples   = flag.Int("load-samples", 100_000, "number of samples of dimension 16 in TestLoadResources and TestChangeResources")
)

// A rowRange is the rows from up to, but not including, to. The values of a row depend only on its number.
type rowRange struct {
	from, to int
	omitted  float64 // the probability that a row is left out
}

// loadRows commits a load of random samples.
func loadRows(t *testing.T, s *Samples, opt LoadOptions, dimension int, rows rowRange) {
	t.Helper()
	l, sample := testutil.Must(s.Begin(sampleTime, opt)), make([]float32, dimension)
	for row := rows.from; row < rows.to; row++ {
		random := rand.New(rand.NewPCG(uint64(row), 0))
		if random.Float64() < rows.omitted {
			continue
		}
		for i := range sample {
			sample[i] = random.Float32()
		}
		if err := l.Add(sample); err != nil {
			t.Fatal(err)
		}
	}
	testutil.Must(l.Commit())
}

// peakHeap returns the largest live heap just before any transaction of f commits.
func peakHeap(dir string, f func()) (peak uint64) {
	defer InjectFaults(dir, func(_, step string) error {
		if strings.HasPrefix(step, "commit") {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			peak = max(peak, stats.HeapAlloc)
		}
		return nil
	})()
	f()
	return peak
}

// Deleting needs at most twice the heap of loading. With -v, the test also prints the file's size.
func TestResources(t *testing.T) {
	testenv.Long(t)
	path, n := t.TempDir(), *resourceSamples
	if testenv.Race {
		n /= 5 // the detector makes the full size take minutes
	}
	s := openDir(t, path).Samples()
	load := func(from int, opt LoadOptions) { loadRows(t, s, opt, 768, rowRange{from: from, to: from + n}) }
	var loadHeap uint64
	for _, step := range []struct {
		name  string
		run   func()
		count int
	}{
		{"load", func() { load(0, LoadOptions{}) }, n},
		{"replace half", func() { load(n/2, LoadOptions{Replace: true}) }, n},
		{"replace all", func() { load(2*n, LoadOptions{Replace: true}) }, n},
		{"clear", func() { testutil.Must(s.Clear(sampleTime, ownSamples)) }, 0},
	} {
		heap := peakHeap(path, step.run)
		expectSampleCount(t, step.count, s)
		t.Logf("%-12s  heap %3d MB  file %4d MB", step.name, heap/1e6, testutil.Must(os.Stat(filepath.Join(path, SamplesFile))).Size()/1e6)
		if loadHeap == 0 {
			loadHeap = heap
		}
		if heap > 2*loadHeap {
			t.Errorf("%s needs %d bytes of heap, but the load needed %d", step.name, heap, loadHeap)
		}
	}
}

// usage is what an operation costs the process.
type usage struct {
	cpu     time.Duration
	written int64  // bytes, including those of temporary files
	heap    uint64 // the peak, including garbage that has not been collected yet
}

// processTotals returns the CPU time and the written bytes of this process so far. It needs Linux.
func processTotals() usage {
	field := func(file, after string, index int) int64 {
		text := string(testutil.Must(os.ReadFile(file)))
		fields := strings.Fields(text[strings.LastIndex(text, after)+len(after):])
		return testutil.Must(strconv.ParseInt(fields[index], 10, 64))
	}
	const userTicks, systemTicks, tick = 11, 12, 10 * time.Millisecond // see proc_pid_stat(5)
	ticks := field("/proc/self/stat", ")", userTicks) + field("/proc/self/stat", ")", systemTicks)
	return usage{cpu: time.Duration(ticks) * tick, written: field("/proc/self/io", "wchar:", 0)}
}

// measure runs f, and prints and returns its usage. It reads the heap at each disk operation. Unlike peakHeap, it forces
// no collection, which would distort the CPU time.
func measure(t *testing.T, name string, s *Samples, f func()) (used usage) {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools in which bbolt keeps the pages of earlier operations
	runtime.ReadMemStats(&stats)
	base := stats.HeapAlloc
	defer InjectFaults(s.dir.path, func(string, string) error {
		runtime.ReadMemStats(&stats)
		used.heap = max(used.heap, max(base, stats.HeapAlloc)-base)
		return nil
	})()

	before := processTotals()
	f()
	after := processTotals()
	used.cpu = after.cpu - before.cpu
	used.written = after.written - before.written

	size := testutil.Must(os.Stat(filepath.Join(s.dir.path, SamplesFile))).Size()
	t.Logf("%-22s  CPU %5.2f s  written %4d MB  heap %3d MB  file %4d MB",
		name, used.cpu.Seconds(), used.written/1e6, used.heap/1e6, size/1e6)
	return used
}

// measurableStore returns an empty store for 1,000,000 samples. It skips the test if measure cannot work.
func measurableStore(t *testing.T) *Samples {
	t.Helper()
	if _, err := os.Stat("/proc/self/io"); err != nil || testenv.Race {
		t.Skip("needs /proc/self/io, and no race detector")
	}
	s := openDir(t, t.TempDir()).Samples()
	s.limits.samples = 1_000_000
	return s
}

// expectLoadOf fails the test if a load of n samples has used too much.
func (used usage) expectLoadOf(t *testing.T, n int) {
	t.Helper()
	const writtenPerSample, heapPerSample, heapPerLoad = 1000, 200, 56e6
	if limit := int64(n) * writtenPerSample; used.written >= limit {
		t.Errorf("a load of %d samples wrote %d bytes, want under %d", n, used.written, limit)
	}
	if limit := heapPerLoad + uint64(n)*heapPerSample; used.heap > limit {
		t.Errorf("a load of %d samples needed %d bytes of heap, want at most %d", n, used.heap, limit)
	}
}

// A load writes and allocates in proportion to its size. At -load-samples 1000000, the limits are 1 GB written and
// 256 MB of heap. With -v, the test also prints the CPU time, which depends too much on the machine to be checked.
func TestLoadResources(t *testing.T) {
	testenv.Long(t)
	var cpu []time.Duration
	for _, n := range []int{*loadedSamples / 10, *loadedSamples} {
		s := measurableStore(t)
		used := measure(t, "load "+strconv.Itoa(n), s, func() { loadRows(t, s, LoadOptions{}, 16, rowRange{to: n}) })
		expectSampleCount(t, n, s)
		used.expectLoadOf(t, n)
		cpu = append(cpu, used.cpu)
	}
	t.Logf("10 times the samples take %.1f times the CPU time", cpu[1].Seconds()/cpu[0].Seconds())
}

// Loads into a large store keep the same limits. With -v, the test prints what they and other changes cost.
func TestChangeResources(t *testing.T) {
	testenv.Long(t)
	s, n := measurableStore(t), *loadedSamples
	load := func(name string, opt LoadOptions, rows rowRange) {
		measure(t, name, s, func() { loadRows(t, s, opt, 16, rows) }).expectLoadOf(t, n)
	}
	loadRows(t, s, LoadOptions{}, 16, rowRange{to: n * 99 / 100})
	load("add 1%", LoadOptions{}, rowRange{from: n * 99 / 100, to: n})
	load("load again", LoadOptions{}, rowRange{to: n})

	invalidateIndex(t, s)
	measure(t, "reindex", s, func() { testutil.Must(s.Origins(sampleTime)) })

	markAllReceived(t, s)
	load("claim all", LoadOptions{}, rowRange{to: n})
	if got := stat(t, s); got.Count != n || got.Received != 0 {
		t.Errorf("got %d samples, of which %d are received, want %d and 0", got.Count, got.Received, n)
	}

	version := ownManifestOf(t, s).Version
	load("drop a scattered 5%", LoadOptions{Replace: true}, rowRange{to: n, omitted: 0.05})
	renumbered := 0
	testutil.NoError(t, s.inspect("count", sampleTime, func(tx *sampleTx) error {
		renumbered = len(tx.ownSamples(records.SerialSet{{From: version, To: 1 << 63}}))
		return nil
	}))
	t.Logf("%d of %d survivors were renumbered", renumbered, stat(t, s).Count)

	load("drop the first 5%", LoadOptions{Replace: true}, rowRange{from: n / 20, to: n, omitted: 0.05})
	measure(t, "clear", s, func() { testutil.Must(s.Clear(sampleTime, ownSamples)) })
	expectSampleCount(t, 0, s)
}

// markAllReceived turns all samples into copies from peers, much faster than a transfer would.
func markAllReceived(t *testing.T, s *Samples) {
	t.Helper()
	testutil.NoError(t, editSamples(s, func(tx *sampleTx) error {
		var ranked [][]byte
		c := tx.bucket(bucketSamples).Cursor()
		for k, _ := c.First(); k != nil; k, _ = c.Next() {
			ranked = append(ranked, tx.rankedKey(k))
		}
		slices.SortFunc(ranked, bytes.Compare)
		for _, k := range ranked {
			if err := tx.bucket(bucketReceived).Put(k, nil); err != nil {
				return err
			}
		}
		tx.stat.Received = len(ranked)
		return nil
	}))
}
