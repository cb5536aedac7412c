package e2e

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// direct is the way to a backend that does not use g2g. It is the control for the other two, which are the balancing modes.
const direct = "direct"

// waysTo returns a backend's addresses by way: its own, and a grpc-app forward on near for each balancing mode.
func waysTo(far, near *site, name, backend string) map[string]string {
	far.t.Helper()
	ways := map[string]string{direct: backend}
	for _, mode := range []string{"call", "connection"} {
		ways[mode] = connect(far, near, "grpc-app", name+"-"+mode, backend, "--balance", mode)
	}
	far.t.Cleanup(near.checkNoFallback)
	return ways
}

// checkNoFallback fails the test if a forward in connection mode has fallen back to single calls, which a client cannot see.
func (s *site) checkNoFallback() {
	var forwards []api.ForwardView
	s.decode(&forwards, "forward", "list")
	for _, f := range forwards {
		if f.Fallback != "" {
			s.t.Errorf("the forward of %s did not use connection mode: %s", f.Service, f.Fallback)
		}
	}
}

// outputOf runs a command and returns its stdout. It fails the test if the command fails.
func outputOf(t testing.TB, c *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	c.Stderr = &stderr
	bench.KillWithParent(c)
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%.2000s\n%s", c, err, out, stderr.String())
	}
	return string(out)
}

// serveGRPC runs a server until the test ends, and returns its address.
func serveGRPC(t testing.TB, server *grpc.Server) string {
	l := listenLoopback(t)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

// grpcurl lists, describes and calls the services of a backend, which it knows only from reflection. It does so through
// grpc-app rules, and through the proxy port.
func TestGrpcurlUsesReflection(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "grpcurl")
	server, checks := grpc.NewServer(), health.NewServer()
	checks.SetServingStatus("billing", grpc_health_v1.HealthCheckResponse_NOT_SERVING) // only the backend knows this
	grpc_health_v1.RegisterHealthServer(server, checks)
	reflection.Register(server)
	far, near := pair(t)
	backend := serveGRPC(t, server)
	ways := waysTo(far, near, "shop", backend)
	far.addTCPRoute("shop", backend, near)
	ways["https_proxy"] = "shop.far.g2g:443"
	proxy := "http://" + near.addForward("*", "--protocol", "http-proxy") // not used for loopback addresses
	grpcurl := func(args ...string) string {
		c := exec.Command("grpcurl", append([]string{"-plaintext", "-connect-timeout", "60", "-max-time", "60"}, args...)...)
		c.Env = append(os.Environ(), "https_proxy="+proxy, "HTTPS_PROXY=", "no_proxy=", "NO_PROXY=")
		return outputOf(t, c)
	}
	for way, address := range ways {
		const services = "grpc.health.v1.Health\ngrpc.reflection.v1.ServerReflection\ngrpc.reflection.v1alpha.ServerReflection\n"
		if got := grpcurl(address, "list"); got != services {
			t.Errorf("%s: list printed %q, want %q", way, got, services)
		}
		if got := grpcurl(address, "describe", "grpc.health.v1.Health"); !strings.Contains(got, "rpc Check") {
			t.Errorf("%s: describe printed %q, want the method Check", way, got)
		}
		if got := grpcurl("-d", `{"service": "billing"}`, address, "grpc.health.v1.Health/Check"); !strings.Contains(got, "NOT_SERVING") {
			t.Errorf("%s: the call printed %q, want NOT_SERVING", way, got)
		}
	}
}

// grpc-go's interoperability suite passes against its own server. The module in .ci/interop lists the cases.
func TestInteroperabilitySuite(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "go", "bash")
	const module = "../../.ci/interop"
	testenv.DependOn(t, module)
	if out, err := exec.Command("go", "-C", module, "list", "-deps", ".", "tool").CombinedOutput(); err != nil {
		testenv.Missing(t, "cannot download the suite: %v: %.2000s", err, out)
	}
	bin := t.TempDir()
	outputOf(t, exec.Command("go", "-C", module, "build", "-buildvcs=false", "-o", bin, ".", "tool"))
	far, near := pair(t)
	t.Cleanup(near.checkNoFallback)
	// The ways run at once, because orca_oob waits for periodic reports. Each has its own server, whose state that case changes.
	for _, way := range []string{direct, "call", "connection"} {
		address := startServer(t,
			func(port string) *exec.Cmd { return exec.Command(filepath.Join(bin, "server"), "-port", port) },
			func(port string) *exec.Cmd { return exec.Command("bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/"+port) })
		if way != direct {
			address = connect(far, near, "grpc-app", "interop-"+way, address, "--balance", way)
		}
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			outputOf(t, exec.Command(filepath.Join(bin, "interop"), address))
		})
	}
}

// A meter is a TCP relay that counts the bytes of both directions together.
type meter struct {
	address string
	bytes   atomic.Int64
}

func startMeter(t testing.TB, target string) *meter {
	l := listenLoopback(t)
	m := &meter{address: l.Addr().String()}
	pass := func(to, from net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, io.TeeReader(from, m))
	}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", target)
			if err != nil {
				_ = in.Close()
				continue
			}
			go pass(in, out)
			go pass(out, in)
		}
	}()
	return m
}

func (m *meter) Write(p []byte) (int, error) {
	m.bytes.Add(int64(len(p)))
	return len(p), nil
}

// A Python client and server compress with gzip and with deflate, which no node implements. Their messages stay compressed.
func TestCompressionInPython(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	const script, messageSize = "testdata/python/compressed.py", 1_000_000
	program := python(t)
	testenv.DependOn(t, script)
	backend := startMeter(t, startPythonServer(t, program, script, "serve"))
	far, near := pair(t)
	for way, address := range waysTo(far, near, "echo", backend.address) {
		client := startMeter(t, address)
		outputOf(t, exec.Command(program, script, "call", client.address))
		for side, m := range map[string]*meter{"client": client, "backend": backend} {
			if got := m.bytes.Swap(0); got >= messageSize {
				t.Errorf("%s: the %s exchanged %d bytes, want less than one uncompressed message", way, side, got)
			}
		}
	}
}

// A node offers gzip to every backend, so it must decompress the response for a client without gzip. The client is a separate
// program, because this one has registered gzip.
func TestGzipResponseToAClientWithoutGzip(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "go")
	const example = "../../node/example/hello"
	testenv.DependOn(t, example)
	hello := filepath.Join(t.TempDir(), "hello")
	outputOf(t, exec.Command("go", "build", "-buildvcs=false", "-o", hello, example))
	backend := serveGRPC(t, grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.Method(s.Context()); method != "/tutorial.Greeter/Greet" {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		if err := s.RecvMsg(new(emptypb.Empty)); err != nil {
			return err
		}
		if grpc.SetSendCompressor(s.Context(), "gzip") != nil {
			return s.SendMsg(wrapperspb.String("uncompressed"))
		}
		return s.SendMsg(wrapperspb.String("gzip"))
	})))
	far, near := pair(t)
	// In connection mode, the backend sees what the client offers.
	want := map[string]string{direct: "uncompressed\n", "call": "gzip\n", "connection": "uncompressed\n"}
	for way, address := range waysTo(far, near, "greeter", backend) {
		if got := outputOf(t, exec.Command(hello, "call", address)); got != want[way] {
			t.Errorf("%s: the client printed %q, want %q", way, got, want[way])
		}
	}
}

// One message of 200 MiB passes each way between nodes that have 128 MiB of memory. A rule per service keeps its limit.
func TestMessageLargerThanTheNodesMemory(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	if testenv.Race {
		t.Skip("the race detector multiplies the memory of a node")
	}
	const size, limit = 200 << 20, 256 << 20
	far, near := newSite(t, "far"), newSite(t, "near")
	distantPair(t, far, near, 0, func(s *site) {
		defer s.limitMemory()()
		s.start()
	})
	backend := startLoadServer(t, grpc.MaxRecvMsgSize(limit)).address
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	echo := func(address string, request []byte) error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*clitest.Timeout)
		defer cancel()
		response := new(wrapperspb.BytesValue)
		err := dialGRPC(t, address).Invoke(ctx, echoMethod, wrapperspb.Bytes(request), response, grpc.MaxCallRecvMsgSize(limit))
		if err == nil && !bytes.Equal(response.GetValue(), request) {
			t.Errorf("the response from %s differs from the request", address)
		}
		return err
	}
	ways := waysTo(far, near, "large", backend)
	for _, mode := range []string{"call", "connection"} {
		if err := echo(ways[mode], content); err != nil {
			t.Fatalf("%s: %v", mode, err)
		}
	}
	for _, s := range []*site{near, far} {
		peak := s.peakMemory()
		t.Logf("%s: peak resident memory %d MiB", s.name, peak)
		if peak > containerMiB {
			t.Errorf("%s used %d MiB, want at most %d", s.name, peak, containerMiB)
		}
	}

	perService := connect(far, near, "grpc", loadService, backend)
	if err := echo(perService, content[:3<<20]); err != nil {
		t.Errorf("3 MiB through a rule per service: %v", err)
	}
	if err := echo(perService, content[:5<<20]); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("5 MiB through a rule per service: got %v, want RESOURCE_EXHAUSTED", err)
	}
}
