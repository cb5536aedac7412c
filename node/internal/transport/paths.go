package transport

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// A routed connection was dialed by one of view.Paths and has not completed its handshake yet.
type routed struct {
	raw
	path    string
	proxied bool
	session *direct.Session
	watch   *watched // part of raw; nil unless the connection is watched
}

// route wraps a connection that was dialed by a path. If the path leads through another node as the relay, the
// connection also gets a session, with which it can later become direct.
func (p *Pool) route(conn net.Conn, path string) routed {
	r := routed{raw: hook(conn), path: path, proxied: proxied(conn)}
	if address, relayed := view.SplitPath(path); relayed && !p.isOwn(address) {
		r.session = p.config.Registry.Direct.Wrap(conn, direct.Origin{Via: address, Path: path, Tune: tune}, 0)
		r.raw = hook(r.session)
	}
	return r
}

// proxied reports whether a dialer made a connection through an outbound proxy.
func proxied(conn net.Conn) bool {
	_, ok := conn.(interface{ Proxied() })
	return ok
}

// connect opens a raw connection by one of a peer's paths, and logs a failure for [Registry.Dials]. limit bounds the
// time to connect, because gRPC's own limit grows with the backoff. If the address is a name, whose lookup may be slow,
// connect leaves it to the dialer to apply limit.
func (p *Pool) connect(ctx context.Context, id pki.ID, path string, limit time.Duration) (net.Conn, error) {
	address, relayed := view.SplitPath(path)
	if p.isOwnLink(path) { // the hub can reach the peer without a dial
		began := time.Now()
		conn, err := p.config.Hub.Dial(ctx, id)
		if err == nil {
			return conn, nil
		}
		if !errors.Is(err, relay.ErrNoEdge) {
			p.config.Registry.dials.failed(ctx, id, path, began, err)
			return nil, err
		}
	} else if relayed {
		if err := p.yieldToOwnLink(ctx, id); err != nil {
			return nil, err
		}
	}

	ctx = direct.WithDialLimit(ctx, limit)
	if _, err := netip.ParseAddrPort(address); err == nil && !p.config.DialTimesOut {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	if relayed {
		ctx = direct.WithOwnPort(ctx)
	}

	began := time.Now()
	conn, err := p.config.Dial(ctx, address)
	if err != nil {
		p.config.Registry.dials.failed(ctx, id, path, began, err)
	}
	return conn, err
}

// Move gives a peer in the pool new paths. Connections by a path that is gone finish their calls.
func (p *Pool) Move(id pki.ID, paths []string) {
	p.config.Registry.RetryWaiting(id)

	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil && !p.closed {
		p.move(id, peer, paths)
	}
}

// PreferDirect tries the paths of a peer that come before its relays. If the peer answers there, new
// calls use a new connection. They also do if they go through another relay although this node's own link works.
func (p *Pool) PreferDirect(ctx context.Context, id pki.ID, paths []string) {
	if p.leaveDetours(ctx, id, paths) {
		return
	}
	for _, path := range paths {
		if _, relayed := view.SplitPath(path); relayed {
			return
		}
		if Found(ctx, p.config, path, id) == nil {
			p.Redial(id)
			return
		}
	}
}

// Dials describes how a node last connected to a peer.
type Dials struct {
	Via      string                 // the relay of the latest connection; empty if that was direct
	Failures map[string]DialFailure // by path, for those whose latest attempt failed

	// Outcome is set if the latest connection began through another node as its relay.
	Outcome direct.Outcome
	session *direct.Session
}

// A DialFailure is a failed attempt to connect.
type DialFailure struct {
	Error  string
	At     time.Time
	Reason reason.Code
}

// dialLog holds the [Dials] of at most MaxCertificates peers.
type dialLog struct {
	mu    sync.Mutex
	peers map[pki.ID]*Dials
}

// of returns the entry for a peer. The lock must be held.
func (l *dialLog) of(id pki.ID) *Dials {
	if l.peers[id] == nil {
		for other := range l.peers { // evict an arbitrary peer
			if len(l.peers) < MaxCertificates {
				break
			}
			delete(l.peers, other)
		}
		l.peers[id] = &Dials{}
	}
	return l.peers[id]
}

// connected records a successful connection by path. via is the address of its relay, if it has one.
func (l *dialLog) connected(id pki.ID, path, via string, session *direct.Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.of(id)
	d.Via, d.session = via, session
	delete(d.Failures, path)
}

// forgetFailure records that a path works, although no connection uses it yet.
func (l *dialLog) forgetFailure(id pki.ID, path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of(id).Failures, path)
}

// failed records that an attempt to connect by path has failed. ctx is the attempt's context, and began is when it
// started.
func (l *dialLog) failed(ctx context.Context, id pki.ID, path string, began time.Time, err error) {
	failure := DialFailure{Error: printable(err.Error()), At: time.Now(), Reason: reason.Of(err)}
	// An attempt is canceled when another path wins. That counts as a failure only if the attempt had nearly all of
	// dialStagger to succeed.
	if errors.Is(ctx.Err(), context.Canceled) {
		if time.Since(began) < dialStagger-dialStagger/5 {
			return // another path was merely faster
		}
		failure = DialFailure{Error: "no response", At: failure.At}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.of(id)
	if d.Failures == nil || len(d.Failures) >= view.MaxAddresses+view.MaxRelays {
		d.Failures = map[string]DialFailure{}
	}
	d.Failures[path] = failure
}

// Dials returns how this node last connected to a peer.
func (r *Registry) Dials(id pki.ID) (_ Dials, ok bool) {
	r.dials.mu.Lock()
	defer r.dials.mu.Unlock()
	d := r.dials.peers[id]
	if d == nil {
		return Dials{}, false
	}
	out := Dials{Via: d.Via, Failures: maps.Clone(d.Failures)}
	if d.session != nil {
		out.Outcome = d.session.Outcome()
		out.Via = out.Outcome.Via
		if out.Outcome.State == direct.Direct {
			out.Via = ""
		}
	}
	return out, true
}

// Relayed returns the peers to which this node has connected through a relay, each with the relays
// that carry the calls of programs.
func (r *Registry) Relayed() map[pki.ID][]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	peers := map[pki.ID][]string{}
	for id, conns := range r.peers {
		for _, c := range conns {
			if c.inbound || !c.relayed() {
				continue
			}
			peers[id] = slices.Clip(peers[id]) // lists the peer even if no relay is added
			if c.programs {
				peers[id] = append(peers[id], c.via)
			}
		}
	}
	return peers
}

// CloseVia closes the connections that go through a relay with the given addresses: all of them, or
// only those that this node opened for programs that are not patient.
func (r *Registry) CloseVia(addresses []string, all bool) int {
	return r.end(func(c *connection) bool {
		impatient := c.programs && c.owner == nil
		return (all || impatient) && c.relayed() && slices.Contains(addresses, c.via)
	})
}

// CloseRelayedInbound closes the connections that have arrived through any relay, even if they are direct now.
func (r *Registry) CloseRelayedInbound() int {
	return r.endCalls(func(c *connection) bool { return c.inbound && c.via != "" })
}
