package transport

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxCertificates limits the peer certificates that a registry remembers.
	MaxCertificates = 1024
	// MaxInboundPerPeer limits the inbound connections from one peer. The oldest is closed first,
	// because after the peer crashes that is the dead one. A peer needs up to three
	// connections, and twice as many while it replaces them.
	MaxInboundPerPeer = 8
	// MaxServingPerPeer replaces that limit on a node with services or routes. A peer opens a
	// connection for each of its forwards, and replaced connections stay open until their last
	// stream ends. The one that has been idle longest is closed first.
	MaxServingPerPeer = 256
	maxLost           = 1024 // connections that wait to be reported; their tickets fit into one message
)

// A Registry tracks all open connections of a node, in both directions, because gRPC cannot close
// an individual connection. It is safe for concurrent use, and maintains these invariants:
//
//   - A connection is in peers, under the ID in its verified certificate, from before its
//     membership is checked until it closes.
//   - A connection is in calls, under a unique key, for the same time. A resumable one has the key of its first carrier.
//   - owners holds exactly the hashes of the values of certs.
type Registry struct {
	// VerifyChain is pki.VerifyChain or a caching equivalent. Set it before the first connection.
	VerifyChain func([]byte, pki.Genesis) (pki.Chain, error)
	// RolesOf returns the roles of a caller. Set it before the first connection.
	RolesOf func(pki.Chain) pki.Roles
	// Direct moves connections off their relays. Set it before the first connection.
	Direct *direct.Manager
	// Resumer makes the connections of patient callers resumable, unless it is nil. Set it before the first connection.
	Resumer Resumer
	// OwnID identifies the node's connections to itself. Set it before the first connection.
	OwnID pki.ID

	mu     sync.Mutex
	peers  map[pki.ID][]*connection // in order of arrival
	calls  map[any]*connection
	certs  *base.Cache[pki.ID, pki.CertificateClaims]
	owners map[[sha256.Size]byte]pki.ID // by certificate hash
	lost   []*gated                     // relayed connections that CloseFrom has closed, until they are reported to their relay
	reset  chan struct{}                // see nextReset

	restart  inflight.Announcer // see AnnounceRestart
	stopping atomic.Bool        // see EndHolds
	refused  atomic.Uint64      // calls
	traffic  *traffic
	dials    dialLog
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry {
	return &Registry{
		peers:  make(map[pki.ID][]*connection),
		calls:  make(map[any]*connection),
		certs:  base.NewCache[pki.ID, pki.CertificateClaims](MaxCertificates),
		owners: make(map[[sha256.Size]byte]pki.ID),
		reset:  make(chan struct{}),

		VerifyChain: pki.VerifyChain,
		RolesOf:     func(pki.Chain) pki.Roles { return pki.Roles{} },
		Direct:      new(direct.Manager),

		traffic: newTraffic(),
		dials:   dialLog{peers: map[pki.ID]*Dials{}},
	}
}

// CloseCalls closes the connections that carry application calls to a node, which fails those calls
// immediately. The gossip connection stays open.
func (r *Registry) CloseCalls(id pki.ID) int {
	return r.endCalls(func(c *connection) bool { return c.claims.ID == id && c.programs })
}

// CloseBelow closes a node's connections whose certificate epoch is below minEpoch. Publish the
// corresponding Trust first, so that no handshake can slip through in between.
func (r *Registry) CloseBelow(id pki.ID, minEpoch uint64) int {
	return r.revoke(func(c *connection) bool { return c.claims.ID == id && c.claims.Epoch < minEpoch })
}

// CloseOut closes the connections, in both directions, of nodes that are evicted according to trust
// or whose membership has expired. As with CloseBelow, publish trust first.
func (r *Registry) CloseOut(trust *pki.Trust, now time.Time) int {
	return r.revoke(func(c *connection) bool {
		if c.claims.ID.IsZero() {
			return false // a registration
		}
		_, err := c.verifyMember(trust, now)
		return lostMembership(err)
	})
}

// CloseDisallowed closes the outbound connections whose handshakes would no longer be allowed.
func (r *Registry) CloseDisallowed() int {
	return r.revoke(func(c *connection) bool { return c.allow != nil && c.allow(c.verdict.Load().member.Chain) != nil })
}

// CloseFrom closes the connections whose local address is one of the given ones, which this host has lost. No packet
// can notify the other end, so each [RelayLink] reports its lost connections to its relay, and r.Direct reports the
// direct ones.
//
// Callers would otherwise wait for a keepalive. A relay cannot infer the loss from a new source address, because
// some NATs vary it.
func (r *Registry) CloseFrom(lost []netip.Addr) int {
	return r.closeFrom(lost, func(*connection) bool { return true })
}

// CloseImpatientFrom is like CloseFrom for addresses that may work again. It spares the outbound connections with calls
// of patient callers, and all inbound connections with calls, because a remote caller may be patient too.
func (r *Registry) CloseImpatientFrom(down []netip.Addr) int {
	return r.closeFrom(down, func(c *connection) bool { return !c.calls().sent.busy() && !c.calls().busy() })
}

// closeFrom closes the matching connections whose local address is in lost, and queues them to be reported.
func (r *Registry) closeFrom(lost []netip.Addr, matches func(*connection) bool) int {
	return r.end(func(c *connection) bool {
		gone := c.resumable == nil && slices.Contains(lost, hostOf(c.raw.LocalAddr())) && matches(c)
		if g, ok := c.raw.(*gated); ok && gone && c.relayed() {
			// Drop the oldest entries beyond maxLost. r.end holds the lock.
			r.lost = append(r.lost[max(0, len(r.lost)-maxLost):], g)
		} else if gone {
			r.Direct.Lose(c.session)
		}
		return gone
	})
}

// PeersFrom returns the peers to which this node has opened a connection from one of the given addresses.
func (r *Registry) PeersFrom(local []netip.Addr) (ids []pki.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	dialedFromLocal := func(c *connection) bool { return !c.inbound && slices.Contains(local, hostOf(c.raw.LocalAddr())) }
	for id, conns := range r.peers {
		if slices.ContainsFunc(conns, dialedFromLocal) {
			ids = append(ids, id)
		}
	}
	return ids
}

// lostVia returns the tickets of the lost connections through the relay with the given addresses. If forget is set, it
// also removes those connections from r.lost.
func (r *Registry) lostVia(addresses []string, forget bool) (tickets [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost = slices.DeleteFunc(r.lost, func(c *gated) bool {
		match := slices.Contains(addresses, c.via)
		if match {
			tickets = append(tickets, c.ticket)
		}
		return match && forget
	})
	return tickets
}

// lostMembership reports whether err means that a node was evicted or its membership expired.
func lostMembership(err error) bool {
	_, is := errors.AsType[*pki.Eviction](err)
	return is
}

// CloseAll closes every connection, including those of registrations. It blocks for a moment if a resumable one cannot
// tell its peer at once.
func (r *Registry) CloseAll() int {
	resumables := r.resumables(pki.ID{})
	closed := r.endCalls(func(*connection) bool { return true })
	for _, s := range resumables {
		s.entry.end()
		<-s.Done()
	}
	return closed
}

// Certificate returns the certificate that a member most recently presented.
func (r *Registry) Certificate(id pki.ID) (pki.CertificateClaims, bool) {
	return r.certs.Get(id)
}

// Chains returns the verified admission chain of each connection with a member.
func (r *Registry) Chains() (chains []pki.Chain) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, conns := range r.peers {
		for _, c := range conns {
			if v := c.verdict.Load(); v != nil && v.err == nil {
				chains = append(chains, v.member.Chain)
			}
		}
	}
	return chains
}

// add registers a connection until it closes. If its peer has too many, add closes an older one.
func (r *Registry) add(c *connection) {
	c.lastCall.Store(time.Now().UnixNano())
	c.registry.Store(r)
	excess := r.enter(c)
	c.raw.whenClosed(func() {
		r.forget(c)
		c.untrack()
	})
	if excess != nil {
		excess.end()
	}
}

// enter adds c to the registry. If that exceeds the limit of c's peer, enter removes another connection and returns it
// for the caller to close.
func (r *Registry) enter(c *connection) (excess *connection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := c.claims.ID
	r.peers[id] = append(r.peers[id], c)
	if c.key != nil {
		r.calls[c.key] = c
	}
	excess = r.overBound(c)
	if excess != nil {
		r.remove(excess)
	}
	return excess
}

// overBound returns the connection to close if added is one too many for its peer, and otherwise nil. r.mu must be
// held.
func (r *Registry) overBound(added *connection) *connection {
	if added.claims.ID.IsZero() || !added.inbound {
		return nil // registrations have no ID; the gate bounds them
	}
	// Attached carriers are limited by their connections. Those that await their attach have a limit of their own.
	others := lists.Filter(r.peers[added.claims.ID], func(c *connection) bool {
		return c.inbound && c != added && c.isCarrier == added.isCarrier && c.carries.Load() == nil
	})
	switch {
	case added.load == nil && len(others) >= MaxInboundPerPeer: // the node has no services or routes
		return others[0]
	case len(others) < MaxServingPerPeer:
		return nil
	}
	// Choose the connection whose last call is oldest, and prefer one without calls in flight.
	if idle := slices.DeleteFunc(slices.Clone(others), (*connection).busy); len(idle) > 0 {
		others = idle
	}
	return slices.MinFunc(others, func(a, b *connection) int { return cmp.Compare(a.lastCall.Load(), b.lastCall.Load()) })
}

// remember caches a member's certificate, evicting the least recently seen one if the cache is
// full.
func (r *Registry) remember(claims pki.CertificateClaims) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, displaced := r.certs.Renew(claims.ID, claims)
	if displaced {
		delete(r.owners, old.Hash)
	}
	r.owners[claims.Hash] = claims.ID
}

// verified looks up a cached certificate by the hash of its full encoding.
func (r *Registry) verified(cert []byte) (pki.CertificateClaims, bool) {
	hash := sha256.Sum256(cert)
	r.mu.Lock()
	defer r.mu.Unlock()
	id, ok := r.owners[hash]
	claims, _ := r.certs.Get(id)
	return claims, ok
}

// end removes and closes the matching connections, and returns their number.
func (r *Registry) end(which func(*connection) bool) int {
	ended := r.take(which)
	for _, c := range ended {
		c.end()
	}
	return len(ended)
}

// endCalls is like end, but a carrier takes its resumable connection with it.
func (r *Registry) endCalls(which func(*connection) bool) int {
	ended := r.take(which)
	for _, c := range ended {
		c.calls().end()
	}
	return len(ended)
}

// revoke is like endCalls for the connections of peers that have lost access.
func (r *Registry) revoke(which func(*connection) bool) int {
	ended := r.take(which)
	for _, c := range ended {
		c.calls().abort(errRemoved)
	}
	return len(ended)
}

// take removes and returns the matching connections, which the caller must close.
func (r *Registry) take(matches func(*connection) bool) (ended []*connection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, conns := range r.peers {
		for _, c := range conns {
			if matches(c) {
				ended = append(ended, c)
			}
		}
	}
	for _, c := range ended {
		r.remove(c)
	}
	return ended
}

// forget removes a connection that has closed.
func (r *Registry) forget(c *connection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(c)
}

// remove deletes c from the registry if it is still there. r.mu must be held.
func (r *Registry) remove(c *connection) {
	conns := r.peers[c.claims.ID]
	i := slices.Index(conns, c)
	if i < 0 {
		return
	}
	if len(conns) == 1 {
		delete(r.peers, c.claims.ID)
	} else {
		r.peers[c.claims.ID] = slices.Delete(conns, i, i+1)
	}
	if c.key != nil {
		delete(r.calls, c.key)
	}
}

// errClosed means that a call outlived its connection.
var errClosed = errors.New("the connection was closed")

// find returns the connection on which a call arrived.
func (r *Registry) find(ctx context.Context) (*connection, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, errors.New("no connection in the context")
	}
	key, err := keyOf(p.AuthInfo)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.calls[key]; c != nil {
		return c, nil
	}
	return nil, errClosed
}

// handshakeTime returns how long the handshake of a call's connection took, or 0 if the connection is closed. The
// result serves as an upper bound of the RTT, and is known at both ends for every path and every kind of member.
func (r *Registry) handshakeTime(ctx context.Context) time.Duration {
	c, err := r.find(ctx)
	if err != nil {
		return 0
	}
	return c.onPath().handshake
}

// keyOf returns a key that is unique to the connection: the pointer to its own copy of the peer's
// certificate or, if the peer sent none, the exported keying material.
func keyOf(info credentials.AuthInfo) (any, error) {
	if t, ok := info.(credentials.TLSInfo); ok && len(t.State.PeerCertificates) > 0 {
		return t.State.PeerCertificates[0], nil
	}
	return export(info)
}

// ownCertificate copies the peer's certificate so that its pointer is unique to the connection. The
// TLS stack shares equal certificates.
func ownCertificate(certificates []*x509.Certificate) []*x509.Certificate {
	if len(certificates) == 0 {
		return nil
	}
	own := *certificates[0]
	return []*x509.Certificate{&own}
}
