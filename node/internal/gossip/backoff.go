package gossip

import (
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// peerState holds the backoff, timers and other local state for one peer.
type peerState struct {
	next         time.Time // no dial before
	tried        time.Time // last join
	joining      bool
	exchanging   bool
	exchanged    time.Time     // when this node last began an exchange with it
	warm         bool          // the last call was answered
	known        bool          // it has answered at an address of its own
	mutual       bool          // an exchange has confirmed that the link is mutual
	delay        time.Duration // the current backoff, before jitter
	failures     int           // consecutive failed calls
	lastFailure  Failure       // how the latest failed call ended
	callerProbed time.Time     // when it was last probed because it called while unreachable
	doubted      time.Time     // when it was last probed because it missed a query
	lastSoon     time.Time     // when an early exchange with it was last scheduled
	soonWait     time.Duration // doubles with each exchange that brings no member record
	duplicate    duplicateWatch
	lastAlarm    time.Time // about invalid data
	lastPulled   time.Time // when an exchange with it last succeeded
	roundTrips   roundTrips
	backlog      backlog

	awaited time.Time // when it was last probed because calls wait for it
	working time.Time // when it last answered while dead, with a recent heartbeat
	stalled time.Time // when it last answered while dead, with an overdue heartbeat

	closed time.Time // when its host last closed a connection
	broken time.Time // when it was last probed because of a closed connection
	lost   uint64    // its incarnation, if it became unreachable while active

	summary SentSignature
	data    dataReport

	givingChanged bool // replication was turned on or off after this node last began an exchange with it
}

// peerState returns the state of a peer, which it creates if there is none.
func (m *Machine) peerState(id pki.ID) *peerState { return m.peerStates.of(id) }

// resetBackoff forgets the failed calls, so that the peer may be dialed at once.
func (s *peerState) resetBackoff() {
	s.failures = 0
	s.delay = 0
	s.allowDial()
}

// allowDial ends the current wait, so that the peer may be dialed at once.
func (s *peerState) allowDial() {
	s.next = time.Time{}
	s.backlog = backlog{}
}

// mayDial reports whether the peer's backoff has ended.
func (s *peerState) mayDial(now time.Time) bool { return !now.Before(s.next) && !s.backlog.holds(now) }

// broughtNothing records that an exchange brought no new member record, and doubles the wait for the next early
// exchange. A digest may list peers that its sender does not forward because they have failed, or that do not fit into
// this view, so their records may never arrive.
func (s *peerState) broughtNothing() {
	s.soonWait = min(max(soonSpacing, 2*s.soonWait), lastSoonWait)
}

// jittered returns a random duration around d, so that nodes do not all dial at once.
func jittered(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(float64(d) * (0.5 + random.Float64()))
}

// dialDue reports whether the peer may be dialed. A node without active peers uses a shorter backoff.
func (m *Machine) dialDue(now time.Time, state *peerState) bool {
	if state.mayDial(now) {
		return true
	}
	return len(m.active.ids) == 0 && now.Sub(state.tried) >= isolatedRetry
}

// sweep drops the state of peers that are in neither the view nor the address cache, once the machine
// or one of its parts holds state for too many.
func (m *Machine) sweep() {
	if max(len(m.peerStates), len(m.records.peers), len(m.reach.peers)) <= 2*(m.view.Bound()+view.MaxClients) {
		return
	}
	unused := func(id pki.ID) bool {
		state := m.peerStates[id]
		inCall := state != nil && (state.joining || state.exchanging)
		return !inCall && m.view.Get(id) == nil && !m.cache.has(id)
	}
	m.records.peers.sweep(unused)
	m.reach.peers.sweep(unused)
	m.peerStates.sweep(unused)
}
