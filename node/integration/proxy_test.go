package integration

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// backend is an application that knows nothing of g2g: a plaintext gRPC server on the loopback address.
type backend struct {
	at     string
	server *grpc.Server
	served chan error

	mu       sync.Mutex
	requests []string    // the first message of each call
	lastMD   metadata.MD // of the last call
	ended    atomic.Int32

	unavailable atomic.Bool // while set, Say fails with Unavailable
	refused     atomic.Int32

	health  *health.Server // nil if it has no health service
	streams uint32         // per connection; 0 for no limit
	options []grpc.ServerOption
}

const (
	backendName               = "test.Backend"
	say, count, talk, forever = "/test.Backend/Say", "/test.Backend/Count", "/test.Backend/Talk", "/test.Backend/Forever"
)

func text(s string) *wrapperspb.StringValue { return wrapperspb.String(s) }

// record notes a call, and sets response headers and trailers, including forged g2g ones.
func (b *backend) record(s grpc.ServerStream, request string) {
	md, _ := metadata.FromIncomingContext(s.Context())
	b.mu.Lock()
	b.requests, b.lastMD = append(b.requests, request), md
	b.mu.Unlock()
	_ = s.SetHeader(metadata.Pairs("head", "1", "head", "2", "head-bin", "\x00\xff", "g2g-peer-id", "a liar"))
	s.SetTrailer(metadata.Pairs("trail", request[:min(len(request), 100)], "g2g-peer-name", "a liar"))
	if request == "flood" {
		s.SetTrailer(metadata.Pairs("flood", strings.Repeat("x", 40<<10)))
	}
}

// say answers one message. Certain requests make it fail, pause or block instead.
func (b *backend) say(_ any, s grpc.ServerStream) error {
	in := text("")
	if err := s.RecvMsg(in); err != nil {
		return err
	}
	if b.unavailable.Load() {
		b.refused.Add(1)
		return status.Error(codes.Unavailable, "sick")
	}
	b.record(s, in.GetValue())
	switch in.GetValue() {
	case "fail":
		st, err := status.New(codes.FailedPrecondition, "not now: é\n").WithDetails(durationpb.New(time.Hour), text("why"))
		if err != nil {
			return err
		}
		return st.Err()
	case "long", "endless":
		return status.Error(codes.FailedPrecondition, strings.Repeat("x", map[string]int{"long": 9000, "endless": 1 << 20}[in.GetValue()]))
	case "think":
		select {
		case <-time.After(300 * time.Millisecond): // virtual
		case <-s.Context().Done():
			return s.Context().Err()
		}
	case "wait":
		defer b.ended.Add(1)
		<-s.Context().Done()
		return s.Context().Err()
	}
	return s.SendMsg(text("you said " + in.GetValue()))
}

// count streams the words of the request, and then fails with OutOfRange.
func (b *backend) count(_ any, s grpc.ServerStream) error {
	in := text("")
	if err := s.RecvMsg(in); err != nil {
		return err
	}
	b.record(s, in.GetValue())
	for word := range strings.FieldsSeq(in.GetValue()) {
		if err := s.SendMsg(text(word)); err != nil {
			return err
		}
	}
	return status.Error(codes.OutOfRange, "no more words")
}

// talk answers each message of a stream.
func (b *backend) talk(_ any, s grpc.ServerStream) error {
	b.record(s, "talk")
	for {
		in := text("")
		if err := s.RecvMsg(in); err != nil {
			if errors.Is(err, io.EOF) {
				return s.SendMsg(text("bye"))
			}
			return err
		}
		if err := s.SendMsg(text("re: " + in.GetValue())); err != nil {
			return err
		}
	}
}

// forever neither reads nor answers.
func (b *backend) forever(_ any, s grpc.ServerStream) error {
	b.record(s, "forever")
	defer b.ended.Add(1)
	<-s.Context().Done()
	return s.Context().Err()
}

// backend starts a backend on a free loopback port.
func (nw *testNetwork) backend() *backend {
	nw.t.Helper()
	b := &backend{}
	b.open(nw, "127.0.0.1:0")
	return b
}

// open starts or restarts the backend at the given address.
func (b *backend) open(nw *testNetwork, at string) {
	nw.t.Helper()
	l, err := nw.net.Host("127.0.0.1").Listen(at)
	if err != nil {
		nw.t.Fatal(err)
	}
	b.at = l.Addr().String()
	b.server = grpc.NewServer(append([]grpc.ServerOption{grpc.StaticStreamWindowSize(64 << 10), grpc.MaxConcurrentStreams(b.streams)}, b.options...)...)
	b.served = make(chan error, 1)
	b.server.RegisterService(&grpc.ServiceDesc{ServiceName: backendName, Streams: []grpc.StreamDesc{
		{StreamName: "Say", Handler: b.say}, {StreamName: "Count", Handler: b.count, ServerStreams: true},
		{StreamName: "Talk", Handler: b.talk, ServerStreams: true, ClientStreams: true},
		{StreamName: "Forever", Handler: b.forever, ServerStreams: true, ClientStreams: true},
	}}, nil)
	if b.health != nil {
		grpc_health_v1.RegisterHealthServer(b.server, b.health)
	}
	go func() { b.served <- b.server.Serve(l) }()
}

func (b *backend) close() {
	b.server.Stop()
	<-b.served
}

// all returns the requests that have arrived so far.
func (b *backend) all() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.requests)
}

// last returns the metadata of the latest call.
func (b *backend) last() metadata.MD {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lastMD.Copy()
}

// local lets a node listen on the loopback address too.
func local(tn *testNode) {
	bind := tn.bind
	tn.bind = func(address string) (net.Listener, error) {
		if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsLoopback() {
			return tn.nw.net.Host("127.0.0.1").Listen(address)
		}
		return bind(address)
	}
}

// routing configures a node with a route to b.
func routing(b *backend) func(*testNode) {
	return func(tn *testNode) {
		tn.cfg.Routes = []config.Rule{{Service: backendName, Address: b.at, Allow: config.Allow("*")}}
	}
}

// forwarding configures a node with a forward to the backend's service.
func forwarding(tn *testNode) {
	local(tn)
	tn.cfg.Forwards = []config.Rule{{Service: backendName, Address: "127.0.0.1:0", Allow: config.Allow("*")}}
}

// A proxyFixture has a backend behind a route on the node far, and a client connection to a forward on the node own.
type proxyFixture struct {
	*testNetwork
	backend  *backend
	far, own *testNode
	conn     *grpc.ClientConn
}

// runProxy runs f on a proxyFixture with a default backend.
func runProxy(t *testing.T, f func(p *proxyFixture)) {
	t.Helper()
	runProxyTo(t, &backend{}, f)
}

// runProxyTo runs f on a proxyFixture with the backend b.
func runProxyTo(t *testing.T, b *backend, f func(p *proxyFixture)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b.open(nw, "127.0.0.1:0")
		p := &proxyFixture{testNetwork: nw, backend: b}
		p.far = nw.startFounder(routing(p.backend))
		p.own = nw.joinServer(1, p.far, forwarding)
		nw.waitFor(10*time.Second, "the provider is in the query order", func() bool {
			return len(p.own.Serving(backendName)) == 1
		})
		p.conn = nw.dialForward(p.own.Info().Forwards[0])
		f(p)
		_ = p.conn.Close()
		stopAll([]*testNode{p.own, p.far})
		p.backend.close()
	})
}

// ask makes a unary call with a text request, and returns the text of the response.
func ask(ctx context.Context, conn grpc.ClientConnInterface, method, request string, opts ...grpc.CallOption) (string, error) {
	out := text("")
	err := conn.Invoke(ctx, method, text(request), out, opts...)
	return out.GetValue(), err
}

// Unary calls, server streams and bidirectional streams pass through a forward and a route with their metadata and status.
func TestProxyCarriesEveryKindOfCall(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		ctx := context.Background()
		var head, trailer metadata.MD
		// A unary call, with headers and trailers.
		got, err := ask(ctx, p.conn, say, "hello", grpc.Header(&head), grpc.Trailer(&trailer))
		if err != nil || got != "you said hello" {
			t.Errorf("unary call: got %q, %v", got, err)
		}
		if !slices.Equal(head.Get("head"), []string{"1", "2"}) || !slices.Equal(head.Get("head-bin"), []string{"\x00\xff"}) || !slices.Equal(trailer.Get("trail"), []string{"hello"}) {
			t.Errorf("got headers %v and trailers %v, want the backend's", head, trailer)
		}
		if !slices.Equal(head.Get("g2g-peer-id"), []string{p.far.ID().String()}) || trailer.Get("g2g-peer-name") != nil {
			t.Errorf("got headers %v and trailers %v, want the provider's ID and none of the backend's forged values",
				head, trailer)
		}
		if md := p.backend.last(); !slices.Equal(md.Get("g2g-peer-id"), []string{p.own.ID().String()}) || !slices.Equal(md.Get("g2g-peer-mode"), []string{"server"}) {
			t.Errorf("the backend got the metadata %v, want the caller's ID and mode", md)
		}

		// A server stream that ends with an error.
		s, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, count)
		if err := errors.Join(err, s.SendMsg(text("one two three")), s.CloseSend()); err != nil {
			t.Fatal(err)
		}
		var words []string
		for err = nil; err == nil; {
			word := text("")
			if err = s.RecvMsg(word); err == nil {
				words = append(words, word.GetValue())
			}
		}
		if !slices.Equal(words, []string{"one", "two", "three"}) || status.Code(err) != codes.OutOfRange {
			t.Errorf("server stream: got %q, then %v; want three words, then OutOfRange", words, err)
		}

		// A bidirectional stream.
		s, err = p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, talk)
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"a", "", strings.Repeat("long ", 200_000)} { // each answer is waited for
			in := text("")
			if err := errors.Join(s.SendMsg(text(word)), s.RecvMsg(in)); err != nil || in.GetValue() != "re: "+word {
				t.Errorf("bidirectional stream: got %d bytes, %v; want the reply to %d bytes", len(in.GetValue()), err, len(word))
			}
		}
		bye := text("")
		if err := errors.Join(s.CloseSend(), s.RecvMsg(bye)); err != nil || bye.GetValue() != "bye" || !errors.Is(s.RecvMsg(bye), io.EOF) {
			t.Errorf("after CloseSend: got %q, %v; want bye and then EOF", bye.GetValue(), err)
		}
	})
}

// The backend's status reaches the client unchanged, and the client's deadline and cancellation reach the backend.
func TestProxyCarriesErrorsDeadlinesAndCancellation(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		ctx := context.Background()
		var trailer metadata.MD
		_, err := ask(ctx, p.conn, say, "fail", grpc.Trailer(&trailer))
		s := status.Convert(err)
		if s.Code() != codes.FailedPrecondition || s.Message() != "not now: é\n" || len(s.Details()) != 2 || !slices.Equal(trailer.Get("trail"), []string{"fail"}) {
			t.Errorf("got status %v with details %v and trailers %v, want the backend's unchanged", s, s.Details(), trailer)
		}
		if d, ok := s.Details()[0].(*durationpb.Duration); !ok || d.AsDuration() != time.Hour {
			t.Errorf("got details %v, want a duration of 1h first", s.Details())
		}
		if !slices.Equal(trailer.Get("g2g-peer-id"), nil) {
			t.Errorf("got trailers %v, want no g2g-peer-id", trailer)
		}

		// The request "wait" blocks the backend's handler until its context ends.
		short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		began := time.Now()
		_, err = ask(short, p.conn, say, "wait")
		if took := time.Since(began); status.Code(err) != codes.DeadlineExceeded || took != 300*time.Millisecond {
			t.Errorf("got %v after %s, want DeadlineExceeded after 300ms", err, took)
		}
		p.waitFor(time.Second, "the deadline reaches the backend", func() bool { return p.backend.ended.Load() == 1 })
		cancel()

		ctx, cancel = context.WithCancel(ctx)
		time.AfterFunc(100*time.Millisecond, cancel)
		if _, err = ask(ctx, p.conn, say, "wait"); status.Code(err) != codes.Canceled {
			t.Errorf("canceled call: got %v, want Canceled", err)
		}
		took := p.waitFor(time.Second, "the cancellation reaches the backend", func() bool { return p.backend.ended.Load() == 2 })
		t.Logf("the cancellation took %s", took)
	})
}

// Identity metadata from a caller is removed, in every spelling. The backend sees only what its own node adds.
func TestProxyStripsForgedIdentity(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		forged := metadata.Pairs("g2g-peer-id", "forged", "G2G-Peer-Mode", "forged", "g2g-peer-id-bin", "forged", "g2g-peer-name", "forged",
			"g2g_peer_id", "forged", "g2g-peer_id", "forged", "g2g-", "forged", "grpc-internal-x", "forged",
			"other", "KEPT", "other-bin", "\x00KEPT", "xg2g-peer-id", "KEPT")
		direct := p.own.dialPeer("n0")
		for name, conn := range map[string]grpc.ClientConnInterface{"over a forward": p.conn, "as a member": direct} {
			ctx := metadata.NewOutgoingContext(context.Background(), forged)
			if got, err := ask(ctx, conn, say, "hello"); err != nil || got != "you said hello" {
				t.Fatalf("%s: %q, %v", name, got, err)
			}
			md := p.backend.last()
			kept := 0
			for key, values := range md {
				for _, value := range values {
					if strings.Contains(value, "forged") {
						t.Errorf("%s: the backend got the forged %s: %q", name, key, value)
					}
					if strings.Contains(value, "KEPT") {
						kept++
					}
				}
			}
			if kept != 3 || !slices.Equal(md.Get("g2g-peer-id"), []string{p.own.ID().String()}) || !slices.Equal(md.Get("g2g-peer-mode"), []string{"server"}) {
				t.Errorf("%s: the backend got %q, want the 3 ordinary values and the caller's real ID and mode",
					name, map[string][]string(md))
			}
		}
	})
}

// Only well-formed methods of the configured service are passed on. The node's own methods never reach a backend.
func TestProxyPassesOnlyItsService(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		direct := p.own.dialPeer("n0")
		for _, method := range []string{
			"//x", "/", "", "/test.Backend", "/test.Backend/", "//test.Backend/Say", "/test.Backend//Say", "/test.Backend/../x", "/test.Backend/Say/",
			"/test.Backend/Say/x", "/test.backend/Say", "/test.Backend.X/Say", "/test/Say", "/x/test.Backend/Say", "/./test.Backend/Say", "/test.Backend%2FSay",
			"/test.Other/Say", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
		} {
			for name, conn := range map[string]grpc.ClientConnInterface{"forward": p.conn, "route": direct} {
				_, err := ask(context.Background(), conn, method, "stray")
				if code := status.Code(err); code != codes.Unimplemented && code != codes.Internal {
					t.Errorf("%s %q: got %v, want Unimplemented or Internal", name, method, err)
				}
			}
		}

		// Methods in g2g's reserved packages.
		for _, method := range []string{"/g2g.gossip.v1.Gossip/Push", "/g2g.gossip.v1.Gossip/Nothing", "/g2g.admin.v1.Admin/Show", "//g2g.gossip.v1.Gossip/Push", "/g2g/x"} {
			if _, err := ask(context.Background(), p.conn, method, "stray"); status.Code(err) != codes.Unimplemented {
				t.Errorf("forward %q: got %v, want Unimplemented", method, err)
			}
			if _, err := ask(context.Background(), direct, method, "stray"); err == nil {
				t.Errorf("route %q: no error", method)
			}
			p.advance(time.Second) // a refused connection is closed
		}
		if got := p.backend.all(); len(got) != 0 {
			t.Errorf("the backend got %q, want no calls", got)
		}
		if _, err := ask(context.Background(), p.conn, say, "hello"); err != nil {
			t.Error(err)
		}
	})
}

// While a backend is down, calls fail at once with an error that does not reveal its address. They work again when it
// returns.
func TestRouteWhileItsBackendIsDown(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		at := p.backend.at
		p.backend.close()
		for range 3 {
			_, err := ask(context.Background(), p.conn, say, "hello")
			if s := status.Convert(err); s.Code() != codes.Unavailable || s.Message() != "route test.Backend: the backend behind this node cannot be reached" {
				t.Errorf("got %v, want Unavailable without the backend's address", err)
			}
		}
		p.backend.open(p.testNetwork, at)
		took := p.waitFor(5*time.Second, "calls reach the backend again", func() bool {
			_, err := ask(context.Background(), p.conn, say, "hello")
			return err == nil
		})
		t.Logf("called after %s", took)
	})
}

// A client-mode member can use a forward, but its routes are not offered. A node that has not joined and a non-member
// can call nothing.
func TestProxyIsForMembersOnly(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		f := nw.startFounder(routing(b))
		client := nw.joinClient(1, f, forwarding, routing(b))
		nw.waitFor(10*time.Second, "the client knows the provider", func() bool { return len(client.Serving(backendName)) == 1 })
		conn := nw.dialForward(client.Info().Forwards[0])
		if _, err := ask(context.Background(), conn, say, "guest"); err != nil || !slices.Equal(b.last().Get("g2g-peer-mode"), []string{"client"}) {
			t.Errorf("call from a client: got %v and metadata %v, want success in client mode", err, b.last())
		}
		if got := f.Serving(backendName); len(got) != 0 {
			t.Errorf("a client-mode member is listed as a provider: %+v", got)
		}
		unjoined := nw.newNode(2)
		forwarding(unjoined)
		unjoined.start()
		unjoinedConn := nw.dialForward(unjoined.Info().Forwards[0])
		_, err := ask(context.Background(), unjoinedConn, say, "alone")
		if s := status.Convert(err); s.Code() != codes.Unavailable || s.Message() != "forward test.Backend: "+node.ErrNoNetwork.Error() {
			t.Errorf("call before joining: got %v, want Unavailable with ErrNoNetwork", err)
		}
		for _, method := range []string{say, "/test.Backend/Nothing", "/test.Other/Say"} { // a non-member cannot learn which services exist
			outsider := nw.unauthenticatedAttacker("10.0.9.1", f)
			outsider.genesis = f.genesis()
			outsider.expectDenied(f, method, "not a member of this network: parse chain: truncated input: 0 bytes left, need 1")
		}
		if got := b.all(); !slices.Equal(got, []string{"guest"}) {
			t.Errorf("the backend got %q, want only the client's call", got)
		}
		_, _ = conn.Close(), unjoinedConn.Close()
		stopAll([]*testNode{client, unjoined, f})
		b.close()
	})
}

// A backend that never reads blocks only its own callers, and the data buffered for it is bounded.
func TestBackendThatNeverReads(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		ctx, cancel := context.WithCancel(context.Background())
		var sent atomic.Int64
		var all sync.WaitGroup
		for range 8 {
			s, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, forever)
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				block := text(strings.Repeat("x", 64<<10))
				for s.SendMsg(block) == nil {
					sent.Add(64 << 10)
				}
			})
		}
		p.advance(time.Minute)
		t.Logf("8 callers sent %d KiB", sent.Load()>>10)
		if sent.Load() > 8*(12<<20) {
			t.Errorf("the callers sent %d bytes to a backend that reads none, want at most 12 MiB each", sent.Load())
		}
		cancel()
		all.Wait()
		p.waitFor(time.Second, "the backend's calls have ended", func() bool { return p.backend.ended.Load() == 8 })
		if _, err := ask(context.Background(), p.conn, say, "hello"); err != nil {
			t.Error(err)
		}
	})
}

// Oversized messages and headers never reach the backend, and oversized trailers fail their call. Later calls still work.
func TestProxySizeLimits(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		ctx := context.Background()
		if _, err := ask(ctx, p.conn, say, strings.Repeat("x", 4<<20)); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "proxy.max_message") {
			t.Errorf("a message over the limit: got %v, want ResourceExhausted that names proxy.max_message", err)
		}
		flood := metadata.NewOutgoingContext(ctx, metadata.Pairs("flood", strings.Repeat("x", 40<<10)))
		for name, conn := range map[string]grpc.ClientConnInterface{"forward": p.conn, "route": p.own.dialPeer("n0")} {
			if _, err := ask(flood, conn, say, "hello"); err == nil {
				t.Errorf("%s: 40 KiB of headers were accepted", name)
			}
		}
		if got := p.backend.all(); len(got) != 0 {
			t.Errorf("the backend got %d calls, want 0", len(got))
		}
		if _, err := ask(ctx, p.conn, say, "flood"); err == nil { // the backend adds 40 KiB of trailers
			t.Error("40 KiB of trailers were accepted")
		}
		if _, err := ask(ctx, p.conn, say, "hello"); err != nil {
			t.Error(err)
		}
	})
}

// A node does not open if a route has the name of a service that its program registers.
func TestRouteConflictsWithAGoService(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.newNode(1)
		a.cfg.Routes = []config.Rule{{Service: "test.Echo", Address: "127.0.0.1:9", Allow: config.Allow("*")}}
		_, err := node.Start(nw.t.Context(), a.dir, a.cfg, node.Options{Services: new(echoService).register, Allow: openServices})
		if want := `start node: route "test.Echo": the program already serves it, as a gRPC service or through Node.Listen`; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

// A node can have routes and Go services at once. They share one codec with the node's own services.
func TestRoutesAlongsideGoServices(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		f := nw.startFounder(routing(b), withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitFor(10*time.Second, "both are known", func() bool { return len(n1.Serving("test.Echo")) == 1 && len(n1.Serving(backendName)) == 1 })
		if err := callEcho(n1.dialPeer("n0"), time.Millisecond); err != nil {
			t.Error(err)
		}
		if got, err := ask(context.Background(), n1.dialPeer("n0"), say, "hello"); err != nil || got != "you said hello" {
			t.Errorf("routed call: got %q, %v", got, err)
		}
		stopAll([]*testNode{n1, f})
		b.close()
	})
}
