// Package direct moves a relayed connection to a socket between its two ends, where their NATs allow
// that. The TLS session continues on the new socket, so the layers above are unaffected.
//
// It must not choose relays or authenticate peers. See "Direct connections" in docs/internals/protocol.md.
//
// It uses only TCP. A second transport would gain little: libp2p's hole punching succeeds in about 70% of its
// attempts on the internet, for TCP and QUIC alike (arXiv 2510.27500).
package direct

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

const (
	// maxAttempts limits the attempts of the last minute that have not succeeded. Gossip can use half.
	maxAttempts = 64

	// After a failure, an edge does not try again with the same caller for a time in this range.
	minBackoff = 15 * time.Second
	maxBackoff = time.Hour

	maxRemembered = 1024             // failures, stalls, and lost sessions
	silence       = 90 * time.Second // more than a working connection has between keepalive pings
)

// A Manager tracks the sessions of a node and limits their attempts. The zero value makes no attempts.
// It is safe for concurrent use.
type Manager struct {
	Dial     Dialer       // nil if the node has a custom dialer
	Obstacle func() State // returns Trying unless the settings forbid attempts; required with Dial
	Lost     func(pki.ID) // is called by Lose for each session; required with Dial

	attempts atomic.Int32 // increases only with mu held

	mu       sync.Mutex
	sessions map[pki.ID][]*Session // oldest first
	failures []failure             // oldest first
	stalls   []stall               // oldest first
	lost     []lostSession
}

// A failure delays the attempts with a peer, for as long as both keep their IP addresses.
type failure struct {
	peer         pki.ID
	caller, edge netip.Addr
	delay        time.Duration
	until        time.Time
}

type lostSession struct {
	peer pki.ID
	id   uint64
	at   time.Time
}

// obstacle returns the state that says why this node makes no attempts, or Trying if it makes them.
func (m *Manager) obstacle() State {
	if m.Dial == nil {
		return CustomDialer
	}
	return m.Obstacle()
}

// full reports whether the limit on attempts is reached, for a connection that is for programs or for gossip.
func (m *Manager) full(programs bool) bool {
	n := m.attempts.Load()
	if programs {
		return n >= maxAttempts
	}
	return n >= maxAttempts/2 // the other half is reserved for programs
}

// callerObstacle returns the state that says why a caller does not ask for an attempt, or Trying if it does.
func (m *Manager) callerObstacle(s *Session, programs bool) State {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.stalledUntil(s).IsZero():
		return Stalled
	case m.full(programs):
		return Busy
	}
	return Trying
}

// start tracks a session until it closes. If its state is Trying and the limits allow, it also starts
// an attempt in the background. It returns the resulting state.
func (m *Manager) start(s *Session, state State, to netip.AddrPort) State {
	m.mu.Lock()
	defer m.mu.Unlock()

	// Trying is zero, so this picks the first obstacle, if there is one.
	state = cmp.Or(s.outcome.State, m.obstacle(), state)
	if state == Trying {
		s.remote = to.Addr()
	}

	stalledUntil := m.stalledUntil(s)
	switch {
	case state != Trying:
	case !dialable(to):
		state = Private
	case !stalledUntil.IsZero():
		state = Stalled
		s.retryAt = stalledUntil
	case time.Now().Before(m.failureOf(s).until):
		state = Failed
	case m.full(s.programs):
		state = Busy
	default:
		m.attempts.Add(1)
		go m.run(s, to)
	}
	s.outcome.State = state

	if m.sessions == nil {
		m.sessions = map[pki.ID][]*Session{}
	}
	m.sessions[s.peer] = append(m.sessions[s.peer], s)
	context.AfterFunc(s.open, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.sessions[s.peer] = slices.DeleteFunc(m.sessions[s.peer], func(other *Session) bool { return other == s })
		if len(m.sessions[s.peer]) == 0 {
			delete(m.sessions, s.peer)
		}
	})
	return state
}

// failureOf returns the failure that applies to a session, or one without a delay. m.mu must be held.
func (m *Manager) failureOf(s *Session) failure {
	blank := failure{peer: s.peer, caller: s.origin.Caller.Addr(), edge: s.origin.Edge.Addr()}
	return cmp.Or(lists.Find(m.failures, func(f failure) bool {
		return f.peer == blank.peer && f.caller == blank.caller && f.edge == blank.edge
	}), blank)
}

// run makes an attempt and records its result. Only the edge backs off after a failure, so that the ends always agree.
func (m *Manager) run(s *Session, to netip.AddrPort) {
	release := time.AfterFunc(time.Minute, func() { m.attempts.Add(-1) })
	err := s.attempt(to)
	if errors.Is(err, context.Canceled) {
		return // a short-lived connection says nothing about the routers
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	f := m.failureOf(s)
	withoutThisFailure := func() []failure { return slices.DeleteFunc(m.failures, func(other failure) bool { return other == f }) }
	s.outcome.State = Failed
	switch {
	case err == nil:
		s.direct.Store(true)
		s.outcome.State = Direct
		m.failures = withoutThisFailure()
		// A success frees its slot now, unless the timer already has. Any other attempt holds it for the whole minute.
		if stopped := release.Stop(); stopped {
			m.attempts.Add(-1)
		}
	case slices.ContainsFunc(m.sessions[s.peer], func(o *Session) bool { return o.Direct() && s.began.Sub(o.began) < AttemptTime }):
		// A concurrent attempt has succeeded, so this one merely lost packets.
	case s.inbound() && !time.Now().Before(f.until): // concurrent failures double the delay only once
		m.failures = withoutThisFailure()
		f.delay = min(max(2*f.delay, minBackoff), maxBackoff)
		f.until = time.Now().Add(f.delay)
		m.failures = remember(m.failures, f)
	}
}

// remember appends newest to list, and drops the oldest elements beyond maxRemembered.
func remember[T failure | stall | lostSession](list []T, newest T) []T {
	return append(list[max(0, len(list)+1-maxRemembered):], newest)
}

// Outcome describes a connection that this node has made. If that connection is direct or closed, it describes any
// other open outbound one to the same peer instead, preferring one that is still relayed.
func (s *Session) Outcome() Outcome {
	s.manager.mu.Lock()
	defer s.manager.mu.Unlock()
	shown := s
	for _, other := range s.manager.sessions[s.peer] {
		if !other.inbound() && (shown.Direct() || shown.open.Err() != nil) {
			shown = other
		}
	}
	return shown.outcome
}

// Counts returns the number of sessions in each state, by its label.
func (m *Manager) Counts() map[string]int {
	counts := map[string]int{}
	for _, state := range states {
		counts[state.label] = 0
	}
	m.each(func(s *Session) { counts[states[s.outcome.State].label]++ })
	return counts
}

// KeepPaths adds the origins of the working direct connections to a peer to its paths. gRPC would
// otherwise give up these connections when the peer stops listing their relay.
func (m *Manager) KeepPaths(peer pki.ID, paths []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions[peer] {
		// A connection works if its latest read, which heard measures from began, is more recent than silence.
		if s.Direct() && !s.inbound() && !slices.Contains(paths, s.origin.Path) && time.Since(s.began)-time.Duration(s.heard.Load()) < silence {
			paths = append(slices.Clip(paths), s.origin.Path)
		}
	}
	return paths
}

// each calls f for every session, with m.mu held.
func (m *Manager) each(f func(*Session)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, sessions := range m.sessions {
		for _, s := range sessions {
			f(s)
		}
	}
}

// Enforce closes the connections that are or may become direct, if the settings forbid that.
func (m *Manager) Enforce() {
	if m.obstacle() == Trying {
		return
	}
	m.each(func(s *Session) {
		if s.Direct() || s.outcome.State == Trying {
			_ = s.Close()
		}
	})
}

// Lose records that a session has ended together with its local address, so that no packet can notify
// the peer. s may be nil.
func (m *Manager) Lose(s *Session) {
	if s.Direct() {
		m.mu.Lock()
		m.lost = remember(m.lost, lostSession{s.peer, s.id, time.Now()})
		m.mu.Unlock()
		m.Lost(s.peer)
	}
}

// Reconcile closes the sessions that a peer has lost, whose IDs are in theirs. It returns the IDs of the sessions with
// that peer that this node has lost recently.
func (m *Manager) Reconcile(peer pki.ID, theirs []uint64) (ours []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions[peer] {
		if slices.Contains(theirs, s.id) {
			_ = s.Close()
		}
	}
	m.lost = slices.DeleteFunc(m.lost, func(l lostSession) bool { return time.Since(l.at) > silence })
	for _, l := range m.lost {
		if l.peer == peer {
			ours = append(ours, l.id)
		}
	}
	return ours
}
