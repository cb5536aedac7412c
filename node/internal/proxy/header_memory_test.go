package proxy

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// newSmallTracker returns a tracker with the least memory for headers.
func newSmallTracker() *inflight.Tracker {
	return inflight.NewTracker(inflight.Config{Budget: grpcx.NewBudget(24 << 20)})
}

// exhaustHeaderMemory claims all the memory for headers that is left, until free is called. It returns how much that is.
func exhaustHeaderMemory(calls *inflight.Tracker) (claimed int, free func()) {
	var claims []*inflight.HeaderClaim
	for size := 1 << 20; size > 0; {
		if claim := calls.NewHeaderClaim(); claim.Resize(size) == nil {
			claims = append(claims, claim)
			claimed += size
		} else {
			size /= 2
		}
	}
	return claimed, func() {
		for _, claim := range claims {
			claim.Release()
		}
	}
}

// expectHeaderMemoryBack checks at the end of the test that all claims are released. Call it before the test opens connections.
func expectHeaderMemoryBack(t *testing.T, calls *inflight.Tracker) {
	available := func() int {
		claimed, free := exhaustHeaderMemory(calls)
		free()
		return claimed
	}
	want := available()
	t.Cleanup(func() {
		ticker, deadline := time.NewTicker(5*time.Millisecond), time.Now().Add(time.Minute)
		defer ticker.Stop()
		for got := available(); got != want; got = available() {
			if now := <-ticker.C; now.After(deadline) {
				t.Fatalf("%d bytes are available for headers at the end, want %d", got, want)
			}
		}
	})
}

// serveSmallForward is like serveForward with the least memory for headers, and also returns the forward's tracker.
func serveSmallForward(t *testing.T, rule config.Rule, network Network) (string, *inflight.Tracker) {
	calls := newSmallTracker()
	f := NewForwards(ForwardsConfig{Listen: net.Listen, Network: network, Calls: calls, MaxMessage: 4 << 20, Log: slog.New(slog.DiscardHandler)})
	rule.Address = "127.0.0.1:0"
	rule.Allow = config.Allow("*")
	change, err := f.Prepare([]config.Rule{rule})
	testutil.NoError(t, err)
	change.Commit(0)
	t.Cleanup(f.Close)
	expectHeaderMemoryBack(t, calls)
	return f.Status()[0].Bound, calls
}

func newSmallHTTPProxy(t *testing.T) (*tunnel, *inflight.Tracker) {
	u := &tunnel{T: t, backend: listen(t)}
	peer, _, _ := tcpRoute(t, second, config.Rule{Address: u.backend.Addr().String(), NoHealthCheck: true})
	var calls *inflight.Tracker
	u.address, calls = serveSmallForward(t, config.Rule{Service: "db", Protocol: config.ProtocolHTTPProxy},
		&roundRobin{peers: []fakePeer{peer}, flags: view.OfferTCP})
	return u, calls
}

func paddingHeader(size int) string { return "X: " + strings.Repeat("x", size) + "\r\n" }

// Without memory for headers, large ones get an error that names the setting, and ordinary ones still pass.
func TestHTTPProxyWithoutHeaderMemory(t *testing.T) {
	const ok, trailers = "HTTP/1.1 200 OK\r\n", "Transfer-Encoding: chunked\r\n\r\n0\r\n"
	u, calls := newSmallHTTPProxy(t)
	_, free := exhaustHeaderMemory(calls)
	defer free()
	ordinary, large := paddingHeader(7<<10), paddingHeader(16<<10)

	client := u.send(postHead + large)
	readThrough(t, client, "503 Service Unavailable")
	readThrough(t, client, "proxy.memory")

	client, _ = u.begin(postHead + trailers)
	_, _ = io.WriteString(client, large)
	readThrough(t, client, "503 Service Unavailable")
	readThrough(t, client, "proxy.memory")

	client, server := u.begin(postHead + "\r\n")
	_, _ = io.WriteString(server, ok+large)
	readThrough(t, client, "502 Bad Gateway")
	readThrough(t, client, "g2g: cannot pass on the response of db")
	readThrough(t, client, "proxy.memory")

	client, server = u.begin(postHead + ordinary + "\r\n")
	_, _ = io.WriteString(server, ok+ordinary+"\r\n")
	readThrough(t, client, ok+ordinary)
}

// Even the least memory suffices for the largest heads of one exchange after another.
func TestHTTPProxyPassesTheLargestHeads(t *testing.T) {
	u, _ := newSmallHTTPProxy(t)
	client := u.send("")
	responses := bufio.NewReader(client)
	for range 3 {
		_, _ = io.WriteString(client, "GET http://db.g2g/"+strings.Repeat("x", 63<<10)+" HTTP/1.1\r\nHost: db.g2g\r\n\r\n")
		server := u.accept()
		_, err := http.ReadRequest(bufio.NewReader(server))
		testutil.NoError(t, err)
		go func() {
			_, _ = io.WriteString(server, "HTTP/1.1 204 No Content\r\nConnection: x\r\n"+paddingHeader(1023<<10)+"\r\n")
		}()

		response, err := http.ReadResponse(responses, nil) //nolint:bodyclose // it has none
		if err != nil || response.StatusCode != http.StatusNoContent {
			t.Fatalf("got %+v, %v; want status 204", response, err)
		}
	}
}

// padHeaders responds with large headers if the request has the header large-response.
func padHeaders(_ any, in grpc.ServerStream) error {
	if len(metadata.ValueFromIncomingContext(in.Context(), "large-response")) > 0 {
		_ = in.SetHeader(metadata.Pairs("x", strings.Repeat("x", 20<<10)))
	}
	return in.SendMsg(new(emptypb.Empty))
}

// checkMetadataMemory checks that the node with the tracker calls needs memory for large metadata, and only for that.
func checkMetadataMemory(t *testing.T, conn *grpc.ClientConn, calls *inflight.Tracker) {
	call := func(key string, size int) error {
		ctx := metadata.AppendToOutgoingContext(t.Context(), key, strings.Repeat("x", size))
		return conn.Invoke(ctx, "/a.B/Say", new(emptypb.Empty), new(emptypb.Empty))
	}
	large := map[string]int{"large-request": 20 << 10, "large-response": 0}

	_, free := exhaustHeaderMemory(calls)
	testutil.NoError(t, call("ordinary", 8<<10))
	for key, size := range large {
		if err := call(key, size); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "proxy.memory") {
			t.Errorf("%s: got %v, want an error that names proxy.memory", key, err)
		}
	}

	free()
	for key, size := range large {
		testutil.NoError(t, call(key, size))
	}
}

func TestForwardClaimsMemoryForLargeMetadata(t *testing.T) {
	peer := grpcPeer(t, first, new(atomic.Int32), padHeaders)
	address, calls := serveSmallForward(t, config.Rule{Service: "a.B"}, &roundRobin{peers: []fakePeer{peer}})
	checkMetadataMemory(t, dialPeer(t, pki.ID{}, address).conn, calls)
}

func TestRouteClaimsMemoryForLargeMetadata(t *testing.T) {
	calls := newSmallTracker()
	expectHeaderMemoryBack(t, calls)
	routes := NewRoutes(RoutesConfig{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Calls: calls, MaxMessage: 4 << 20, Log: slog.New(slog.DiscardHandler),
	})
	backend := strings.TrimPrefix(grpcPeer(t, first, new(atomic.Int32), padHeaders).conn.Target(), "passthrough:///")
	routes.Apply([]config.Rule{{Service: "a.B", Address: backend, NoHealthCheck: true, Allow: config.Allow("*")}}, 0)
	t.Cleanup(routes.Close)

	l, member := listen(t), calls.Open(inflight.Member, func() {})
	server := grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return routes.Handle(in, member, pki.Member{ID: second})
	}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	checkMetadataMemory(t, dialPeer(t, first, l.Addr().String()).conn, calls)
}

// An unfinished header block belongs to no call yet, so only closing the connection can end it.
func TestForwardClosesAHeaderBlockBeyondItsMemory(t *testing.T) {
	address, _ := serveSmallForward(t, config.Rule{Service: "a.B"}, &roundRobin{})
	a := attack(t, address)
	fields := bytes.Repeat([]byte{0x00, 1, 'a', 1, 'b'}, 3000) // a: b in HPACK
	err := a.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: fields})
	for err == nil && a.sent.Load() < 2<<20 { // within the limit of gRPC's decoder
		err = a.WriteContinuation(1, false, fields)
	}
	if got := a.refusal(t); got != "closed" {
		t.Errorf("got %s, want a closed connection", got)
	}
}

// In connection mode, the client learns from the final GOAWAY that a node has no memory for a large block.
func TestWholeConnectionWithoutHeaderMemory(t *testing.T) {
	large := "x=" + strings.Repeat("~", 2*ordinaryBlock)
	for name, c := range map[string]struct{ atRoute, inRequest bool }{
		"request at the route":    {atRoute: true, inRequest: true},
		"response at the route":   {atRoute: true},
		"response at the forward": {},
	} {
		t.Run(name, func(t *testing.T) {
			w := openWhole(t)
			calls := w.forwards.config.Calls
			if c.atRoute {
				calls = w.routes.config.Calls
			}
			expectHeaderMemoryBack(t, calls)
			_, free := exhaustHeaderMemory(calls)
			defer free()

			sender := w.backend
			if c.inRequest {
				sender = w.client
			}
			_, _ = sender.headers(1, large).sent.WriteTo(sender.conn) // the node need not read all of it
			if got := w.client.lastGoAway(); !strings.Contains(got, "proxy.memory") {
				t.Errorf("got the GOAWAY %q, want one that names proxy.memory", got)
			}
		})
	}
}

// After a large block, a filter gives its memory back, and the receiver can still decode the blocks that follow.
func TestFilterShrinksAfterALargeBlock(t *testing.T) {
	calls := newSmallTracker()
	expectHeaderMemoryBack(t, calls)
	var out bytes.Buffer
	f := newFilter(into(&out))
	f.claim = calls.NewHeaderClaim()

	s := newScript()
	blocks := [][]string{{"a=1", "b=2"}, {"b=2", "x=" + strings.Repeat("~", 4*ordinaryBlock)}, {"c=3", "a=1"}, {"a=1", "c=3", "b=2"}}
	for i, fields := range blocks {
		s.headers(uint32(2*i+1), fields...)
	}
	testutil.NoError(t, f.pass(net.Buffers{s.sent.Bytes()}))

	got, err := parse(out.Bytes())
	testutil.NoError(t, err)
	if !slices.EqualFunc(got[1:], blocks, func(p parsed, want []string) bool { return slices.Equal(p.fields, want) }) {
		t.Errorf("got the frames %.20v, want SETTINGS and the blocks %.20q", got, blocks)
	}
	if held := cap(f.encoded) + f.out.Cap() + f.fragment.Cap(); held > ordinaryBlock {
		t.Errorf("the filter's buffers hold %d bytes, want at most %d", held, ordinaryBlock)
	}
}
