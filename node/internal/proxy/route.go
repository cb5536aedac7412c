package proxy

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// RoutesConfig is what [Routes] need of their node.
type RoutesConfig struct {
	Dial       Dialer
	Resolve    Resolver      // may be nil
	Listeners  ListenerTable // may be nil
	Calls      *inflight.Tracker
	MaxMessage int
	Log        *slog.Logger
	Spools     *SpoolDir // may be nil

	// Changed is called when a backend becomes unhealthy or recovers, and when RouteStatus.Withdrawn changes.
	Changed func(RouteStatus)
}

// Routes passes the calls and tunnels of members to local backends. Apply, Listen, Unlisten and Close
// must not run concurrently with each other; the other methods are safe for concurrent use.
type Routes struct {
	config   RoutesConfig
	table    atomic.Pointer[map[string]*route] // by service; replaced, never changed
	retired  []*route                          // removed or replaced, and may still have calls
	watchers sync.WaitGroup
	self     loopback
	forwards *Forwards       // may be nil; see checkLoop
	running  context.Context //nolint:containedctx // see Drain
	stop     context.CancelFunc

	paused    pausedBackends
	withdrawn bool // see Withdraw

	// The table is made from these.
	rules     []config.Rule
	grace     time.Duration
	listeners map[string]*Listener
}

// A route is one backend. Its embedded Rule lacks Allow, Drain, MemberAddress and Hold, because those can change; see
// the fields allow, draining, perMember and hold.
type route struct {
	config.Rule
	allow      atomic.Pointer[config.AllowList]
	draining   atomic.Bool
	perMember  atomic.Bool
	hold       atomic.Int64 // a time.Duration
	rule       *inflight.Rule
	backend    *backend
	limits     limits
	listener   *Listener                   // replaces the backend if it is set
	checked    atomic.Pointer[checkResult] // nil if there is no current result
	reached    atomic.Pointer[backendEnd]  // by the latest connection to the backend; nil if there was none
	served     atomic.Uint64               // gRPC calls that the backend has completed
	firstCheck chan struct{}               // closed when the first check of a gRPC backend has ended, or the checks have stopped
	checking   chan struct{}               // has an element for each test in progress
	active     context.Context             //nolint:containedctx // ends when the route is replaced or the node stops
	stopWatch  context.CancelFunc
	whole      sync.Map // the remote net.Addr of each whole gRPC connection, by its response filter
	logged     rate.Sometimes

	// These are for a TCP backend.
	listeners ListenerTable
	pollDue   chan struct{} // wakes watchTCP
	tcpMu     sync.Mutex
	tcp       tcpHealth
}

// application reports whether the route carries every service of its backend.
func (r *route) application() bool { return r.Protocol == config.ProtocolGRPCApp }

// A RouteStatus is a route in effect.
type RouteStatus struct {
	config.Rule
	Health  Health
	Error   string // of the last check, if it failed
	Running int
	Denied  string // space-separated IDs of the callers that it has recently denied

	Withdrawn    bool        // the backend is unhealthy, and the node will notice its recovery without any calls
	MostlyErrors bool        // of its recent calls
	Reason       reason.Code // of Error
}

// NewRoutes returns an empty table.
func NewRoutes(c RoutesConfig) *Routes {
	if c.Listeners == nil {
		c.Listeners = func(context.Context, string) (sockets.Presence, netip.AddrPort) {
			return sockets.PresenceUnknown, netip.AddrPort{}
		}
	}

	r := &Routes{config: c, listeners: map[string]*Listener{}}
	r.running, r.stop = context.WithCancel(context.Background())
	r.table.Store(&map[string]*route{})
	return r
}

// Drain ends the health checks, and asks the clients of whole gRPC connections to move elsewhere.
func (r *Routes) Drain() { r.stop() }

// Apply replaces the routes. Calls that are no longer allowed end at once. Calls to a backend that
// was removed or replaced can continue for grace.
func (r *Routes) Apply(rules []config.Rule, grace time.Duration) {
	r.rules = rules
	r.grace = grace
	rules = slices.Clip(rules) // so that the appends below do not write to the caller's array
	for service, l := range r.listeners {
		rules = append(rules, config.Rule{Service: service, Protocol: config.ProtocolTCP, NoHealthCheck: true, Allow: *l.list.Load()})
	}

	old := *r.table.Load()
	next := make(map[string]*route, len(rules))
	for _, rule := range rules {
		// A change to only these options keeps the route and its calls.
		fixed := rule
		fixed.Allow = config.AllowList{}
		fixed.Drain = false
		fixed.MemberAddress = false
		fixed.Hold = 0

		rt := old[rule.Service]
		if rt == nil || rt.Rule != fixed {
			rt = r.open(fixed, rule.Allow)
		}
		rt.allow.Store(&rule.Allow)
		rt.perMember.Store(rule.MemberAddress)
		rt.hold.Store(int64(rule.Hold))
		rt.setDraining(rule.Drain, old[rule.Service])
		next[rule.Service] = rt
	}
	r.table.Store(&next)
	r.announceDrains(old, next)

	r.retired = slices.DeleteFunc(r.retired, func(rt *route) bool { return rt.rule.Drained() })
	for service, rt := range old {
		if next[service] != rt {
			rt.stopWatch()
			grace := grace
			if rt.listener != nil { // as with TCP, its connections outlive it
				grace = forever
			}
			rt.rule.Retire(grace, func() { go rt.backend.close() })
			r.retired = append(r.retired, rt)
		}
	}

	// A service's current allow list also applies to the calls of its retired routes.
	for _, rt := range slices.AppendSeq(slices.Clone(r.retired), maps.Values(next)) {
		if current := next[rt.Service]; current != nil {
			rt.rule.SetAllow(allow.Of(current.allow.Load()))
		}
	}
}

// open creates the route for a rule, and starts its health checks unless they are disabled.
func (r *Routes) open(rule config.Rule, list config.AllowList) *route {
	ctx, cancel := context.WithCancel(r.running)
	rt := &route{
		Rule: rule, rule: r.config.Calls.NewRule(inflight.Server, rule.Service, allow.Of(list)),
		backend: &backend{address: rule.Address, budget: r.config.Calls.Budget()}, firstCheck: make(chan struct{}),
		listeners: r.config.Listeners, pollDue: make(chan struct{}, 1),
		checking: make(chan struct{}, maxChecks), stopWatch: cancel, logged: rate.Sometimes{First: 1, Interval: logEvery},
		listener: r.listeners[rule.Service], active: ctx, limits: newLimits(rule, r.config.MaxMessage, r.config.Log),
	}
	rt.limits.atRoute = true
	rt.backend.dial = dialNoting(r.config.Dial, rule.Socket(), rt.reached.Store)
	if rt.application() && !rule.NoHealthCheck {
		detector := new(freezeDetector)
		rt.backend.dial = detector.observe(rt.backend.dial)
		r.watchers.Go(func() { rt.endCallsIfFrozen(ctx, detector) })
	}

	switch {
	case rule.NoHealthCheck:
	case rule.TCP():
		r.watchers.Go(func() { rt.watchTCP(ctx, r.config.Changed) })
	default:
		r.watchers.Go(func() { rt.watchGRPC(ctx, r.config.Changed, r.loopOf) })
	}
	if !rule.TCP() && rt.hasHostName() && r.config.Resolve != nil {
		r.watchers.Go(func() { rt.followName(ctx, r.config.Resolve) })
	}

	if rt.listener == nil {
		r.config.Log.Info("routing service to backend", "service", rule.Service, "backend", rule.Address)
	}
	return rt
}

// Status returns the routes, except those to listeners, sorted by service.
func (r *Routes) Status() (list []RouteStatus) {
	for _, rt := range *r.table.Load() {
		if rt.listener == nil {
			list = append(list, rt.status())
		}
	}
	slices.SortFunc(list, func(a, b RouteStatus) int { return strings.Compare(a.Service, b.Service) })
	return list
}

func (r *route) status() RouteStatus {
	checked := r.checked.Load()
	s := RouteStatus{Rule: r.Rule, Health: checked.health(), Running: r.rule.Running(), Denied: strings.Join(r.rule.RecentPeers(), " ")}
	s.Withdrawn = checked.withdrawn()
	s.Drain = r.draining.Load()
	s.MemberAddress = r.perMember.Load()
	s.Hold = time.Duration(r.hold.Load())
	s.MostlyErrors = r.rule.MostlyErrors()
	if list := r.allow.Load(); list != nil {
		s.Allow = *list
	}
	if checked != nil && checked.err != nil {
		s.Error = checked.err.Error()
		s.Reason = reason.Of(checked.err)
	}
	return s
}

// Handle passes one call or tunnel of an authenticated member to its backend.
func (r *Routes) Handle(in grpc.ServerStream, conn *inflight.Conn, caller pki.Member) (err error) {
	ctx := in.Context()
	method, _ := grpc.Method(ctx)
	path := parsePath(method)
	service, isTunnel := path.route, path.tunnel
	rt := (*r.table.Load())[service]
	if rt == nil { // the caller may not have learned yet that the route is gone
		r.logRefusal(in, path, caller, codes.Unimplemented)
		return unsent(in, status.Errorf(codes.Unimplemented, reason.NoMethodFormat, inflight.Truncate(method, 300)))
	}

	// The two forms of paths must not mix. A caller that means one service would otherwise reach a whole application.
	if path.application != rt.application() {
		r.logRefusal(in, path, caller, codes.Unimplemented)
		return unsent(in, status.Errorf(codes.Unimplemented, "route %s has the protocol %s", service, protocolOf(rt.Rule)))
	}

	// Answer a test of the path. One with the wrong protocol continues, and is refused below like a call.
	markedAsCheck := isTunnel == rt.TCP() && len(metadata.ValueFromIncomingContext(ctx, checkKey)) > 0
	if markedAsCheck || path.check {
		return r.answerCheck(rt, in, caller)
	}

	if err := r.checkLoop(ctx, rt); err != nil {
		r.logRefusal(in, path, caller, codes.Unavailable)
		return r.unreachable(rt, in, err)
	}

	isWholeConn := isTunnel && len(metadata.ValueFromIncomingContext(ctx, connectionKey)) > 0
	if isTunnel && inflight.Continues(ctx) {
		if err := r.checkContinues(isWholeConn); err != nil {
			return unsent(in, err)
		}
	}

	abort := conn.Aborter(ctx)
	call, err := rt.rule.BeginMethod(ctx, conn, caller, path.method, abort)
	if err != nil {
		return unsent(in, err)
	}

	call.Watch(inflight.Request, grpcx.InboundReader(ctx))
	if rt.perMember.Load() {
		call.MemberAddress = sockets.MemberAddress(caller.ID)
	}
	if isTunnel {
		ended := call.AuditTunnel(ctx)
		defer func() { ended(err) }()
	}

	switch {
	case isWholeConn && rt.Balance == config.BalanceConnection:
		call.Attribute(inflight.ByBackend, false)
		err = r.connection(rt, in, call, caller)
	case isTunnel && rt.TCP() && !isWholeConn:
		call.Attribute(inflight.ByBackend, false)
		err = r.tunnel(rt, &pacedResponses{in, pacer{call: call}}, call, caller, abort)
	case isTunnel:
		err = unsent(in, status.Errorf(codes.Unimplemented, "route %s carries gRPC, not TCP", service))
	case rt.TCP():
		err = unsent(in, status.Errorf(codes.Unimplemented, "route %s carries TCP, not gRPC", service))
	default:
		call.Audit(ctx)
		err = r.pass(rt, in, call, caller, path.method)
	}
	return call.End(err)
}

// logRefusal logs a call that is refused before it reaches the rule of a route. A test of the path is not a call.
func (r *Routes) logRefusal(in grpc.ServerStream, path callPath, caller pki.Member, code codes.Code) {
	if len(metadata.ValueFromIncomingContext(in.Context(), checkKey)) > 0 {
		return
	}
	if path.route == "" { // the path is invalid
		path.method, _ = grpc.Method(in.Context())
	}
	r.config.Calls.LogUnmatched(inflight.Server, inflight.Failure{Service: path.route, Method: path.method, Peer: caller.ID, Code: code})
}

// pass hands one gRPC call to the route's backend, with the caller's identity in its headers.
func (r *Routes) pass(rt *route, in grpc.ServerStream, call *inflight.Call, caller pki.Member, method string) error {
	ctx := in.Context()
	call.Attribute(inflight.ByBackend, false)
	err := rt.admit(ctx)
	// The clients of an application can ask its backend about its health, as they could without a route.
	asksHealth := errors.Is(err, errNotServing) && serviceOf(method) == upstream.HealthService
	if err != nil && !asksHealth {
		return r.unreachable(rt, in, err)
	}

	conn, err := rt.backend.acquire(ctx, rt.connectTimeout(ctx))
	if timedOut(err) {
		return r.unreachable(rt, in, err)
	} else if err != nil {
		return unsent(in, err)
	}
	defer conn.release()

	through := newPassthrough(in, call, method, rt.limits)
	defer through.close()
	if err := through.memory.add(through.headers); err != nil {
		call.Attribute(inflight.ByRoute, false)
		return unsent(in, err)
	}

	delete(through.headers, opaqueEncodingKey) // run gives the backend the standard header
	through.source.settle()                    // a route has only one backend, so it keeps no messages for a retry
	through.headers[PeerID] = []string{textOf(caller.ID)}
	through.headers[PeerMode] = []string{caller.Mode().String()}
	if !call.Roles.IsZero() {
		through.headers[PeerRoles] = []string{call.Roles.String()}
	}

	if through.announcedComplete { // a caller that claims this falsely only delays its own call
		through.source.readAhead()
	}

	seen := &inflight.Attempt{Backend: true}
	trailer, err := through.run(ctx, conn, seen, inflight.Compression(ctx))
	endedBy := inflight.ByBackend
	if seen.HitOwnLimit(err) {
		endedBy = inflight.ByRoute
	}
	call.Attribute(endedBy, seen.Answered(err))
	if seen.Requests.Load() > 1 {
		call.SentSeveralRequests()
	}

	if seen.Unseen(err) {
		return r.unreachable(rt, in, err)
	}
	if seen.Heard() && ctx.Err() == nil && status.Code(err) != codes.DeadlineExceeded {
		// The backend has answered in time, which outweighs a health check that times out.
		rt.served.Add(1)
	}
	in.SetTrailer(trailer)
	return err
}

// unreachable ends a call that did not get to the backend. The cause is only logged, because it
// names addresses on this host.
func (r *Routes) unreachable(rt *route, in grpc.ServerStream, cause error) error {
	rt.logged.Do(func() {
		r.config.Log.Warn("route backend is unreachable", "service", rt.Service, "backend", rt.Address, "error", cause)
	})
	state := "cannot be reached"
	switch {
	case errors.Is(cause, errNotServing):
		state = "is not serving"
	case errors.Is(cause, errLoop):
		state = "is one of its own forwards, so the call would loop"
	case rt.listener != nil:
		state = "is not accepting connections"
	}
	return unsent(in, status.Errorf(codes.Unavailable, "route %s: the backend behind this node %s", rt.Service, state))
}

// unsent sets the trailer that lets the caller try another provider, and returns err.
func unsent(in grpc.ServerStream, err error) error {
	inflight.MarkUnsent(in)
	return err
}

// Close removes all routes and ends their calls.
func (r *Routes) Close() {
	clear(r.listeners)
	r.Apply(nil, 0)
	r.self.close()
	for _, rt := range r.retired {
		rt.rule.Retire(0, nil)
		rt.backend.close()
	}
	r.watchers.Wait()
}

// setDraining makes the route refuse new calls and dismiss its whole connections, or accept calls again. before is the
// service's route until now, and may be r or nil.
func (r *route) setDraining(draining bool, before *route) {
	wasOffered := before != nil && !before.draining.Load()
	r.rule.SetDraining(draining, !wasOffered) // first, so that a route that is reported as draining does refuse calls
	r.draining.Store(draining)
	if draining {
		r.dismissConnections()
	}
}

// announceDrains notifies the callers of the gRPC routes that refuse calls, after the table has changed from old to next.
// Those include the routes that were removed, because a caller may not have learned of that either. A TCP route needs no
// notice, since a refused tunnel can always be opened elsewhere. A node that has withdrawn announces every route.
func (r *Routes) announceDrains(old, next map[string]*route) {
	announcer := r.config.Calls.Drains()
	var draining, removed []string
	for _, service := range slices.Sorted(maps.Keys(next)) {
		if rt := next[service]; r.withdrawn || (rt.draining.Load() && !rt.TCP()) {
			draining = append(draining, service)
		}
	}

	for service, rt := range old {
		if next[service] == nil && !rt.TCP() {
			removed = append(removed, service)
		}
	}
	for _, service := range announcer.Draining() {
		if next[service] == nil && old[service] == nil && len(removed) < config.MaxRoutes {
			removed = append(removed, service)
		}
	}

	announcer.Set(slices.Concat(draining, removed))
}
