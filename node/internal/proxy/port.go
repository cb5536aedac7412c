package proxy

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/health"
)

// A port is a local listening socket. Its clients are not authenticated: they call as this node.
type port struct {
	key      string
	listener net.Listener // beneath socket
	socket   *sockets.SharedListener
	address  netip.AddrPort // zero for a Unix socket
	server   server         // nil until the port is first served, and after it is closed
	table    *forwardTable
	mode     mode
	gate     *gate
	file     socketFile // nil for a TCP port
	usage    portUsage
	members  *memberPorts // nil unless the address is members:PORT
}

// boundAddress returns the address on which the port of a rule listens, as a user would write it.
func (p *port) boundAddress(rule config.Rule) string {
	mayBeWildcard := rule.Sources != "" && p.key == rule.Address // the system reports every wildcard as [::]
	if rule.Socket() != "" || p.members != nil || mayBeWildcard {
		return rule.Address
	}
	return p.socket.Addr().String()
}

// A mode is how a port serves its clients. Changing it replaces the server, which drains them.
type mode struct {
	protocol    string
	connections bool
}

func modeOf(rule config.Rule) mode {
	return mode{protocol: protocolOf(rule), connections: rule.Balance == config.BalanceConnection}
}

// protocolOf returns the protocol of a rule, which is never empty.
func protocolOf(rule config.Rule) string { return cmp.Or(rule.Protocol, config.ProtocolGRPC) }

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
	usage   *portUsage

	application bool // the port has one forward, which takes the calls to every service
}

func newGRPCServer(p *port, c ForwardsConfig) *grpcServer {
	s := &grpcServer{
		table: p.table, gate: p.gate, usage: &p.usage, calls: c.Calls, log: c.Log, application: p.mode.protocol == config.ProtocolGRPCApp,
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.closing, s.close = context.WithCancel(s.ctx)

	options := append(localServerOptions(c.Calls.Budget()),
		grpc.Creds(diverter{insecure.NewCredentials(), s}),
		grpc.UnknownServiceHandler(s.handle),
		grpc.MaxRecvMsgSize(c.MaxMessage+messageSlack),
		grpc.ConnectionTimeout(handshakeTime),
	)
	if !s.application { // an application's port accepts every encoding
		options = append(options, grpc.StatsHandler(encodingWatcher{p.table}))
	}
	s.server = grpc.NewServer(options...)
	return s
}

// localServerOptions returns the options that the gRPC servers for callers on this host share.
func localServerOptions(budget *grpcx.Budget) []grpc.ServerOption {
	return append(budget.ServerOptions(window, nil),
		grpc.ForceServerCodecV2(Codec()),
		grpc.MaxHeaderListSize(decodeHeaders),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticConnWindowSize(connWindow),
		grpc.NumStreamWorkers(streamWorkers),
		// A client's pings end here, so the backend's policy does not apply and any rate will do.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	)
}

func (s *grpcServer) Serve(l net.Listener) {
	track := func(conn net.Conn, release func()) net.Conn {
		return newClientConn(conn, s.calls, inflight.Local, release)
	}
	err := s.server.Serve(&limitedListener{Listener: l, gate: s.gate, slots: make(chan struct{}, maxConns), wrap: track})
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

// handle passes a call to the port's forward for its service. It answers health checks itself if no provider can
// answer them for the whole port.
func (s *grpcServer) handle(_ any, in grpc.ServerStream) error {
	method, _ := grpc.Method(in.Context())
	service, table := serviceOf(method), *s.table.Load()
	f := table[service]
	if s.application {
		if !isApplicationMethod(method) {
			s.logUnknown(service, method)
			return status.Errorf(codes.Unimplemented, "unknown method %s: the name is invalid or reserved", inflight.Truncate(method, 300))
		}
		for _, only := range table {
			f = only
		}
	}
	s.usage.note(service, f != nil)
	if service == upstream.HealthService && (f == nil || f.onSplitPort()) {
		return s.health(in, method)
	}
	if f != nil {
		return f.pass(in, method)
	}
	s.logUnknown(service, method)
	return status.Errorf(codes.Unimplemented, "unknown method %s: this port only forwards calls to %s",
		inflight.Truncate(method, 300), strings.Join(slices.Sorted(maps.Keys(table)), ", "))
}

// logUnknown logs a call that no forward of the port takes.
func (s *grpcServer) logUnknown(service, method string) {
	s.calls.LogUnmatched(inflight.Client, inflight.Failure{Service: service, Method: method, Code: codes.Unimplemented})
}
