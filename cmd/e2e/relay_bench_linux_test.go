package e2e

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// BenchmarkRelay measures a relay's throughput and its cost when idle. Run it with -benchtime 1x.
//
// The throughput is the median of seven rounds of two seconds, and the relay's byte counter confirms which path each
// download took. The idle cost is measured for 30 s after two minutes. The benchmark takes about three and a half
// minutes.
func BenchmarkRelay(b *testing.B) {
	b.Run("tunnel", benchmarkRelayedTunnel)
	b.Run("idle", benchmarkIdleRelay)
}

// streamZeros writes to each connection of l until the client closes it. It uses little CPU, which
// would otherwise narrow the gap between two tunnels.
func streamZeros(l net.Listener) {
	zeros := make([]byte, 256<<10)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			for {
				if _, err := conn.Write(zeros); err != nil {
					return
				}
			}
		}()
	}
}

// download reads from a new connection for benchTime. It returns the bytes read, and the rate in MB/s.
func download(b *testing.B, address string) (total int64, rate float64) {
	conn, buffer, began := dialTCP(b, address), make([]byte, 256<<10), time.Now()
	defer conn.Close()
	for time.Since(began) < benchTime {
		n, err := conn.Read(buffer)
		if err != nil {
			b.Fatal(err)
		}
		total += int64(n)
	}
	return total, float64(total) / 1e6 / time.Since(began).Seconds()
}

// cpuTime returns the CPU time that the node's process has used.
func (s *site) cpuTime() time.Duration {
	return (&proxyPair{pids: []int{s.process.Process.Pid}}).cpu()
}

// benchmarkRelayedTunnel downloads in turns from a reachable member and from a relayed one.
func benchmarkRelayedTunnel(b *testing.B) {
	relay, edge := newSite(b, "relay"), newUnreachableSite(b, "edge")
	far, near := newNonRelaySite(b, "far"), newNonRelaySite(b, "near")
	relay.env = []string{"G2G_RELAY_RATE=0"}
	network(b, []*site{relay, far, near, edge})
	edge.awaitRelay(relay)
	backend := listenLoopback(b)
	go streamZeros(backend)
	directTunnel := connect(far, near, "tcp", "direct", backend.Addr().String())
	relayedTunnel := connect(edge, near, "tcp", "relayed", backend.Addr().String())
	pingAll(near, far, edge)

	var direct, relayed, ratios, cpu []float64
	for range benchRounds {
		// The counter also includes gossip, and what was in transit when the last round ended.
		before := relay.relayedBytes()
		n, directRate := download(b, directTunnel)
		if counted := relay.relayedBytes() - before; counted > n/20 {
			b.Fatalf("the relay counted %d bytes during a direct download of %d", counted, n)
		}
		before, cpuBefore := relay.relayedBytes(), relay.cpuTime()
		n, relayedRate := download(b, relayedTunnel)
		cpu = append(cpu, (relay.cpuTime()-cpuBefore).Seconds()/(float64(n)/1e9))
		if counted := relay.relayedBytes() - before; counted < n {
			b.Fatalf("the relay counted only %d bytes during a relayed download of %d", counted, n)
		}
		direct = append(direct, directRate)
		relayed = append(relayed, relayedRate)
		ratios = append(ratios, relayedRate/directRate)
	}
	fmt.Printf("direct   %4.0f MB/s\n", median(direct))
	fmt.Printf("relayed  %4.0f MB/s  %.2f of direct (%.2f to %.2f)  %.2f s of the relay's CPU per GB\n",
		median(relayed), median(ratios), slices.Min(ratios), slices.Max(ratios), median(cpu))
}

// memoryMB returns the node's memory usage by one measure, such as "Rss" or "Pss".
func (s *site) memoryMB(measure string) float64 {
	s.t.Helper()
	var kib float64
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", s.process.Process.Pid))
	_, rest, _ := strings.Cut(string(data), "\n"+measure+":")
	if _, scanErr := fmt.Sscan(rest, &kib); err != nil || scanErr != nil {
		s.t.Fatal(err, scanErr)
	}
	return kib * 1024 / 1e6
}

// benchmarkIdleRelay compares the relay of 32 idle members with a member of the same network that
// relays nothing.
func benchmarkIdleRelay(b *testing.B) {
	const edges, period = 32, 30 * time.Second
	relay, plain := newSite(b, "relay"), newNonRelaySite(b, "plain")
	sites := []*site{relay, plain}
	for i := range edges {
		edge := newUnreachableSite(b, fmt.Sprint("edge-", i))
		edge.env = []string{"G2G_RELAY_USE=" + relay.name}
		sites = append(sites, edge)
	}
	network(b, sites)
	for _, edge := range sites[2:] {
		edge.awaitRelay(relay)
	}
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for range 4 { // a new network is busy setting up connections
		<-ticker.C
	}
	bytesBefore := relay.relayedBytes()
	began := time.Now()
	relayBefore, plainBefore := relay.cpuTime(), plain.cpuTime()
	<-ticker.C
	seconds := time.Since(began).Seconds()
	relayCPU, plainCPU := relay.cpuTime()-relayBefore, plain.cpuTime()-plainBefore
	for i, cpu := range []time.Duration{relayCPU, plainCPU} {
		fmt.Printf("%-5s  %5.1f ms of CPU per second  %3.0f MB RSS  %3.0f MB PSS\n",
			sites[i].name, 1e3*cpu.Seconds()/seconds, sites[i].memoryMB("Rss"), sites[i].memoryMB("Pss"))
	}
	fmt.Printf("relayed for %d members: %.1f KB/s\n", edges, float64(relay.relayedBytes()-bytesBefore)/1e3/seconds)
	checkNeverDead(b, sites...)
}
