package transport

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/resolver/manual"

	"github.com/g2g-net/g2g/pki"
)

// This file opens the connections of a pool.

// open creates the peer's gRPC client for use u. The client connects on demand. p.mu must be held.
func (p *Pool) open(id pki.ID, u use, peer *pooled) (err error) {
	l := peer.conns[u]
	l.resolver = manual.NewBuilderWithScheme(scheme)
	l.resolver.InitialState(l.endpoints(peer.addresses))
	l.slowPath.Store(u == forFallback || u == forPatient)

	isGossip := u == forGossip || u == forFallback
	creds := peerCredentials{source: p.config.Source, registry: p.config.Registry, expected: id, programs: !isGossip}
	creds.result = &l.handshake

	var options []grpc.DialOption
	switch {
	case isGossip:
		options = append(dialOptions(), grpc.WithDefaultCallOptions(ownCodec))
	case u == forBulk:
		options = slices.Concat(dialOptions(), programOptions(p.config.Limits), bulkOptions())
	case u == forPatient:
		options = append(p.programDialOptions(), p.PatientOptions()...)
		creds.owner = channelOwner{pool: p, id: id}
		creds.pool = p
	default:
		options = p.programDialOptions()
	}

	l.conn, err = grpc.NewClient(scheme+":///"+id.String(), append(options,
		grpc.WithResolvers(l.resolver),
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return p.dial(ctx, id, isGossip, l, address, peer.connectLimit(l.slowPath.Load()))
		}),
		grpc.WithChainUnaryInterceptor(l.unary, p.config.Registry.traffic.asked),
		grpc.WithStreamInterceptor(l.stream),
		connectParams(l.slowPath.Load()),
	)...)
	return err
}

// connectLimit returns how long a TCP connection to the peer may take. Unless slowPath is set, that is twice the
// duration of the latest answered gossip call, but at least connectTimeout and at most handshakeTimeout. p may be nil.
func (p *pooled) connectLimit(slowPath bool) time.Duration {
	switch {
	case slowPath:
		return slowConnectTimeout
	case p == nil:
		return connectTimeout
	}
	return min(max(connectTimeout, 2*p.lastAnswer().took()), handshakeTimeout)
}

// connectParams returns the backoff between attempts to connect, and the limit of each.
func connectParams(slowPath bool) grpc.DialOption {
	params := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: backoffFirst, Multiplier: 1.6, Jitter: 0.2, MaxDelay: backoffMax},
		MinConnectTimeout: handshakeTimeout,
	}
	if slowPath {
		params.MinConnectTimeout = slowHandshakeTimeout
	}
	return grpc.WithConnectParams(params)
}

// dial opens the raw connection for l and records the result in l's statistics. It watches a gossip connection for a
// close by the remote host.
func (p *Pool) dial(ctx context.Context, id pki.ID, isGossip bool, l *peerConn, address string, limit time.Duration) (net.Conn, error) {
	// gRPC would keep redialing after the calls have ended, and so add to the backlog of a peer that is too busy.
	// A fallback dials without calls by design.
	onDemand := isGossip && !l.slowPath.Load()
	if cause := l.handshake.get(); onDemand && unfinished(cause) && !l.dialWanted() {
		return nil, cause
	}

	began := l.dialStarted()
	conn, err := p.connect(ctx, id, address, limit)
	l.dialEnded(began, address, err)
	if err != nil {
		l.handshake.dialFailed(err)
		return nil, err
	}

	tune(conn)
	c := p.route(conn, address)
	if c.proxied {
		// A proxied connection is not watched, because its end may only mean that the proxy has stopped.
		l.slowDial.Store(int64(time.Since(began)))
	} else if isGossip && p.config.Broken != nil {
		// Closing a connection waits for its reader, and the pool closes some with its lock held,
		// so the reader must not wait for that lock.
		c.watch = &watched{raw: c.raw, broken: func() { go p.broken(id) }}
		c.raw = c.watch
	}
	return c, nil
}

// broken reports that the remote host closed a connection, unless the pool no longer uses it.
func (p *Pool) broken(id pki.ID) {
	p.mu.Lock()
	peer := p.peers[id]
	wanted := !p.closed && peer != nil && peer.conns[forGossip].conn != nil
	p.mu.Unlock()
	if wanted {
		p.config.Broken(id)
	}
}
