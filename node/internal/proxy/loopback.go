package proxy

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

var errNotMember = status.Error(codes.PermissionDenied, "this node is no longer a member")

// A loopback connects a node to its own routes through gRPC in memory, so that its own calls and connections
// meet the same allow lists and limits as those of other members.
type loopback struct {
	once    sync.Once
	started atomic.Bool // the fields below are set
	conns   sync.Map    // the server's open connections, as a set of *clientConn

	self     func() pki.Member
	listener *Listener
	server   *grpc.Server
	shared   *grpc.ClientConn
}

// Loopback returns a connection to these routes for the member that self returns. It is called for each call, and returns
// the zero Member while the node has no membership, which refuses the call. Only the first self is used.
func (r *Routes) Loopback(self func() pki.Member) (upstream.SharedConn, error) {
	if !r.startLoopback(self) {
		return nil, errStopping
	}
	return loopbackConn{ClientConn: r.self.shared, self: r.self.self}, nil
}

// A loopbackConn is the connection that the node's calls to its own routes share.
type loopbackConn struct {
	*grpc.ClientConn
	self func() pki.Member
}

// ChainOf returns the node's own chain, because the connection has no handshake.
func (c loopbackConn) ChainOf(context.Context) (pki.Chain, bool) { return c.self().Chain, true }

// DialLoopback is like [Routes.Loopback], but returns a new raw connection, over which the caller speaks gRPC.
func (r *Routes) DialLoopback(ctx context.Context, self func() pki.Member) (net.Conn, error) {
	if !r.startLoopback(self) {
		return nil, errStopping
	}
	return r.self.dial(ctx, "")
}

// RecheckLoopback ends the node's calls to its own routes if it has lost its membership.
func (r *Routes) RecheckLoopback() {
	if !r.self.started.Load() || !r.self.self().ID.IsZero() {
		return
	}
	for conn := range r.self.conns.Range {
		go conn.(*clientConn).Close() //nolint:errcheck // a pipe fails only if it is closed already
	}
}

// startLoopback starts the server at the first call. It reports false if the routes were closed before that.
func (r *Routes) startLoopback(self func() pki.Member) bool {
	l := &r.self
	l.once.Do(func() {
		budget := r.config.Calls.Budget()
		l.self = self
		l.listener = NewListener(context.Background(), Addr{}, nil, nil, func() {})
		l.server = grpc.NewServer(append(localServerOptions(budget),
			grpc.MaxConcurrentStreams(2*inflight.MaxPerMember), // so that calls beyond the limit are refused, not queued
			grpc.MaxRecvMsgSize(max(r.config.MaxMessage, chunkSize)), grpc.UnknownServiceHandler(r.handleLoopback),
		)...)
		go func() { _ = l.server.Serve(loopbackListener{l.listener, l, r.config.Calls}) }() // it ends with Close

		// NewClient fails only for invalid options.
		l.shared, _ = grpc.NewClient("passthrough:///self", append(budget.DialOptions(window, nil),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(inflight.StatsHandler{}),
			grpc.WithStaticConnWindowSize(connWindow), grpc.WithMaxHeaderListSize(resetSize), grpc.WithContextDialer(l.dial),
		)...)
		l.started.Store(true)
	})
	return l.started.Load()
}

// handleLoopback serves one call of the node itself. No handshake has verified the caller, so each call checks that the
// node is still a member.
func (r *Routes) handleLoopback(_ any, in grpc.ServerStream) error {
	caller := r.self.self()
	if caller.ID.IsZero() {
		return unsent(in, errNotMember)
	}
	return r.Handle(in, clientOf(in.Context()).load, caller)
}

func (l *loopback) dial(ctx context.Context, _ string) (net.Conn, error) {
	return l.listener.connect(ctx, l.self())
}

func (l *loopback) close() {
	l.once.Do(func() {}) // waits for a call that is starting the server, and prevents a later one
	if l.started.Load() {
		_ = l.shared.Close()
		l.server.Stop()
		_ = l.listener.Close() // in case Serve had not begun
	}
}

// A loopbackListener registers the connections of a loopback with the tracker.
type loopbackListener struct {
	net.Listener
	loopback *loopback
	calls    *inflight.Tracker
}

func (l loopbackListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	var tracked *clientConn
	tracked = newClientConn(conn, l.calls, inflight.Loopback, func() { l.loopback.conns.Delete(tracked) })
	l.loopback.conns.Store(tracked, nil)
	return tracked, nil
}
