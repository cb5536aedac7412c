package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

// BenchmarkApplicationCPU compares the CPU time per call of a grpc-app rule with that of a rule per service. Each iteration is
// one run with new processes, so use -benchtime 10x. For gzip calls, the rule per service runs on the g2g binary at the absolute
// path BASELINE_BINARY, if that is set.
//
// Build such a baseline, for example release 0.5, with the same Go version and flags. After a warm-up, the two rules
// alternate for eight turns of 200 ms each. Only the CPU time of the two nodes counts, not that of the client or the
// backend. Ten runs take about four minutes.
func BenchmarkApplicationCPU(b *testing.B) {
	current, baseline := copyOfBinary(b, buildG2G(b)), os.Getenv("BASELINE_BINARY")
	if baseline != "" {
		baseline = copyOfBinary(b, baseline)
	}
	backend := startLoadServer(b).address
	for _, concurrency := range []int{1, 8} {
		small := workload{conns: concurrency, callsPerConn: concurrency, bytes: 100}
		compressed := workload{conns: concurrency, callsPerConn: concurrency, bytes: 8 << 10, gzip: true}
		calls := concurrency * concurrency
		b.Run(fmt.Sprint("small,calls=", calls), func(b *testing.B) { compareRules(b, small, backend, current, "") })
		b.Run(fmt.Sprint("gzip,calls=", calls), func(b *testing.B) { compareRules(b, compressed, backend, current, baseline) })
	}
}

// compareRules logs the median CPU time per call of both kinds of rule, and the median of the runs' ratios. Without a baseline,
// both rules are on the same two nodes.
func compareRules(b *testing.B, w workload, backend, current, baseline string) {
	var application, perService, ratios []float64
	for b.Loop() {
		sites := pairOf(b, current)
		others := sites
		if baseline != "" {
			others = pairOf(b, baseline)
		}
		micros := alternate(b, w, [2]*proxyPair{
			ruleBetween(sites, "grpc-app", "load", backend),
			ruleBetween(others, "grpc", loadService, backend),
		})
		for _, s := range slices.Concat(sites, others) {
			s.kill()
		}
		if b.Failed() {
			b.FailNow()
		}
		application = append(application, micros[0])
		perService = append(perService, micros[1])
		ratios = append(ratios, micros[0]/micros[1])
	}
	b.Logf("grpc-app %.1f µs CPU per call, rule per service %.1f µs, ratio %.3f (%.3f to %.3f) in %d runs",
		median(application), median(perService), median(ratios), slices.Min(ratios), slices.Max(ratios), len(ratios))
}

// BenchmarkBaselineCPU compares the CPU time per small call through each kind of rule with that of the g2g binary at the
// absolute path BASELINE_BINARY. Each iteration is one run with new processes, so use -benchtime 10x.
//
// Build the baseline with the same Go version and flags. If it lacks grpc-app rules, select the others:
//
//	go test ./cmd/e2e -run '^$' -bench 'BenchmarkBaselineCPU/(grpc|tcp),calls=64' -benchtime 20x
//
// Compare medians, because single runs are noisy. For example, counting calls by method has no measurable cost: the
// median ratio to a build without it is 0.99, while single runs range from 0.90 to 1.14.
func BenchmarkBaselineCPU(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	binaries := [2]string{copyOfBinary(b, buildG2G(b)), copyOfBinary(b, baseline)}
	backend := startLoadServer(b).address
	for _, protocol := range []string{"grpc", "grpc-app", "tcp"} {
		for _, concurrency := range []int{1, 8} {
			small := workload{conns: concurrency, callsPerConn: concurrency, bytes: 100}
			name := fmt.Sprintf("%s,calls=%d", protocol, concurrency*concurrency)
			b.Run(name, func(b *testing.B) { compareBuilds(b, small, protocol, backend, binaries) })
		}
	}
}

// compareBuilds logs the median CPU time per call of this tree's binary and the baseline, and the median of the runs' ratios.
func compareBuilds(b *testing.B, w workload, protocol, backend string, binaries [2]string) {
	service := "load"
	if protocol == "grpc" {
		service = loadService
	}
	var current, baseline, ratios []float64
	for b.Loop() {
		var pairs [2]*proxyPair
		var sites []*site
		first := len(ratios) % 2 // each build starts first equally often
		for _, i := range []int{first, 1 - first} {
			started := pairOf(b, binaries[i])
			pairs[i] = ruleBetween(started, protocol, service, backend)
			sites = append(sites, started...)
		}
		micros := alternate(b, w, pairs)
		for _, s := range sites {
			s.kill()
		}
		if b.Failed() {
			b.FailNow()
		}
		current = append(current, micros[0])
		baseline = append(baseline, micros[1])
		ratios = append(ratios, micros[0]/micros[1])
	}
	b.Logf("%.1f µs CPU per call, baseline %.1f µs, ratio %.3f (%.3f to %.3f) in %d runs",
		median(current), median(baseline), median(ratios), slices.Min(ratios), slices.Max(ratios), len(ratios))
}

// pairOf starts a provider and a caller that run the given binary.
func pairOf(b *testing.B, binary string) []*site {
	sites := []*site{newSite(b, "far"), newSite(b, "near")}
	for _, s := range sites {
		s.binary = binary
	}
	network(b, sites)
	return sites
}

// ruleBetween adds a route on the first site, and a forward on the second.
func ruleBetween(sites []*site, protocol, service, backend string) *proxyPair {
	far, near := sites[0], sites[1]
	return &proxyPair{
		name:    protocol,
		address: connect(far, near, protocol, service, backend),
		pids:    []int{far.process.Process.Pid, near.process.Process.Pid},
	}
}

// alternate returns each pair's mean CPU microseconds per call. The pairs take short turns, so that both meet the same noise,
// and each goes first equally often.
func alternate(b *testing.B, w workload, pairs [2]*proxyPair) (micros [2]float64) {
	const turns, length = 8, 200 * time.Millisecond
	for _, p := range pairs {
		p.measure(b, w, 2*length) // warm up
	}
	for turn := range turns {
		for _, i := range []int{turn % 2, 1 - turn%2} {
			_, cpu := pairs[i].measure(b, w, length)
			micros[i] += cpu / turns
		}
	}
	return micros
}

// jsonRecords returns text of the given size that compresses like an application's data. It is the same in every run.
func jsonRecords(size int) []byte {
	random := rand.New(rand.NewPCG(1, 2))
	var text []byte
	for len(text) < size {
		text = fmt.Appendf(text, `{"id":%d,"host":"web-%d","status":"active","load":%.3f}`+"\n",
			random.Uint32(), random.IntN(100), random.Float64())
	}
	return text[:size]
}
