package transport

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/lists"
)

// Limits on inbound connections. A connection is unproven, or unauthenticated, until the client has
// shown that it is a member (on the gossip port) or holds a token (on the registration port).
const (
	// MaxUnproven limits the unauthenticated connections from unknown addresses. Those from
	// members' addresses have a separate limit of the same size, so outsiders cannot lock members
	// out.
	MaxUnproven = 64
	// MaxUnprovenPerAddress limits the unauthenticated connections from one unknown IPv4 address or
	// IPv6 /64.
	MaxUnprovenPerAddress = 4
	// UnprovenLife is how long a connection may stay unauthenticated.
	UnprovenLife = 10 * time.Second
	// MaxUnprovenBytes limits the bytes read from an unauthenticated connection. A handshake takes
	// 2 to 10 KiB, and a registration as much again before its token is verified. gRPC needs up to
	// seven times as much memory if a message arrives in one-byte frames.
	MaxUnprovenBytes = 32 << 10
	// MaxProven limits the authenticated connections.
	MaxProven = 4096
	// MaxJoiners limits how many of those are registrations. Anyone with a token, even an expired
	// one, can authenticate connections as fast as the rate limits allow, and must not crowd out
	// members.
	MaxJoiners = 256

	// maxRecent limits the addresses that are remembered because a client there authenticated.
	maxRecent     = 1024
	maxRelayKnown = 8 * MaxUnproven // two for each edge of a full relay

	// A paced gate waits for at most one slow handshake, so that a silent client delays the others only briefly.
	maxSlotWait = time.Second
	slotPoll    = 2 * time.Millisecond
)

var (
	errDropped = errors.New("the connection was dropped before authentication completed")
	errTooMany = errors.New("the node has too many open connections")
	errBudget  = errors.New("the client sent too much data before authenticating")
)

// GateConfig holds the dependencies of a [Gate].
type GateConfig struct {
	// Known reports whether an address belongs to a known member. It is called once per connection
	// and must be fast. If it is nil, no address is known.
	Known func(netip.Addr) bool
	// Rand chooses the connection to drop when the gate is full. It is used under the gate's lock.
	// If it is nil, a randomly seeded generator is used.
	Rand *rand.Rand
	// Until PacedUntil, a full gate briefly waits for a slot before it drops a connection. After a restart, all
	// connections that have waited in the kernel arrive at once, from addresses that the gate has forgotten.
	PacedUntil time.Time
}

// A Gate limits the connections that unauthenticated clients can open. It sits between listeners
// and their servers, and maintains these invariants:
//
//   - Every open connection that it admitted is counted in exactly one of unknown, known and
//     proven.
//   - unknown and known each hold at most MaxUnproven connections, and unknown holds at most
//     MaxUnprovenPerAddress from one address.
//   - A full gate drops a random connection, so that nobody can monopolize the slots. Among known
//     addresses, it drops from the one with the most connections.
//   - recent holds the last maxRecent addresses from which a client authenticated. They count as
//     known, which covers members in client mode, behind NAT or too new for GateConfig.Known.
//     Several members at one address may connect at once.
type Gate struct {
	isKnown func(netip.Addr) bool
	limit   int         // MaxUnproven, except for connections that arrive through a relay
	relays  atomic.Bool // the node has edges, so known holds up to maxRelayKnown

	pacedUntil time.Time

	mu      sync.Mutex
	rand    *rand.Rand
	unknown []*gated
	known   []*gated
	recent  *base.Cache[netip.Addr, bool]
	proven  int
	joiners int    // how many of the proven connections are registrations
	dropped uint64 // unauthenticated connections that the gate has closed
}

// NewGate returns an empty Gate.
func NewGate(c GateConfig) *Gate {
	if c.Known == nil {
		c.Known = func(netip.Addr) bool { return false }
	}
	if c.Rand == nil {
		c.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	return &Gate{isKnown: c.Known, limit: MaxUnproven, pacedUntil: c.PacedUntil, rand: c.Rand, recent: base.NewCache[netip.Addr, bool](maxRecent)}
}

// Listen returns a listener whose connections pass through the gate. One gate can guard several
// listeners.
func (g *Gate) Listen(l net.Listener) net.Listener { return gateListener{Listener: l, gate: g} }

type gateListener struct {
	net.Listener
	gate *Gate
}

// Accept waits for a free slot only while the gate is paced, because the server must keep accepting while the
// gate is full.
func (l gateListener) Accept() (net.Conn, error) {
	c, err := l.gate.accept(l.Listener)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// accept waits for the next connection on l and admits it to the gate.
func (g *Gate) accept(l net.Listener) (*gated, error) {
	c, err := l.Accept()
	if err != nil {
		return nil, err
	}
	tune(c)
	host := hostOf(c.RemoteAddr())
	g.awaitSlot(host)
	return g.enterFrom(c, host), nil
}

// awaitSlot blocks while the gate is paced and has no slot for host, but at most for maxSlotWait.
func (g *Gate) awaitSlot(host netip.Addr) {
	deadline := time.Now().Add(min(maxSlotWait, time.Until(g.pacedUntil)))
	for time.Now().Before(deadline) && g.isFullFor(host) {
		time.Sleep(slotPoll)
	}
}

func (g *Gate) isFullFor(host netip.Addr) bool {
	known := g.isKnown(host)
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.victimsFor(g.stateFor(host, known), sourceOf(host))) > 0
}

// stateFor returns the state of a new connection from host. g.mu must be held.
func (g *Gate) stateFor(host netip.Addr, known bool) gateState {
	if recent, _ := g.recent.Get(host); known || recent {
		return stateKnown
	}
	return stateUnknown
}

// gateState is the state of a connection in a gate.
type gateState uint8

const (
	stateGone gateState = iota // closed, dropped or relayed
	stateUnknown
	stateKnown
	stateProven
)

// gated is a connection that came through a gate. The gate's lock guards its state.
type gated struct {
	*hooked
	gate   *Gate
	host   netip.Addr
	source netip.Prefix
	state  gateState
	timer  *time.Timer
	joiner bool         // authenticated by a token
	budget atomic.Int64 // bytes that may still be read before authentication
	free   atomic.Bool  // the budget no longer applies
	known  bool         // it came from a known address
	unread []byte       // bytes that were read ahead, which Read returns first
	shared *Port        // where it goes if it presents no certificate; nil unless the port is shared

	// Set if it arrived through a relay.
	via     string // the relay's address
	ticket  []byte
	session *direct.Session
	proved  func() // called when it authenticates
}

// Read returns any bytes that were read ahead, and then reads from the socket. It closes an unauthenticated connection
// that exceeds its budget.
func (c *gated) Read(b []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(b, c.unread)
		c.unread = c.unread[n:]
		if len(c.unread) == 0 {
			c.unread = nil
		}
		return n, nil
	}
	n, err := c.hooked.Read(b)
	if !c.free.Load() && c.budget.Add(-int64(n)) < 0 {
		c.gate.drop(c)
		return 0, errBudget
	}
	return n, err
}

// enterFrom admits a connection from host, and drops another if the gate is full.
func (g *Gate) enterFrom(c net.Conn, host netip.Addr) *gated {
	conn := &gated{hooked: &hooked{Conn: c}, gate: g, host: host, source: sourceOf(host)}
	known := g.isKnown(host)
	conn.budget.Store(MaxUnprovenBytes)
	g.mu.Lock()
	conn.state = g.stateFor(host, known)
	conn.known = conn.state == stateKnown
	var victim *gated
	if victims := g.victimsFor(conn.state, conn.source); len(victims) > 0 {
		victim = g.dropOne(victims)
	}
	list := g.list(conn.state)
	*list = append(*list, conn)
	conn.timer = time.AfterFunc(UnprovenLife, func() { g.drop(conn) })
	g.mu.Unlock()
	if victim != nil {
		_ = victim.hooked.Close()
	}
	return conn
}

// victimsFor returns the connections of which one must be dropped to admit another, or nil if that has a slot. g.mu must
// be held.
func (g *Gate) victimsFor(state gateState, source netip.Prefix) []*gated {
	candidates := *g.list(state)
	if state == stateUnknown {
		sameSource := lists.Filter(candidates, func(c *gated) bool { return c.source == source })
		if len(sameSource) >= MaxUnprovenPerAddress {
			return sameSource
		}
	}
	raisedLimit := state != stateUnknown && g.relays.Load() // a relay admits more from known addresses
	atLimit := len(candidates) >= g.limit && !raisedLimit
	if atLimit || len(candidates) >= maxRelayKnown {
		return dropCandidates(candidates)
	}
	return nil
}

// dropCandidates returns the connections that a full gate may drop: those of the busiest address if
// it exceeds MaxUnprovenPerAddress, and otherwise all. Many members behind one address thus
// displace each other rather than a member elsewhere.
func dropCandidates(all []*gated) []*gated {
	count := map[netip.Prefix]int{}
	busiest := all[0].source
	for _, c := range all {
		count[c.source]++
		if count[c.source] > count[busiest] {
			busiest = c.source
		}
	}
	if count[busiest] <= MaxUnprovenPerAddress {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(c *gated) bool { return c.source != busiest })
}

// dropOne frees the slot of a random one of the given connections and returns that connection, which the caller must
// close. g.mu must be held.
func (g *Gate) dropOne(among []*gated) *gated {
	victim := among[g.rand.IntN(len(among))]
	g.leave(victim)
	g.dropped++
	return victim
}

// drop closes conn if it is still unauthenticated.
func (g *Gate) drop(conn *gated) {
	g.mu.Lock()
	unproven := conn.state == stateUnknown || conn.state == stateKnown
	if unproven {
		g.leave(conn)
		g.dropped++
	}
	g.mu.Unlock()
	if unproven {
		_ = conn.hooked.Close()
	}
}

// leave frees the connection's slot. g.mu must be held.
func (g *Gate) leave(conn *gated) {
	if conn.state == stateProven {
		g.proven--
		if conn.joiner {
			g.joiners--
		}
	} else if list := g.list(conn.state); list != nil {
		// Remove conn by moving the last element into its place.
		i, last := slices.Index(*list, conn), len(*list)-1
		(*list)[i], (*list)[last] = (*list)[last], nil
		*list = (*list)[:last]
	}
	conn.state = stateGone
	conn.timer.Stop()
}

// list returns the list that holds the connections in the given state, or nil if that state has no list.
func (g *Gate) list(state gateState) *[]*gated {
	switch state {
	case stateUnknown:
		return &g.unknown
	case stateKnown:
		return &g.known
	}
	return nil
}

// prove marks the connection as authenticated, by a token if joiner is set and otherwise as a member's. It fails if the
// connection has been dropped, or if there are too many authenticated connections, in which case it stays
// unauthenticated.
func (c *gated) prove(joiner bool) error {
	g := c.gate
	g.mu.Lock()
	defer g.mu.Unlock()

	switch {
	case c.state == stateProven:
		return nil
	case c.state == stateGone:
		return errDropped
	case g.proven >= MaxProven:
		return errTooMany
	case joiner && g.joiners >= MaxJoiners:
		return errTooMany
	}

	g.leave(c)
	c.state = stateProven
	c.free.Store(true)
	g.proven++
	c.joiner = joiner
	if joiner {
		g.joiners++
	}

	g.remember(c.host)
	if c.proved != nil {
		c.proved()
	}
	return nil
}

// release removes a relayed connection from the gate without counting it as authenticated. member
// says whether its address is known to belong to a member.
func (c *gated) release(member bool) {
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	c.gate.leave(c)
	if member {
		c.gate.remember(c.host)
	}
}

// remember adds host to g.recent, evicting the least recently used address. g.mu must be held.
func (g *Gate) remember(host netip.Addr) {
	if host.IsValid() {
		g.recent.Renew(host, true)
	}
}

// Close frees the connection's slot and closes it.
func (c *gated) Close() error {
	c.gate.mu.Lock()
	c.gate.leave(c)
	c.gate.mu.Unlock()
	return c.hooked.Close()
}

// prove marks c as authenticated if it came through a gate.
func prove(c raw, joiner bool) error {
	if g, ok := c.(*gated); ok {
		return g.prove(joiner)
	}
	return nil
}

// sourceOf returns the prefix to which per-address limits apply. An IPv6 host usually controls
// at least a /64 (RFC 6177).
func sourceOf(host netip.Addr) netip.Prefix {
	bits := 32
	if host.Is6() {
		bits = 64
	}
	p, _ := host.Prefix(bits) // connections without an IP address share the zero prefix
	return p
}
