package view

import (
	"slices"
	"time"
)

// heartbeats holds an entry's heartbeat state, apart from Entry.HeartbeatSequence and Entry.Seen.
type heartbeats struct {
	claimed   time.Duration // age of the latest heartbeat on arrival, as reported by its sender
	heard     bool          // a heartbeat has arrived since the entry was created
	link      Link          // link of the latest heartbeat, or the anchor before the first
	interval  time.Duration // measured between the latest heartbeats; 0 if unknown
	solicited claims        // ages reported in responses to this node's own calls
}

// claimsKept is the number of reported ages over which the median is taken.
const claimsKept = 9

// claims tracks the median of the most recently reported ages of a peer's heartbeats.
type claims struct {
	median  time.Duration // 0 if there are no claims
	count   uint32        // total number added
	latest  [claimsKept]time.Duration
	ordered [claimsKept]uint8 // indexes into latest, sorted by value
}

// add records a reported age and updates the median. Once claimsKept ages are stored, it replaces the
// oldest.
func (c *claims) add(claim time.Duration) {
	slot := uint8(c.count % claimsKept)
	lastRank := min(int(c.count), claimsKept-1)
	rank := lastRank
	if c.count >= claimsKept {
		rank = slices.Index(c.ordered[:], slot) // the oldest claim, which is overwritten
	}
	c.latest[slot] = claim
	c.count++

	// Move the free position in c.ordered down or up to where the new claim belongs.
	for ; rank > 0 && c.latest[c.ordered[rank-1]] > claim; rank-- {
		c.ordered[rank] = c.ordered[rank-1]
	}
	for ; rank < lastRank && c.latest[c.ordered[rank+1]] < claim; rank++ {
		c.ordered[rank] = c.ordered[rank+1]
	}
	c.ordered[rank] = slot
	c.median = c.latest[c.ordered[(lastRank+1)/2]]
}
