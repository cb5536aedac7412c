package direct

import (
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// This file decides when a direct connection is worth trying again.

const (
	// After a stall, a node makes no attempts with the peer for minStallBackoff, and stallGrowth times as long after
	// each further one, up to maxBackoff. The delay grows faster than after failed attempts, because a stall breaks calls.
	minStallBackoff = time.Minute
	stallGrowth     = 4

	// stallMemory is how long after its end a backoff still lengthens the next. A successful attempt does not reset
	// the delay, because every stall follows one.
	stallMemory = 6 * time.Hour
)

// A route identifies the path of a direct connection. An address is zero if this end does not know it.
type route struct {
	peer                  pki.ID
	local, public, remote netip.Addr // this node's address, the same beyond its NAT, and the peer's
}

// matches reports whether two routes are the same, as far as both are known.
func (r route) matches(other route) bool {
	same := func(a, b netip.Addr) bool { return a == b || !a.IsValid() || !b.IsValid() }
	return r.peer == other.peer && same(r.local, other.local) && same(r.public, other.public) && same(r.remote, other.remote)
}

// A stall delays the attempts on a route, whichever end calls.
type stall struct {
	route
	session   uint64 // the ID of the one that stalled
	delay     time.Duration
	at, until time.Time
}

// route returns what this end knows about the direct path of s.
func (s *Session) route() route {
	local, _ := netip.ParseAddrPort(s.LocalAddr().String()) // zero unless the socket has an IP address
	return route{peer: s.peer, local: local.Addr(), public: s.origin.Edge.Addr(), remote: s.remote}
}

// stalledUntil returns the end of the backoff after a stall that applies to s, or zero if there is none. m.mu must be held.
func (m *Manager) stalledUntil(s *Session) (until time.Time) {
	now := time.Now()
	for _, st := range m.stalls {
		if st.peer == s.peer && st.until.After(now) && st.matches(s.route()) {
			until = latest(until, st.until)
		}
	}
	return until
}

// recordStall starts the backoff for the route of s. It reports false if s began before the previous stall, so that
// connections that stall together lengthen the delay only once.
func (m *Manager) recordStall(s *Session) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.stalls = slices.DeleteFunc(m.stalls, func(st stall) bool { return now.Sub(st.until) > stallMemory })
	next := stall{route: s.route(), session: s.id, delay: minStallBackoff, at: now}
	if i := slices.IndexFunc(m.stalls, func(st stall) bool { return st.matches(next.route) }); i >= 0 {
		previous := m.stalls[i]
		if s.began.Before(previous.at) {
			return false
		}
		next.delay = min(stallGrowth*previous.delay, maxBackoff)
		m.stalls = slices.Delete(m.stalls, i, i+1)
	}
	next.until = now.Add(next.delay)
	m.stalls = remember(m.stalls, next)
	return true
}

// Suspect starts the backoff after a stall if s is direct, for a connection that detects its stalls by itself. It reports
// whether that backoff is new. It does nothing if the peer has moved, which explains the silence. s may be nil.
func (s *Session) Suspect() bool {
	return s.Direct() && !s.peerMoved.Load() && s.manager.recordStall(s)
}

// Acquit undoes [Session.Suspect].
func (s *Session) Acquit() { s.manager.retractStall(s) }

// retractStall ends the backoff that s has started, because s works after all.
func (m *Manager) retractStall(s *Session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stalls = slices.DeleteFunc(m.stalls, func(st stall) bool { return st.peer == s.peer && st.session == s.id })
}

// Moved allows an attempt with a peer that has new addresses, despite a stall. A caller cannot tell otherwise, because
// it learns the peer's public address only in an attempt. Another stall on the same route still lengthens the delay.
func (m *Manager) Moved(peer pki.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions[peer] {
		s.peerMoved.Store(true)
	}

	now := time.Now()
	for i, st := range m.stalls {
		if st.peer == peer && st.until.After(now) {
			m.stalls[i].until = now
		}
	}
}

// Retry reports whether the caller should replace its connections to a peer, because each makes only one attempt and
// new ones may become direct. A backoff after a stall is retried when it ends, and anything else only if due is set.
// A connection causes at most one retry, although a long tunnel may keep it open afterwards.
func (m *Manager) Retry(peer pki.ID, due bool) bool {
	if m.obstacle() != Trying {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sessions := m.sessions[peer]
	anyDirect := slices.ContainsFunc(sessions, func(s *Session) bool { return s.Direct() && !s.inbound() })
	retry := slices.ContainsFunc(sessions, func(s *Session) bool {
		if s.inbound() || s.retried {
			return false
		}
		// Gossip alone is worth the handshakes only if the path is known to work.
		worthwhile := s.programs || anyDirect
		return s.wantsRetry(due, worthwhile) && m.stalledUntil(s).IsZero()
	})
	for _, s := range sessions {
		s.retried = s.retried || retry
	}
	return retry
}

// wantsRetry reports whether the reason why s is relayed may have passed. The manager's lock must be held.
func (s *Session) wantsRetry(due, worthwhile bool) bool {
	switch s.outcome.State {
	case Busy:
		return due
	case Failed, Disabled: // the peer does not announce that it has turned relay.direct on
		return due && worthwhile
	case Stalled:
		return worthwhile && !time.Now().Before(s.retryAt)
	default:
		return false
	}
}
