package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/summary"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// peerState holds the backoff, timers and other local state for one peer.
type peerState struct {
	next         time.Time // no dial before
	tried        time.Time // last join
	joining      bool
	exchanging   bool
	exchanged    time.Time // when this node last began an exchange with it
	warm         bool      // the last call was answered
	known        bool      // it has answered at an address of its own
	mutual       bool      // an exchange has confirmed that the link is mutual
	delay        time.Duration
	failures     int
	lastFailure  Failure   // how the latest of those failed
	callerProbed time.Time // when it was last probed because it called while unreachable
	pulls        [NumRecordKinds]pullState
	doubted      time.Time // when it was last probed because it missed a query
	lastSoon     time.Time
	soonWait     time.Duration // doubles with each exchange that brings no member record
	duplicate    duplicateWatch
	lastAlarm    time.Time // about invalid data
	lastPulled   time.Time // when an exchange with it last succeeded
	roundTrips   roundTrips

	awaited time.Time // when it was last probed because calls wait for it
	working time.Time // when it last answered while dead, with a recent heartbeat
	stalled time.Time // the same, with an overdue one

	closed time.Time // when its host last closed a connection
	broken time.Time // when it was last probed because of that
	lost   uint64    // its incarnation, if it became unreachable while active

	linked   time.Time    // the first round after it became active; zero until then
	tested   time.Time    // when it last tested this node's addresses because it seemed unable to connect
	called   time.Time    // when it last called this node, other than to join
	relayed  time.Time    // when its relays last changed
	followed bool         // this node has checked whether those relays can call it
	relay    relayBackoff // as a relay for this node

	summary  summary.Peer
	gives    bool   // its data may be replicated
	dataHash uint64 // 0 if unknown
}

func (m *Machine) peerState(id pki.ID) *peerState {
	a := m.peerStates[id]
	if a == nil {
		a = &peerState{}
		m.peerStates[id] = a
	}
	return a
}

// resetBackoff forgets the failed calls, so that the peer may be dialed at once.
func (a *peerState) resetBackoff() {
	a.failures = 0
	a.delay = 0
	a.next = time.Time{}
}

// broughtNothing delays the next early exchange. A digest may list peers that its sender does not
// forward because they have failed, or that do not fit into this view, so they may never arrive.
func (a *peerState) broughtNothing() {
	a.soonWait = min(max(soonSpacing, 2*a.soonWait), lastSoonWait)
}

// due reports whether the peer may be dialed. A node without active peers uses a shorter backoff.
func (m *Machine) due(now time.Time, a *peerState) bool {
	if !now.Before(a.next) {
		return true
	}
	return len(m.active.ids) == 0 && now.Sub(a.tried) >= isolatedRetry
}

// sweep drops the state of peers that are in neither the view nor the address cache.
func (m *Machine) sweep() {
	if len(m.peerStates) <= 2*(m.view.Bound()+view.MaxClients) {
		return
	}
	for id, a := range m.peerStates { // the order does not matter
		if m.view.Get(id) == nil && !a.joining && !a.exchanging && !m.cache.has(id) {
			delete(m.peerStates, id)
		}
	}
}
