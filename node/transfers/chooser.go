// Package transfers schedules data replication: it decides which peer a node pulls from, and when.
package transfers

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	firstRest = time.Second
	lastRest  = time.Hour
	otherRest = time.Minute      // at most, of a peer whose distance is another one since: it, or this node, has other data
	hashRest  = 10 * time.Second // at most, of a peer whose content hash has changed
	pollRest  = time.Minute      // at most, of a peer that publishes no content hash
	sameRest  = 10 * time.Minute // of a peer with the same data signature and content hash
	busyRest  = 8 * time.Second  // at most, of a peer that was busy
	maxParts  = 200              // transfers without news that may go over parts of a peer's data before it rests
	alike     = 0.000001         // a distance below which rounding may be all that differs
	farther   = 2                // times the distance of the last transfer, from which a peer need not rest any more
)

// A Candidate is an active peer that gives data. Distance is that between its data and this node's, 1 where one of the two has none.
type Candidate struct {
	ID       pki.ID
	Distance float64
	Same     bool   // both have as many samples, spread alike, and no content hashes that differ
	Hash     uint64 // the peer's content hash, or 0 for none

	Manifests bool // whether the peer supports sample manifests
	Relayed   bool // whether the peer has relays, whose bandwidth is scarce
}

// inSync reports whether the peer seems to have the same data as this node.
func (c Candidate) inSync() bool { return c.Same && c.Distance < alike }

// A Chooser remembers what came of asking each peer. Like a machine it has no clock, and is not safe for concurrent use.
type Chooser struct {
	random *rand.Rand
	peers  map[pki.ID]*rest
	last   pki.ID
}

// A rest is how long a peer is left alone.
type rest struct {
	until  time.Time
	length time.Duration
	seen   Candidate // at the last transfer
	banned bool      // the peer misbehaved, so no change ends the rest

	parts, bytes, fresh int // of transfers since it last rested
}

// NewChooser makes one that draws by random.
func NewChooser(random *rand.Rand) *Chooser {
	return &Chooser{random: random, peers: map[pki.ID]*rest{}}
}

// Next draws whom to ask now, the farther the likelier, and not the same peer twice in a row while another is due.
func (c *Chooser) Next(now time.Time, candidates []Candidate) (next Candidate, ok bool) {
	due := make([]Candidate, 0, len(candidates))
	for _, p := range candidates {
		r := c.peers[p.ID]
		if r == nil || r.over(now, p) {
			due = append(due, p)
		}
	}
	if slices.ContainsFunc(due, func(p Candidate) bool { return !p.Relayed }) {
		due = slices.DeleteFunc(due, func(p Candidate) bool { return p.Relayed })
	}
	if len(due) > 1 {
		due = slices.DeleteFunc(due, func(p Candidate) bool { return p.ID == c.last })
	}
	total := 0.0
	for _, p := range due {
		total += max(p.Distance, alike)
	}
	at := c.random.Float64() * total
	for i, p := range due {
		if at -= max(p.Distance, alike); at < 0 || i == len(due)-1 {
			return p, true
		}
	}
	return Candidate{}, false
}

// over reports whether the peer is due. A change in its data shortens the rest or ends it.
func (r *rest) over(now time.Time, p Candidate) bool {
	left := r.until.Sub(now)
	switch {
	case r.banned, p.inSync() && r.seen.inSync():
	case p.inSync():
		left -= max(0, r.length-otherRest)
	case r.seen.inSync(), p.Distance > farther*r.seen.Distance:
		return true
	case p.Hash != r.seen.Hash:
		left -= max(0, r.length-hashRest)
	case p.Distance != r.seen.Distance:
		left -= max(0, r.length-otherRest)
	}
	return left <= 0
}

// of is what is remembered of a peer, which was asked just now.
func (c *Chooser) of(with Candidate) *rest {
	c.last = with.ID
	r := c.peers[with.ID]
	if r == nil {
		r = &rest{}
		c.peers[with.ID] = r
	}
	if r.seen.inSync() && !with.inSync() {
		r.length = 0
	}
	r.seen, r.banned = with, false
	return r
}

// Part takes note of a transfer that went over a part of the peer's data. The others come next, so the peer need not rest: what all of them brought
// counts when the last has Ended.
func (c *Chooser) Part(now time.Time, with Candidate, bytes, fresh int) {
	r := c.of(with)
	if r.parts++; fresh == 0 && r.parts > maxParts { // a peer that never comes to the end
		c.Ended(now, with, bytes, 0)
		return
	}
	r.bytes, r.fresh = r.bytes+bytes, r.fresh+fresh
	r.until = now
}

// Ended takes note of a transfer: how many bytes went both ways, and how many of these were news.
func (c *Chooser) Ended(now time.Time, with Candidate, bytes, fresh int) {
	r := c.of(with)
	bytes, fresh = bytes+r.bytes, fresh+r.fresh
	r.parts, r.bytes, r.fresh = 0, 0, 0
	switch {
	case fresh > 0 && 2*fresh >= bytes:
		r.length = 0
	case fresh > 0:
		r.length = max(firstRest, r.length)
	case with.Hash == 0:
		r.length = min(max(firstRest, 2*r.length), pollRest)
	case with.inSync():
		r.length = sameRest
	default:
		r.length = min(max(firstRest, 2*r.length), lastRest)
	}
	r.until = now.Add(r.length)
}

// Failed records a transfer that failed. The peer may still have data, so it is tried again within
// pollRest.
func (c *Chooser) Failed(now time.Time, with Candidate) {
	r := c.of(with)
	r.length = min(max(firstRest, 2*r.length), pollRest)
	r.until = now.Add(r.length)
}

// Busy has a peer that gives others enough rest for some seconds.
func (c *Chooser) Busy(now time.Time, with Candidate) {
	r := c.of(with)
	r.length = max(r.length, min(max(firstRest, 2*r.length), busyRest))
	r.until = now.Add(min(r.length, busyRest))
}

// Misbehaved has a peer rest for as long as any does.
func (c *Chooser) Misbehaved(now time.Time, with Candidate) {
	c.Ended(now, with, 0, 0)
	c.peers[with.ID].length, c.peers[with.ID].until = lastRest, now.Add(lastRest)
	c.peers[with.ID].banned = true
}

// Forget drops what is remembered of peers that are no candidates any more and whose rest is over.
func (c *Chooser) Forget(now time.Time) {
	for id, r := range c.peers { // the order decides nothing: each is judged alone
		if now.Sub(r.until) > lastRest {
			delete(c.peers, id)
		}
	}
}
