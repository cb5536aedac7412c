package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	maxBackendConns = 256 // connections of one route to its gRPC backend

	// A call waits failoverTime for a connection to the backend, which allows for a lost SYN. It waits
	// acceptTime if its caller has no other provider.
	failoverTime = 3 * time.Second
	acceptTime   = 25 * time.Second
)

// A Dialer connects to host:port or unix:/path.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// A backend holds the connections to a gRPC server. It opens another when all have as many streams
// as the server allows, because gRPC would make the call wait for a stream to end.
type backend struct {
	address string
	dial    Dialer
	budget  *grpcx.Budget
	streams atomic.Uint32 // the server's limit per connection; 0 until it is known

	mu     sync.Mutex
	conns  []*backendConn
	closed bool
}

type backendConn struct {
	*grpc.ClientConn
	running      atomic.Int64
	awaitedSince atomic.Int64 // when the first call after the server's last byte began, in Unix nanoseconds; 0 if none
	ungreeted    atomic.Bool  // the server has accepted the latest connection, but has not sent its SETTINGS frame

	remote    atomic.Pointer[net.Addr] // of the latest connection; nil if there was none
	abandoned atomic.Bool              // the backend's name has lost that address
}

func (c *backendConn) release() { c.running.Add(-1) }

// suspect reports whether c has failed, was abandoned, or has been silent for checkTimeout since a call began. New calls
// then use a new connection, which resolves the name again and skips gRPC's backoff. Calls in flight continue, because the
// server may only be busy. Keepalive pings could distinguish the two cases, but servers disconnect clients that send many.
// A TCP timeout would end the calls of a server that has merely stopped reading.
func (c *backendConn) suspect() bool {
	awaitedSince := c.awaitedSince.Load()
	silent := awaitedSince != 0 && time.Since(time.Unix(0, awaitedSince)) >= checkTimeout
	return silent || c.abandoned.Load() || c.GetState() == connectivity.TransientFailure
}

// acquire returns a connection with capacity for a stream, which the caller must release. It waits at most timeout for
// the server to accept the connection. If connecting fails sooner, acquire returns the failed connection, and a call
// on it reports why.
func (b *backend) acquire(ctx context.Context, timeout time.Duration) (*backendConn, error) {
	streamLimitKnown := b.streams.Load() != 0
	c, err := b.take()
	if err != nil {
		return c, err
	}
	if streamLimitKnown && c.GetState() == connectivity.Ready {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ready := inflight.AwaitConnection(ctx, c.ClientConn)
	switch {
	case !ready && ctx.Err() != nil:
		c.release()
		return nil, errConnectTimeout
	case ready && !streamLimitKnown: // c was chosen without the limit, and may have too many calls
		c.release()
		return b.take()
	}
	return c, nil
}

// take counts a call on the first connection that has capacity, or on a new one, and returns that connection. It does
// not wait for it to connect. It also closes the suspect connections that have no calls left.
func (b *backend) take() (c *backendConn, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.conns = slices.DeleteFunc(b.conns, func(c *backendConn) bool {
		unused := c.running.Load() == 0 && c.suspect()
		if unused {
			go func() { _ = c.Close() }()
		}
		return unused
	})

	limit := int64(b.streams.Load()) // 0 until it is known
	for _, c := range b.conns {
		if limit != 0 && c.running.Load() >= limit {
			continue
		}
		// A suspect connection is used only if no new one may be opened.
		if len(b.conns) == maxBackendConns || !c.suspect() {
			c.running.Add(1)
			c.awaitedSince.CompareAndSwap(0, time.Now().UnixNano())
			return c, nil
		}
	}

	switch {
	case b.closed:
		return nil, status.Error(codes.Unavailable, "the route was removed")
	case len(b.conns) == maxBackendConns:
		return nil, status.Errorf(codes.ResourceExhausted,
			"the backend allows only %d streams on each of %d connections", limit, maxBackendConns)
	}

	c = new(backendConn)
	if c.ClientConn, err = grpc.NewClient("passthrough:///"+b.address, b.options(c)...); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	c.running.Add(1)
	c.awaitedSince.Store(time.Now().UnixNano())
	b.conns = append(b.conns, c)
	return c, nil
}

// abandon keeps new calls off the connections whose address matches.
func (b *backend) abandon(matches func(remote net.Addr) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, c := range b.conns {
		if remote := c.remote.Load(); remote != nil && matches(*remote) {
			c.abandoned.Store(true)
		}
	}
}

// authority returns the :authority header of the calls to the backend.
func (b *backend) authority() string {
	if (config.Rule{Address: b.address}).Socket() != "" {
		return "localhost" // servers reject a path
	}
	return b.address
}

// options returns the dial options for the connection c.
func (b *backend) options(c *backendConn) []grpc.DialOption {
	return append(b.budget.DialOptions(window, nil),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := b.dial(ctx, address)
			c.ungreeted.Store(err == nil)
			if err != nil {
				return nil, err
			}
			c.remote.Store(new(conn.RemoteAddr()))
			return &settingsReader{Conn: combineAcks(conn), streams: &b.streams, awaitedSince: &c.awaitedSince, ungreeted: &c.ungreeted}, nil
		}),
		grpc.WithNoProxy(),
		grpc.WithAuthority(b.authority()),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(time.Minute),
		grpc.WithMaxHeaderListSize(decodeHeaders),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithStatsHandler(inflight.StatsHandler{}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: recheckEvery},
			MinConnectTimeout: acceptTime,
		}),
	)
}

func (b *backend) close() {
	b.mu.Lock()
	conns := b.conns
	b.conns, b.closed = nil, true
	b.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}

// A settingsReader finds the stream limit in the SETTINGS frame with which every HTTP/2 server
// begins (RFC 9113, section 3.4). gRPC does not expose the limit.
type settingsReader struct {
	net.Conn
	streams      *atomic.Uint32
	awaitedSince *atomic.Int64 // cleared by every read
	ungreeted    *atomic.Bool  // cleared by the frame
	head         []byte        // of the first frame
	done         bool
}

func (r *settingsReader) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.awaitedSince.Store(0)
	if !r.done {
		r.head = append(r.head, b[:n]...)
		r.parse()
	}
	return n, err
}

// parse stores the server's stream limit once r.head holds the whole first frame.
func (r *settingsReader) parse() {
	framer := http2.NewFramer(nil, bytes.NewReader(r.head))
	framer.SetMaxReadFrameSize(16 << 10)
	first, err := framer.ReadFrame()
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return // the frame is incomplete
	}
	if settings, ok := first.(*http2.SettingsFrame); ok { // otherwise, gRPC rejects the connection
		limit, ok := settings.Value(http2.SettingMaxConcurrentStreams)
		if !ok {
			limit = math.MaxUint32
		}
		r.streams.Store(max(1, limit))
		r.ungreeted.Store(false)
	}
	r.head, r.done = nil, true
}

// resolveEvery is the pause between two lookups of the name of a gRPC backend.
const resolveEvery = 10 * time.Second

// A Resolver returns the addresses that host:port stands for now, or none if they are not known.
type Resolver func(ctx context.Context, address string) []netip.AddrPort

// hasHostName reports whether the backend is named by DNS.
func (r *route) hasHostName() bool {
	_, err := netip.ParseAddrPort(r.Address)
	return err != nil && r.Socket() == ""
}

// followName moves new calls away from the addresses that the name of a gRPC backend has lost, until ctx ends. A connection
// would otherwise last as long as the old server runs. Calls in flight continue, and a failed lookup changes nothing.
func (r *route) followName(ctx context.Context, resolve Resolver) {
	for base.Sleep(ctx, resolveEvery) {
		addresses := resolve(ctx, r.Address)
		if len(addresses) == 0 {
			continue
		}

		lost := func(remote net.Addr) bool {
			at := addrPortOf(remote)
			return at.IsValid() && !slices.Contains(addresses, at)
		}
		r.backend.abandon(lost)
		r.dismissConnectionsTo(lost)
	}
}

// A client that is connected directly detects a frozen server with its keepalive pings. A forward answers those itself,
// and a route cannot send its own, because servers disconnect clients that send many. The route of an application
// therefore tests a silent backend with a new connection, which even a busy server answers with its settings. Other
// routes do not, because their backends may rely on calls that are never ended.

const (
	frozenAfter = 30 * time.Second // without a frame on any connection
	quietTime   = 5 * time.Second  // the part of frozenAfter that passes before the test; health checks are more frequent
)

var errFrozen = fmt.Errorf("the backend has sent nothing for %s", frozenAfter)

// A freezeDetector observes all connections to one backend.
type freezeDetector struct {
	heard atomic.Bool // a connection has received something since this was last cleared
	conns sync.Map    // a set of the open *observedConn
}

// observe returns a dialer whose connections report to d.
func (d *freezeDetector) observe(dial Dialer) Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		observed := &observedConn{Conn: conn, detector: d}
		d.conns.Store(observed, nil)
		return observed, nil
	}
}

// endCallsIfFrozen closes the connections to the backend whenever it is frozen, until ctx ends. That fails the calls on
// them, whereas a call that is still waiting for a connection can go to another provider.
func (r *route) endCallsIfFrozen(ctx context.Context, d *freezeDetector) {
	for ctx.Err() == nil {
		d.heard.Store(false)
		base.Sleep(ctx, quietTime)
		if d.heard.Load() || r.rule.Running() == 0 {
			continue
		}
		if !r.ignoresNewConnection(ctx) || d.heard.Load() {
			continue
		}
		for key := range d.conns.Range {
			conn := key.(*observedConn)
			conn.frozen.Store(true)
			_ = conn.Close()
		}
	}
}

// ignoresNewConnection reports whether the backend leaves a new connection unanswered for the rest of frozenAfter. A
// refusal does not count, because a server that stops gracefully refuses connections while it finishes its calls.
func (r *route) ignoresNewConnection(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, frozenAfter-quietTime)
	defer cancel()
	conn, _, err := r.greet(ctx)
	if err == nil {
		_ = conn.Close()
		return false
	}
	deadline, _ := ctx.Deadline()
	return !time.Now().Before(deadline) && !errors.Is(ctx.Err(), context.Canceled) // a dial can time out before ctx ends
}

// An observedConn is a connection to a backend that reports to a freezeDetector.
type observedConn struct {
	net.Conn
	detector *freezeDetector
	frozen   atomic.Bool // the detector has closed it
}

func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.detector.heard.Load() { // the load spares most reads an atomic write
		c.detector.heard.Store(true)
	}
	if err != nil && c.frozen.Load() {
		err = errFrozen // gRPC includes it in the status of the calls
	}
	return n, err
}

func (c *observedConn) Close() error {
	c.detector.conns.Delete(c)
	return c.Conn.Close()
}

func (c *observedConn) Unwrap() net.Conn { return c.Conn }
