package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/instance"
)

// logged makes the node log to a buffer, which may be read once the node has stopped.
func (tn *testNode) logged() *bytes.Buffer {
	b := new(bytes.Buffer)
	tn.editOptions = func(o *instance.Options) { o.Log = slog.New(slog.NewTextHandler(b, nil)) }
	return b
}

// If the callback of LoadData panics or exits its goroutine, that load fails, and the next one works.
func TestLoadDataSurvivesItsCallback(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var log *bytes.Buffer
		founder := nw.startFounder(func(tn *testNode) { log = tn.logged() })
		load := func(next func() ([][]float32, bool, error)) (int, error) {
			loaded, err := founder.LoadData(context.Background(), next)
			return loaded.Added, err
		}
		// The callback returns one batch and then panics. That batch must not be stored.
		calls := 0
		if _, err := load(func() ([][]float32, bool, error) {
			calls++
			if calls == 2 {
				panic("no such file")
			}
			return [][]float32{{1, 2}}, true, nil
		}); err == nil || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("load with a panicking callback: got %v, want an error with the panic value", err)
		}

		// The callback exits its goroutine.
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = load(func() ([][]float32, bool, error) { runtime.Goexit(); return nil, false, nil })
		}()
		<-ended
		if n, err := load(func() ([][]float32, bool, error) { return [][]float32{{3, 4}, {5, 6}}, false, nil }); n != 2 || err != nil {
			t.Errorf("load of a single, final batch: got %d samples and %v, want 2", n, err)
		}
		if stat, err := founder.DataStat(context.Background()); stat.Count != 2 || err != nil {
			t.Errorf("DataStat = %+v, %v; want 2 samples", stat, err)
		}
		founder.stop()
		if !strings.Contains(log.String(), "hooks_test.go") {
			t.Errorf("the log lacks the panic's stack trace: %s", log)
		}
	})
}

// A node survives a panic in any application callback, and works again once the callback does. A member that triggers
// one in a handler learns only that its call failed, and the node limits what it logs.
func TestNodeSurvivesPanickingCallbacks(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var broken atomic.Bool
		panicIfBroken := func() {
			if broken.Load() {
				panic("broken")
			}
		}
		var log *bytes.Buffer
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder, func(tn *testNode) {
			log = tn.logged()
			setLogger := tn.editOptions
			tn.editOptions = func(o *instance.Options) {
				setLogger(o)
				dial := o.Dial
				o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					panicIfBroken()
					c, err := dial(ctx, address)
					return panickyConn{c, panicIfBroken}, err
				}
				o.Stalled = func() bool { panicIfBroken(); return false }
				o.Services = (&echoService{onCaller: func(node.Caller) { panicIfBroken() }}).register
			}
		})
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)

		// The handler panics, because it slices an empty question.
		if err := n1.HandleQuery("break", node.Allow("*"), func(_ context.Context, q []byte) ([]byte, error) { return q[:1], nil }); err != nil {
			t.Fatal(err)
		}
		if r, err := founder.Query(context.Background(), fanout.Query{Name: "break"}); !errors.Is(err, node.ErrIncomplete) ||
			len(r.Answers) != 1 || r.Answers[0].Error != "internal error" {
			t.Errorf("query to a panicking handler: got %+v, %v; want one answer with an internal error", r, err)
		}
		if err := n1.Ping(context.Background(), founder.ID(), 1,
			func(time.Duration, error) error { panic("no ears") }); err == nil || !strings.Contains(err.Error(), "no ears") {
			t.Errorf("Ping with a panicking callback: got %v, want an error with the panic value", err)
		}

		// The dialer, its connections, the Stalled hook and the service all panic for 30 s.
		broken.Store(true)
		if err := callEcho(founder.dialPeer("n1"), 0); err == nil {
			t.Error("the broken service answered")
		}
		nw.advance(30 * time.Second)
		broken.Store(false)
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, n1}, 1)
		if err := callEcho(founder.dialPeer("n1"), 0); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{founder, n1})
		for _, what := range []string{"Options.Dial", "connection from Options.Dial or Options.Listen", "Options.Stalled", echoUnary, "query break", "Ping callback"} {
			if !strings.Contains(log.String(), what) {
				t.Errorf("the log does not mention %s", what)
			}
		}
	})
}

// panickyConn is a connection that calls fails, which may panic, before each read.
type panickyConn struct {
	net.Conn
	fails func()
}

func (b panickyConn) Read(p []byte) (int, error) {
	b.fails()
	return b.Conn.Read(p)
}

// panickyLog is a log handler that panics at each record.
type panickyLog struct{ slog.Handler }

func (panickyLog) Handle(context.Context, slog.Record) error { panic("the log is full") }

// A panic or nil value in an option becomes an error, and releases the data directory.
func TestOptionsThatPanic(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		founder.stop()
		// All cases open the same data directory, so each one shows that the previous one has released it.
		for wantErr, o := range map[string]node.Options{
			"Options.Services panicked":  {Services: func(grpc.ServiceRegistrar) { panic("no service") }},
			"unary interceptor 0 is nil": {UnaryInterceptors: []grpc.UnaryServerInterceptor{nil}},
			"Options.Listen panicked":    {Listen: func(string, string) (net.Listener, error) { panic("no port") }},
			"returned a nil listener":    {Listen: func(string, string) (net.Listener, error) { return nil, nil }},
		} {
			o.NoAdmin = true
			_, err := node.Start(nw.t.Context(), founder.dir, founder.cfg, o)
			if err == nil || !strings.Contains(err.Error(), wantErr) {
				t.Errorf("got %v, want %s", err, wantErr)
			}
		}

		// A log handler or a resolver that panics does not keep the node from running.
		founder.editOptions = func(o *instance.Options) {
			o.Log = slog.New(panickyLog{slog.NewTextHandler(io.Discard, nil)}).With("a", 1)
		}
		founder.resolve = func(context.Context, string) ([]netip.Addr, error) { panic("no names") }
		founder.start()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		if _, err := founder.parts.Dialer.Dial(context.Background(), "mesh.example:7401"); err == nil ||
			!strings.Contains(err.Error(), "Options.Resolve panicked") {
			t.Errorf("dial with a panicking resolver: got %v, want an error that names Options.Resolve", err)
		}
		stopAll([]*testNode{founder, n1})
	})
}

// An application's interceptors know the caller, and see only calls to its own services.
func TestInterceptorsKnowTheCaller(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var seen []string
		founder := nw.startFounder(withEcho, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) {
				o.UnaryInterceptors = []grpc.UnaryServerInterceptor{func(ctx context.Context, in any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
					caller, _ := node.CallerFrom(ctx)
					seen = append(seen, info.FullMethod+" by "+caller.ID.String())
					return handle(ctx, in)
				}}
				o.StreamInterceptors = []grpc.StreamServerInterceptor{func(_ any, s grpc.ServerStream, info *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
					caller, _ := node.CallerFrom(s.Context())
					seen = append(seen, info.FullMethod+" by "+caller.ID.String())
					return errors.New("enough")
				}}
			}
		})
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		if err := callEcho(n1.dialPeer("n0"), 0); err != nil {
			t.Error(err)
		}
		s, err := n1.dialPeer("n0").NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true}, echoStream)
		if err == nil {
			err = s.RecvMsg(nil)
		}
		if err == nil || !strings.Contains(err.Error(), "enough") {
			t.Errorf("stream: got %v, want the interceptor's error", err)
		}
		if want := []string{echoUnary + " by " + n1.ID().String(), echoStream + " by " + n1.ID().String()}; !slices.Equal(seen, want) {
			t.Errorf("got %q, want %q", seen, want)
		}
		stopAll([]*testNode{founder, n1})
	})
}
