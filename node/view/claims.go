package view

import (
	"slices"
	"time"
)

// heartbeats holds an entry's heartbeat state, apart from Entry.BeatSequence and Entry.Seen.
type heartbeats struct {
	claimed   time.Duration // age of the latest heartbeat on arrival, as reported by its sender
	heard     bool          // a heartbeat has arrived since the entry was created
	link      Link          // link of the latest heartbeat, or the anchor before the first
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

func (c *claims) add(claim time.Duration) {
	place := uint8(c.count % claimsKept)
	last := min(int(c.count), claimsKept-1)
	at := last
	if c.count >= claimsKept {
		at = slices.Index(c.ordered[:], place) // the oldest claim, which is overwritten
	}
	c.latest[place] = claim
	c.count++
	for ; at > 0 && c.latest[c.ordered[at-1]] > claim; at-- {
		c.ordered[at] = c.ordered[at-1]
	}
	for ; at < last && c.latest[c.ordered[at+1]] < claim; at++ {
		c.ordered[at] = c.ordered[at+1]
	}
	c.ordered[at] = place
	c.median = c.latest[c.ordered[(last+1)/2]]
}
