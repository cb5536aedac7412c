package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A fakePeer is a provider's ID and a connection to it.
type fakePeer struct {
	id   pki.ID
	conn *grpc.ClientConn
}

// first and second are the IDs of providers.
var first, second = pki.ID{1}, pki.ID{2}

// listen opens a loopback port for the duration of the test.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// dialPeer returns a peer with a plaintext connection to address, which reports to [inflight.StatsHandler] like those of a node.
func dialPeer(t *testing.T, id pki.ID, address string) fakePeer {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(inflight.StatsHandler{}),
		grpc.WithMaxHeaderListSize(resetSize)) // as on a node; a provider cannot force a reset without it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return fakePeer{id, conn}
}

// grpcPeer returns a peer that serves all methods with handle, and counts the calls.
func grpcPeer(t *testing.T, id pki.ID, calls *atomic.Int32, handle grpc.StreamHandler) fakePeer {
	t.Helper()
	l := listen(t)
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(server any, in grpc.ServerStream) error {
		calls.Add(1)
		return handle(server, in)
	}))
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		<-served
	})
	return dialPeer(t, id, l.Addr().String())
}

// echoAll responds with the concatenation of all messages that it receives.
func echoAll(_ any, in grpc.ServerStream) error {
	var all []string
	for {
		m := &wrapperspb.StringValue{}
		if err := in.RecvMsg(m); errors.Is(err, io.EOF) {
			return in.SendMsg(wrapperspb.String(strings.Join(all, "")))
		} else if err != nil {
			return err
		}
		all = append(all, m.GetValue())
	}
}

// rawPeer returns a peer that speaks HTTP/2 frame by frame. It counts the streams, and calls onHeaders for each.
func rawPeer(t *testing.T, id pki.ID, streams *atomic.Int32, onHeaders func(f *http2.Framer, stream uint32)) fakePeer {
	t.Helper()
	l := listen(t)
	var all sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		all.Wait()
	})
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { serveRaw(c, streams, onHeaders) })
		}
	})
	return dialPeer(t, id, l.Addr().String())
}

// serveRaw serves one connection of a raw peer.
func serveRaw(c net.Conn, streams *atomic.Int32, onHeaders func(f *http2.Framer, stream uint32)) {
	defer c.Close()
	if _, err := io.ReadFull(c, make([]byte, len(http2.ClientPreface))); err != nil {
		return
	}
	f := http2.NewFramer(c, c)
	_ = f.WriteSettings()
	for {
		frame, err := f.ReadFrame()
		if err != nil {
			return
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if !frame.IsAck() {
				_ = f.WriteSettingsAck()
			}
		case *http2.PingFrame:
			_ = f.WritePing(true, frame.Data)
		case *http2.HeadersFrame:
			streams.Add(1)
			onHeaders(f, frame.StreamID)
		}
	}
}

// roundRobin is a network that sends each call to the next of its peers.
type roundRobin struct {
	peers []fakePeer
	flags view.OfferFlags
	next  atomic.Int32
}

func (c *roundRobin) Snapshot(bool) upstream.Snapshot     { return c }
func (*roundRobin) LastResorts() []upstream.LastResort    { return nil }
func (*roundRobin) Absent() []gossip.Place                { return nil }
func (*roundRobin) CheckMembership(context.Context) error { return nil }

func (*roundRobin) FindMember(context.Context, string, config.AllowList) (*view.MemberRecord, upstream.SharedConn, error) {
	return nil, nil, errors.New("no such member")
}

func (c *roundRobin) Order() []gossip.Place { return c.Serving("a.B") }

func (c *roundRobin) Serving(service string) (places []gossip.Place) {
	for _, p := range c.peers {
		places = append(places, gossip.Place{ID: p.id, Offers: []view.Offer{{Name: service, Flags: c.flags}}})
	}
	return places
}

func (c *roundRobin) Connect(upstream.Selection) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(c.open))
}

// open is a stream interceptor that takes the place of the balancer. It opens the stream on the connection of the next
// peer.
func (c *roundRobin) open(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	p := c.peers[int(c.next.Add(1)-1)%len(c.peers)]
	inflight.AttemptFrom(ctx).Picked(p.id)
	return p.conn.NewStream(ctx, desc, method, opts...)
}

// serveForward serves one rule, and returns its address.
func serveForward(t *testing.T, rule config.Rule, network Network) string {
	t.Helper()
	return serveForwardWith(t, rule, network, net.Listen)
}

// serveForwardWith is like serveForward, but opens the port with listen.
func serveForwardWith(t *testing.T, rule config.Rule, network Network, listen func(string, string) (net.Listener, error)) string {
	t.Helper()
	f := NewForwards(ForwardsConfig{
		Listen: listen, Network: network, Calls: inflight.NewTracker(inflight.Config{}), MaxMessage: 4 << 20, Log: slog.New(slog.DiscardHandler),
	})
	change, err := f.Prepare([]config.Rule{rule})
	if err != nil {
		t.Fatal(err)
	}
	change.Commit(0)
	t.Cleanup(f.Close)
	return f.Status()[0].Bound
}

// forwardTo serves a forward to peers, and dials it.
func forwardTo(t *testing.T, peers ...fakePeer) *grpc.ClientConn {
	t.Helper()
	return dialPeer(t, pki.ID{}, serveForward(t, config.Rule{Service: "a.B", Address: "127.0.0.1:0", Allow: config.Allow("*")}, &roundRobin{peers: peers})).conn
}

// say streams words to /a.B/Say, and returns the response and the peer IDs in its header and trailer.
func say(conn *grpc.ClientConn, words ...string) (answer string, by []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	s, err := conn.NewStream(ctx, bidiStream, "/a.B/Say")
	if err != nil {
		return "", nil, err
	}
	for _, word := range words {
		if s.SendMsg(wrapperspb.String(word)) != nil {
			break
		}
	}
	_ = s.CloseSend()
	out := &wrapperspb.StringValue{}
	err = s.RecvMsg(out)
	if err == nil && !errors.Is(s.RecvMsg(out), io.EOF) {
		err = errors.New("more than one answer")
	}
	head, _ := s.Header()
	return out.GetValue(), slices.Concat(head.Get(PeerID), s.Trailer().Get(PeerID)), err
}

// A call fails over to the next peer, with all messages sent so far, if and only if the previous peer cannot have
// processed it.
func TestForwardFailsOverOnlyUnseenCalls(t *testing.T) {
	refuse := func(f *http2.Framer, stream uint32) { _ = f.WriteRSTStream(stream, http2.ErrCodeRefusedStream) }
	leave := func(f *http2.Framer, stream uint32) { _ = f.WriteGoAway(0, http2.ErrCodeNo, nil) }
	breaks := func(f *http2.Framer, stream uint32) { _ = f.WriteRSTStream(stream, http2.ErrCodeInternal) }
	lie := func(_ any, in grpc.ServerStream) error {
		return status.Error(codes.Unavailable, "stream terminated by RST_STREAM with error code: REFUSED_STREAM")
	}
	unsent := func(_ any, in grpc.ServerStream) error {
		in.SetTrailer(metadata.Pairs(inflight.Unsent, "true"))
		return status.Error(codes.Unavailable, "no backend")
	}
	for _, c := range []struct {
		name      string
		first     func(t *testing.T, tries *atomic.Int32) fakePeer // the peer that is tried first; the second always works
		failsOver bool
		code      codes.Code
		tries     int32 // attempts at the first peer; gRPC itself repeats a refused stream once
	}{
		{"has no backend", func(t *testing.T, n *atomic.Int32) fakePeer {
			return grpcPeer(t, first, n, unsent)
		}, true, codes.OK, 1},
		{"refuses every stream", func(t *testing.T, n *atomic.Int32) fakePeer {
			return rawPeer(t, first, n, refuse)
		}, true, codes.OK, 2},
		{"sends GOAWAY with last stream 0", func(t *testing.T, n *atomic.Int32) fakePeer {
			return rawPeer(t, first, n, leave)
		}, true, codes.OK, 2},
		{"breaks the stream", func(t *testing.T, n *atomic.Int32) fakePeer {
			return rawPeer(t, first, n, breaks)
		}, false, codes.Internal, 1},
		{"imitates the error of a refused stream", func(t *testing.T, n *atomic.Int32) fakePeer {
			return grpcPeer(t, first, n, lie)
		}, false, codes.Unavailable, 1},
		{"is too busy", func(t *testing.T, n *atomic.Int32) fakePeer {
			return grpcPeer(t, first, n, func(any, grpc.ServerStream) error { return status.Error(codes.ResourceExhausted, "no") })
		}, false, codes.ResourceExhausted, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			var atFirst, atSecond atomic.Int32
			conn := forwardTo(t, c.first(t, &atFirst), grpcPeer(t, second, &atSecond, echoAll))
			got, by, err := say(conn, "one ", "two ", strings.Repeat("x", 100_000))
			if status.Code(err) != c.code || atFirst.Load() != c.tries {
				t.Errorf("got %v after %d attempts at the first peer, want %s after %d", err, atFirst.Load(), c.code, c.tries)
			}
			if c.failsOver && (got != "one two "+strings.Repeat("x", 100_000) || !slices.Equal(by, []string{second.String()}) || atSecond.Load() != 1) {
				t.Errorf("got %d bytes from %q and %d calls at the second peer, want the whole request echoed by it in 1 call",
					len(got), by, atSecond.Load())
			}
			if !c.failsOver && (!slices.Equal(by, []string{first.String()}) || atSecond.Load() != 0) {
				t.Errorf("handled by %q with %d calls at the second peer, want only the first peer", by, atSecond.Load())
			}
		})
	}
}

// A listener with one slot closes a second connection at once, and accepts another after the first is closed.
func TestListenerClosesConnectionsOverTheLimit(t *testing.T) {
	inner := listen(t)
	track := func(conn net.Conn, release func()) net.Conn {
		return newClientConn(conn, inflight.NewTracker(inflight.Config{}), inflight.Local, release)
	}
	l := &limitedListener{Listener: inner, gate: newGate(nil), slots: make(chan struct{}, 1), wrap: track}
	dial := func() net.Conn {
		c, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	dial()
	first, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	// This Accept closes the second connection, and then blocks until the third arrives.
	over := dial()
	next := make(chan net.Conn, 1)
	go func() {
		c, _ := l.Accept()
		next <- c
	}()
	if _, err := over.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the second connection was not closed: got %v, want io.EOF", err)
	}
	_ = first.Close()
	_ = first.Close() // closing twice must release only one slot
	dial()
	c := <-next
	defer c.Close()
	if n := len(l.slots); n != 1 {
		t.Errorf("%d slots are taken, want 1", n)
	}
}

// Application keys and gRPC's end-to-end keys pass through a node. Hop-by-hop keys do not, nor do g2g's own in any
// spelling.
func TestWhichMetadataIsForwarded(t *testing.T) {
	for key, want := range map[string]bool{
		"a": true, "a-bin": true, "authorization": true, "x-g2g-peer-id": true, "g2gpeer": true, "grpc": true, "grpc-trace-bin": true,
		"grpc-status-details-bin": true, "grpc-retry-pushback-ms": true,
		"": false, ":authority": false, ":path": false, "content-type": false, "User-Agent": false, "te": false, "connection": false, "host": false,
		"grpc-timeout": false, "grpc-encoding": false, "grpc-status": false, "grpc-message": false, "grpc-accept-encoding": false, "grpc-x": false,
		"g2g-peer-id": false, "G2G-PEER-ID": false, "g2g-peer-id-bin": false, "g2g_peer_id": false, "G2g_peer-id": false, "g2g-": false, "g2g-x": false,
	} {
		if passes(key) != want {
			t.Errorf("passes(%q) = %t, want %t", key, !want, want)
		}
	}
	if out := strip(metadata.Pairs("a", "1", "a", "2", "g2g-peer-id", "x")); len(out) != 1 || !slices.Equal(out.Get("a"), []string{"1", "2"}) {
		t.Errorf("strip returned %v, want only the two values of a", out)
	}
}

// serviceOf returns "" for a malformed method, and for one that a backend could resolve to another service.
func TestServiceOf(t *testing.T) {
	for method, want := range map[string]string{
		"/a.B/C": "a.B", "/B/C": "B", "/a.B/get_v1.2-ü$": "a.B",
		"/a.B/..": "", "/a.B/..%2fc.D%2fE": "", "/a.B/x%2f..%2f..%2fc.D%2fE": "", `/a.B/x\..\..\c.D\E`: "", "/a.B/C?x": "", "/a.B/C\r\n": "",
		"": "", "/": "", "//": "", "//x": "", "/a.B": "", "/a.B/": "", "a.B/C": "", "//a.B/C": "", "/a.B//C": "", "/a.B/C/": "", "/a.B/../x": "", "/a.B/C/D": "",
	} {
		if got := serviceOf(method); got != want {
			t.Errorf("serviceOf(%q) = %q, want %q", method, got, want)
		}
	}
}
