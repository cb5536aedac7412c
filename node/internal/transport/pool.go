package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxPool is the maximum number of peers in a pool.
	MaxPool = 512

	// minIdleToEvict is how long a peer must be unused before a full pool replaces it. A node can call at most MaxPool
	// different peers in this time, which must suffice for one that scrapes thousands of members.
	minIdleToEvict = 2 * time.Second

	// failedIdle is how long an unused gossip connection is kept after it fails. gRPC keeps
	// redialing it, at a cost of four goroutines.
	failedIdle = 5 * time.Second

	connectTimeout   = time.Second            // for the TCP connection alone, unless the path is known to be slow
	hangTimeout      = 300 * time.Millisecond // after this, Freshen replaces a dial in progress
	handshakeTimeout = 5 * time.Second        // including TLS, which is slow on a busy machine and costly to repeat
	backoffFirst     = 200 * time.Millisecond
	backoffMax       = 5 * time.Second

	// These limits apply where nobody waits for the result, or the caller is patient. They allow for an RTT of 3 s.
	slowConnectTimeout   = patience.Hold
	slowHandshakeTimeout = 12 * time.Second

	scheme    = "g2g-peer"
	authority = "g2g" // placeholder host name, since nodes are identified by ID
)

var (
	// ErrPoolFull means that the pool holds MaxPool peers, all recently used. The pool is
	// unchanged.
	ErrPoolFull = errors.New("the connection pool is full")
	// ErrPoolClosed means that the pool was closed.
	ErrPoolClosed = errors.New("the connection pool is closed")
	// ErrNoAddress means that the peer has no address to dial. The pool is unchanged.
	ErrNoAddress = errors.New("the peer has no known address")
)

// A Dialer opens a raw connection to host:port.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// PoolConfig holds the dependencies of a [Pool]. Source, Registry and Dial are required.
type PoolConfig struct {
	Source   Source
	Registry *Registry
	Dial     Dialer // it must resolve host names itself, which may take long
	// DialTimesOut says that Dial limits the time to connect. Otherwise, the pool does so for an IP address.
	DialTimesOut bool
	// Broken, if set, is called when the remote host closes a gossip connection that the pool still
	// uses, as happens when the peer's process exits. It must not block.
	Broken func(pki.ID)
	// Watch, if set, observes the calls of applications.
	Watch  stats.Handler
	Limits Limits
	// Budget sizes the windows of the calls of applications. Nil selects one of the default size.
	Budget *grpcx.Budget
	// Grants, if set, returns the grants to present with the calls on a Channel.
	Grants func() []byte
	// Hub, if set, reaches the node's own edges. IsOwn reports whether a relay's address is the node's.
	Hub   *relay.Hub
	IsOwn func(address string) bool
}

// A Pool holds the outbound connections to peers: for each peer, one for gossip and, on demand, one
// each for application calls and bulk transfers. The remote node must be the expected peer and a
// server-mode member. Calls fail fast while a peer is unreachable. A Pool is safe for concurrent use.
type Pool struct {
	config   PoolConfig
	retrying retriers

	mu     sync.Mutex
	peers  map[pki.ID]*pooled
	closed bool
}

// pooled is one peer in a pool. It has at least one connection or lease.
type pooled struct {
	addresses []string
	listed    []string // the part of addresses that is from the member record
	conns     [uses]*peerConn
	gossip    [2]*peerConn     // the two that swapFallback exchanges in conns; constant, so it needs no lock
	latency   latency.Estimate // as last passed to Pool.Note
	leases    map[*Lease]struct{}
	wanted    bool // at the last Pool.Sweep
}

func newPooled(addresses []string) *pooled {
	p := &pooled{addresses: slices.Clone(addresses), listed: slices.Clone(addresses)}
	for u := range p.conns {
		p.conns[u] = new(peerConn)
	}
	p.gossip = [2]*peerConn{p.conns[forGossip], p.conns[forFallback]}
	return p
}

// NewPool returns an empty pool.
func NewPool(c PoolConfig) *Pool {
	c.Limits = c.Limits.withDefaults()
	c.Budget = cmp.Or(c.Budget, grpcx.NewBudget(0))
	return &Pool{config: c, peers: make(map[pki.ID]*pooled)}
}

// Conn returns the gossip connection to a peer, creating it if necessary. addresses are the
// view.Paths of the peer's latest member record. Changed addresses are tried at once, regardless of
// backoff. If addresses is empty, the previous ones are kept.
func (p *Pool) Conn(id pki.ID, addresses []string) (*grpc.ClientConn, error) {
	return p.get(id, forGossip, addresses)
}

// get is like Conn for a connection of any use.
func (p *Pool) get(id pki.ID, u use, addresses []string) (*grpc.ClientConn, error) {
	var evicted []*grpc.ClientConn
	// This is deferred first, so that it runs after the lock is released.
	defer func() { closeAll(evicted) }()
	p.mu.Lock()
	defer p.mu.Unlock()
	peer, evicted, err := p.slot(id, addresses)
	if err == nil && u == forGossip {
		peer.useFallback(time.Now())
	}
	if err == nil && peer.conns[u].conn == nil {
		err = p.open(id, u, peer)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", id, err)
	}
	p.peers[id] = peer
	peer.conns[u].ask()
	return peer.conns[u].conn, nil
}

// slot returns the peer's entry, or a new one that the caller must add to the pool. The caller must
// also close the evicted connections. p.mu must be held.
func (p *Pool) slot(id pki.ID, addresses []string) (peer *pooled, evicted []*grpc.ClientConn, err error) {
	peer = p.peers[id]
	switch {
	case p.closed:
		return nil, nil, ErrPoolClosed
	case peer != nil:
		p.move(id, peer, addresses)
		return peer, nil, nil
	case len(addresses) == 0:
		return nil, nil, ErrNoAddress
	case len(p.peers) >= MaxPool:
		if evicted = p.evictIdle(); evicted == nil {
			return nil, nil, ErrPoolFull
		}
	}
	return newPooled(p.ownLinkFirst(addresses)), evicted, nil
}

// ready returns the peer's connection for u if it is established, or nil.
func (p *Pool) ready(id pki.ID, u use) *grpc.ClientConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	if peer == nil {
		return nil
	}
	l := peer.conns[u]
	if !l.established() {
		return nil
	}
	l.ask()
	return l.conn
}

// move applies the addresses of a newer member record. It also keeps the paths of working direct connections, which
// gRPC would otherwise close. p.mu must be held.
func (p *Pool) move(id pki.ID, peer *pooled, addresses []string) {
	addresses = p.ownLinkFirst(addresses)
	unchanged := slices.Equal(peer.addresses, addresses) && len(peer.listed) == len(addresses)
	if len(addresses) == 0 || unchanged {
		return
	}

	isNew := func(address string) bool { return !slices.Contains(peer.listed, address) }
	if slices.ContainsFunc(ownAddresses(addresses), isNew) {
		p.config.Registry.Direct.Moved(id)
	}

	peer.listed = slices.Clone(addresses)
	if kept := p.config.Registry.Direct.KeepPaths(id, peer.listed); !slices.Equal(kept, peer.addresses) {
		peer.addresses = kept
		for i := range peer.conns {
			peer.conns[i].moved(kept)
		}
	}
}

// irreplaceable reports whether a peer has working direct connections, but no relay for new ones.
func (p *Pool) irreplaceable(id pki.ID, peer *pooled) bool {
	listsNoRelay := len(ownAddresses(peer.listed)) == len(peer.listed)
	return listsNoRelay && p.config.Registry.Direct.KeepPaths(id, nil) != nil
}

// idle returns the time since any of the peer's connections was last used.
func (p *pooled) idle(now time.Time) time.Duration {
	return min(p.conns[forGossip].idle(now), p.conns[forPrograms].idle(now), p.conns[forPatient].idle(now), p.conns[forBulk].idle(now))
}

// take detaches and returns the connections that are not wanted. none reports whether the peer has
// no connection or lease left.
func (p *pooled) take(wanted func(use, *peerConn) bool) (taken []*grpc.ClientConn, none bool) {
	none = len(p.leases) == 0
	for i, l := range p.conns {
		switch {
		case l.conn == nil:
		case wanted(use(i), l):
			none = false
		default:
			taken = append(taken, l.take())
		}
	}
	return taken, none
}

// nothing is the argument of pooled.take that wants no connection.
func nothing(use, *peerConn) bool { return false }

// evictIdle removes the least recently used peer if it has been idle for minIdleToEvict, and returns its connections.
// Wanted peers go last, because the timeouts of their gossip calls allow for no handshake. p.mu must be held.
func (p *Pool) evictIdle() []*grpc.ClientConn {
	victim := p.longestIdle(false)
	if victim.IsZero() {
		victim = p.longestIdle(true)
	}
	if victim.IsZero() {
		return nil
	}
	taken, _ := p.peers[victim].take(nothing)
	delete(p.peers, victim)
	return taken
}

// longestIdle returns the peer to evict among the wanted or the unwanted ones, or zero. p.mu must be held.
func (p *Pool) longestIdle(wanted bool) (victim pki.ID) {
	now := time.Now()
	longest := minIdleToEvict
	for id, peer := range p.peers { // iteration order only breaks ties
		if idle := peer.idle(now); idle >= longest && peer.wanted == wanted && len(peer.leases) == 0 {
			victim, longest = id, idle
		}
	}
	return victim
}

// Absent reports whether every address of a peer has refused a connection since the given time.
func (p *Pool) Absent(id pki.ID, since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && peer.conns[forGossip].refusedAll(peer.addresses, since)
}

// Reconnect reports whether a failed gossip call that started at since is worth retrying, because it hit a broken
// connection or the cached error of an earlier dial. If so, a new dial is in progress. redialled says that the caller
// has already forced a new dial for this call. Retry with grpc.WaitForReady and the returned context, which also ends
// once every address has refused.
func (p *Pool) Reconnect(ctx context.Context, id pki.ID, since time.Time, redialled bool) (context.Context, context.CancelFunc, bool) {
	return p.awaitRedial(ctx, id, forGossip, since, redialled)
}

// awaitRedial reports whether a failed call on the peer's connection for u is worth retrying. If so,
// it returns the context for the retry, which also ends once every address has refused.
func (p *Pool) awaitRedial(ctx context.Context, id pki.ID, u use, since time.Time, redialled bool) (context.Context, context.CancelFunc, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	peer := p.peers[id]
	// If a dial has ended since the call began, the call's failure is current and a retry would not help.
	if p.closed || peer == nil || peer.conns[u].conn == nil || !peer.conns[u].noDialSince(since) {
		return nil, nil, false
	}

	l, addresses := peer.conns[u], slices.Clone(peer.addresses)
	if !redialled && l.conn.GetState() == connectivity.TransientFailure {
		l.update(addresses, true)
	}

	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for {
			// Subscribe before the check, so that a dial that ends in between is not missed.
			next := l.nextDial()
			if l.refusedAll(addresses, since) {
				return
			}
			select {
			case <-next:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel, true
}

// Redial replaces the connections to a peer, so that they use the current certificates. Calls in
// flight finish on the old connections. Those that are resumable try a new carrier if theirs is relayed or broken.
func (p *Pool) Redial(id pki.ID) {
	for _, s := range p.config.Registry.resumables(id) {
		s.tell((*patience.Session).Retry)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	peer, ok := p.peers[id]
	if !ok || p.closed {
		return
	}
	for l := range peer.leases { // iteration order does not matter, because redial does not block
		l.redial()
	}
	for _, l := range peer.conns {
		l.update(peer.addresses, true)
	}
}

// Keep drops every peer that is not wanted.
func (p *Pool) Keep(wanted func(pki.ID) bool) {
	p.keep(func(id pki.ID, _ use, _ *peerConn) bool { return wanted(id) })
}

// Sweep closes the connections that have been unused for idle, and the fallbacks that are no longer needed. It keeps
// the gossip connections of wanted peers, unless they have failed.
func (p *Pool) Sweep(idle time.Duration, wanted func(pki.ID) bool) {
	now := time.Now()
	p.keep(func(id pki.ID, u use, l *peerConn) bool {
		if u == forFallback {
			return l.neededAsFallback(now)
		}
		unused := l.idle(now)
		if u != forGossip {
			return unused < idle
		}
		if l.conn.GetState() == connectivity.TransientFailure {
			return unused < failedIdle
		}
		peer := p.peers[id]
		peer.wanted = wanted(id)
		return unused < idle || peer.wanted
	})
}

// keep closes the connections that are not wanted, and removes the peers that have no connection or lease left.
func (p *Pool) keep(wanted func(pki.ID, use, *peerConn) bool) {
	var dropped []*grpc.ClientConn
	p.mu.Lock()
	for id, peer := range p.peers {
		taken, none := peer.take(func(u use, l *peerConn) bool { return wanted(id, u, l) })
		dropped = append(dropped, taken...)
		if none {
			delete(p.peers, id)
		}
	}
	p.mu.Unlock()
	closeAll(dropped)
}

// closeAll closes conns. The pool's lock must not be held, because closing waits for callbacks.
func closeAll(conns []*grpc.ClientConn) {
	for _, c := range conns {
		_ = c.Close()
	}
}

// Lent returns the number of outstanding leases.
func (p *Pool) Lent() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers {
		n += len(peer.leases)
	}
	return n
}

// Close drops all peers and rejects new ones.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.Keep(func(pki.ID) bool { return false })
}
