package transport

import (
	"cmp"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Connection settings for both directions. They are deliberately not configurable.
const (
	// MaxMessage limits a message of g2g's own services, in bytes. Query requests may be larger.
	MaxMessage = 64 << 10
	// MaxStreams limits concurrent calls on one gossip connection if the node has no services or
	// routes.
	MaxStreams = 64

	maxHeaders        = 8 << 10  // bytes of headers per call
	bufferSize        = 4 << 10  // read and write buffers; gRPC's 32 KiB would dominate an idle connection's cost
	window            = 64 << 10 // flow control window per stream and connection; static saves 48 bytes a message
	streamWorkers     = 2        // reused goroutines, whose stacks need not regrow; further calls start new ones
	connectionTimeout = 10 * time.Second
	keepaliveTime     = time.Minute      // idle time before a keepalive ping
	keepaliveTimeout  = 10 * time.Second // time to answer that ping
	keepaliveMinTime  = 10 * time.Second // minimum interval between a client's pings

	defaultAge = 4 * time.Hour

	// Larger settings for a gossip port that serves applications, and for application connections.
	programHeaders = 32 << 10 // bytes of headers per call
	programBuffer  = 32 << 10
	programWorkers = 64

	// programStreams is above the limit on one member's calls, which refuses a call at once. At this
	// limit, the caller would wait instead.
	programStreams = inflight.MaxPerMember + 2*maxOwnCalls
	maxOwnCalls    = 256 // concurrent calls of g2g's own methods on such a connection

	programPing = patience.Ping // idle time before a caller's keepalive ping

	// A registration takes seconds, so a connection that lasts longer has been abandoned.
	registrationStreams  = 4
	registrationIdle     = 10 * time.Second
	registrationAge      = 2 * time.Minute
	registrationAgeGrace = 30 * time.Second
)

// ServerConfig holds the settings and dependencies of a server. Source and Registry are required.
type ServerConfig struct {
	Source   Source
	Registry *Registry
	// Log receives the panics of handlers. If it is nil, they are not logged.
	Log *slog.Logger
	// MaxConnectionAge is how long a gossip connection accepts new calls. Later calls use a new
	// connection with the current certificates, and calls in flight continue. Zero means 4 h. A
	// shorter age costs handshakes. If it exceeds a certificate's remaining life at rotation,
	// connections expire.
	MaxConnectionAge time.Duration
	// Limits apply if there are Services or Routes.
	Limits Limits
	// Services are the application's services, which members call on the gossip port.
	Services Services
	// Routes, if set, passes members' calls on to other programs.
	Routes Routes
	// Calls tracks the calls of Services and Routes. Rules holds the rule of each of the Services; one
	// without a rule allows no one.
	Calls *inflight.Tracker
	Rules map[string]*inflight.Rule
	// Probes holds the readiness check of each of the Services; one without a probe is always ready.
	Probes map[string]*inflight.ReadinessProbe
	// Evicted, if not nil, receives the encoded admission chain of each caller that has lost its
	// membership. It must not block.
	Evicted func(chain []byte)

	// Accepted, if not nil, receives the admission chain at a member's first call on a connection. It
	// must not block.
	Accepted func(pki.Chain)

	// OldRelease, if not nil, reports whether a certificate is known to belong to a node that runs a release before
	// 0.8. It must not block.
	OldRelease func(pki.CertificateClaims) bool
}

// Limits are the sizes that apply to the calls of programs. Zero fields select the defaults.
type Limits struct{ MaxMessage, Window int32 }

func (l Limits) withDefaults() Limits {
	return Limits{MaxMessage: cmp.Or(l.MaxMessage, 4<<20), Window: cmp.Or(l.Window, 8<<20)}
}

// connWindow limits the data in transit on a connection. Unlike a stream's window, it is renewed on
// arrival, so a stream that nobody reads does not block the others.
func (l Limits) connWindow() int32 { return 4 * l.Window }

// Routes handles calls to services that the node knows only by name.
type Routes interface {
	// Handle serves a call of a method that the server does not know, which arrived on conn.
	Handle(stream grpc.ServerStream, conn *inflight.Conn, caller pki.Member) error
}

func (c ServerConfig) withDefaults() ServerConfig {
	c.Limits = c.Limits.withDefaults()
	c.MaxConnectionAge = cmp.Or(c.MaxConnectionAge, defaultAge)
	if c.Calls == nil {
		c.Calls = inflight.NewTracker(inflight.Config{})
	}
	return c
}

func (c ServerConfig) servesPrograms() bool { return !c.Services.None() || c.Routes != nil }

// NewGossipServer returns the server for the gossip port, which requires mTLS and admits only
// members. Its listeners must be behind the node's Gate.
func NewGossipServer(c ServerConfig) *grpc.Server {
	c = c.withDefaults()
	authorizer := newAuthorizer(c)
	recoverer := recoverer{base.NewRecoverer(c.Log)}

	creds := serverCredentials{source: c.Source, registry: c.Registry, port: portGossip, maxAge: c.MaxConnectionAge, limits: c.Limits}
	pingTime, pingTimeout := directKeepaliveTime, keepaliveTimeout
	if c.servesPrograms() {
		creds.calls = c.Calls
		pingTime = keepaliveTime
		pingTimeout = patience.MaxHold // Pool.Review closes most connections much earlier
	}

	options := gossipOptions(c)
	if c.Services.Stats != nil {
		options = append(options, grpc.StatsHandler(programStats{c.Services, recoverer}))
	}

	server := grpc.NewServer(append(options,
		grpc.Creds(creds),
		grpc.UnknownServiceHandler(c.unknown),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionAge: c.MaxConnectionAge, Time: pingTime, Timeout: pingTimeout,
		}),
		grpc.ChainUnaryInterceptor(recoverer.unary, c.Registry.traffic.answered, authorizer.unary),
		grpc.ChainStreamInterceptor(recoverer.stream, authorizer.stream),
	)...)
	c.Services.addTo(server, checks{authorizer: authorizer, recoverer: recoverer, traffic: c.Registry.traffic}, c)
	return server
}

// NewRegistrationServer returns the server for the registration port, which accepts unauthenticated
// clients. Only the server presents a certificate. Its listeners must be behind the node's Gate,
// and its handler must call Proven.
func NewRegistrationServer(c ServerConfig) *grpc.Server {
	c = c.withDefaults()
	authorizer := newAuthorizer(c)
	recoverer := recoverer{base.NewRecoverer(c.Log)}
	authorizer.admit = newLimiter().admitAnonymous
	return grpc.NewServer(append(commonOptions(),
		grpc.Creds(serverCredentials{source: c.Source, registry: c.Registry, port: portRegistration}),
		grpc.MaxConcurrentStreams(registrationStreams),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionIdle: registrationIdle, MaxConnectionAge: registrationAge, MaxConnectionAgeGrace: registrationAgeGrace,
			Time: keepaliveTime, Timeout: keepaliveTimeout,
		}),
		grpc.ChainUnaryInterceptor(recoverer.unary, authorizer.unary),
		grpc.ChainStreamInterceptor(recoverer.stream, authorizer.stream, atMost(MaxRegistrations)),
	)...)
}

// unknown handles calls to unregistered services, which are either routes or do not exist. Like
// every handler, it runs after the authorizer, so only members can discover what exists.
func (c ServerConfig) unknown(_ any, s grpc.ServerStream) error {
	method, _ := grpc.Method(s.Context())
	caller, isMember := MemberFrom(s.Context())
	// A member calls CheckMethod to test its path to a service. The service's rule and probe answer, and no handler runs.
	service, isCheck := strings.CutSuffix(strings.TrimPrefix(method, "/"), "/"+inflight.CheckMethod)
	if isMember && isCheck && c.Rules[service] != nil {
		inflight.MarkUnsent(s)
		if err := c.Rules[service].Check(s.Context(), caller); err != nil {
			return err
		}
		return c.Probes[service].Admit()
	}
	if isMember && c.Routes != nil && !reserved(method) {
		return c.Routes.Handle(s, connectionFrom(s.Context()).load, caller)
	}
	if isMember && !isCheck && !reserved(method) {
		service, _, _ = strings.Cut(service, "/")
		c.Calls.LogUnmatched(inflight.Server, inflight.Failure{Service: service, Method: method, Peer: caller.ID, Code: codes.Unimplemented})
	}
	return status.Errorf(codes.Unimplemented, reason.NoMethodFormat, method)
}

// gossipOptions returns the server options that depend on whether the node serves applications.
// Later options override earlier ones. The read buffer stays small, because every idle connection
// holds one and large reads bypass it. Idle connections hold no write buffer.
func gossipOptions(c ServerConfig) []grpc.ServerOption {
	if !c.servesPrograms() {
		return append(commonOptions(), grpc.MaxConcurrentStreams(MaxStreams), grpc.MaxRecvMsgSize(maxQuery))
	}
	options := append(commonOptions(),
		grpc.MaxConcurrentStreams(programStreams),
		grpc.MaxRecvMsgSize(max(int(c.Limits.MaxMessage), maxQuery)),
		grpc.MaxSendMsgSize(int(c.Limits.MaxMessage)),
		grpc.MaxHeaderListSize(programHeaders),
		grpc.NumStreamWorkers(programWorkers),
		grpc.WriteBufferSize(programBuffer),
		grpc.StaticConnWindowSize(c.Limits.connWindow()),
	)
	return append(options, c.Calls.Budget().ServerOptions(c.Limits.Window, c.Registry.handshakeTime)...)
}

// commonOptions returns the base options of the gossip server and the registration server.
func commonOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(grpcx.Codec{}),
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.ReadBufferSize(bufferSize),
		grpc.WriteBufferSize(bufferSize),
		grpc.StaticStreamWindowSize(window),
		grpc.StaticConnWindowSize(window),
		grpc.ConnectionTimeout(connectionTimeout),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMinTime, PermitWithoutStream: true}),
	}
}
