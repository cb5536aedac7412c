package relay

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

// Limits of one relay.
const (
	MaxEdges           = 256
	MaxConnections     = MaxEdges * MaxEdges // after a failure, each edge may probe every other
	MaxEdgeConnections = 512

	// NewRate and NewBurst limit an edge's new connections: per second, and at once. They apply
	// separately to callers at known addresses and to all others.
	NewRate  = 32
	NewBurst = 256

	// congestedSpacing is the time between an edge's new gossip connections while gossip waits for the rate.
	// With more, all handshakes would time out and be repeated, and the relay would never recover.
	congestedSpacing = 10 * time.Second
)

// An edge counts as throttled once its connections have waited for throttleWait in total, and until
// none has waited for throttleQuiet.
const (
	throttleWait  = time.Second
	throttleQuiet = 30 * time.Second
)

// Errors that refuse or end a [Session].
var (
	ErrFull       = fmt.Errorf("it already relays for the maximum of %d members", MaxEdges)
	ErrNotOffered = errors.New("it no longer offers to relay")
	ErrStopping   = errors.New("it is shutting down")
	ErrReplaced   = errors.New("another process with the same identity has taken over the relay")
	ErrNotMember  = errors.New("it does not accept this node's certificate")
)

// A Limit names what a relay has run out of.
type Limit int

// The limits that a [Hub] reports.
const (
	LimitEdges Limit = iota
	LimitConnections
	LimitRate
)

// A Hub is a node's work as a relay. The zero value does not offer to relay.
type Hub struct {
	// Reached, if not nil, is called when a limit affects an edge. It must not block.
	Reached func(Limit, pki.ID)
	// Moved, if not nil, is called with the number of bytes relayed.
	Moved func(now time.Time, bytes int)

	pacer  pacer
	bytes  atomic.Uint64
	waited atomic.Int64

	mu       sync.Mutex
	offered  bool
	stopping bool
	edges    map[edgeKey]*edge // those with a session or connections
	calls    map[Ticket]*call
	attached int // edges with a session
}

// An edge is a member that uses this relay, or whose connections have outlived its session.
type edge struct {
	id      pki.ID
	share   share
	offers  chan Offer
	known   *rate.Limiter
	unknown *rate.Limiter

	// The hub guards the remaining fields.
	session   *Session // the latest, even if it has ended
	calls     int
	admitted  time.Time // its latest connection for gossip from a known address
	waited    time.Duration
	quiet     *time.Timer // clears waited
	throttled bool
}

// An Offer notifies an edge of a connection that is waiting for it.
type Offer struct {
	Ticket Ticket
	Caller netip.Addr // not valid if the caller is the relay itself
	Port   uint16     // the caller's
}

// Credentials describe the certificate with which an edge opened its session.
type Credentials struct {
	ID     pki.ID
	Epoch  uint64
	Member func() bool // whether the edge is still a member
}

// A Session is one Relay stream of an edge.
type Session struct {
	Offers  <-chan Offer
	Changed chan struct{} // receives a value when Throttled changes
	Held    chan struct{} // closed by Hold
	Done    chan struct{} // closed when the hub ends the session
	Err     error         // why; set before Done is closed

	hub         *Hub
	edge        *edge
	credentials Credentials
}

// Configure sets whether the hub accepts edges, and its rate in bytes per second, or 0 for no limit.
// Withdrawing the offer ends all sessions. Their connections continue.
func (h *Hub) Configure(offer bool, bytesPerSecond int64) {
	if h.pacer.rate.Load() != bytesPerSecond {
		h.pacer.setRate(bytesPerSecond)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.offered = offer
	if !offer {
		h.endSessions(ErrNotOffered)
	}
}

// Stop ends all sessions and accepts no more. Their connections continue.
func (h *Hub) Stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopping = true
	h.endSessions(ErrStopping)
}

// Close is like Stop, but also closes all connections.
func (h *Hub) Close() {
	h.Stop()
	h.CloseConnections()
}

// CloseConnections closes all relayed connections.
func (h *Hub) CloseConnections() { h.closeIf(func(*call) bool { return true }) }

func (h *Hub) endSessions(err error) {
	for _, e := range h.edges {
		e.session.end(err)
	}
}

// Attach starts a session, which replaces any that the edge already has. The caller must close it.
func (h *Hub) Attach(c Credentials) (*Session, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	e := h.edges[keyOf(c.ID)]
	switch {
	case h.stopping:
		return nil, ErrStopping
	case !h.offered:
		return nil, ErrNotOffered
	case !e.attached() && h.attached == MaxEdges:
		h.reached(LimitEdges, c.ID)
		return nil, ErrFull
	case e == nil:
		e = &edge{
			id: c.ID, offers: make(chan Offer, MaxEdgeConnections),
			known: rate.NewLimiter(NewRate, NewBurst), unknown: rate.NewLimiter(NewRate, NewBurst),
		}
	default:
		e.session.end(ErrReplaced)
	}

	if h.edges == nil {
		h.edges, h.calls = map[edgeKey]*edge{}, map[Ticket]*call{}
	}
	e.session = &Session{
		Offers: e.offers, Changed: make(chan struct{}, 1), Held: make(chan struct{}), Done: make(chan struct{}),
		hub: h, edge: e, credentials: c,
	}
	h.edges[keyOf(c.ID)] = e
	h.attached++
	return e.session, nil
}

// attached reports whether the edge has a session that has not ended. e may be nil.
func (e *edge) attached() bool { return e != nil && e.session.Err == nil }

func (h *Hub) reached(limit Limit, edge pki.ID) {
	if h.Reached != nil {
		h.Reached(limit, edge)
	}
}

// Close ends the session. It reports whether that leaves the edge without one.
func (s *Session) Close() (detached bool) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.end(ErrStopping)
	return !s.hub.edges[keyOf(s.edge.id)].attached()
}

// end ends the session with the given error, unless it has ended already. The caller holds the hub's lock.
func (s *Session) end(err error) {
	if s.Err == nil {
		s.Err = err
		close(s.Done)
		s.hub.attached--
		s.hub.release(s.edge)
	}
}

// release forgets an edge that has neither a session nor connections.
func (h *Hub) release(e *edge) {
	if !e.attached() && e.calls == 0 {
		delete(h.edges, keyOf(e.id))
	}
}

// Throttled reports whether the rate limit has recently delayed the edge's connections.
func (s *Session) Throttled() bool {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return s.edge.throttled
}

// Prove records that the edge has authenticated the caller with a ticket. It ignores the tickets of
// other edges.
func (s *Session) Prove(t Ticket) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if c := s.hub.calls[t]; c != nil && c.edge == s.edge {
		c.prove()
	}
}

// Drop resets the connections with the given tickets, which the edge has lost. It ignores the tickets of other edges.
func (s *Session) Drop(tickets [][]byte) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	for _, b := range tickets {
		var t Ticket
		copy(t[:], b)
		if c := s.hub.calls[t]; c != nil && c.edge == s.edge {
			c.broken.Store(true)
			c.cancel()
		}
	}
}

// Enforce ends the sessions and connections of edges that are no longer members, and those that were
// opened with a certificate from before an edge's minimum epoch.
func (h *Hub) Enforce(minEpoch map[pki.ID]uint64) {
	nonMember := map[*edge]bool{}
	h.mu.Lock()
	for _, e := range h.edges {
		c := e.session.credentials
		nonMember[e] = !c.Member()
		if nonMember[e] || c.Epoch < minEpoch[e.id] {
			e.session.end(ErrNotMember)
		}
	}
	h.mu.Unlock()
	h.closeIf(func(c *call) bool { return nonMember[c.edge] || c.epoch < minEpoch[c.edge.id] })
}

// closeIf closes the connections for which match is true.
func (h *Hub) closeIf(match func(*call) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.calls {
		if match(c) {
			c.cancel()
		}
	}
}

// noteWait records that a connection has waited for the rate.
func (h *Hub) noteWait(e *edge, d time.Duration) {
	h.waited.Add(int64(d))
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.quiet == nil {
		e.quiet = time.AfterFunc(throttleQuiet, func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			e.waited = 0
			e.setThrottled(false)
		})
	}
	e.quiet.Reset(throttleQuiet)
	e.waited += d
	if e.waited >= throttleWait && !e.throttled {
		e.setThrottled(true)
		h.reached(LimitRate, e.id)
	}
}

// setThrottled records whether the edge is throttled, and notifies its session of a change. The caller holds the hub's
// lock.
func (e *edge) setThrottled(throttled bool) {
	if e.throttled == throttled {
		return
	}
	e.throttled = throttled
	base.TrySend(e.session.Changed, struct{}{})
}

// Attached reports whether a member uses this node as its relay now.
func (h *Hub) Attached(id pki.ID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.edges[keyOf(id)].attached()
}

// Served returns the edges that have a session or a connection.
func (h *Hub) Served() (edges []pki.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.edges {
		edges = append(edges, e.id)
	}
	return edges
}

// Idle reports whether the hub has no edges, so that no connection can be for it.
func (h *Hub) Idle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.edges) == 0
}

// Stats describes a hub.
type Stats struct {
	Edges       []pki.ID // sorted
	Connections int
	Programs    int      // how many of the connections are for programs
	Called      []pki.ID // the edge of each of those
	Bytes       uint64
	Waited      time.Duration
	Throttled   bool
}

// Stats returns the hub's current state and totals.
func (h *Hub) Stats() Stats {
	s := Stats{Bytes: h.bytes.Load(), Waited: time.Duration(h.waited.Load())}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.edges {
		s.Throttled = s.Throttled || e.throttled
		if e.attached() {
			s.Edges = append(s.Edges, e.id)
		}
	}
	slices.SortFunc(s.Edges, pki.ID.Compare)
	for _, c := range h.calls {
		s.Connections++
		if c.programs {
			s.Programs++
			s.Called = append(s.Called, c.edge.id)
		}
	}
	return s
}
