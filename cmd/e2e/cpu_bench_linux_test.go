package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// BenchmarkForwardCPU compares the CPU time per forwarded gRPC call of this source tree with that of
// the g2g binary at the absolute path BASELINE_BINARY. Run it with -benchtime 1x.
//
// Build the baseline with the same Go version and flags. The benchmark takes about four minutes.
//
// Each build runs two networks of a caller and its providers, and the builds take turns for 101 rounds of 200 ms. The
// benchmark divides the CPU time of all of a network's nodes by its calls, and prints the median of the rounds' ratios
// with a 95% confidence interval. The interval does not cover differences between one start of the processes and the
// next; add -count 3 to see those.
func BenchmarkForwardCPU(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	binaries := [2]string{copyOfBinary(b, buildG2G(b)), copyOfBinary(b, baseline)}
	backend := startLoadServer(b).address
	for _, providers := range []int{1, 4} {
		for _, w := range []workload{{conns: 1, callsPerConn: 1, bytes: 100}, {conns: 8, callsPerConn: 8, bytes: 100}} {
			b.Run(fmt.Sprintf("providers=%d,calls=%d", providers, w.conns*w.callsPerConn), func(b *testing.B) {
				var pairs [2][2]*proxyPair
				for first := range pairs { // each build starts first once
					for _, i := range []int{first, 1 - first} {
						pairs[first][i] = forwardOf(b, binaries[i], backend, providers)
					}
				}
				compareCPU(b, w, pairs)
			})
		}
	}
}

// copyOfBinary returns a new copy, because the way that a file was written can affect how its pages are mapped.
func copyOfBinary(b *testing.B, path string) string {
	copied := filepath.Join(b.TempDir(), "g2g")
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(copied, data, 0o700)
	}
	if err != nil {
		b.Fatal(err)
	}
	return copied
}

// forwardOf starts a caller and its providers, which all run the given binary.
func forwardOf(b *testing.B, binary, backend string, providers int) *proxyPair {
	sites := make([]*site, 1+providers)
	for i := range sites {
		sites[i] = newSite(b, fmt.Sprint("n", i))
		sites[i].binary, sites[i].env = binary, []string{"G2G_ROUTE=" + loadService + "=" + backend + "?allow=*"}
	}
	caller := sites[0]
	caller.env = []string{"G2G_FORWARD=" + loadService + "=127.0.0.1:0?allow=*"}
	network(b, sites)
	caller.awaitProviders(loadService, providers)
	p := &proxyPair{name: binary, address: caller.forwards(loadService)}
	for _, s := range sites {
		p.pids = append(p.pids, s.process.Process.Pid)
	}
	return p
}

// compareCPU logs the CPU time per call of both builds, and their ratio. The first index of pairs is the build that started
// first, and the second is the build: 0 for this tree, 1 for the baseline. It runs many short rounds, so that both builds meet
// the same noise within a round.
func compareCPU(b *testing.B, w workload, pairs [2][2]*proxyPair) {
	const rounds, margin = 101, 10 // the ranks within margin of the median's are its 95% confidence interval
	var ratios []float64
	var micros [2][]float64
	for _, p := range append(pairs[0][:], pairs[1][:]...) {
		p.measure(b, w, benchTime) // warm up
	}
	for round := range rounds {
		// Every four rounds cover each combination of which build started first and which is measured first.
		for _, i := range []int{round / 2 % 2, 1 - round/2%2} {
			_, cpu := pairs[round%2][i].measure(b, w, 200*time.Millisecond)
			micros[i] = append(micros[i], cpu)
		}
		if b.Failed() {
			return
		}
		ratios = append(ratios, micros[0][round]/micros[1][round])
	}
	slices.Sort(ratios)
	b.Logf("%.1f µs CPU per call, baseline %.1f µs, ratio %.3f (%.3f to %.3f)",
		median(micros[0]), median(micros[1]), median(ratios), ratios[rounds/2-margin], ratios[rounds/2+margin])
}
