package transport

import (
	"errors"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// This file applies the rules of package patience to connections. gRPC's keepalive timeout is fixed for the
// life of a connection, so it is only a backstop here.

// The errors with which calls fail if this node closes their connection.
var (
	errSilent  = errors.New("the peer has stopped responding or making progress")
	errRemoved = errors.New("the peer is no longer allowed")
	errOwnLoss = errors.New("this node has lost its membership or a role while the peer was silent")
)

// PatientOptions returns the dial options that a patient caller adds to [Pool.ServiceOptions]. Its addresses
// must carry a patience.Owner.
func (p *Pool) PatientOptions() []grpc.DialOption {
	return []grpc.DialOption{
		programKeepalive(patience.MaxHold),
		grpc.WithStatsHandler(callCounter{p.config.Registry}),
		connectParams(true),
	}
}

// A channelOwner owns the connections of a patient [Channel], which is to one peer.
type channelOwner struct {
	pool *Pool
	id   pki.ID
}

func (channelOwner) Service() string { return "" }

func (channelOwner) Alternative() pki.ID { return pki.ID{} }

func (o channelOwner) Redial() { (&Channel{pool: o.pool, id: o.id, use: forPatient}).Reset() }

// Review closes or replaces the silent connections of patient callers, and closes the inbound connections of callers
// that have vanished. path describes the path to a peer through the given relay, or the direct path if relay is empty.
// Review also looks for stalled direct connections, and steps the resumable ones.
// It returns the peers to probe. Only one goroutine may call it, about once a second.
func (p *Pool) Review(now time.Time, path func(id pki.ID, relay string) patience.Path) (probe []pki.ID) {
	r := p.config.Registry
	r.closeAbandoned(now)
	r.reviewResumables(now, path)
	probe = p.reviewDirect(now, path)
	for _, conns := range r.byOwner() {
		for i, c := range conns {
			newest := i == len(conns)-1
			sole := len(conns) == 1
			if p.review(now, c, path, newest, sole) {
				probe = append(probe, c.claims.ID)
			}
		}
	}
	return probe
}

// review applies the rules of package patience to one connection, and reports whether to probe its peer. newest and
// sole say whether c is its owner's latest connection, and its only one. Only the newest gets new calls, so only that
// one is redialed.
func (p *Pool) review(now time.Time, c *connection, path func(pki.ID, string) patience.Path, newest, sole bool) (probe bool) {
	id := c.claims.ID
	socket := c.onPath()
	relay := ""
	if socket.relayed() {
		relay = socket.via
	}
	facts := patience.Facts{
		Path: path(id, relay), LastRead: socket.lastProgress(now), Alternative: !c.owner.Alternative().IsZero(), Sole: sole, Resumable: c.resumable != nil,
	}
	facts.Busy, facts.LastCall = c.sent.state()
	answered, replaceable := p.gossipState(id)
	facts.Answered = answered
	action := c.watch.Next(now, facts)

	redial := action.Redial && newest && replaceable
	switch {
	case action.End && facts.Removed:
		c.abort(errOwnLoss)
	case action.End:
		c.abort(errSilent)
	case redial && !c.sent.busy(): // gRPC would close it too, but blocks for seconds if it cannot write
		c.end()
	}
	if redial {
		c.owner.Redial()
	}
	if action.Restart && replaceable {
		c.sent.restart()
	}
	return action.Probe
}

// gossipState returns the start time of the latest gossip call that the peer has answered, and whether a new connection
// to the peer is possible.
func (p *Pool) gossipState(id pki.ID) (answered time.Time, replaceable bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	if peer == nil {
		return time.Time{}, false
	}
	return peer.lastAnswer().began, !p.irreplaceable(id, peer)
}

// lastProgress returns when the connection last showed that it works. A ping can wait long behind an upload, so TCP
// acknowledgments of the upload count as progress too.
func (c *connection) lastProgress(now time.Time) time.Time {
	read := time.Unix(0, c.lastRead.Load())
	if now.Sub(read) > patience.Heard && sinceAcknowledged(c.socket()) < patience.Heard {
		c.acknowledged.Store(now.UnixNano())
	}
	return time.Unix(0, max(read.UnixNano(), c.acknowledged.Load()))
}

// byOwner returns the connections of patient callers, oldest first.
func (r *Registry) byOwner() map[patience.Owner][]*connection {
	r.mu.Lock()
	defer r.mu.Unlock()
	owned := map[patience.Owner][]*connection{}
	for _, conns := range r.peers {
		for _, c := range conns {
			if c.owner != nil && !c.isCarrier {
				owned[c.owner] = append(owned[c.owner], c)
			}
		}
	}
	return owned
}

// lastRead returns when any of the connections last received data.
func lastRead(conns []*connection) time.Time {
	var last int64
	for _, c := range conns {
		last = max(last, c.lastRead.Load())
	}
	return time.Unix(0, last)
}

// SinceRead returns the time since anything last arrived from a node, or from any other node if id is zero. It is
// huge if nothing has.
func (r *Registry) SinceRead(id pki.ID) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !id.IsZero() {
		return time.Since(lastRead(r.peers[id]))
	}
	since := time.Duration(math.MaxInt64)
	for peer, conns := range r.peers {
		if peer != r.OwnID { // calls to itself do not show that the node's network works
			since = min(since, time.Since(lastRead(conns)))
		}
	}
	return since
}

// SinceData returns the time since data for an application last arrived from a node, or since the node last
// acknowledged an upload that fills the path. It is huge if neither has happened.
func (r *Registry) SinceData(id pki.ID) time.Duration {
	r.mu.Lock()
	conns := slices.Clone(r.peers[id])
	r.mu.Unlock()
	since := time.Duration(math.MaxInt64)
	for _, c := range conns {
		since = min(since, time.Since(time.Unix(0, c.lastData.Load())))
		if c.programs || c.calls().busy() {
			since = min(since, sinceAcknowledged(c.socket()))
		}
	}
	return since
}

// CloseImpatient is like [Registry.CloseCalls], but spares the connections of patient callers.
func (r *Registry) CloseImpatient(id pki.ID) int {
	return r.end(func(c *connection) bool { return c.claims.ID == id && c.programs && c.owner == nil })
}

// AbortPatient closes the connections of patient callers to a node that is not expected back, and discards
// what they have not sent yet.
func (r *Registry) AbortPatient(id pki.ID) {
	r.abortPatient(id, func(*connection) bool { return true })
}

func (r *Registry) abortPatient(id pki.ID, matches func(*connection) bool) {
	for _, c := range r.take(func(c *connection) bool { return c.claims.ID == id && c.owner != nil && !c.isCarrier && matches(c) }) {
		c.abort(errSilent)
	}
}
