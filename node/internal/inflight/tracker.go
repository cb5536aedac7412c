// Package inflight owns the state of the calls and tunnels that a node carries for applications. A [Tracker] enforces
// allow lists and the limits on concurrency and memory, and keeps statistics per service. An [Attempt] records one try of
// a call at one provider, and decides whether the call may be repeated. An [Announcer] and a [ReadinessProbe] say when a
// service takes no new calls.
//
// The package must not choose a provider or carry messages; packages upstream and proxy do.
package inflight

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/pki"
)

// Limits on concurrent calls. A call beyond them is refused at once.
const (
	MaxPerForward = 1024  // through one forward rule
	MaxPerMember  = 4096  // from one member, to all of this node's services
	MaxInbound    = 16384 // from all members
)

// Config configures a [Tracker].
type Config struct {
	Window     int64 // what a stream is assumed to buffer while its receiver does not read
	MaxMessage int64
	Budget     *grpcx.Budget // sizes the windows of streams; nil selects one of the default size

	// OwnsHeap means that nothing but the node allocates in this process; see [Tracker.SetMemory].
	OwnsHeap bool

	// Identify returns what allow lists need to know about a member. ChainOf returns the chain of an
	// available peer, which is also what a zero chain stands for. Either may be nil, and neither may block.
	Identify func(pki.ID, pki.Chain) allow.Member
	ChainOf  func(pki.ID) pki.Chain

	// While CatchingUp reports true, new calls wait in AwaitRecords, which fails if their caller has lost
	// its membership meanwhile. Both may be nil. callerRestarts is closed once the caller has announced its restart.
	CatchingUp   func() bool
	AwaitRecords func(ctx context.Context, caller pki.Member, needsRoles bool, callerRestarts <-chan struct{}) error

	// Learn applies the grants that a caller presents. It may be nil, and may block.
	Learn func(ctx context.Context, caller pki.Chain, grants []byte)

	// Denied is called for each call that an allow list refuses or ends. Shed is called when calls
	// or connections were ended to free memory. Either may be nil, and neither may block.
	Denied func(side Side, service string, peer pki.ID)
	Shed   func(calls, conns int)

	Trail *audit.Trail // may be nil

	// Log receives the calls that fail, and NameOf returns a member's name for it, or "". Either may be nil.
	Log    *slog.Logger
	NameOf func(pki.ID) string

	heap     func(collect bool) int64 // replaces heapSize in tests
	overhead func() int64             // replaces runtimeOverhead in tests
}

// A Tracker holds the calls of one node. It is safe for concurrent use.
type Tracker struct {
	config        Config
	memory        atomic.Int64
	calls         atomic.Int64      // of all connections
	held          atomic.Int64      // calls in Config.AwaitRecords
	refusals      atomic.Int64      // of header claims, since the last report
	shedCount     atomic.Int64      // see ShedCount
	shedInherited atomic.Int64      // see ShedInherited
	watching      atomic.Bool       // a memory check is scheduled or running
	unexplained   int               // checks in a row; see maxUnexplained
	unmatched     [sides]failureLog // see LogUnmatched
	drains        Announcer
	pausing       [sides]signal // see Pause

	mu       sync.Mutex
	conns    map[*Conn]struct{}
	stats    map[statsKey]*serviceStats
	series   SeriesQuota
	byMember map[pki.ID]int // inbound calls
	running  [sides]int
	paused   int       // of running[Server]; see Rule.Park
	lastUsed time.Time // when a call through a forward last ended

	loopbackTunnels int64
	abandoned       Abandoned
}

// NewTracker returns a tracker without a memory limit.
func NewTracker(c Config) *Tracker {
	if c.heap == nil {
		c.heap = heapSize
		c.overhead = runtimeOverhead
	}
	if c.Budget == nil {
		c.Budget = grpcx.NewBudget(0)
	}
	if c.Identify == nil {
		c.Identify = func(id pki.ID, _ pki.Chain) allow.Member { return allow.Member{ID: id} }
	}
	if c.ChainOf == nil {
		c.ChainOf = func(pki.ID) pki.Chain { return pki.Chain{} }
	}
	if c.Shed == nil {
		c.Shed = func(int, int) {}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.NameOf == nil {
		c.NameOf = func(pki.ID) string { return "" }
	}
	return &Tracker{
		config: c, conns: map[*Conn]struct{}{}, stats: map[statsKey]*serviceStats{}, byMember: map[pki.ID]int{},
		pausing: [sides]signal{newSignal(), newSignal()},
	}
}

// Budget returns Config.Budget.
func (t *Tracker) Budget() *grpcx.Budget { return t.config.Budget }

// Drains returns the announcer for the connections of members.
func (t *Tracker) Drains() *Announcer { return &t.drains }

// Running returns the number of calls in flight on one side, without the tunnels that are paused at a route.
func (t *Tracker) Running(side Side) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if side == Server {
		return t.running[side] - t.paused
	}
	return t.running[side]
}

// LocalUse returns when the forwards last carried a call, and whether a program is connected to them.
func (t *Tracker) LocalUse() (last time.Time, connected bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		for call := range c.tracked {
			if c.kind == Local && !call.multiplexed { // a whole connection may be idle
				return time.Now(), true
			}
		}
		connected = connected || c.kind == Local
	}
	return t.lastUsed, connected
}

// Provider returns what allow lists need to know about an available peer.
func (t *Tracker) Provider(id pki.ID) allow.Member { return t.config.Identify(id, pki.Chain{}) }

// Identify calls Config.Identify.
func (t *Tracker) Identify(id pki.ID, chain pki.Chain) allow.Member {
	return t.config.Identify(id, chain)
}

// ChainOf calls Config.ChainOf.
func (t *Tracker) ChainOf(id pki.ID) pki.Chain { return t.config.ChainOf(id) }

// Recheck ends the calls in flight that their rules no longer allow. Call it when the results of
// Config.Identify may have changed.
func (t *Tracker) Recheck() {
	var denied []func()
	t.mu.Lock()
	for conn := range t.conns {
		denied = append(denied, markDenied(conn.tracked)...)
	}
	t.mu.Unlock()
	for _, end := range denied {
		end()
	}
}

// A Kind says who is at the other end of a connection.
type Kind int

// The kinds of connections.
const (
	Local    Kind = iota // one program
	Member               // a node, whose connection carries the calls of many programs
	Embedded             // the program that embeds the node
	Loopback             // the node itself, whose calls continue those of other connections
	Paused               // nobody; it has the one call of Rule.Park
)

// A Conn is a connection on which calls arrive, from a member or from a local client.
type Conn struct {
	tracker *Tracker
	kind    Kind
	close   func()
	calls   atomic.Int64
	streams atomic.Int64 // see SetStreams
	backlog gauge        // bytes that gRPC has queued but not written, at most
	certain gauge        // the part of them that is known to take memory, and counts toward the budget
	audited sync.Map     // the caller's pki.Roles by *Rule; see Call.Audit

	callerRestarts signal // set if its kind is Member

	// Guarded by the tracker's lock.
	tracked map[*Call]struct{}
	arrival time.Time // see Call.InTransit

	responseArrival time.Time // see Call.responsesInTransit

	// See waiting.go.
	hold        time.Duration
	heldService string
	confirm     func(context.Context)
	waiting     time.Time
	retained    int64
	displaced   bool
}

// Open registers a connection until [Conn.Closed] is called. The tracker calls end to close it.
func (t *Tracker) Open(kind Kind, end func()) *Conn {
	c := &Conn{tracker: t, kind: kind, close: end, tracked: map[*Call]struct{}{}}
	if kind == Member {
		c.callerRestarts = newSignal()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns[c] = struct{}{}
	return c
}

// Closed unregisters the connection.
func (c *Conn) Closed() {
	c.tracker.mu.Lock()
	defer c.tracker.mu.Unlock()
	delete(c.tracker.conns, c)
	// A gauge of -1 ignores later changes, from handlers that outlive the connection.
	c.backlog.Store(-1)
	c.tracker.config.Budget.Queue(-max(0, c.certain.Swap(-1)))
}

// Enter counts a call until [Conn.Leave]. [Rule.Begin] calls it for the calls of applications.
func (c *Conn) Enter() {
	c.calls.Add(1)
	c.tracker.calls.Add(1)
	c.tracker.watch()
}

// Leave undoes [Conn.Enter].
func (c *Conn) Leave() {
	c.calls.Add(-1)
	c.tracker.calls.Add(-1)
}

// Busy reports whether the connection has calls in flight.
func (c *Conn) Busy() bool { return c.calls.Load() > 0 }

// A Direction is one of the two ways in which a call's data flows.
type Direction int

// The directions.
const (
	Request Direction = iota
	Response
)

// A Call is a gRPC call or a tunnel in flight.
type Call struct {
	Roles pki.Roles // of the caller, when the call began

	MemberAddress netip.Addr // from which a route connects to its backend for the caller; usually zero

	BytesReceived, BytesSent atomic.Int64 // by a tunnel, from and to the other node

	ctx     context.Context //nolint:containedctx // of the call
	rule    *Rule
	conn    *Conn
	method  string // empty for a tunnel
	began   time.Time
	abort   func(*status.Status)
	sending [2]atomic.Int64 // by Direction: when the current send began, in Unix nanoseconds; 0 if none
	size    atomic.Int64    // of the message sent last
	kept    atomic.Int64    // bytes held for another attempt
	queued  atomic.Int64    // size of the last response that was added to the backlog

	balancedTunnel bool // see Stats.BalancedTunnels

	responded atomic.Int64 // bytes that Respond has passed to gRPC

	readers [2]atomic.Pointer[grpcx.WindowReader] // by Direction; see Watch

	pausable  atomic.Bool            // see SetPausable
	inherited atomic.Bool            // see SetInherited
	opening   atomic.Bool            // see SetOpening
	dismiss   atomic.Pointer[func()] // see SetDismiss

	// Set by the goroutine that calls End.
	by              Party
	answered        bool
	severalRequests bool

	// Guarded by the tracker's lock.
	peer     pki.ID
	lastPeer pki.ID    // the latest peer that was not zero
	chain    pki.Chain // of the peer; kept, because a provider can leave the query order or renew its chain
	aborted  *status.Status
	timed    bool

	multiplexed, used bool // see Multiplex

	undelivered func() bool // see WatchDelivery
}

// Sending marks the call as passing on a message of the given size, until [Call.Sent]. A call that
// stays in this state has a receiver that does not keep up, so its buffers are filling.
func (c *Call) Sending(d Direction, size int) {
	c.size.Store(int64(size))
	c.sending[d].Store(time.Now().UnixNano())
}

// Sent undoes [Call.Sending].
func (c *Call) Sent(d Direction) { c.sending[d].Store(0) }

// Watch sets the reader of the stream on which the data of one direction arrives, which may be nil.
func (c *Call) Watch(d Direction, r *grpcx.WindowReader) { c.readers[d].Store(r) }

// Budget returns the budget of the call's tracker.
func (c *Call) Budget() *grpcx.Budget { return c.rule.tracker.config.Budget }

// Keep records how many bytes the call holds in order to send them again. It must end with 0.
func (c *Call) Keep(n int) {
	if change := int64(n) - c.kept.Swap(int64(n)); change != 0 {
		c.Budget().Keep(change)
	}
}

// Connected records the latency of a tunnel now, instead of its whole lifetime at the end.
func (c *Call) Connected() {
	t := c.rule.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.timed {
		c.timed = true
		c.rule.stats.observe(time.Since(c.began))
	}
}

// SetPeer records the provider of a forwarded call. If the rule does not allow that peer, it ends the
// call and returns the reason.
func (c *Call) SetPeer(id pki.ID) error {
	return c.SetVerifiedPeer(id, c.rule.tracker.config.ChainOf(id))
}

// SetVerifiedPeer is like SetPeer, with the chain that the provider has presented in its handshake.
func (c *Call) SetVerifiedPeer(id pki.ID, chain pki.Chain) error {
	r := c.rule
	r.tracker.mu.Lock()
	c.peer, c.chain = id, chain
	if !id.IsZero() {
		c.lastPeer = id
	}
	why := c.denial()
	if why == nil {
		r.tracker.mu.Unlock()
		return nil
	}
	abort, ok := c.markAborted(why)
	r.tracker.mu.Unlock()
	if ok {
		abort()
	}
	return r.deny(id, why)
}

// denial says why the rule refuses the call's peer, if it has one, or returns nil. The caller holds the lock.
func (c *Call) denial() *status.Status {
	if c.peer.IsZero() {
		return nil
	}
	why := c.rule.denial(c.rule.tracker.config.Identify(c.peer, c.chain))
	if c.awaitsRoles(why) {
		return nil
	}
	return why
}

// End records the outcome. It returns err, or the reason if the tracker ended the call.
func (c *Call) End(err error) error {
	r, t := c.rule, c.rule.tracker
	c.conn.Leave()
	if c.conn.kind == Paused {
		defer c.conn.Closed()
	}
	now := time.Now()

	t.mu.Lock()
	if c.aborted != nil {
		err = c.aborted.Err()
	} else if code := status.Code(err); code == codes.Canceled || code == codes.DeadlineExceeded {
		c.dropResponses()
	} else {
		c.responsesInTransit(now)
	}

	r.remove(c)
	if r.side == Client && c.conn.kind == Local {
		t.lastUsed = now
	}
	if r.side == Client && status.Code(err) != codes.PermissionDenied {
		// The provider counts as in use; see RecentPeers.
		r.recent.note(c.peer, c.began)
	}

	code := CodeOf(c.ctx, c.began, err)
	took := now.Sub(c.began)
	var failure Failure
	// The usual end of a whole connection is not counted, because its calls are.
	disconnected := c.multiplexed && code <= codes.Unknown
	if !disconnected {
		r.count(now, c.method, code, c.answered)
	}
	if c.severalRequests {
		r.stats.methods.NoteSeveralRequests(c.method)
	}
	if !disconnected && code != codes.OK {
		failure = c.failure(code, took)
	}
	if !c.timed {
		r.stats.observe(took)
	}

	drained := r.takeDrained()
	t.mu.Unlock()
	r.logFailure(failure)
	drained()
	return err
}

// markAborted records why the tracker ends the call, and returns the function that ends it. It reports false if the
// call is marked already. The caller holds the lock, and calls the function after releasing it.
func (c *Call) markAborted(why *status.Status) (abort func(), ok bool) {
	if c.aborted != nil {
		return nil, false
	}
	c.aborted = why
	return func() { c.abort(why) }, true
}

// Aborter returns a function that ends the inbound gRPC call of ctx with a status, even while its
// handler is blocked in SendMsg or RecvMsg. gRPC has no documented way to do that, so the function
// closes the connection if a later version of gRPC lacks the method that it uses.
func (c *Conn) Aborter(ctx context.Context) func(*status.Status) {
	return func(why *status.Status) {
		s, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ WriteStatus(*status.Status) error })
		if !ok {
			c.close()
			return
		}
		if err := s.WriteStatus(why); err != nil && ctx.Err() == nil {
			c.close()
		}
	}
}

// Compression returns the encoding of the inbound gRPC call of ctx, or "" if it is not compressed.
func Compression(ctx context.Context) string {
	s, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ RecvCompress() string })
	if !ok || s.RecvCompress() == "identity" {
		return ""
	}
	return s.RecvCompress()
}
