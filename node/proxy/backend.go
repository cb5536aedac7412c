package proxy

import (
	"context"
	"encoding/binary"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// maxBackendConns limits the connections of one route to its gRPC backend.
const maxBackendConns = 256

// A Dialer opens a TCP connection to host:port.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// A backend holds the connections to a gRPC server. It opens another when all have as many streams
// as the server allows, because gRPC would make the call wait for a stream to end.
type backend struct {
	address string
	dial    Dialer
	streams atomic.Uint32 // the server's limit per connection; 0 until it is known

	mu     sync.Mutex
	conns  []*backendConn
	closed bool
}

type backendConn struct {
	*grpc.ClientConn
	running atomic.Int64
}

func (c *backendConn) release() { c.running.Add(-1) }

// acquire returns a connection with capacity for a stream. The caller must release it.
func (b *backend) acquire(ctx context.Context) (*backendConn, error) {
	if b.streams.Load() == 0 {
		first, err := b.take()
		if err != nil {
			return nil, err
		}
		awaitConnection(ctx, first.ClientConn)
		first.release()
	}
	return b.take()
}

func (b *backend) take() (*backendConn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := int64(b.streams.Load())
	for _, c := range b.conns {
		if limit == 0 || c.running.Load() < limit {
			c.running.Add(1)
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
	conn, err := grpc.NewClient("passthrough:///"+b.address, b.options()...)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	c := &backendConn{ClientConn: conn}
	c.running.Add(1)
	b.conns = append(b.conns, c)
	return c, nil
}

func (b *backend) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := b.dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return &settingsReader{Conn: conn, streams: &b.streams}, nil
		}),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(time.Minute),
		grpc.WithMaxHeaderListSize(decodeHeaders),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithStatsHandler(Reach()),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: recheckEvery},
			MinConnectTimeout: handshakeTime,
		}),
	}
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

// awaitConnection connects, and reports whether that succeeded before ctx ended.
func awaitConnection(ctx context.Context, conn *grpc.ClientConn) bool {
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return true
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		case connectivity.Idle:
			conn.Connect()
		case connectivity.Connecting:
		}
		if !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// A settingsReader finds the stream limit in the SETTINGS frame with which every HTTP/2 server
// begins (RFC 9113, section 3.4). gRPC does not expose the limit.
type settingsReader struct {
	net.Conn
	streams *atomic.Uint32
	head    []byte // of the first frame
	done    bool
}

func (r *settingsReader) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	if !r.done {
		r.head = append(r.head, b[:n]...)
		r.parse()
	}
	return n, err
}

func (r *settingsReader) parse() {
	const (
		headerSize, settingSize, maxFrame = 9, 6, 16 << 10
		typeSettings, maxStreamsSetting   = 4, 3
	)
	if len(r.head) < headerSize {
		return
	}
	size := int(binary.BigEndian.Uint32(r.head) >> 8)
	if r.head[3] == typeSettings && size <= maxFrame { // otherwise, gRPC rejects the connection
		if len(r.head) < headerSize+size {
			return
		}
		limit := uint32(math.MaxUint32)
		for s := r.head[headerSize : headerSize+size]; len(s) >= settingSize; s = s[settingSize:] {
			if binary.BigEndian.Uint16(s) == maxStreamsSetting {
				limit = max(1, binary.BigEndian.Uint32(s[2:]))
			}
		}
		r.streams.Store(limit)
	}
	r.head, r.done = nil, true
}
