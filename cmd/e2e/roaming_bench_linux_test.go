package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// roamingWait is how long a session may take to continue before it counts as hanging.
const roamingWait = 130 * time.Second

// A roamingScene is a fault, after which open sessions should continue.
type roamingScene struct {
	name    string
	relayed bool // the NATs allow no direct path
	run     func(*roamingLab)
}

var roamingScenes = []roamingScene{
	{name: "The caller changes networks", run: func(r *roamingLab) { r.move(r.caller.host) }},
	{name: "The provider changes networks", run: func(r *roamingLab) { r.move(r.edge.host) }},
	{name: "The router gets a new address", run: func(r *roamingLab) {
		r.outage(40 * time.Second)
		r.caller.router.sh(fmt.Sprintf("ip link set port1 netns %d", r.spare.id))
		r.spare.sh("ip link set port1 master lan0 up")
		r.caller.host.sh("ip neighbour flush all")
	}},
	{name: "Outage of 30 s", run: func(r *roamingLab) { r.outage(30 * time.Second) }},
	{name: "Outage of 120 s", run: func(r *roamingLab) { r.outage(120 * time.Second) }},
	{name: "Sleep of 180 s", run: func(r *roamingLab) {
		r.asleep.Store(true)
		r.pause(time.Second)
		r.signalCaller(syscall.SIGSTOP)
		r.outage(180 * time.Second)
		r.signalCaller(syscall.SIGCONT)
		r.asleep.Store(false)
	}},
	{name: "A middlebox resets TCP", run: func(r *roamingLab) {
		r.filter("tcp flags '&' '(syn|ack)' == syn ct mark set 1", "meta l4proto tcp ct mark != 1 reject with tcp reset")
	}},
	{name: "The relay is stopped and started", relayed: true, run: func(r *roamingLab) { r.restart(r.relayHost, r.relay) }},
	{name: "The direct path is blocked", run: func(r *roamingLab) {
		r.filter("ip daddr "+r.edge.router.ip+" th dport != "+r.port+" drop", "ip saddr "+r.edge.router.ip+" th sport != "+r.port+" drop")
	}},
	{name: "The caller's daemon is stopped and started", run: func(r *roamingLab) { r.restart(r.caller.host, r.caller.site) }},
}

// BenchmarkRoaming puts a session of plain TCP, of Nebula and of g2g through the same faults, and prints how long each
// takes to continue after the fault has ended. Run it with -benchtime 1x. It takes about five minutes.
//
// Each scene has its own two NATs and relay, and all run at once. Each session echoes 1,000 bytes ten times a second.
// Plain TCP uses a port that the provider's router forwards. g2g's route has a hold of 15 minutes.
func BenchmarkRoaming(b *testing.B) {
	testenv.NeedPrograms(b, "nebula", "nebula-cert")
	var labs []*roamingLab
	for _, scene := range roamingScenes {
		labs = append(labs, newRoamingLab(b, scene.relayed))
	}

	rows := make([]string, len(labs))
	var running sync.WaitGroup
	for i, r := range labs {
		running.Go(func() {
			roamingScenes[i].run(r)
			rows[i] = fmt.Sprintf("| %s | %s |", roamingScenes[i].name, strings.Join(r.results(), " | "))
		})
	}
	running.Wait()
	fmt.Println("| Scene | TCP | Nebula | g2g |\n" + strings.Join(rows, "\n"))
}

// A roamingLab has three sessions from the caller's host to the edge's.
type roamingLab struct {
	*twoNATs
	spare    *natRouter // has the same LAN as the caller's router
	port     string
	sessions []*roamingSession
	asleep   atomic.Bool // the clients send nothing
}

// A roamingSession counts the bytes that its client has sent, and that have come back.
type roamingSession struct {
	sent, echoed atomic.Int64
	ended        atomic.Bool
}

func newRoamingLab(b *testing.B, relayed bool) *roamingLab {
	r := &roamingLab{twoNATs: newTwoNATs(b)}
	r.spare = r.addNAT("192.168.1")
	backend, port := r.edge.host.listen()
	r.port = port
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, withoutKeepalive(conn))
			}()
		}
	}()
	r.edge.router.sh("nft add element ip nat forwarded { " + port + " }")
	r.caller.router.sh("nft add chain ip nat fault '{ type filter hook forward priority 1; }'")
	for _, router := range []*natRouter{r.caller.router, r.edge.router} {
		if relayed {
			router.sh("nft insert rule ip nat post oifname wan0 masquerade fully-random")
		}
	}

	r.start()
	g2g := r.tunnel(port)
	r.edge.run("route", "add", "backend", "--replace", "--hold", "15m")
	nebula := net.JoinHostPort(r.startNebula(port), port)
	var conns []net.Conn
	for _, address := range []string{net.JoinHostPort(r.edge.router.ip, port), nebula, g2g} {
		conn := withoutKeepalive(r.openEcho(address))
		pollUntil(b, clitest.Timeout, func() error { // Nebula 1.6 leaves its relay only after some traffic
			const size = 20_000
			before := r.relayHost.sentBytes()
			if err := echoRandom(conn, size); err != nil {
				return err
			}
			if !relayed && r.relayHost.sentBytes()-before > size {
				return fmt.Errorf("the session to %s is still relayed", address)
			}
			return nil
		})
		conns = append(conns, conn)
	}
	r.sessions = cli.Map(conns, r.drive)
	return r
}

// withoutKeepalive turns off Go's TCP keepalive, which would end a session that other programs keep through a sleep.
func withoutKeepalive(conn net.Conn) net.Conn {
	_ = conn.(*net.TCPConn).SetKeepAlive(false) // fails only for a closed socket
	return conn
}

// drive keeps a session busy in the background.
func (r *roamingLab) drive(conn net.Conn) *roamingSession {
	s := new(roamingSession)
	_ = conn.SetDeadline(time.Time{})
	go func() {
		for request := slices.Repeat([]byte{1}, 1000); !s.ended.Load(); r.pause(100 * time.Millisecond) {
			if !r.asleep.Load() {
				s.sent.Add(int64(len(request)))
				_, _ = conn.Write(request) // if this fails, so does the read
			}
		}
	}()
	go func() {
		defer s.ended.Store(true)
		reply := make([]byte, 1<<16)
		for n, err := conn.Read(reply); err == nil; n, err = conn.Read(reply) {
			s.echoed.Add(int64(n))
		}
	}()
	return s
}

// results says for each session how long it takes until a byte that is sent from now on comes back.
func (r *roamingLab) results() []string {
	results := make([]string, len(r.sessions))
	var waiting sync.WaitGroup
	for i, s := range r.sessions {
		began, sent := time.Now(), s.sent.Load()
		waiting.Go(func() {
			results[i] = "hangs"
			for ; results[i] == "hangs" && time.Since(began) < roamingWait; r.pause(20 * time.Millisecond) {
				if s.echoed.Load() > sent {
					results[i] = fmt.Sprintf("%.1f s", time.Since(began).Seconds())
				} else if s.ended.Load() {
					results[i] = "ends"
				}
			}
		})
	}
	waiting.Wait()
	return results
}

func (r *roamingLab) pause(d time.Duration) { cli.Pause(context.Background(), d) }

// filter adds rules for the packets that the caller's router forwards.
func (r *roamingLab) filter(rules ...string) {
	for _, rule := range rules {
		r.caller.router.sh("nft add rule ip nat fault " + rule)
	}
}

// outage makes the caller's router drop everything for some time.
func (r *roamingLab) outage(length time.Duration) {
	r.filter("drop")
	r.pause(length)
	r.caller.router.sh("nft flush chain ip nat fault")
}

// move unplugs a host, and plugs it into another network two seconds later.
func (r *roamingLab) move(h *host) {
	next := r.addNAT("192.168.3")
	h.sh("ip link delete eth0")
	r.pause(2 * time.Second)
	next.attach(h)
}

// signalCaller sends a signal to the caller's g2g and Nebula.
func (r *roamingLab) signalCaller(signal syscall.Signal) {
	_ = r.caller.process.Process.Signal(signal) // the results show if either has exited
	_ = r.nebulas[r.caller.host].process.Signal(signal)
}

// restart stops g2g and Nebula on a host, and starts them a second later.
func (r *roamingLab) restart(h *host, s *site) {
	_ = r.nebulas[h].process.Signal(syscall.SIGTERM) // fails only if it has exited
	s.stop()
	r.pause(time.Second)
	h.background(r.nebulas[h].script)
	s.start()
}

// BenchmarkResumeCost compares the CPU time of two nodes with that of the g2g binary at the absolute path BASELINE_BINARY,
// for downloads and single bytes through a tunnel, and for small gRPC calls. The two pairs take turns in short rounds, and
// each ratio is the median of those. Run it with -benchtime 1x.
func BenchmarkResumeCost(b *testing.B) {
	const rounds = 41
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("set BASELINE_BINARY")
	}

	ours, theirs := newCostPair(b, ""), newCostPair(b, baseline)
	for _, load := range []string{"download", "tunnel echo", "gRPC call"} {
		var ratios []float64
		for range rounds {
			ratios = append(ratios, ours.measure(load)/theirs.measure(load))
		}
		slices.Sort(ratios)
		fmt.Printf("%-12s %.3f of the baseline's CPU time (quartiles %.2f and %.2f)\n", load, median(ratios), ratios[rounds/4], ratios[3*rounds/4])
	}
}

// A costPair is two nodes on loopback, with the loads that pass through them.
type costPair struct {
	b         *testing.B
	far, near *site
	loads     map[string]func() error
}

func newCostPair(b *testing.B, binary string) costPair {
	p := costPair{b: b, far: newSite(b, "far"), near: newSite(b, "near")}
	p.far.binary, p.near.binary = binary, binary
	network(b, []*site{p.far, p.near})
	backend := listenLoopback(b)
	go serveEchoOrDownload(backend)
	address := connect(p.far, p.near, "tcp", "files", backend.Addr().String())
	open := func() net.Conn {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	repeat := func(times int, f func() error) func() error {
		return func() (err error) {
			for i := 0; i < times && err == nil; i++ {
				err = f()
			}
			return err
		}
	}

	download, echo := open(), open()
	_, _ = download.Write([]byte{startDownload}) // if this fails, so do the reads
	calls := dialGRPC(b, connect(p.far, p.near, "grpc", loadService, startLoadServer(b).address))
	p.loads = map[string]func() error{
		"download":    func() error { _, err := io.CopyN(struct{ io.Writer }{io.Discard}, download, 256<<20); return err },
		"tunnel echo": repeat(2000, func() error { return echoRandom(echo, 1) }),
		"gRPC call": repeat(1000, func() error {
			return calls.Invoke(b.Context(), echoMethod, wrapperspb.Bytes(make([]byte, 100)), new(wrapperspb.BytesValue))
		}),
	}
	return p
}

// measure runs a load once, and returns the CPU time of both nodes in seconds.
func (p costPair) measure(load string) float64 {
	before := p.far.cpuTime() + p.near.cpuTime()
	if err := p.loads[load](); err != nil {
		p.b.Fatal(err)
	}
	return (p.far.cpuTime() + p.near.cpuTime() - before).Seconds()
}
