package transport

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/resume"
	"github.com/g2g-net/g2g/pki"
)

// This file has what applies to all resumable connections of a node, or of one peer.

// Waiting describes a resumable connection whose calls wait for a path to its peer.
type Waiting struct {
	Peer    pki.ID
	Inbound bool           // the peer is the caller
	Calls   map[string]int // by service; a caller does not know the services on a shared connection
	Since   time.Time      // when its last byte arrived
	Until   time.Time      // when its calls fail
}

// Waiting returns the connections whose calls are waiting, the longest wait first. A provider sends no probes, so it
// lists a silent connection only after 30 s.
func (r *Registry) Waiting() (list []Waiting) {
	for _, s := range r.resumables(pki.ID{}) {
		w := s.status()
		if w.Since.IsZero() {
			continue
		}
		if s.entry.inbound {
			w.Calls = s.entry.load.CallsByService()
		} else if n := s.entry.sent.count(); n > 0 {
			w.Calls = map[string]int{s.entry.owner.Service(): n}
		}
		if len(w.Calls) > 0 {
			list = append(list, w)
		}
	}
	slices.SortFunc(list, func(a, b Waiting) int { return a.Since.Compare(b.Since) })
	return list
}

// status describes the connection as of its latest step, without its calls. Since is zero unless it is waiting.
func (s *resumable) status() Waiting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting
}

// RetryWaiting makes the waiting connections to a peer dial at once, or those to all peers if id is zero. It does not
// block.
func (r *Registry) RetryWaiting(id pki.ID) {
	for _, s := range r.resumables(id) {
		if !s.entry.inbound && !s.status().Since.IsZero() {
			s.tell((*patience.Session).Retry)
		}
	}
}

// AbortWaiting ends the waiting connections with a peer, in both directions, and reports whether there were any.
func (r *Registry) AbortWaiting(id pki.ID) (found bool) {
	for _, s := range r.resumables(id) {
		if s.entry.claims.ID == id && !s.status().Since.IsZero() { // a zero ID is no wildcard here
			s.giveUp(patience.TimedOut)
			found = true
		}
	}
	return found
}

// resumables returns the resumable connections with a peer, or with all peers if id is zero.
func (r *Registry) resumables(id pki.ID) (found []*resumable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	collect := func(conns []*connection) {
		for _, c := range conns {
			if c.resumable != nil {
				found = append(found, c.resumable)
			}
		}
	}

	if !id.IsZero() {
		collect(r.peers[id])
		return found
	}
	for _, conns := range r.peers {
		collect(conns)
	}
	return found
}

// findResumable returns a caller's inbound connection with the given ID, or nil.
func (r *Registry) findResumable(caller pki.ID, id resume.ID) *resumable {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.peers[caller] {
		if c.resumable != nil && c.inbound && c.resumable.id == id {
			return c.resumable
		}
	}
	return nil
}

// isNewest reports whether the owner of c has no later connection.
func (r *Registry) isNewest(c *connection) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range slices.Backward(r.peers[c.claims.ID]) {
		if other.owner == c.owner && !other.isCarrier {
			return other == c
		}
	}
	return false
}

// reviewResumables gives each resumable connection its next step, and limits those that are held. For path, see
// [Pool.Review].
func (r *Registry) reviewResumables(now time.Time, path func(pki.ID, string) patience.Path) {
	all := r.resumables(pki.ID{})
	if len(all) == 0 {
		return
	}

	type side struct {
		peer    pki.ID
		inbound bool
	}
	heard := now.Round(0).Add(-r.SinceRead(pki.ID{}))
	bySide := map[side]surroundings{}
	held := map[pki.ID][]*resumable{}
	for _, s := range all {
		id := s.entry.claims.ID
		around, known := bySide[side{id, s.entry.inbound}]
		if !known {
			around = surroundings{path: path(id, ""), heard: heard, peerHeard: r.heardFrom(id, s.entry.inbound)}
			bySide[side{id, s.entry.inbound}] = around
		}
		s.review(around)

		if since := s.status().Since; s.entry.inbound && !since.IsZero() && now.Sub(since) > patience.Limit {
			held[id] = append(held[id], s)
		}
	}

	for _, conns := range held {
		slices.SortFunc(conns, func(a, b *resumable) int { return a.status().Since.Compare(b.status().Since) })
		for _, s := range conns[:max(0, len(conns)-patience.MaxHeld)] {
			s.giveUp(patience.TimedOut)
		}
	}
}

// heardFrom returns when anything last arrived from a peer, on any connection or only on inbound ones.
func (r *Registry) heardFrom(id pki.ID, onlyInbound bool) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return lastRead(lists.Filter(r.peers[id], func(c *connection) bool { return c.inbound || !onlyInbound }))
}

// EndHolds makes all connections wait no longer than without a hold, so that a caller that does not return cannot delay
// the node's stop.
func (r *Registry) EndHolds() { r.stopping.Store(true) }
