package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/pki"
)

// This file spaces the dials to a peer that accepts connections but does not finish their handshakes. Such a peer is
// suspended, or has more handshakes waiting than it has CPU time for. Every member suspects it, so if each retried at
// a fixed pace, its load would grow with the network and it would never catch up.
//
// Refused and unanswered dials are not spaced. They cost the peer nothing, and the end of a partition must show at
// once. Service calls and queries do not wait either.

const (
	backlogSpacing = 250 * time.Millisecond // between such dials, for all members together
	maxBacklogWait = time.Minute            // between those of one member, before jitter
)

// A backlog is a period in which a peer has finished none of this node's handshakes. The zero value is none.
// It ends when the peer answers, restarts, changes its addresses or returns from the dead. A verdict that the first
// probes do not settle, as on a node whose own timers are late, waits for the next dial.
type backlog struct {
	began    time.Time
	nextDial time.Time // none before, not even to probe a suspect
}

// holds reports whether dials to the peer should wait.
func (b backlog) holds(now time.Time) bool { return now.Before(b.nextDial) }

// noteBacklog postpones the next dial to a peer after an unfinished handshake.
func (m *Machine) noteBacklog(now time.Time, id pki.ID) {
	b := &m.peerState(id).backlog
	// The handshake of a relayed peer may have been delayed by its relay, and the next one can use another.
	if len(m.Relays(id)) > 0 || b.holds(now) {
		return
	}
	if now.Sub(b.nextDial) > maxBacklogWait {
		b.began = now // any earlier one is over
	}
	// The peer's active peers are connected to it, so only the others add to its backlog.
	dialers := max(0, lists.Count(m.view.Entries(), liveness.Monitored)-MaxActive)
	// The wait starts at zero and doubles, so that the two probes that a verdict needs are not delayed.
	wait := min(now.Sub(b.began), time.Duration(dialers)*backlogSpacing, maxBacklogWait)
	b.nextDial = now.Add(jittered(m.cfg.Random, wait))
}

// backlogged reports whether dials to a peer should wait because it has not finished a handshake.
func (m *Machine) backlogged(now time.Time, id pki.ID) bool {
	state := m.peerStates[id]
	return state != nil && state.backlog.holds(now)
}
