package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Client describes one peer in a pool: its connections, and the calls on them since
// it was added. The counts include both g2g's own calls and those of applications.
type Client struct {
	ID        pki.ID
	Addresses []string           // in the order to try
	State     connectivity.State // the best state of its connections
	Gossip    connectivity.State // state of the gossip connection; Shutdown if there is none
	Running   int                // calls and streams in flight
	Calls     uint64             // calls started
	Failures  uint64             // calls that failed, other than by cancellation
	LastError string             // the latest failure; empty if none
	LastUsed  time.Time
	Latency   latency.Estimate // zero if not measured yet
}

// Clients returns the peers in the pool, sorted by ID.
func (p *Pool) Clients() []Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	clients := make([]Client, 0, len(p.peers))
	for id, peer := range p.peers { // sorted below
		clients = append(clients, peer.client(id))
	}
	slices.SortFunc(clients, func(a, b Client) int { return a.ID.Compare(b.ID) })
	return clients
}

// preference lists connection states from least to most usable.
var preference = []connectivity.State{
	connectivity.Shutdown, connectivity.TransientFailure, connectivity.Idle, connectivity.Connecting, connectivity.Ready,
}

// client summarizes the peer's connections and calls for Pool.Clients.
func (p *pooled) client(id pki.ID) Client {
	c := Client{ID: id, Addresses: ownAddresses(p.addresses), State: connectivity.Shutdown, Gossip: connectivity.Shutdown, Latency: p.latency}
	if l := p.conns[forGossip]; l.conn != nil {
		c.Gossip = l.conn.GetState()
	}
	for lease := range p.leases { // iteration order does not matter
		c.State = better(c.State, connectivity.State(lease.state.Load()))
	}
	var lastErrorAt time.Time
	for _, l := range p.conns {
		if l.conn != nil {
			c.State = better(c.State, l.conn.GetState())
		}
		lastErrorAt = l.addTo(&c, lastErrorAt)
	}
	return c
}

// ownAddresses returns the paths that do not lead through a relay.
func ownAddresses(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		_, relayed := view.SplitPath(path)
		return relayed
	})
}

// better returns the more usable of two connection states.
func better(a, b connectivity.State) connectivity.State {
	if slices.Index(preference, b) > slices.Index(preference, a) {
		return b
	}
	return a
}

// addTo adds the counts to c, and replaces c.LastError if t has a more recent failure. lastErrorAt is the time of
// c.LastError, and addTo returns its new value.
func (t *callStats) addTo(c *Client, lastErrorAt time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.Running += t.running
	c.Calls += t.calls
	c.Failures += t.failures
	if t.asked.After(c.LastUsed) {
		c.LastUsed = t.asked
	}
	if t.failure == nil || t.failed.Before(lastErrorAt) {
		return lastErrorAt
	}
	c.LastError = t.failure.Error()
	return t.failed
}

// lookupEvery limits how often a disconnected Channel looks up the peer's addresses. An absent peer
// may get many calls, and each lookup takes a turn of the event loop, which gossip needs.
const lookupEvery = 200 * time.Millisecond

// redialPoll is how often [Channel.Reconnect] checks on a dial, and the shortest time between its dials.
const redialPoll = 20 * time.Millisecond

// A Channel lets an application call one peer. Each call uses the pool's current connection, which
// is opened on demand, closed when idle and follows the peer's addresses. A Channel therefore stays
// valid indefinitely and need not be closed.
type Channel struct {
	pool   *Pool
	id     pki.ID
	use    use
	newest func(context.Context) []string

	mu     sync.Mutex
	known  []string
	lookup time.Time // time of the last lookup
}

// Channel returns a Channel to a peer. known holds the peer's current addresses. newest returns the addresses in the
// peer's latest member record, if any, and is called only while there is no connection.
func (p *Pool) Channel(id pki.ID, known []string, newest func(context.Context) []string) *Channel {
	return &Channel{pool: p, id: id, use: forPrograms, newest: newest, known: slices.Clone(known)}
}

// BulkChannel is like [Pool.Channel], but uses a separate connection on which a bulk batch takes one round
// trip. Its windows are outside the budget, so the caller must run only one transfer at a time.
func (p *Pool) BulkChannel(id pki.ID, known []string, newest func(context.Context) []string) *Channel {
	c := p.Channel(id, known, newest)
	c.use = forBulk
	return c
}

// PatientChannel is like [Pool.Channel], but uses a separate connection whose calls outlast the peer's silence.
func (p *Pool) PatientChannel(id pki.ID, known []string, newest func(context.Context) []string) *Channel {
	c := p.Channel(id, known, newest)
	c.use = forPatient
	return c
}

// Connect starts to connect if necessary, and reports whether the connection is established.
func (c *Channel) Connect(ctx context.Context) bool {
	conn, err := c.conn(ctx)
	if err != nil {
		return false
	}
	conn.Connect()
	return conn.GetState() == connectivity.Ready
}

// ChainOf returns the chain that the peer presented in the handshake of a stream's connection, given the
// stream's context. It reports false if that connection has closed.
func (c *Channel) ChainOf(stream context.Context) (pki.Chain, bool) {
	open, err := c.pool.config.Registry.find(stream)
	if err != nil {
		return pki.Chain{}, false
	}
	v := open.verdict.Load()
	return v.member.Chain, v.err == nil
}

// Invoke performs a unary call.
func (c *Channel) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	conn, err := c.conn(ctx)
	if err != nil {
		return err
	}
	return conn.Invoke(c.withGrants(ctx), method, args, reply, opts...)
}

// NewStream starts a streaming call.
func (c *Channel) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := c.conn(ctx)
	if err != nil {
		return nil, err
	}
	return conn.NewStream(c.withGrants(ctx), desc, method, opts...)
}

// Reset replaces the connection to the peer. The old one closes when its calls have ended, which
// discards what canceled calls have left in the sockets' buffers.
func (c *Channel) Reset() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if peer := c.pool.peers[c.id]; peer != nil {
		peer.conns[c.use].update(peer.addresses, true)
	}
}

// Reconnect reports whether a call that began at since and did not reach the peer is worth repeating. gRPC
// fails calls with the result of its last dial, so Reconnect waits for a dial that is no older than the call.
func (c *Channel) Reconnect(ctx context.Context, since time.Time) bool {
	conn, err := c.conn(ctx)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	for conn.GetState() == connectivity.TransientFailure {
		if !c.pool.redialSince(c.id, c.use, since) || !base.Sleep(ctx, redialPoll) {
			return false
		}
	}
	return true
}

// redialSince skips the backoff of a peer's connection for u, without interrupting an attempt. It
// reports false once a dial that began at since or later has failed, or a handshake has.
func (p *Pool) redialSince(id pki.ID, u use, since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	if peer == nil {
		return false
	}
	l := peer.conns[u]
	failedDialBegan := l.lostDial()
	// Dial again if the last failure predates the call, but at most once per redialPoll.
	if !failedDialBegan.IsZero() && failedDialBegan.Before(since) && time.Since(l.freshened) >= redialPoll {
		l.freshened = time.Now()
		l.update(peer.addresses, true)
	}
	return failedDialBegan.Before(since) && l.handshake.get() == nil
}

// withGrants adds the node's grants, if it has any, to the request headers in ctx.
func (c *Channel) withGrants(ctx context.Context) context.Context {
	if grants := c.pool.config.Grants; grants != nil && len(grants()) > 0 {
		return metadata.AppendToOutgoingContext(ctx, inflight.Grants, string(grants()))
	}
	return ctx
}

// conn returns the pool's connection to the peer. Unless that is established, conn first refreshes the peer's
// addresses.
func (c *Channel) conn(ctx context.Context) (*grpc.ClientConn, error) {
	if conn := c.pool.ready(c.id, c.use); conn != nil {
		return conn, nil
	}
	conn, err := c.pool.get(c.id, c.use, c.lookUp(ctx))
	// The pool has dropped the peer and the lookup returned nothing, so use the addresses that the channel remembers.
	if errors.Is(err, ErrNoAddress) {
		conn, err = c.pool.get(c.id, c.use, c.lastKnown())
	}
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return conn, nil
}

// lookUp returns the latest addresses, or nil if they are unknown or a lookup has just run.
func (c *Channel) lookUp(ctx context.Context) []string {
	c.mu.Lock()
	due := time.Since(c.lookup) >= lookupEvery
	if due {
		c.lookup = time.Now()
	}
	c.mu.Unlock()
	if !due {
		return nil
	}
	addresses := c.newest(ctx)
	if len(addresses) > 0 {
		c.mu.Lock()
		c.known = addresses
		c.mu.Unlock()
	}
	return addresses
}

func (c *Channel) lastKnown() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}
