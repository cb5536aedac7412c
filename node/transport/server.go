package transport

import (
	"cmp"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/pki"
)

// What every connection has, both ways. Nobody should change these.
const (
	// MaxMessage bounds a message of the node's own services, in bytes, but for the questions of queries.
	MaxMessage = 64 << 10
	// MaxStreams bounds the calls that run at once on one Gossip connection of a node whose program serves nothing there.
	MaxStreams = 64

	maxHeaders        = 8 << 10  // bytes of a call's headers
	bufferSize        = 4 << 10  // bytes for reading and for writing; gRPC's own 32 KiB are what an idle connection costs most
	window            = 64 << 10 // bytes of a stream, and of a connection, that may be under way; a static one saves 48 bytes a message
	streamWorkers     = 2        // calls served at a time on goroutines that keep their stacks, which grow anew on each new one; more begin others
	connectionTimeout = 10 * time.Second
	keepaliveTime     = time.Minute      // a silent connection is asked after this,
	keepaliveTimeout  = 10 * time.Second // and closed without an answer in this
	keepaliveMinTime  = 10 * time.Second // a client may ask no more often

	defaultAge = 4 * time.Hour

	// What a Gossip port has more of where programs serve there, and what their connections have.
	programHeaders = 32 << 10 // bytes of a call's headers
	programBuffer  = 32 << 10
	programWorkers = 64

	// programStreams is above the limit on one member's calls, which refuses a call at once. At this
	// limit, the caller would wait instead.
	programStreams = inflight.MaxPerMember + 2*maxOwnCalls
	maxOwnCalls    = 256 // concurrent calls of g2g's own methods on such a connection

	programPing = 2 * keepaliveMinTime // a connection that is silent under a call is asked after this

	// A registration takes seconds; what stays longer was left behind.
	registrationStreams  = 4
	registrationIdle     = 10 * time.Second
	registrationAge      = 2 * time.Minute
	registrationAgeGrace = 30 * time.Second
)

// ServerConfig is what a server needs of its node. Source and Registry must be set.
type ServerConfig struct {
	Source   Source
	Registry *Registry
	// Log gets what an operator must see: panics of handlers. Nil discards it.
	Log *slog.Logger
	// MaxConnectionAge is how long a Gossip connection accepts new calls; later ones use a new connection with the
	// current certificates. Calls in flight continue for as long as they like.
	// Zero takes 4 h. Less costs handshakes; more than what is left of a leaf's life at its rotation makes connections expire.
	MaxConnectionAge time.Duration
	// Limits apply if there are Services or Routes.
	Limits Limits
	// Services are a program's, for members on the Gossip port.
	Services Services
	// Routes are services of other programs, for members too; nil for none.
	Routes Routes
	// Calls tracks the calls of Services and Routes. Rules holds the rule of each of the Services; one
	// without a rule allows every member.
	Calls *inflight.Tracker
	Rules map[string]*inflight.Rule
	// Evicted, if not nil, receives the encoded admission chain of each caller that has lost its
	// membership. It must not block.
	Evicted func(chain []byte)

	// Accepted, if not nil, receives the admission chain at a member's first call on a connection. It
	// must not block.
	Accepted func(pki.Chain)
}

// Limits are the sizes that apply to the calls of programs. Zero fields select the defaults.
type Limits struct{ MaxMessage, Window int32 }

func (l Limits) withDefaults() Limits {
	return Limits{MaxMessage: cmp.Or(l.MaxMessage, 4<<20), Window: cmp.Or(l.Window, 8<<20)}
}

// connWindow limits the data in transit on a connection. Unlike a stream's window, it is renewed on
// arrival, so a stream that nobody reads does not block the others.
func (l Limits) connWindow() int32 { return 4 * l.Window }

// Routes carry the calls of services that are known by their names alone.
type Routes interface {
	// Handle serves a call of a method that the server does not know, which arrived on conn.
	Handle(stream grpc.ServerStream, conn *inflight.Conn, caller pki.Member) error
	// Codec is for all services of the port: it leaves the messages of routes as they are.
	Codec() encoding.CodecV2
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

// NewGossipServer makes the server of the Gossip port: mutual TLS, members only. It serves listeners that stand behind
// the node's Gate.
func NewGossipServer(c ServerConfig) *grpc.Server {
	c = c.withDefaults()
	authorizer, recoverer := newAuthorizer(c), recoverer{panics.New(c.Log)}
	creds := serverCredentials{source: c.Source, registry: c.Registry, door: gossipDoor}
	if c.servesPrograms() {
		creds.calls = c.Calls
	}
	server := grpc.NewServer(append(gossipOptions(c),
		grpc.Creds(creds),
		grpc.UnknownServiceHandler(c.unknown),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionAge: c.MaxConnectionAge, Time: keepaliveTime, Timeout: keepaliveTimeout,
		}),
		grpc.ChainUnaryInterceptor(recoverer.unary, c.Registry.traffic.answered, authorizer.unary),
		grpc.ChainStreamInterceptor(recoverer.stream, authorizer.stream),
	)...)
	c.Services.addTo(server, checks{authorizer: authorizer, recoverer: recoverer, traffic: c.Registry.traffic}, c)
	return server
}

// NewRegistrationServer makes the server of the Registration port: this end alone shows a leaf, and strangers are
// answered. It serves listeners that stand behind the node's Gate; the handler calls Proven.
func NewRegistrationServer(c ServerConfig) *grpc.Server {
	c = c.withDefaults()
	authorizer, recoverer := newAuthorizer(c), recoverer{panics.New(c.Log)}
	authorizer.admit = newLimiter().admitStranger
	return grpc.NewServer(append(commonOptions(),
		grpc.Creds(serverCredentials{source: c.Source, registry: c.Registry, door: registrationDoor}),
		grpc.MaxConcurrentStreams(registrationStreams),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionIdle: registrationIdle, MaxConnectionAge: registrationAge, MaxConnectionAgeGrace: registrationAgeGrace,
			Time: keepaliveTime, Timeout: keepaliveTimeout,
		}),
		grpc.ChainUnaryInterceptor(recoverer.unary, authorizer.unary),
		grpc.ChainStreamInterceptor(recoverer.stream, authorizer.stream, atMost(MaxRegistrations)),
	)...)
}

// unknown answers calls of services that the server does not know: those of routes, and those that are not here. It stands behind
// the authorizer, as every handler does, so that only members learn what is.
func (c ServerConfig) unknown(_ any, s grpc.ServerStream) error {
	method, _ := grpc.Method(s.Context())
	if caller, ok := MemberFrom(s.Context()); ok && c.Routes != nil && !reserved(method) {
		return c.Routes.Handle(s, connectionFrom(s.Context()).load, caller)
	}
	return status.Errorf(codes.Unimplemented, "no method %s here", method)
}

// gossipOptions are those that depend on who serves. A node whose program serves nothing keeps to what gossip needs; a later
// option stands in for an earlier one. A read buffer is held by every idle connection, a write buffer is not, and large reads
// pass by it: so it stays small.
func gossipOptions(c ServerConfig) []grpc.ServerOption {
	if !c.servesPrograms() {
		return append(commonOptions(), grpc.MaxConcurrentStreams(MaxStreams), grpc.MaxRecvMsgSize(maxQuery))
	}
	options := commonOptions()
	if c.Routes != nil {
		options = append(options, grpc.ForceServerCodecV2(c.Routes.Codec()))
	}
	return append(options,
		grpc.MaxConcurrentStreams(programStreams),
		grpc.MaxRecvMsgSize(max(int(c.Limits.MaxMessage), maxQuery)),
		grpc.MaxSendMsgSize(int(c.Limits.MaxMessage)),
		grpc.MaxHeaderListSize(programHeaders),
		grpc.NumStreamWorkers(programWorkers),
		grpc.WriteBufferSize(programBuffer),
		grpc.StaticStreamWindowSize(c.Limits.Window),
		grpc.StaticConnWindowSize(c.Limits.connWindow()),
	)
}

func commonOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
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
