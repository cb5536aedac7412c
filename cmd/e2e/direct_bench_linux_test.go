package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	natRounds     = 3
	natWarmUp     = 2 * time.Second // of each download
	natMeasured   = 6 * time.Second
	startDownload = 0 // a request that echoRandom never sends
)

// BenchmarkNAT compares a TCP tunnel with Nebula across two NATs, with 100 Mbit/s links and 20 ms
// of RTT. The two take turns within each round. Run it with -benchtime 1x.
//
// The scenes have one or four downloads, while the client's router drops 0%, 1% or 5% of the packets in each direction.
// The results with loss depend on the kernel's net.ipv4.tcp_congestion_control. g2g has its default settings. Nebula
// has hole punching turned on, and has left its relay before the measurements begin.
//
// Each figure is the median of three rounds. The download rate is the total over six seconds, after a warm-up of two.
// The relay's share counts all bytes that the public host sent during the downloads. The benchmark takes about six
// minutes.
func BenchmarkNAT(b *testing.B) {
	testenv.NeedPrograms(b, "nebula", "nebula-cert", "tc")
	n := newTwoNATs(b)
	n.delayAll(20 * time.Millisecond)
	for _, h := range n.hosts {
		h.need("limit a link's rate", "tc qdisc add dev wan0 root tbf rate 100mbit burst 128k latency 30ms")
	}
	n.caller.router.sh("nft add chain ip nat loss '{ type filter hook forward priority 1; }'")
	backend, port := n.edge.host.listen()
	go serveEchoOrDownload(backend)
	n.start()
	g2g := n.tunnel(port)
	nebula := net.JoinHostPort(n.startNebula(port), port)
	pollUntil(b, clitest.Timeout, func() error { // Nebula 1.6 leaves its relay only after some traffic
		if share := n.measure(b, nebula, 1)[relayShare]; share > 1 {
			return fmt.Errorf("%.0f%% of Nebula's bytes are still relayed", share)
		}
		return nil
	})
	for _, loss := range []int{0, 1, 5} {
		for _, downloads := range []int{1, 4} {
			b.Run(fmt.Sprintf("loss=%d,downloads=%d", loss, downloads), func(b *testing.B) {
				if loss > 0 {
					n.caller.router.sh(fmt.Sprintf("nft add rule ip nat loss numgen random mod 100 lt %d drop", loss))
					defer n.caller.router.sh("nft flush chain ip nat loss")
				}
				var ours, theirs []natFigures
				for range natRounds {
					ours = append(ours, n.measure(b, g2g, downloads))
					theirs = append(theirs, n.measure(b, nebula, downloads))
				}
				fmt.Printf("%d%% loss, downloads: %d\n", loss, downloads)
				printNATFigures(ours, theirs)
			})
		}
	}
}

// natFigures holds the results of one turn, by label.
type natFigures map[string]float64

const (
	downloadRate = "download, MB/s"
	idleRequest  = "request, ms"
	busyRequest  = "request beside downloads, ms"
	relayShare   = "sent by the relay, % of download"
)

// printNATFigures prints the median of each figure over the rounds, for g2g (ours) and for Nebula (theirs).
func printNATFigures(ours, theirs []natFigures) {
	for _, label := range []string{downloadRate, idleRequest, busyRequest, relayShare} {
		var g2g, nebula, ratios []float64
		for i := range ours {
			g2g, nebula = append(g2g, ours[i][label]), append(nebula, theirs[i][label])
			ratios = append(ratios, g2g[i]/nebula[i])
		}
		fmt.Printf("  %-32s  g2g %7.2f  Nebula %7.2f", label, median(g2g), median(nebula))
		if label != relayShare {
			fmt.Printf("  %.2f of Nebula (%.2f to %.2f)", median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Println()
	}
}

// startNebula runs Nebula on the three hosts, with the public one as its lighthouse and relay. It
// returns the edge's overlay address. Only one port is open, or g2g would connect over Nebula.
func (n *twoNATs) startNebula(port string) string {
	dir := n.t.TempDir()
	n.nebulas = map[*host]nebula{}
	n.relayHost.sh("cd " + dir + "; nebula-cert ca -name lab")
	for i, h := range []*host{n.relayHost, n.edge.host, n.caller.host} {
		discovery := "lighthouse: {am_lighthouse: true}\nrelay: {am_relay: true}"
		if h != n.relayHost {
			discovery = "lighthouse: {hosts: [10.88.0.1]}\nrelay: {relays: [10.88.0.1]}\n" +
				"static_host_map: {10.88.0.1: ['" + n.relayHost.ip + ":4242']}"
		}
		h.sh(fmt.Sprintf(`cd %[1]s
			nebula-cert sign -name n%[2]d -ip 10.88.0.%[2]d/24
			cat >n%[2]d.yml <<-END
				%[3]s
				pki: {ca: ca.crt, cert: n%[2]d.crt, key: n%[2]d.key}
				listen: {host: 0.0.0.0, port: 4242}
				punchy: {punch: true, respond: true}
				firewall: {inbound: &all [{host: any, proto: tcp, port: %[4]s}], outbound: *all}
			END`, dir, i+1, discovery, port))
		script := fmt.Sprintf("cd %s; exec nebula -config n%d.yml", dir, i+1)
		n.nebulas[h] = nebula{script, h.background(script)}
		pollUntil(n.t, clitest.Timeout, func() error { return h.shell("ip route | grep -q 10.88.0.0/24").Run() })
	}
	return "10.88.0.2"
}

// serveEchoOrDownload echoes each byte, but answers startDownload with an endless stream.
func serveEchoOrDownload(l net.Listener) {
	zeros := make([]byte, 256<<10)
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			request := make([]byte, 1)
			for _, err := conn.Read(request); err == nil; {
				if request[0] == startDownload {
					_, err = conn.Write(zeros)
				} else if _, err = conn.Write(request); err == nil {
					_, err = conn.Read(request)
				}
			}
		}()
	}
}

// measure times requests to an address, first alone and then beside downloads.
func (n *twoNATs) measure(b *testing.B, address string, downloads int) natFigures {
	session := n.openEcho(address)
	defer session.Close()
	figures := natFigures{idleRequest: timeRequests(b, session, time.Second)}
	var conns []net.Conn
	for range downloads {
		conns = append(conns, n.openEcho(address))
	}
	var all sync.WaitGroup
	var total, sustained atomic.Int64
	relayedBefore, warmUpEnd := n.relayHost.sentBytes(), time.Now().Add(natWarmUp)
	for _, conn := range conns {
		all.Go(func() {
			defer conn.Close()
			_, _ = conn.Write([]byte{startDownload}) // if it fails, so do the reads
			duringWarmUp := discardUntil(b, conn, warmUpEnd)
			afterWarmUp := discardUntil(b, conn, warmUpEnd.Add(natMeasured))
			total.Add(duringWarmUp + afterWarmUp)
			sustained.Add(afterWarmUp)
		})
	}
	timeRequests(b, session, natWarmUp) // requests during the warm-up do not count
	figures[busyRequest] = timeRequests(b, session, time.Until(warmUpEnd.Add(natMeasured)))
	all.Wait()
	figures[downloadRate] = float64(sustained.Load()) / 1e6 / natMeasured.Seconds()
	figures[relayShare] = 100 * float64(n.relayHost.sentBytes()-relayedBefore) / float64(total.Load())
	timeRequests(b, session, 0) // waits behind the queued data, which would slow the next turn
	return figures
}

// discardUntil reads until the deadline, and returns the number of bytes.
func discardUntil(b *testing.B, conn net.Conn, deadline time.Time) int64 {
	_ = conn.SetReadDeadline(deadline)
	n, err := io.Copy(io.Discard, conn)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		b.Errorf("a download ended early: %v", err)
	}
	return n
}

// timeRequests makes one-byte requests for d, but at least one, and returns their median time in milliseconds.
func timeRequests(b *testing.B, conn net.Conn, d time.Duration) float64 {
	var times []float64
	for end := time.Now().Add(d); len(times) == 0 || time.Now().Before(end); {
		began := time.Now()
		if err := echoRandom(conn, 1); err != nil {
			b.Fatal(err)
		}
		times = append(times, 1e3*time.Since(began).Seconds())
	}
	return median(times)
}

// sentBytes returns how many bytes the host has sent to the lab's router.
func (h *host) sentBytes() (sent int64) {
	h.t.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.id))
	if err == nil {
		_, counters, _ := strings.Cut(string(data), "wan0:")
		_, err = fmt.Sscan(strings.Fields(counters)[8], &sent) // column 8 is the transmitted bytes
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return sent
}
