package store

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

var resourceSamples = flag.Int("samples", 20_000, "number of samples of dimension 768 in TestResources")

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
	load := func(from int, opt LoadOptions) {
		l, sample := testutil.Must(s.Begin(sampleTime, opt)), make([]float32, 768)
		for row := from; row < from+n; row++ {
			random := rand.New(rand.NewPCG(uint64(row), 0))
			for i := range sample {
				sample[i] = random.Float32()
			}
			testutil.NoError(t, l.Add(sample))
		}
		testutil.Must(l.Commit())
	}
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
