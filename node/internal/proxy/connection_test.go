package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// An endpoint is one end of an HTTP/2 connection, which a test drives frame by frame.
type endpoint struct {
	*script
	t    *testing.T
	conn net.Conn
	in   *http2.Framer
}

// newEndpoint wraps conn. Its script starts with a SETTINGS frame, which the first flush sends.
func newEndpoint(t *testing.T, conn net.Conn) *endpoint {
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	t.Cleanup(func() { _ = conn.Close() })
	return &endpoint{newScript(), t, conn, http2.NewFramer(nil, conn)}
}

// flush sends the frames that have been written to the script.
func (e *endpoint) flush() {
	e.t.Helper()
	_, err := e.sent.WriteTo(e.conn)
	testutil.NoError(e.t, err)
}

// readUntil reads up to the next frame of a kind, and returns how many acknowledgments of SETTINGS it passed.
func (e *endpoint) readUntil(kind http2.FrameType) (acks int) {
	e.t.Helper()
	for {
		frame, err := e.in.ReadFrame()
		if err != nil {
			e.t.Fatalf("waiting for %v: %v", kind, err)
		}
		if frame.Header().Type == kind {
			return acks
		}
		if s, ok := frame.(*http2.SettingsFrame); ok && s.IsAck() {
			acks++
		}
	}
}

// onePeer is a network whose connection becomes ready, which connection mode waits for.
type onePeer struct{ *roundRobin }

func (n onePeer) Connect(upstream.Selection) (*grpc.ClientConn, error) {
	return grpc.NewClient(n.peers[0].conn.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(n.open))
}

// A wholeConnection is a client and a backend, joined by a forward and a route in connection mode.
type wholeConnection struct {
	client, backend *endpoint
	forwards        *Forwards
	routes          *Routes
	provider        *grpc.Server
	route           config.Rule
}

// openWhole connects a client to a backend through a forward and a route, and returns once the backend has the
// client's SETTINGS. The backend sends nothing before it has the whole preface.
func openWhole(t *testing.T) *wholeConnection {
	t.Helper()
	backend, providerListener := listen(t), listen(t)
	calls := inflight.NewTracker(inflight.Config{})
	log := slog.New(slog.DiscardHandler)
	w := &wholeConnection{route: config.Rule{Service: "a.B", Address: backend.Addr().String(), Balance: config.BalanceConnection, NoHealthCheck: true, Allow: config.Allow("*")}}
	w.routes = NewRoutes(RoutesConfig{Calls: calls, Log: log, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}})
	w.routes.Apply([]config.Rule{w.route}, 0)
	t.Cleanup(w.routes.Close)
	member := calls.Open(inflight.Member, func() {})
	w.provider = grpc.NewServer(grpc.ForceServerCodecV2(Codec()), grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return w.routes.Handle(in, member, pki.Member{ID: first})
	}))
	go func() { _ = w.provider.Serve(providerListener) }()
	t.Cleanup(w.provider.Stop)

	network := onePeer{&roundRobin{peers: []fakePeer{dialPeer(t, second, providerListener.Addr().String())}, flags: view.OfferConnections}}
	w.forwards = NewForwards(ForwardsConfig{Listen: net.Listen, Network: network, Calls: inflight.NewTracker(inflight.Config{}), Log: log})
	change, err := w.forwards.Prepare([]config.Rule{{Service: "a.B", Address: "127.0.0.1:0", Balance: config.BalanceConnection, Allow: config.Allow("*")}})
	testutil.NoError(t, err)
	change.Commit(0)
	t.Cleanup(w.forwards.Close)

	conn, err := net.Dial("tcp", w.forwards.Status()[0].Bound)
	testutil.NoError(t, err)
	w.client = newEndpoint(t, conn)
	_, _ = io.WriteString(conn, http2.ClientPreface)
	w.client.flush()
	_ = backend.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute))
	conn, err = backend.Accept()
	testutil.NoError(t, err)
	w.backend = newEndpoint(t, conn)
	_, _ = io.ReadFull(conn, make([]byte, len(http2.ClientPreface)))
	for range 2 { // the route's SETTINGS, and then the client's
		w.backend.readUntil(http2.FrameSettings)
		w.backend.flush()
	}
	return w
}

// The route sends a whole preface of its own, and the client gets one acknowledgment for each of its SETTINGS.
func TestBackendMayWaitForTheWholePreface(t *testing.T) {
	// The backend has got two SETTINGS frames, the route's and the client's. Go's server may acknowledge both at once.
	for _, firstAcks := range []int{2, 1} {
		w := openWhole(t)
		// The second round acknowledges a further SETTINGS frame from the client. A PING marks the end of each round.
		for _, acks := range []int{firstAcks, 1} {
			for range acks {
				_ = w.backend.WriteSettingsAck()
			}
			_ = w.backend.WritePing(false, [8]byte{})
			w.backend.flush()
			if got := w.client.readUntil(http2.FramePing); got != 1 {
				t.Errorf("the backend sent %d acknowledgments and the client got %d, want 1", acks, got)
			}
			_ = w.client.WriteSettings()
			w.client.flush()
			w.backend.readUntil(http2.FrameSettings)
		}
	}
}

// lastGoAway reads to the end of the connection, which must be normal, and returns the last GOAWAY as "stream code
// reason". It fails the test if a GOAWAY names a higher stream than an earlier one.
func (e *endpoint) lastGoAway() (last string) {
	e.t.Helper()
	for limit := uint32(math.MaxInt32); ; {
		frame, err := e.in.ReadFrame()
		if errors.Is(err, io.EOF) {
			return last
		}
		testutil.NoError(e.t, err)
		if g, ok := frame.(*http2.GoAwayFrame); ok {
			if g.LastStreamID > limit {
				e.t.Errorf("a GOAWAY raised the last stream from %d to %d", limit, g.LastStreamID)
			}
			limit, last = g.LastStreamID, fmt.Sprintf("%d %v %s", g.LastStreamID, g.ErrCode, g.DebugData())
		}
	}
}

// However a connection ends, the client learns which of its calls the backend may have seen. Here those are 1 and 3.
func TestConnectionEndsWithGoAway(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(w *wholeConnection)
		want string // the start of the last GOAWAY: its stream, code and reason
	}{
		"the backend closes": {func(w *wholeConnection) { _ = w.backend.conn.Close() }, "3 NO_ERROR the connection to the backend"},
		"the backend resets": {func(w *wholeConnection) { newSocket(w.backend.conn).close() }, "3 NO_ERROR the connection to the backend"},
		"the backend refuses a call and closes": {func(w *wholeConnection) {
			_ = w.backend.WriteGoAway(1, http2.ErrCodeEnhanceYourCalm, []byte("mine"))
			w.backend.flush()
			_ = w.backend.conn.Close()
		}, "1 ENHANCE_YOUR_CALM mine"},
		"the backend answers a half-close": {func(w *wholeConnection) {
			_ = w.client.conn.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, w.backend.conn)
			_ = w.backend.WriteGoAway(1, http2.ErrCodeNo, []byte("mine"))
			w.backend.flush()
			_ = w.backend.conn.Close()
		}, "1 NO_ERROR mine"},
		"the backend sends an invalid frame after its GOAWAY": {func(w *wholeConnection) {
			_ = w.backend.WriteGoAway(1, http2.ErrCodeNo, nil)
			_ = w.backend.WriteData(0, false, nil)
			w.backend.flush()
		}, "1 INTERNAL_ERROR"},
		"the client sends an invalid setting before a call": {func(w *wholeConnection) {
			_ = w.client.WriteSettings(http2.Setting{ID: http2.SettingMaxFrameSize, Val: 1})
			w.client.call(5, request("/a.B/Say")...)
			w.client.flush()
		}, "3 PROTOCOL_ERROR"},
		"the client sends a large frame": {func(w *wholeConnection) {
			_ = w.client.WriteData(3, false, make([]byte, 16*maxFrame))
			w.client.flush()
		}, "3 FRAME_SIZE_ERROR"},
		"the client sends invalid HPACK": {func(w *wholeConnection) {
			_ = w.client.WriteHeaders(http2.HeadersFrameParam{StreamID: 5, BlockFragment: []byte{0x80}, EndHeaders: true})
			w.client.flush()
		}, "3 COMPRESSION_ERROR"},
		"the caller loses access": {func(w *wholeConnection) {
			w.route.Allow = config.Allow()
			w.routes.Apply([]config.Rule{w.route}, 0)
		}, "3 NO_ERROR a.B: "},
		"a drain runs out of time": {func(w *wholeConnection) {
			w.routes.Drain()
			w.client.readUntil(http2.FrameGoAway)
			w.routes.Close()
		}, "3 NO_ERROR a.B: the route or forward was removed"},
		"the provider is killed": {func(w *wholeConnection) { w.provider.Stop() }, "3 NO_ERROR"},
		"the forward stops":      {func(w *wholeConnection) { w.forwards.Stop() }, "3 NO_ERROR"},
	} {
		t.Run(name, func(t *testing.T) {
			w := openWhole(t)
			w.client.readUntil(http2.FrameSettings)
			// Open the streams 1 and 3, and wait until both have reached the backend.
			w.client.call(1, request("/a.B/Say")...).call(3, request("/a.B/Say")...)
			w.client.flush()
			w.backend.readUntil(http2.FrameData)
			w.backend.readUntil(http2.FrameData)
			c.end(w)
			if got := w.client.lastGoAway(); !strings.HasPrefix(got, c.want) {
				t.Errorf("the last GOAWAY is %q, want %q", got, c.want)
			}
		})
	}
}

// A wholeConn finds the highest stream with a HEADERS frame, however the bytes are split into reads. If a GOAWAY named
// too low a stream, the client would repeat a call that the backend has seen.
func TestWholeConnFindsTheLatestStream(t *testing.T) {
	s := newScript().call(1, request("/a.B/Say")...).call(7, request("/a.B/Say")...)
	_ = s.WriteData(1, false, newScript().headers(9).sent.Bytes()) // a payload that only looks like frames
	_ = s.WritePriority(11, http2.PriorityParam{})                 // does not open a stream
	for size := 1; size < 300; size++ {
		client, ours := newPipe(nil, nil)
		_, _ = io.WriteString(client, http2.ClientPreface+s.sent.String())
		_ = client.Close()
		c := &wholeConn{Conn: ours, requests: grpcx.NewFrameScanner(true)}
		for err := error(nil); err == nil; {
			_, err = c.Read(make([]byte, size))
		}
		if c.latest != 7 {
			t.Fatalf("reads of %d bytes found stream %d, want 7", size, c.latest)
		}
	}
}
