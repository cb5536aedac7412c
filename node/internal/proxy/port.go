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
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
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

// A limitedListener accepts the connections that a gate admits. It closes those beyond its slots, so that no client waits
// in a queue that it cannot see.
type limitedListener struct {
	net.Listener
	gate  *gate
	slots chan struct{}

	// wrap returns a connection that calls release once, when it is closed.
	wrap func(conn net.Conn, release func()) net.Conn
}

// Accept returns the next connection that the gate admits and for which a slot is free. Closing it frees the slot.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		leave := l.gate.admit(conn)
		if leave == nil { // the gate has reset the connection
			continue
		}
		if !base.TrySend(l.slots, struct{}{}) {
			leave()
			_ = conn.Close()
			continue
		}
		return l.wrap(conn, func() {
			leave()
			<-l.slots
		}), nil
	}
}

// A clientConn is the connection of a local gRPC client. It reports its open streams and the bytes that it writes to
// the tracker.
type clientConn struct {
	net.Conn
	load    *inflight.Conn
	streams *grpcx.OpenStreams
	blocks  blockMeter
	release func()
}

// newClientConn registers a connection with the tracker until it is closed, and calls release then.
func newClientConn(conn net.Conn, calls *inflight.Tracker, kind inflight.Kind, release func()) *clientConn {
	c := &clientConn{Conn: conn, load: calls.Open(kind, func() { _ = conn.Close() })}
	c.streams = grpcx.NewOpenStreams(maxStreams, c.load.SetStreams)
	c.blocks = blockMeter{claim: calls.NewHeaderClaim(), scanner: grpcx.NewFrameScanner(true)}
	c.release = sync.OnceFunc(func() {
		c.blocks.claim.Release()
		c.load.Closed()
		release()
	})
	return c
}

// A clientAddr lets a handler find its connection.
type clientAddr struct {
	net.Addr
	conn *clientConn
}

// clientOf returns the connection on which the call of ctx has arrived.
func clientOf(ctx context.Context) *clientConn {
	p, _ := peer.FromContext(ctx)
	return p.LocalAddr.(clientAddr).conn
}

func (c *clientConn) LocalAddr() net.Addr { return clientAddr{c.Conn.LocalAddr(), c} }

func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err := c.blocks.received(b[:n]); err != nil {
		return 0, err
	}
	c.streams.Received(b[:n])
	return n, err
}

func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.load.Written(n)
	c.streams.Sent(b[:n])
	return n, err
}

func (c *clientConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

const watchEvery = time.Second

type servingStatus = grpc_health_v1.HealthCheckResponse_ServingStatus

// onSplitPort reports whether the other services on the port of an auxiliary forward belong to different servers.
func (f *forward) onSplitPort() bool {
	up := f.upstreams.Current()
	return len(up.Filter().Siblings) > 1 && up.Providers().SplitPort() // the first test spares most calls the scan
}

// health answers a health check from the state of the port's forwards.
func (s *grpcServer) health(in grpc.ServerStream, method string) error {
	watch := method == grpc_health_v1.Health_Watch_FullMethodName
	if !watch && method != grpc_health_v1.Health_Check_FullMethodName {
		return status.Errorf(codes.Unimplemented, "unknown method %s", inflight.Truncate(method, 300))
	}

	var request grpc_health_v1.HealthCheckRequest
	if err := in.RecvMsg(&request); err != nil {
		return err
	}

	ticker := time.NewTicker(watchEvery)
	defer ticker.Stop()
	// Check sends the status once, and Watch whenever it changes. No status equals -1, so the first is always sent.
	for lastSent := servingStatus(-1); ; {
		current := s.serving(in.Context(), request.GetService())
		if !watch && current == grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN {
			return status.Error(codes.NotFound, "this port does not forward the service")
		}
		if current != lastSent {
			if err := in.SendMsg(&grpc_health_v1.HealthCheckResponse{Status: current}); err != nil || !watch {
				return err
			}
			lastSent = current
		}

		select {
		case <-ticker.C:
		case <-s.closing.Done():
			return status.Error(codes.Unavailable, "the forward is closing")
		case <-in.Context().Done():
			return status.FromContextError(in.Context().Err()).Err()
		}
	}
}

// serving reports whether a provider of the service is connected. The empty name stands for all the
// services on the port other than health and reflection, of which a server may lack one version.
func (s *grpcServer) serving(ctx context.Context, service string) servingStatus {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	result := grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN
	for name, f := range *s.table.Load() {
		// Skip the forward unless it is the named one, or the name is empty and it is not auxiliary to other services.
		if service != name && (service != "" || len(f.upstreams.Current().Filter().Siblings) > 0) {
			continue
		}
		if !f.connected(ctx) {
			return grpc_health_v1.HealthCheckResponse_NOT_SERVING
		}
		result = grpc_health_v1.HealthCheckResponse_SERVING
	}
	return result
}

// connected reports whether the forward has a connection to a provider. It connects if necessary, and waits until ctx
// ends at most.
func (f *forward) connected(ctx context.Context) bool {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	return up.Connect(ctx)
}

// A portUsage records whether the clients of a gRPC port call the services that it forwards. A forward that is named
// after an application instead of a service passes every test of its path, and yet gets no call. Health checks and
// reflection do not count, because tools send those to any port.
type portUsage struct {
	matched atomic.Bool // a call was for one of the forwards

	mu      sync.Mutex
	unknown string               // the service of the latest call that was not, in printable form
	refused inflight.RecentCalls // those calls
}

// note records a call to a service, and whether the port forwards that service.
func (u *portUsage) note(service string, forwarded bool) {
	switch {
	case u.matched.Load(), service == "", upstream.Auxiliary(service):
	case forwarded:
		u.matched.Store(true)
	default:
		u.mu.Lock()
		defer u.mu.Unlock()
		u.unknown = inflight.Printable(service)
		u.refused.Add(time.Now(), "", codes.Unimplemented)
	}
}

// onlyUnknown returns a service that clients have called if they have called none that the port forwards, and otherwise "".
// It also reports whether there were enough such calls recently to say that most calls fail.
func (u *portUsage) onlyUnknown() (service string, mostlyErrors bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.matched.Load() || u.unknown == "" {
		return "", false
	}
	return u.unknown, u.refused.Summary(time.Now()).MostlyErrors()
}

// reconsider forgets the unknown service if a new table of forwards has it.
func (u *portUsage) reconsider(table map[string]*forward) {
	if unknown, _ := u.onlyUnknown(); table[unknown] != nil {
		u.reset()
	}
}

// reset forgets all calls.
func (u *portUsage) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.matched.Store(false)
	u.unknown, u.refused = "", inflight.RecentCalls{}
}

// CheckUsage returns a failed check if the port of a forward from [Forwards.Status] has received only calls to services
// that it does not forward, and otherwise nil. The forward does not remember it as a failure, because any local program
// can send such a call.
func (f *Forwards) CheckUsage(rule config.Rule) []health.Check {
	for _, e := range *f.entries.Load() {
		unknown, _ := e.port.usage.onlyUnknown()
		if unknown != "" && e.upstreams.Current().Rule == rule {
			message := reason.OtherServices.Error() + ", such as " + unknown
			return []health.Check{{Time: time.Now(), Cause: health.CauseProtocol, Reason: reason.OtherServices, Message: message}}
		}
	}
	return nil
}
