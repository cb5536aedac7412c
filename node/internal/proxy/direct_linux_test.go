package proxy_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Each scenario drives a server and its clients, and returns the results of the calls, which must all be nil. The
// argument of start is how long the server waits before it accepts connections. No outcome depends on speed.
var scenarios = map[string]func(p *pair) []error{
	"burst": func(p *pair) []error {
		p.start(300 * time.Millisecond)
		return p.runClients(30, 1)
	},
	"slow accept": func(p *pair) []error {
		p.start(6 * time.Second)
		return p.runClients(2, 1)
	},
	"lost SYN": func(p *pair) []error {
		p.start(700 * time.Millisecond)
		return p.runClients(1, 1)
	},
	"busy backend": func(p *pair) []error { // each request waits 3 s for a worker, and so does a health check
		p.work = 500 * time.Millisecond
		p.start(0)
		return p.runClients(12, 3)
	},
	"restart": func(p *pair) []error {
		p.start(0)
		before := p.call()
		p.stop()
		during := p.call()
		p.awaitWithdrawal()
		p.start(0)
		if during == nil {
			return []error{errors.New("a stopped server answered")}
		}
		return []error{before, p.call()}
	},
	"half-close": func(p *pair) []error {
		p.halfClose = true
		p.start(0)
		return p.runClients(1, 1)
	},
}

// A program that works over a direct connection works through a forward and a route.
func TestSameOutcomeAsDirect(t *testing.T) {
	testenv.Long(t)
	type trial struct {
		name           string
		run            func(*pair) []error
		direct, viaG2G *pair
	}
	// Each scenario and protocol gets two servers: one that is called directly, and one behind a route.
	var trials []trial
	var routes, forwards []config.Rule
	for name, run := range scenarios {
		for _, protocol := range []string{config.ProtocolTCP, "grpc"} {
			service := fmt.Sprint("test.S", len(trials))
			c := trial{name + " over " + protocol, run, newPair(t, service, protocol), newPair(t, service, protocol)}
			c.viaG2G.start(0)
			rule := config.Rule{Service: service, Address: c.viaG2G.address, Protocol: protocol, Allow: config.Allow("*")}
			routes = append(routes, rule)
			rule.Address = "127.0.0.1:0"
			trials = append(trials, c)
			forwards = append(forwards, rule)
		}
	}
	// Node 0 has the routes, and node 1 the forwards.
	caller := nodetest.Start(t, 2, func(i int, cfg *node.Config, _ *node.Options) {
		if i == 0 {
			cfg.Routes = routes
		} else {
			cfg.Forwards = forwards
		}
	})[1]
	var all sync.WaitGroup // t.Parallel would run only as many as there are cores
	for i, c := range trials {
		c.viaG2G.target, c.viaG2G.caller = caller.Info().Forwards[i], caller
		all.Go(func() {
			t.Run(c.name, func(t *testing.T) {
				// Check that the path works, and then stop the server so that the scenario can start it in its own
				// way.
				if err := c.viaG2G.call(); err != nil {
					t.Fatal(err)
				}
				c.viaG2G.stop()
				direct := make(chan []error)
				go func() { direct <- c.run(c.direct) }()
				if got, want := errors.Join(c.run(c.viaG2G)...), errors.Join(<-direct...); got != nil || want != nil {
					t.Errorf("directly: %v\nthrough g2g: %v", want, got)
				}
			})
		})
	}
	all.Wait()
}

// A pair is an echo server with two workers, and its client.
type pair struct {
	t               *testing.T
	caller          *node.Node // nil for a direct connection
	service         string
	tcp             bool
	address, target string // of the server, and for the client
	work            time.Duration
	halfClose       bool // the server answers only after the client's half-close
	workers         chan struct{}
	stop            func()
}

// newPair reserves a port with a socket that does not listen, so that the server can restart on it.
func newPair(t *testing.T, service, protocol string) *pair {
	fd := testutil.Must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0))
	testutil.NoError(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	testutil.NoError(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	address := fmt.Sprint("127.0.0.1:", testutil.Must(syscall.Getsockname(fd)).(*syscall.SockaddrInet4).Port)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	return &pair{t: t, service: service, tcp: protocol == config.ProtocolTCP, address: address, target: address, workers: make(chan struct{}, 2)}
}

// start listens at once, and accepts after a pause. Until then, its accept queue is full, so the kernel
// drops SYNs. Afterward the queue is long, because an overflow during a handshake resets even direct clients.
func (p *pair) start(pause time.Duration) {
	l := testutil.Must(net.Listen("tcp", p.address)).(*net.TCPListener)
	raw := testutil.Must(l.SyscallConn())
	setBacklog := func(n int) { _ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), n) }) }
	// Fill the accept queue, which holds one connection more than its backlog.
	for i := 0; pause > 0 && i <= 4; i++ {
		setBacklog(4)
		if c, err := net.DialTimeout("tcp", p.address, 100*time.Millisecond); err == nil { // a route may have filled it
			_ = c.Close()
		}
	}
	work, halfClose := p.work, p.halfClose
	serve := func() {
		p.workers <- struct{}{}
		select {
		case <-time.After(work):
		case <-p.t.Context().Done():
		}
		<-p.workers
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		m := new(wrapperspb.StringValue) // also a health check and its answer
		err := in.RecvMsg(m)
		serve()
		if err == nil && halfClose && !errors.Is(in.RecvMsg(new(wrapperspb.StringValue)), io.EOF) {
			return errors.New("no half-close")
		}
		return in.SendMsg(m)
	}))
	time.AfterFunc(pause, func() {
		setBacklog(128)
		if !p.tcp {
			_ = server.Serve(l)
			return
		}
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				line, err := bufio.NewReader(c).ReadString('\n')
				if err == nil && halfClose {
					_, err = io.Copy(io.Discard, c)
				}
				if err == nil {
					serve()
					_, _ = io.WriteString(c, line)
				}
			}()
		}
	})
	p.stop = func() {
		_ = l.Close()
		server.GracefulStop()
	}
	p.t.Cleanup(p.stop)
}

// awaitWithdrawal waits until the calling node has learned that the server is down.
func (p *pair) awaitWithdrawal() {
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for deadline := time.Now().Add(time.Minute); p.caller != nil && len(p.caller.Serving(p.service)) > 0; {
		if (<-poll.C).After(deadline) {
			p.t.Error("the route was not withdrawn")
			return
		}
	}
}

// runClients runs n clients at once, each of which makes a number of calls.
func (p *pair) runClients(n, calls int) []error {
	errs := make([]error, n*calls)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			for j := range calls {
				errs[i*calls+j] = p.call()
			}
		})
	}
	all.Wait()
	return errs
}

// call makes one request on a new connection.
func (p *pair) call() error {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	call := p.callGRPC
	if p.tcp {
		call = p.callTCP
	}
	answer, err := call(ctx, "hello\n")
	if err == nil && strings.TrimSpace(answer) != "hello" {
		return fmt.Errorf("the answer is %q", answer)
	}
	return err
}

func (p *pair) callTCP(ctx context.Context, request string) (string, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err != nil {
		return "", err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err = io.WriteString(c, request); err == nil && p.halfClose {
		err = c.(*net.TCPConn).CloseWrite()
	}
	answer, readErr := io.ReadAll(c)
	return string(answer), errors.Join(err, readErr)
}

func (p *pair) callGRPC(ctx context.Context, request string) (string, error) {
	conn := testutil.Must(grpc.NewClient("passthrough:///"+p.target, grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
	answer := new(wrapperspb.StringValue)
	err := conn.Invoke(ctx, "/"+p.service+"/Echo", wrapperspb.String(request), answer)
	return answer.GetValue(), err
}
