package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// BenchmarkForwardCPU compares the CPU time per forwarded gRPC call of this source tree with that of
// the g2g binary at the absolute path BASELINE_BINARY. Run it with -benchtime 1x.
func BenchmarkForwardCPU(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	current := filepath.Join(b.TempDir(), "g2g") // the test binary has more code and data than a release
	if out, err := exec.Command("go", "build", "-o", current, "../..").CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	backend := startLoadServer(b).address
	for _, providers := range []int{1, 4} {
		for _, w := range []workload{{1, 1, 100}, {8, 8, 100}} {
			b.Run(fmt.Sprintf("providers=%d,calls=%d", providers, w.conns*w.callsPerConn), func(b *testing.B) {
				compareCPU(b, w, forwardOf(b, current, backend, providers), forwardOf(b, baseline, backend, providers))
			})
		}
	}
}

// forwardOf starts a caller and its providers, which all run the given binary.
func forwardOf(b *testing.B, binary, backend string, providers int) *proxyPair {
	sites := make([]*site, 1+providers)
	for i := range sites {
		sites[i] = newSite(b, fmt.Sprint("n", i))
		sites[i].binary, sites[i].env = binary, []string{"G2G_ROUTE=" + loadService + "=" + backend}
	}
	caller := sites[0]
	caller.env = []string{"G2G_FORWARD=" + loadService + "=127.0.0.1:0"}
	network(b, sites)
	caller.knows(loadService, providers)
	p := &proxyPair{name: binary, address: caller.forwards(loadService)}
	for _, s := range sites {
		p.pids = append(p.pids, s.process.Process.Pid)
	}
	return p
}

// compareCPU runs many short rounds, so that both sides of a round meet the same noise.
func compareCPU(b *testing.B, w workload, current, baseline *proxyPair) {
	const rounds, margin = 101, 10 // the ranks within margin of the median's are its 95% confidence interval
	var ratios []float64
	order, micros := []*proxyPair{current, baseline}, map[*proxyPair][]float64{}
	for _, p := range order {
		p.measure(b, w, benchTime) // warm up
	}
	for round := range rounds {
		for _, p := range order {
			_, cpu := p.measure(b, w, 200*time.Millisecond)
			micros[p] = append(micros[p], cpu)
		}
		if b.Failed() {
			return
		}
		ratios = append(ratios, micros[current][round]/micros[baseline][round])
		slices.Reverse(order)
	}
	slices.Sort(ratios)
	b.Logf("%.1f µs CPU per call, baseline %.1f µs, ratio %.3f (%.3f to %.3f)",
		median(micros[current]), median(micros[baseline]), median(ratios), ratios[rounds/2-margin], ratios[rounds/2+margin])
}
