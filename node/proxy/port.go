package proxy

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/chans"
	"github.com/g2g-net/g2g/node/internal/handoff"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/proto/health"
)

// A port is a local listening socket. Its clients are not authenticated: they call as this node.
type port struct {
	key    string
	socket *handoff.Socket
	server server // nil until the port is first served, and after it is closed
	table  *forwardTable
	mode   mode
	gate   *gate
	file   socketFile // nil for a TCP port
}

// A mode is how a port serves its clients. Changing it replaces the server, which drains them.
type mode struct{ tcp, connections bool }

func modeOf(rule config.Passage) mode {
	return mode{tcp: rule.TCP(), connections: rule.Balance == config.BalanceConnection}
}

// A socketFile is the listener of a Unix socket.
type socketFile interface {
	Exists() bool
	Chmod(mode string) error
}

// failure returns why no client can connect to the port, or nil.
func (p *port) failure() *[]health.Check {
	if p.file == nil || p.file.Exists() {
		return nil
	}
	return &[]health.Check{{Time: time.Now(), Cause: health.CauseSocket, Message: p.key + " was deleted or replaced"}}
}

// A forwardTable holds the forwards of a port, by service.
type forwardTable struct {
	atomic.Pointer[map[string]*forward]
}

// A server serves one protocol on a port.
type server interface {
	Serve(net.Listener)
	GracefulStop()
	Stop()
	Stopped() bool // whether GracefulStop has returned
}

// A grpcServer passes gRPC calls to the forwards of a port.
type grpcServer struct {
	server  *grpc.Server
	table   *forwardTable
	gate    *gate
	calls   *inflight.Tracker
	log     *slog.Logger
	closing context.Context //nolint:containedctx // ends health watches, and drains the tunnels
	close   func()
	tunnels sync.WaitGroup
	ctx     context.Context //nolint:containedctx // ends the tunnels
	stop    func()
	stopped atomic.Bool
}

func newGRPCServer(p *port, c ForwardsConfig) *grpcServer {
	s := &grpcServer{table: p.table, gate: p.gate, calls: c.Calls, log: c.Log}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.closing, s.close = context.WithCancel(s.ctx)
	s.server = grpc.NewServer(append(c.Calls.Budget().ServerOptions(window, nil),
		grpc.Creds(diverter{insecure.NewCredentials(), s}),
		grpc.ForceServerCodecV2(Codec()),
		grpc.UnknownServiceHandler(s.handle),
		grpc.MaxRecvMsgSize(c.MaxMessage+messageSlack),
		grpc.MaxHeaderListSize(decodeHeaders),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticConnWindowSize(connWindow),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.ConnectionTimeout(handshakeTime),
		// A client's pings end here, so the backend's policy does not apply and any rate will do.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	)...)
	return s
}

func (s *grpcServer) Serve(l net.Listener) {
	err := s.server.Serve(&clientListener{Listener: l, gate: s.gate, calls: s.calls, slots: make(chan struct{}, maxConns)})
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
		s.log.Error("listener failed", "port", l.Addr().String(), "error", err)
	}
}

func (s *grpcServer) GracefulStop() {
	s.close()
	s.server.GracefulStop()
	s.tunnels.Wait()
	s.stopped.Store(true)
}

func (s *grpcServer) Stop() {
	s.stop()
	s.server.Stop()
}

func (s *grpcServer) Stopped() bool { return s.stopped.Load() }

// handle passes a call to the port's forward for its service. It answers health checks itself if they are not
// forwarded.
func (s *grpcServer) handle(_ any, in grpc.ServerStream) error {
	method, _ := grpc.Method(in.Context())
	service, table := serviceOf(method), *s.table.Load()
	if f := table[service]; f != nil {
		p, _ := peer.FromContext(in.Context())
		return f.relay(in, p.LocalAddr.(clientAddr).load, method)
	}
	if service == healthService {
		return s.health(in, method)
	}
	return status.Errorf(codes.Unimplemented, "unknown method %s: this port only forwards calls to %s",
		truncate(method, 300), strings.Join(slices.Sorted(maps.Keys(table)), ", "))
}

// A clientListener registers connections with the tracker. It closes those beyond its slots, so that
// no client waits in a queue that it cannot see.
type clientListener struct {
	net.Listener
	gate  *gate
	calls *inflight.Tracker
	slots chan struct{}
}

// Accept returns the next connection that the gate admits and for which a slot is free. Closing it frees the slot.
func (l *clientListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		leave := l.gate.admit(conn)
		if leave == nil { // the gate has reset the connection
			continue
		}
		if !chans.TrySend(l.slots, struct{}{}) {
			leave()
			_ = conn.Close()
			continue
		}
		c := &clientConn{Conn: conn, load: l.calls.Open(inflight.Local, func() { _ = conn.Close() })}
		c.release = sync.OnceFunc(func() {
			leave()
			c.load.Closed()
			<-l.slots
		})
		return c, nil
	}
}

// A clientConn is the connection of a local gRPC client. It reports the bytes that it writes to the tracker.
type clientConn struct {
	net.Conn
	load    *inflight.Conn
	release func()
}

// A clientAddr lets a handler find its connection.
type clientAddr struct {
	net.Addr
	load *inflight.Conn
}

func (c *clientConn) LocalAddr() net.Addr { return clientAddr{c.Conn.LocalAddr(), c.load} }

func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.load.Written(n)
	return n, err
}

func (c *clientConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
