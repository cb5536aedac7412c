package transport

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Lease holds a peer's slot in a pool, for a connection that a balancer opens with the
// pool's ServiceOptions. The peer stays in the pool while it has a lease.
type Lease struct {
	pool   *Pool
	id     pki.ID
	peer   *pooled
	redial func()
	state  atomic.Uint32 // of connectivity.State
}

// Lend leases a slot for a connection to a peer. redial is called when the connection should be
// replaced, and must not block.
func (p *Pool) Lend(id pki.ID, addresses []string, redial func()) (*Lease, error) {
	var evicted []*grpc.ClientConn
	defer func() { closeAll(evicted) }()
	p.mu.Lock()
	defer p.mu.Unlock()
	peer, evicted, err := p.slot(id, addresses)
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", id, err)
	}
	l := &Lease{pool: p, id: id, peer: peer, redial: redial}
	if peer.leases == nil {
		peer.leases = map[*Lease]struct{}{}
	}
	peer.leases[l] = struct{}{}
	p.peers[id] = peer
	peer.conns[forServices].ask()
	return l, nil
}

// Return releases the lease. Calls in flight are still counted until they end.
func (l *Lease) Return() {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(l.peer.leases, l)
	// take keeps every connection here, and only reports whether the peer has any connection or lease left.
	if _, unused := l.peer.take(func(use, *peerConn) bool { return true }); unused && p.peers[l.id] == l.peer {
		delete(p.peers, l.id)
	}
}

// KeepPaths adds the paths by which the peer's direct connections began to its current ones. If this node is
// one of the peer's relays, it also moves that path ahead of the other relays.
func (l *Lease) KeepPaths(paths []string) []string {
	return l.pool.config.Registry.Direct.KeepPaths(l.id, l.pool.ownLinkFirst(paths))
}

// Note records the state of the connection.
func (l *Lease) Note(s connectivity.State) { l.state.Store(uint32(s)) } //nolint:gosec // 0 to 4

// Begin counts the start of a call.
func (l *Lease) Begin() { l.peer.conns[forServices].begin() }

// End counts the end of a call. A call that was not sent, and moved to another connection, is not
// counted.
func (l *Lease) End(err error, sent bool) { l.peer.conns[forServices].endIfSent(err, sent) }

// ServiceOptions returns the dial options for connections in leased slots: the node's credentials,
// its dialer and the limits for application calls. Each address must carry the ID of the node that
// is expected there. If allow is not nil, it must accept the chain in each handshake; see also
// [Registry.CloseDisallowed].
func (p *Pool) ServiceOptions(allow func(pki.Chain) error) []grpc.DialOption {
	return append(p.programDialOptions(),
		grpc.WithIdleTimeout(programIdle),
		grpc.WithTransportCredentials(expectedCredentials{pool: p, allow: allow}),
		grpc.WithContextDialer(p.dialLeased),
		grpc.WithChainUnaryInterceptor(p.config.Registry.traffic.asked),
		connectParams(false),
	)
}

// programDialOptions returns the options that all connections for application calls share.
func (p *Pool) programDialOptions() []grpc.DialOption {
	options := append(dialOptions(), programOptions(p.config.Limits)...)
	options = append(options, p.config.Budget.DialOptions(p.config.Limits.Window, p.config.Registry.handshakeTime)...)
	if p.config.Watch != nil {
		options = append(options, grpc.WithStatsHandler(p.config.Watch))
	}
	return options
}

// programIdle is how long an application's connection may be idle before it is closed. gRPC then discards its balancer,
// and with it the response times and failure rates of the providers.
const programIdle = time.Minute

// dialLeased opens the raw connection for a leased slot. The address attributes in ctx identify the peer.
func (p *Pool) dialLeased(ctx context.Context, address string) (net.Conn, error) {
	to := inflight.DialingEndpoint(ctx) // the handshake rejects a missing ID
	if to.Loopback != nil {
		return to.Loopback.DialLoopback(ctx)
	}

	p.mu.Lock()
	closed, peer := p.closed, p.peers[to.Peer]
	p.mu.Unlock()
	if closed {
		return nil, ErrPoolClosed
	}

	conn, err := p.connect(ctx, to.Peer, address, peer.connectLimit(to.Owner != nil))
	if err != nil {
		return nil, err
	}
	limitUnsent(conn)

	// On a bare socket, gRPC makes its keepalive timeout the TCP_USER_TIMEOUT. With a patient caller's, TCP would resend
	// the data of a closed connection for hours.
	if _, relayed := view.SplitPath(address); relayed || proxied(conn) || to.Owner != nil {
		return p.route(conn, address), nil
	}
	return conn, nil
}

// expectedCredentials are the credentials for connections to many peers. The attributes of each
// address identify the expected node.
type expectedCredentials struct {
	baseCredentials
	pool  *Pool
	allow func(pki.Chain) error
}

func (c expectedCredentials) Clone() credentials.TransportCredentials { return c }

// ClientHandshake rejects any node but the one expected at the address, and fails if none is
// expected.
func (c expectedCredentials) ClientHandshake(ctx context.Context, name string, dialled net.Conn) (net.Conn, credentials.AuthInfo, error) {
	to := inflight.DialingEndpoint(ctx)
	if to.Loopback != nil { // the connection does not leave the process
		return insecure.NewCredentials().ClientHandshake(ctx, name, dialled)
	}
	if to.Peer.IsZero() {
		return nil, nil, fmt.Errorf("cannot authenticate %s: no node ID is associated with the address",
			dialled.RemoteAddr())
	}

	config := c.pool.config
	creds := peerCredentials{source: config.Source, registry: config.Registry, pool: c.pool, expected: to.Peer, programs: true, allow: c.allow, owner: to.Owner}
	conn, info, err := creds.ClientHandshake(ctx, name, dialled)
	if to.Drains != nil && err == nil {
		conn = inflight.WatchDrains(conn, to.Drains)
	}
	return conn, info, err
}
