package inflight

import (
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	// recentTime is how long a provider counts as in use after a call, and a caller as denied.
	recentTime = 30 * time.Second
	// maxRecent limits the peers that a rule remembers and reports.
	maxRecent = 64
)

// recentPeers holds the time at which each peer was last noted.
type recentPeers map[pki.ID]time.Time

// note records a peer, unless maxRecent others are recent.
func (r recentPeers) note(peer pki.ID, at time.Time) {
	last, known := r[peer]
	if !known {
		r.prune()
	}
	if !peer.IsZero() && at.After(last) && (known || len(r) < maxRecent) {
		r[peer] = at
	}
}

// prune forgets the peers that were last noted more than recentTime ago.
func (r recentPeers) prune() {
	maps.DeleteFunc(r, func(_ pki.ID, at time.Time) bool { return time.Since(at) > recentTime })
}

// RecentPeers returns the sorted IDs of the providers that a forward is using, or of the callers that
// a route has recently denied.
func (r *Rule) RecentPeers() (ids []string) {
	now := time.Now()
	r.tracker.mu.Lock()
	r.recent.prune()
	peers := maps.Clone(r.recent)
	if r.side == Client {
		for c := range r.calls {
			if len(peers) < maxRecent && !c.peer.IsZero() {
				peers[c.peer] = now
			}
		}
	}
	r.tracker.mu.Unlock()
	for id := range peers {
		ids = append(ids, id.String())
	}
	slices.Sort(ids)
	return ids
}
