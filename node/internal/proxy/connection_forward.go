package proxy

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// upgradeEvery is how often a connection that has fallen back to single calls checks whether a tunnel could work.
const upgradeEvery = 10 * time.Second

// A diverter offers each new connection of a forward in connection mode to the providers. If none takes it,
// the port's gRPC server does, so that its calls wait or fail with a reason as on any other port.
type diverter struct {
	credentials.TransportCredentials
	server *grpcServer
}

// ServerHandshake tries to pass the connection through a tunnel. If a provider takes it, the result is
// ErrConnDispatched, which makes gRPC leave the connection alone.
func (d diverter) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	for _, f := range *d.server.table.Load() {
		if f.upstreams.Current().Balance != config.BalanceConnection { // a forward in connection mode has its port to itself
			break
		}
		c := conn.(*clientConn)
		taken := make(chan bool, 2)    // only the first of up to two values is read
		_ = c.SetDeadline(time.Time{}) // gRPC's deadline for the handshake must not end the tunnel
		d.server.tunnels.Go(func() {
			d.server.tunnel(f, c, taken)
			taken <- false
		})
		if <-taken {
			return nil, nil, credentials.ErrConnDispatched
		}
		_ = c.SetDeadline(time.Now().Add(handshakeTime))
		conn = newFallbackConn(f, c)
	}
	if d.server.application {
		conn = newEncodingConn(conn)
	}
	return d.TransportCredentials.ServerHandshake(combineAcks(conn))
}

// tunnel carries a client's whole connection to a provider, and returns when it has ended. It sends true to taken once
// a provider has accepted the connection. If none does, it leaves the connection untouched.
func (s *grpcServer) tunnel(f *forward, c *clientConn, taken chan<- bool) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(s.ctx, connectionKey, "true"))
	defer cancel()
	timeout := time.AfterFunc(connectTime, cancel)
	defer timeout.Stop()

	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	if !f.connected(ctx) || up.Fallback() != "" {
		return
	}

	call, err := f.rule.Begin(ctx, c.load, pki.Member{}, func(*status.Status) { cancel() })
	if err != nil {
		return
	}
	call.Multiplex()

	whole := &wholeConn{Conn: c.Conn, requests: grpcx.NewFrameScanner(true)}
	client := newSocket(whole)
	var responses *filter
	client.linger(-1) // close without a reset, because HTTP/2 itself detects a truncation
	client.call = call
	claim := call.NewHeaderClaim()
	defer claim.Release()

	client.connected = func(seen *upstream.Attempt) {
		timeout.Stop()
		taken <- true
		context.AfterFunc(ctx, client.close)

		method := tunnelMethod(f.service, f.application())
		observe := func(e inflight.Event) {
			call.Record(e)
			if seen.Observer != nil {
				seen.Observer.Observe(method, e)
			}
		}
		responses = newResponseFilter(client.write, observe, field(PeerID, seen.Peer().String()))
		responses.claim = claim

		// A GOAWAY must not precede the backend's SETTINGS, so the watch starts after the first message.
		watchDraining := sync.OnceFunc(func() { s.dismissWhenDraining(ctx, up, call, responses) })
		client.deliver = func(data net.Buffers) error {
			defer watchDraining()
			return responses.pass(data)
		}
	}

	_, err = up.TryProviders(ctx, f.rule, call, func(conn grpc.ClientConnInterface, seen *upstream.Attempt) (bool, error) {
		return f.connect(ctx, client, conn, seen)
	})
	err = call.End(err)
	if status.Code(err) > codes.Unknown { // not Canceled or Unknown, which a normal close can cause
		f.logFailure(err)
	}

	if responses != nil { // a provider took the connection
		responses.end(whole.latest, http2.ErrCodeNo, inflight.Truncate(status.Convert(err).Message(), 500))
		client.closeWrite()
		_ = c.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.Conn) // unread data would cause a reset, which can destroy the GOAWAY
		_ = c.Close()
	}
}

// dismissWhenDraining sends a GOAWAY if the forward is replaced or closed, or the node restarts, before ctx ends.
func (s *grpcServer) dismissWhenDraining(ctx context.Context, up *upstream.Upstream, call *inflight.Call, responses *filter) {
	call.SetDismiss(func() { go responses.goAway() })
	for _, draining := range []context.Context{up.Draining(), s.closing} {
		stop := context.AfterFunc(draining, responses.goAway)
		context.AfterFunc(ctx, func() { stop() })
	}
}

// A wholeConn is a client's connection in a tunnel. It notes which calls it has read, so that the forward can
// send a final GOAWAY even if the provider is gone.
type wholeConn struct {
	net.Conn
	latest   uint32 // the highest stream that the client has opened
	requests grpcx.FrameScanner
	closing  sync.Once
}

// Read reads from the client, and records the highest stream that a HEADERS frame has opened.
func (c *wholeConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.requests.Scan(b[:n], func(h http2.FrameHeader) {
		if h.Type == http2.FrameHeaders {
			c.latest = max(c.latest, h.StreamID)
		}
	})
	return n, err
}

// Close interrupts Read at once. It closes the connection only after lastRead, so that the client can still get the
// final GOAWAY.
func (c *wholeConn) Close() error {
	c.closing.Do(func() {
		_ = c.SetReadDeadline(time.Unix(1, 0))
		time.AfterFunc(lastRead, func() { _ = c.Conn.Close() })
	})
	return nil
}

func (c *wholeConn) Unwrap() net.Conn { return c.Conn }

// A fallbackConn is served call by call, and asks its client to reconnect once a tunnel could work. gRPC
// itself cannot send a GOAWAY on one connection.
type fallbackConn struct {
	net.Conn
	responses *filter
}

// newFallbackConn wraps a connection that no provider has taken whole. Until the connection is closed, it checks every
// upgradeEvery whether a tunnel could work.
func newFallbackConn(f *forward, conn *clientConn) net.Conn {
	ctx, cancel := context.WithCancel(context.Background())
	release := conn.release
	conn.release = func() { cancel(); release() }
	c := fallbackConn{conn, newFilter(func(data net.Buffers) error { _, err := data.WriteTo(conn); return err })}
	go func() {
		for base.Sleep(ctx, upgradeEvery); ctx.Err() == nil; base.Sleep(ctx, upgradeEvery) {
			if up := f.upstreams.Current(); len(up.Providers().Usable()) > 0 && up.Fallback() == "" && up.Failure() == nil {
				c.responses.goAway()
			}
		}
	}()
	return c
}

func (c fallbackConn) Write(b []byte) (int, error) { return len(b), c.responses.pass(net.Buffers{b}) }
