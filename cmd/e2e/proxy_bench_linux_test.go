package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	benchRounds = 7
	benchTime   = 2 * time.Second
)

// A proxyPair is two processes with mutual TLS 1.3 between them, in front of the backend.
type proxyPair struct {
	name, address string
	pids          []int
}

// haproxyPair starts two HAProxy processes. In mode "http" they proxy each call, and in mode "tcp"
// each connection.
func haproxyPair(b *testing.B, mode, backend string) *proxyPair {
	dir, p := b.TempDir(), &proxyPair{name: "HAProxy, " + mode, address: backend}
	pem := filepath.Join(dir, "pem")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
		"-keyout", "-", "-subj", "/CN=proxy", "-addext", "subjectAltName=DNS:proxy").Output()
	if err != nil || os.WriteFile(pem, out, 0o600) != nil {
		b.Fatal("cannot create a certificate: ", err)
	}

	plainOptions, reuse := "", ""
	if mode == "http" {
		plainOptions = "proto h2"
		// By default, HAProxy closes idle connections while the other pairs take their turns. It would then pay for new
		// handshakes in every round, which g2g does not.
		reuse = "http-reuse always\n default-server pool-purge-delay 1h"
	}

	tlsOptions := "ssl crt " + pem + " ca-file " + pem + " verify required alpn h2 ssl-min-ver TLSv1.3"
	// Each side has the options of its listener and of its next hop. The process next to the backend starts first, and
	// p.address always is that of the latest process.
	for _, side := range [][2]string{{tlsOptions, plainOptions}, {plainOptions, tlsOptions + " verifyhost proxy"}} {
		var c *exec.Cmd
		p.address = startServer(b, func(port string) *exec.Cmd {
			file := filepath.Join(dir, port)
			_ = os.WriteFile(file, fmt.Appendf(nil, "global\n maxconn 1000\n tune.h2.initial-window-size 1048576\n"+
				"defaults\n mode %s\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n %s\n"+
				"listen l\n bind 127.0.0.1:%s %s\n server next %s %s\n", mode, reuse, port, side[0], p.address, side[1]), 0o600)
			c = exec.Command("haproxy", "-f", file)
			return c
		}, func(port string) *exec.Cmd { return exec.Command("bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/"+port) })
		p.pids = append(p.pids, c.Process.Pid)
	}
	return p
}

// g2gPair starts two nodes with a route to the backend and a forward. Both of those get the flags.
func g2gPair(b *testing.B, protocol, backend string, flags ...string) *proxyPair {
	far, near := pair(b)
	return &proxyPair{
		name: strings.Join(append([]string{"g2g,", protocol}, flags...), " "), address: connect(far, near, protocol, loadService, backend, flags...),
		pids: []int{far.process.Process.Pid, near.process.Process.Pid},
	}
}

// cpu returns the CPU time that both processes have used.
func (p *proxyPair) cpu() (total time.Duration) {
	for _, pid := range p.pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, thread := range threads {
			var ns int64
			data, _ := os.ReadFile(thread)
			_, _ = fmt.Sscan(string(data), &ns)
			total += time.Duration(ns)
		}
	}
	return total
}

// A workload is a number of connections, the concurrent calls on each, and the size of a request.
type workload struct {
	conns, callsPerConn, bytes int
	gzip                       bool // requests and responses are compressed text
}

// measure applies the workload for d. It returns the calls per second, and the proxies' CPU microseconds per call.
func (p *proxyPair) measure(b *testing.B, w workload, d time.Duration) (rate, micros float64) {
	request := wrapperspb.Bytes(make([]byte, w.bytes))
	var options []grpc.CallOption
	if w.gzip {
		request = wrapperspb.Bytes(jsonRecords(w.bytes))
		options = append(options, grpc.UseCompressor("gzip"))
	}
	call := func(conn *grpc.ClientConn) {
		if err := conn.Invoke(context.Background(), echoMethod, request, new(wrapperspb.BytesValue), options...); err != nil {
			b.Errorf("%s: %v", p.name, err)
		}
	}
	var conns []*grpc.ClientConn
	for range w.conns {
		conn := dialGRPC(b, p.address)
		call(conn)
		conns = append(conns, conn)
	}
	defer func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}()
	var calls atomic.Int64
	var callers sync.WaitGroup
	began, cpuBefore := time.Now(), p.cpu()
	for _, conn := range slices.Repeat(conns, w.callsPerConn) {
		callers.Go(func() {
			for ; time.Since(began) < d && !b.Failed(); calls.Add(1) {
				call(conn)
			}
		})
	}
	callers.Wait()
	return float64(calls.Load()) / time.Since(began).Seconds(), float64((p.cpu() - cpuBefore).Microseconds()) / float64(calls.Load())
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// BenchmarkProxy compares two nodes with two HAProxy processes for unary gRPC calls. The pairs take turns for seven
// rounds of each load, and the output shows medians. The client, the proxies and the backend share the same cores.
//
// Run it with -benchtime 1x. Each kind of rule takes about 80 s, and can be selected, as in BenchmarkProxy/grpc.
func BenchmarkProxy(b *testing.B) {
	testenv.NeedPrograms(b, "haproxy", "openssl", "bash")
	backend := startLoadServer(b).address
	b.Run("grpc", func(b *testing.B) {
		compareLoads(b, g2gPair(b, "grpc", backend), haproxyPair(b, "http", backend))
	})
	b.Run("connection", func(b *testing.B) {
		compareLoads(b, g2gPair(b, "grpc", backend, "--balance=connection"), haproxyPair(b, "http", backend))
	})
	b.Run("tcp", func(b *testing.B) {
		compareLoads(b, g2gPair(b, "tcp", backend), haproxyPair(b, "tcp", backend))
	})
}

// compareLoads compares the pairs under each load.
func compareLoads(b *testing.B, nodes, haproxy *proxyPair) {
	for _, w := range []workload{
		{conns: 1, callsPerConn: 1, bytes: 100},
		{conns: 1, callsPerConn: 1, bytes: 1000},
		{conns: 8, callsPerConn: 8, bytes: 100},
		{conns: 8, callsPerConn: 8, bytes: 1000},
		{conns: 2, callsPerConn: 1, bytes: 1 << 20},
	} {
		name := fmt.Sprintf("calls=%d,bytes=%d", w.conns*w.callsPerConn, w.bytes)
		b.Run(name, func(b *testing.B) { comparePairs(b, nodes, haproxy, w) })
	}
}

// comparePairs measures both pairs in every round, and logs the medians.
func comparePairs(b *testing.B, nodes, haproxy *proxyPair, w workload) {
	var rates, rateRatios, micros, cpuRatios []float64
	for range benchRounds {
		baseRate, baseCPU := haproxy.measure(b, w, time.Second)
		rate, cpu := nodes.measure(b, w, time.Second)
		rates = append(rates, rate)
		rateRatios = append(rateRatios, rate/baseRate)
		micros = append(micros, cpu)
		cpuRatios = append(cpuRatios, cpu/baseCPU)
	}

	logMedians := func(unit string, values, ratios []float64) {
		b.Logf("%6.0f %s, %.2f of HAProxy (%.2f to %.2f)", median(values), unit, median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
	logMedians("calls/s", rates, rateRatios)
	logMedians("µs CPU per call", micros, cpuRatios)
}

// relayDelayed passes the connections of l to target, with a delay in each direction.
func relayDelayed(l net.Listener, target string, delay time.Duration) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	pass := func(to, from net.Conn) {
		chunks := make(chan chunk, 1<<14)
		go func() {
			defer to.Close()
			arrival := time.NewTimer(0)
			for c := range chunks {
				arrival.Reset(time.Until(c.due))
				<-arrival.C
				_, _ = to.Write(c.data)
			}
		}()
		defer close(chunks)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{time.Now().Add(delay), slices.Clone(buffer[:n])}
		}
	}
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		if out, err := net.Dial("tcp", target); err == nil {
			go pass(in, out)
			go pass(out, in)
		}
	}
}

// distantPair makes a network of two nodes, whose connections to far have a delay in each direction. The function start must
// start the node that it is given. The result can cut those connections.
func distantPair(t testing.TB, far, near *site, delay time.Duration, start func(*site)) *cuttable {
	link := &cuttable{Listener: listenLoopback(t), done: t.Context().Done()}
	// With relays, far would take near as one during a cut, and the connections would bypass the link.
	far.env = append(far.env, "G2G_GOSSIP_ADVERTISE="+link.Addr().String(), "G2G_RELAY_USE=none")
	far.found()
	start(far)
	go relayDelayed(link, far.ready["gossip"], delay)
	near.join(far)
	start(near)
	await(t, []*site{far, near}, "alive==1")
	return link
}

// A cuttable is a listener whose connections can fall silent permanently.
type cuttable struct {
	net.Listener
	done <-chan struct{}
	cuts atomic.Int32
	down atomic.Bool // new connections are closed at once
}

// cut silences the open connections, and refuses new ones until the returned function is called.
func (l *cuttable) cut() (restore func()) {
	l.down.Store(true)
	l.cuts.Add(1)
	return func() { l.down.Store(false) }
}

func (l *cuttable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if l.down.Load() {
		_ = conn.Close()
	}
	return cuttableConn{conn, l, l.cuts.Load()}, nil
}

type cuttableConn struct {
	net.Conn
	listener *cuttable
	cuts     int32 // before it was opened
}

func (c cuttableConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.listener.cuts.Load() > c.cuts {
		<-c.listener.done
	}
	return n, err
}

func (c cuttableConn) Write(b []byte) (int, error) {
	if c.listener.cuts.Load() > c.cuts {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// BenchmarkDistantStream measures one stream and one tunnel between nodes that are 100 ms apart. The
// delay is added above TCP, so the result shows the limit of g2g's windows, not of the kernel's. It also
// measures nodes with the memory of a small container, and the g2g binary at the absolute path BASELINE_BINARY.
func BenchmarkDistantStream(b *testing.B) {
	b.Run("default", func(b *testing.B) { measureDistantStream(b, func(s *site) { s.start() }) })
	b.Run("128MiB", func(b *testing.B) {
		measureDistantStream(b, func(s *site) {
			defer s.limitMemory()()
			s.start()
		})
	})
	if baseline := os.Getenv("BASELINE_BINARY"); baseline != "" {
		b.Run("baseline", func(b *testing.B) { measureDistantStream(b, func(s *site) { s.binary = baseline; s.start() }) })
	}
}

// measureDistantStream downloads 400 MiB between two distant nodes, through a gRPC stream and through a tunnel.
func measureDistantStream(b *testing.B, start func(*site)) {
	const size = 400 << 20
	far, near := newSite(b, "far"), newSite(b, "near")
	distantPair(b, far, near, 50*time.Millisecond, start)
	files := listenLoopback(b)
	sums := streamRandom(files, size)
	tunnel := connect(far, near, "tcp", "files", files.Addr().String())
	conn := dialGRPC(b, connect(far, near, "grpc", loadService, startLoadServer(b).address))
	b.Run("grpc", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			ctx, cancel := context.WithCancel(b.Context())
			s, m := flood(ctx, b, conn, 64<<10), new(wrapperspb.BytesValue)
			for got := 0; got < size; got += len(m.GetValue()) {
				if err := s.RecvMsg(m); err != nil {
					b.Fatal(err)
				}
			}
			cancel()
		}
	})
	b.Run("tcp", func(b *testing.B) {
		b.SetBytes(size)
		for b.Loop() {
			if n, err := io.Copy(io.Discard, dialTCP(b, tunnel)); n != size || err != nil {
				b.Fatalf("received %d bytes (%v), want %d", n, err, size)
			}
			<-sums
		}
	})
}
