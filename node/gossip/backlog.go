package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// This file spaces the dials to a peer that accepts connections but does not finish their handshakes. Such a peer is
// suspended, or has more handshakes waiting than it has CPU time for. Every member suspects it, so if each retried at
// a fixed pace, its load would grow with the network and it would never catch up.

// backlogSpacing is the time between two such dials that all members together aim for.
const backlogSpacing = 250 * time.Millisecond

// noteBacklog postpones the next dial to a peer after an unfinished handshake.
func (m *Machine) noteBacklog(now time.Time, id pki.ID) {
	state := m.peerState(id)
	// The handshake of a relayed peer may have been delayed by its relay, and the next one can use another.
	if len(m.Relays(id)) > 0 || state.backlogged(now) {
		return
	}
	// In a network of up to MaxActive peers, all are connected anyway.
	wait := time.Duration(max(0, len(m.view.IDs())-MaxActive)) * backlogSpacing
	if state.backlogEnds.IsZero() {
		wait /= 4 // one unfinished handshake may be due to a short pause
	}
	state.backlogEnds = now.Add(jittered(m.cfg.Random, wait))
}

// backlogged reports whether dials to the peer should wait because it did not finish a handshake.
func (s *peerState) backlogged(now time.Time) bool { return now.Before(s.backlogEnds) }

func (m detectorHost) Backlogged(now time.Time, e *view.Entry) bool {
	return m.peerState(e.ID).backlogged(now)
}
