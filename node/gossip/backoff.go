package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/summary"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// attempt is what is remembered of reaching a peer.
type attempt struct {
	next       time.Time // no dial before
	tried      time.Time // last join
	joining    bool
	exchanging bool
	exchanged  time.Time // when this node last began an exchange with it
	warm       bool      // the last call was answered
	known      bool      // it has answered at an address of its own
	mutual     bool      // nothing speaks against it that an active peer has this node active, too: they have exchanged since
	delay      time.Duration
	failures   int
	recalled   time.Time // when it was last asked because it spoke, though it could not be reached
	pulls      [NumRecordKinds]pullState
	doubted    time.Time // when it was last probed because it missed a query
	lastSoon   time.Time
	soonWait   time.Duration // doubles with each exchange that brings no contact
	twins      twins
	lastLie    time.Time     // alarm
	lastPulled time.Time     // when an exchange with it last ended well
	slow       time.Duration // the slowest round trip of late on a warm connection; 0 before the first

	closed time.Time // when its host last closed a connection
	broken time.Time // when it was last probed because of that
	lost   uint64    // its incarnation, where it was an active peer when it could not be reached any more

	linked    time.Time    // the first round after it became active; zero until then
	witnessed time.Time    // when it last tested this node's addresses because it seemed unable to connect
	called    time.Time    // when it last called this node
	relayed   time.Time    // when its relays last changed
	relay     relayBackoff // as a relay for this node

	summary summary.Peer
	gives   bool   // data to who asks
	held    uint64 // hash of its data; 0 where it is not known
}

func (m *Machine) attempt(id pki.ID) *attempt {
	a := m.attempts[id]
	if a == nil {
		a = &attempt{}
		m.attempts[id] = a
	}
	return a
}

// broughtNothing makes the next exchange at once wait longer. A digest may name peers that its sender does not pass on
// because they fell, or that this node has no place for, so what seems lacking may never come.
func (a *attempt) broughtNothing() {
	a.soonWait = min(max(soonSpacing, 2*a.soonWait), lastSoonWait)
}

// due tells whether the peer may be dialled. A node that is alone does not wait until its failures are forgotten.
func (m *Machine) due(now time.Time, a *attempt) bool {
	return !now.Before(a.next) || len(m.active.ids) == 0 && now.Sub(a.tried) >= isolatedRetry
}

// sweep forgets what was remembered of peers that are nowhere any more.
func (m *Machine) sweep() {
	if len(m.attempts) <= 2*(m.view.Bound()+view.MaxClients) {
		return
	}
	for id, a := range m.attempts { // the order decides nothing: each is judged alone
		if m.view.Get(id) == nil && !a.joining && !a.exchanging && !m.reserve.has(id) {
			delete(m.attempts, id)
		}
	}
}
