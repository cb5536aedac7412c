package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// BenchmarkAudit compares new tunnel connections to a provider that writes its audit trail to a file,
// and to one whose log.level turns the trail off. Run it with -benchtime 1x.
//
// The two take turns at 20 connections in a row. The results are the medians of 200 rounds of 100 connections, with new
// processes every 20 rounds. Each round uses another service to stay within the rate limits, and the benchmark fails
// unless the file has two lines for every connection.
//
// Entries are written in batches, so connections that are more than 0.1 s apart each cost more CPU time than these.
// Writing every line at once would add about 70 µs per connection, or 6%.
func BenchmarkAudit(b *testing.B) {
	const networks, services, conns, batch = 10, 20, 100, 20 // within the rate limits, so that every line is written
	backend := listenLoopback(b)
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	// In every pair of values below, index 0 is with the audit trail and index 1 without it.
	var micros, cpu [2][]float64
	for n := range networks {
		var providers, callers [2]*site
		var addresses [2][]string
		// The two variants alternate in which starts first.
		for _, i := range []int{n % 2, 1 - n%2} {
			providers[i], callers[i], addresses[i] = tunnelPair(b, []string{"info", "warn"}[i], backend.Addr().String(), services)
		}
		for round := range services {
			var times [2][]float64
			var used [2]time.Duration
			for i := range used {
				// Adding the reading after the round to this negative one leaves the CPU time of the round.
				used[i] = -cpuOfPair(providers[i], callers[i])
			}
			for turn := range 2 * conns / batch {
				i := (turn + round) % 2
				times[i] = append(times[i], timeConnections(b, addresses[i][round], batch)...)
			}
			for i := range used {
				used[i] += cpuOfPair(providers[i], callers[i])
				micros[i] = append(micros[i], median(times[i]))
				cpu[i] = append(cpu[i], used[i].Seconds()*1e6/conns)
			}
		}
		for _, s := range append(providers[:], callers[:]...) {
			s.stop()
		}
		log, _ := os.ReadFile(providers[0].log)
		if lines := strings.Count(string(log), `msg="tunnel `); lines != 2*services*conns {
			b.Fatalf("the log has %d lines for %d connections", lines, services*conns)
		}
	}
	for what, v := range map[string][2][]float64{"time": micros, "CPU time": cpu} {
		var ratios []float64
		for i := range v[0] {
			ratios = append(ratios, v[0][i]/v[1][i])
		}
		slices.Sort(ratios)
		const mid, margin = networks * services / 2, 14 // the 95% confidence interval of the median
		b.Logf("%s per connection: %.0f µs, without the trail %.0f µs, ratio %.3f (%.3f to %.3f)",
			what, median(v[0]), median(v[1]), ratios[mid], ratios[mid-margin], ratios[mid+margin])
	}
}

// cpuOfPair returns the total CPU time that the processes of two nodes have used.
func cpuOfPair(a, b *site) time.Duration {
	return (&proxyPair{pids: []int{a.process.Process.Pid, b.process.Process.Pid}}).cpu()
}

// tunnelPair starts a provider (far) with the given log level, and a caller (near). It creates the given number of TCP
// services that require a role, and returns the addresses of the caller's forwards.
func tunnelPair(b *testing.B, level, backend string, services int) (far, near *site, addresses []string) {
	var routes, forwards []string
	for i := range services {
		routes = append(routes, fmt.Sprintf("s%d=%s?protocol=tcp&allow=role:app", i, backend))
		forwards = append(forwards, fmt.Sprintf("s%d=127.0.0.1:0?protocol=tcp&allow=*", i))
	}
	far, near = newSite(b, "far"), newSite(b, "near")
	far.env = []string{"G2G_LOG_LEVEL=" + level, "G2G_ROUTE=" + strings.Join(routes, ",")}
	near.env = []string{"G2G_FORWARD=" + strings.Join(forwards, ",")}
	network(b, []*site{far, near})
	far.run("roles", "set", near.name, "app")
	near.awaitProviders("s0", 1)
	for i := range services {
		addresses = append(addresses, near.forwards(fmt.Sprint("s", i)))
	}
	return far, near, addresses
}

// timeConnections opens count connections one after another. For each, it returns the microseconds that it took to connect,
// send a byte and close.
func timeConnections(b *testing.B, address string, count int) (micros []float64) {
	for range count {
		began := time.Now()
		conn, err := net.Dial("tcp", address)
		if err != nil {
			b.Fatal(err)
		}
		_, _ = conn.Write([]byte{1})
		_ = conn.(*net.TCPConn).CloseWrite()
		if _, err := io.Copy(io.Discard, conn); err != nil {
			b.Fatal(err)
		}
		_ = conn.Close()
		micros = append(micros, time.Since(began).Seconds()*1e6)
	}
	return micros
}
