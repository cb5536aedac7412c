package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	nearReplicas, farReplicas = 12, 5
	farRTT                    = 20 * time.Millisecond
	replicaWorkers            = 2
	sceneWarmUp, sceneTime    = 4 * time.Second, 10 * time.Second
	poolService               = "pool"
)

// A balanceScene is a set of replicas and a load. Exactly one of clients, rate and pool is set.
type balanceScene struct {
	name        string
	near, far   int           // replicas
	work        time.Duration // per call
	fails, slow bool          // the first replica fails every call at once, or takes ten times as long
	clients     int           // that each make one call after another
	rate        int           // calls per second, however long they take
	pool        int           // TCP connections that open at once
}

var balanceScenes = []balanceScene{
	{name: "equal", near: 12, work: 250 * time.Millisecond, clients: 48},
	{name: "saturated", near: 1, far: 5, work: 120 * time.Millisecond, clients: 24},
	{name: "light", near: 2, far: 5, work: 10 * time.Millisecond, clients: 2},
	{name: "failing", near: 4, work: 40 * time.Millisecond, rate: 80, fails: true},
	{name: "slow", near: 4, work: 40 * time.Millisecond, clients: 1, slow: true},
	{name: "pool", near: 12, pool: 96},
}

// uses reports whether the scene includes the replica with the given index. Indexes from nearReplicas on are far.
func (s balanceScene) uses(replica int) bool {
	return replica < s.near || replica >= nearReplicas && replica < nearReplicas+s.far
}

// A replicaFarm is a caller and its replicas, the near ones first. A backend replies with its index.
type replicaFarm struct {
	scene     atomic.Pointer[balanceScene]
	caller    *site
	grpc, tcp []string // where HAProxy reaches each backend
}

var errInjected = status.Error(codes.Internal, "injected failure")

// BenchmarkBalance compares a forward with HAProxy's leastconn over the same backends. Run it with
// -benchtime 1x.
//
// A caller and 12 near providers run as processes. Five far ones are embedded, and their delay is added above TCP. Each
// scene runs through a new forward, and then through a new HAProxy. It counts the calls that end in the ten seconds after
// a warm-up of four seconds; "pool" has no warm-up. Any error other than the injected one fails the benchmark, which
// takes about three minutes.
//
// Each backend has two workers, so the best possible result is 96 calls per second in "equal", and 100 in "saturated".
// In "pool", the busiest replica gets at least 8.3%.
func BenchmarkBalance(b *testing.B) {
	testenv.NeedPrograms(b, "haproxy", "bash")
	farm := startReplicaFarm(b)
	for _, s := range balanceScenes {
		b.Run(s.name, func(b *testing.B) {
			farm.scene.Store(&s)
			measure := s.call
			if s.pool > 0 {
				measure = s.openPool
			}
			b.Logf("g2g      %s", measure(b, farm.forward(b, s)))
			b.Logf("HAProxy  %s", measure(b, farm.haproxy(b, s)))
		})
	}
}

// startReplicaFarm starts the caller and the replicas of all scenes. It returns once the caller's latency groups separate the
// near replicas from the far ones.
func startReplicaFarm(b *testing.B) *replicaFarm {
	f := &replicaFarm{caller: newSite(b, "caller")}
	f.caller.found()
	f.caller.start()
	for i := range nearReplicas + farReplicas {
		s, grpcBackend, tcpBackend := newSite(b, fmt.Sprint("r", i)), f.serveCalls(b, i), serveIndex(b, i)
		for _, scene := range balanceScenes {
			// A scene's forward selects its replicas by this tag.
			if scene.uses(i) {
				s.flags = append(s.flags, "--tag", scene.name+"=yes")
			}
		}
		// A far replica is behind two delaying proxies: one before its node for g2g, and one before its backend for HAProxy.
		var toNode net.Listener
		if i >= nearReplicas {
			toNode = listenLoopback(b)
			s.env = []string{"G2G_GOSSIP_ADVERTISE=" + toNode.Addr().String()}
		}
		s.join(f.caller)
		const route = "[[route]]\nservice = %q\nprotocol = %q\nbackend = %q\nallow = ['*']\n"
		s.configure(fmt.Sprintf(route+route, loadService, "grpc", grpcBackend, poolService, "tcp", tcpBackend))
		if toNode == nil {
			s.start()
		} else {
			toBackend := listenLoopback(b)
			go relayDelayed(toNode, startFarNode(b, s.dir), farRTT/2)
			go relayDelayed(toBackend, grpcBackend, farRTT/2)
			grpcBackend = toBackend.Addr().String()
		}
		f.grpc, f.tcp = append(f.grpc, grpcBackend), append(f.tcp, tcpBackend)
	}
	f.caller.awaitProviders(loadService, len(f.grpc))
	// Calls make the caller measure the providers sooner.
	f.scene.Store(new(balanceScene))
	conn := dialGRPC(b, f.caller.run("forward", "add", loadService, "--allow", "*", "--listen", "127.0.0.1:0", "-o", "name"))
	for began := time.Now(); !separatesFarReplicas(f.caller.snapshot()); cli.Pause(b.Context(), time.Second) {
		if _, err := callReplica(conn); err != nil || time.Since(began) > 4*time.Minute {
			b.Fatalf("the caller has not separated near from far (last call: %v):\n%s", err, f.caller.run("order"))
		}
	}
	f.caller.run("forward", "remove", loadService)
	return f
}

// startFarNode runs the node of a data directory in this process, and returns its gossip address. The node's own connections
// are delayed too, because the caller also measures the RTT on those.
func startFarNode(b *testing.B, dir string) string {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		link := listenLoopback(b)
		go relayDelayed(link, address, farRTT/2)
		return new(net.Dialer).DialContext(ctx, "tcp", link.Addr().String())
	}
	settings := valueOf(config.Load(dir, os.Getenv, nil))(b)
	n := valueOf(node.Start(b.Context(), dir, settings.Config, node.Options{Dial: dial}))(b)
	b.Cleanup(func() { _ = n.Close() })
	return n.Info().Gossip
}

// separatesFarReplicas reports whether every replica is in a latency group, and no group mixes near and far.
func separatesFarReplicas(p api.Snapshot) bool {
	isFar := map[string]bool{}
	for _, peer := range p.Peers {
		far := peer.Tags["equal"] == "" // the scene "equal" uses every near replica and no far one
		if was, seen := isFar[peer.Group]; peer.Group == "" || seen && was != far {
			return false
		}
		isFar[peer.Group] = far
	}
	return true
}

// serveCalls starts a gRPC backend whose calls queue for a worker. Working takes no CPU time.
func (f *replicaFarm) serveCalls(b *testing.B, index int) string {
	l, workers := listenLoopback(b), make(chan struct{}, replicaWorkers)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.Method(stream.Context()); method != echoMethod {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		s := *f.scene.Load()
		switch err := stream.RecvMsg(new(wrapperspb.Int64Value)); {
		case err != nil:
			return err
		case index == 0 && s.fails:
			return errInjected
		case index == 0 && s.slow:
			s.work *= 10
		}
		workers <- struct{}{}
		cli.Pause(stream.Context(), s.work)
		<-workers
		return stream.SendMsg(wrapperspb.Int64(int64(index)))
	}))
	go func() { _ = server.Serve(l) }()
	b.Cleanup(server.Stop)
	return l.Addr().String()
}

// serveIndex starts a TCP backend that sends its index as one byte and keeps the connection open.
func serveIndex(b *testing.B, index int) string {
	l := listenLoopback(b)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				_, _ = conn.Write([]byte{byte(index)})
				_, _ = io.Copy(io.Discard, conn)
			}()
		}
	}()
	return l.Addr().String()
}

// forward returns the address of a forward that has made no call yet. It edits the configuration,
// because g2g forward add would test the providers.
func (f *replicaFarm) forward(b *testing.B, s balanceScene) string {
	caller, service, protocol := *f.caller, loadService, "grpc"
	caller.t = b
	if s.pool > 0 {
		service, protocol = poolService, "tcp"
	}
	service += "?" + s.name + "=yes"
	caller.awaitProviders(service, s.near+s.far)
	caller.configure(fmt.Sprintf("[[forward]]\nservice = %q\nprotocol = %q\nlisten = '127.0.0.1:0'\nallow = ['*']\n", service, protocol))
	caller.run("reload")
	b.Cleanup(func() { caller.run("forward", "remove", service) })
	return caller.snapshot().Self.Forwards[0].Listen
}

// haproxy returns the address of a new HAProxy with active and passive health checks, and without weights.
func (f *replicaFarm) haproxy(b *testing.B, s balanceScene) string {
	mode, proto, layer, backends := "http\n http-reuse always", "proto h2", 7, f.grpc
	if s.pool > 0 {
		mode, proto, layer, backends = "tcp", "", 4, f.tcp
	}
	file := filepath.Join(b.TempDir(), "haproxy.cfg")
	return startServer(b, func(port string) *exec.Cmd {
		text := fmt.Appendf(nil, `global
 maxconn 400
 nbthread 1
listen replicas
 mode %s
 bind 127.0.0.1:%s %s
 balance leastconn
 option redispatch
 timeout connect 5s
 timeout client 60s
 timeout server 60s
 default-server check observe layer%d error-limit 5 on-error mark-down
`, mode, port, proto, layer)
		for i, address := range backends {
			if s.uses(i) {
				text = fmt.Appendf(text, " server r%d %s %s\n", i, address, proto)
			}
		}
		if err := os.WriteFile(file, text, 0o600); err != nil {
			b.Fatal(err)
		}
		return exec.Command("haproxy", "-f", file)
	}, func(port string) *exec.Cmd { return exec.Command("bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/"+port) })
}

// callReplica makes one call, and returns the index of the replica that answered.
func callReplica(conn *grpc.ClientConn) (index int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
	defer cancel()
	reply := new(wrapperspb.Int64Value)
	err = conn.Invoke(ctx, echoMethod, new(wrapperspb.Int64Value), reply)
	return reply.GetValue(), err
}

// call applies the scene's load, and describes the calls that end within sceneTime after the warm-up.
func (s balanceScene) call(b *testing.B, address string) string {
	var (
		callers                   sync.WaitGroup
		mu                        sync.Mutex
		times                     []float64 // of the calls that succeeded, in milliseconds
		totalMS, failed, farCalls float64
	)
	conn, measureFrom := dialGRPC(b, address), time.Now().Add(sceneWarmUp)
	running := func() bool { return time.Since(measureFrom) < sceneTime && !b.Failed() }
	call := func() {
		began := time.Now()
		replica, err := callReplica(conn)
		ms := time.Since(began).Seconds() * 1000
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err != nil && !errors.Is(err, errInjected):
			b.Error(err)
		case time.Now().Before(measureFrom) || !running():
			// The call ended outside the measured period.
		case err != nil:
			failed++
		default:
			times = append(times, ms)
			totalMS += ms
			if replica >= nearReplicas {
				farCalls++
			}
		}
	}
	for range s.clients {
		callers.Go(func() {
			for running() {
				call()
			}
		})
	}
	for due := time.Now(); s.rate > 0 && running(); due = due.Add(time.Second / time.Duration(s.rate)) {
		cli.Pause(b.Context(), time.Until(due))
		callers.Go(call)
	}
	callers.Wait()
	if len(times) == 0 || b.Failed() {
		b.Fatalf("no result after %d successful calls", len(times))
	}
	slices.Sort(times)
	n := float64(len(times))
	return fmt.Sprintf("%5.1f calls/s  mean %3.0f ms  p99 %4.0f ms  %4.1f%% failed  %4.1f%% far",
		n/sceneTime.Seconds(), totalMS/n, times[len(times)*99/100], 100*failed/(n+failed), 100*farCalls/n)
}

// openPool opens the scene's connections without waiting for a reply, and describes where they went.
func (s balanceScene) openPool(b *testing.B, address string) string {
	began, conns, counts := time.Now(), make([]net.Conn, s.pool), make([]int, s.near)
	for i := range conns {
		conns[i] = dialTCP(b, address)
	}
	for _, conn := range conns {
		var index [1]byte
		if _, err := io.ReadFull(conn, index[:]); err != nil {
			b.Fatal(err)
		}
		counts[index[0]]++
	}
	return fmt.Sprintf("%5.1f%% on the busiest replica  all open after %d ms",
		100*float64(slices.Max(counts))/float64(s.pool), time.Since(began).Milliseconds())
}
