// Package transfers schedules data replication: it decides which peer a node pulls from, when, and
// in what batch size. It must not perform I/O or read a clock. The caller runs the transfers and
// reports their results. MaxBatch must fit the message limit in package transport.
package transfers

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	minBackoff     = time.Second
	maxBackoff     = time.Hour
	changedBackoff = time.Minute      // limit for a peer whose divergence has changed
	hashBackoff    = 10 * time.Second // limit for a peer whose content hash has changed
	pollBackoff    = time.Minute      // limit for a peer that publishes no content hash
	sameBackoff    = 10 * time.Minute // for a peer with the same data signature and content hash
	busyBackoff    = 8 * time.Second  // limit for a peer that was busy
	slowPeriod     = 30 * time.Second // how long a peer counts as slow after a slow transfer
	slowestLink    = 8 << 10          // bytes per second, as in package transport
	maxParts       = 200              // partial transfers after which an empty one starts a backoff
	maxStreak      = 4                // consecutive transfers from the leader while another peer is due
	maxTurn        = time.Second      // after which such a streak ends early
	epsilon        = 0.000001         // a divergence below this may be rounding error
	growthFactor   = 2                // growth in divergence, as a factor, that ends a backoff
)

// A Candidate is a peer that serves data. Divergence is its difference from this node, or 1
// if either has no data.
type Candidate struct {
	ID         pki.ID
	Divergence float64
	Same       bool   // sample counts and distributions match, and content hashes do not differ
	Hash       uint64 // the peer's content hash, or 0 for none
	Count      uint64 // the peer's samples, or 0 if they have another dimension
	Capacity   uint64 // the most samples that the peer stores, or 0 for the default

	Bulk     bool // whether the peer may be asked for more than MaxBatch
	Relayed  bool // whether the peer has relays, whose bandwidth is scarce
	Shares   bool // whether the peer keeps a share of the samples
	Confirms bool // whether the peer says which samples it holds
	Distant  bool // whether the peer is not active, so that its Divergence, Hash and Count are unknown

	// Unfinished says that the caller offers this peer only while it knows of something to ask for. A round without
	// new data then says nothing about the next one.
	Unfinished bool
}

// inSync reports whether the peer seems to have the same data as this node.
func (c Candidate) inSync() bool { return c.Same && c.Divergence < epsilon && !c.Unfinished }

// A Chooser picks the peer to pull from, based on the results of earlier transfers. It is not safe
// for concurrent use.
//
// If nodes always chose the most divergent peer, they would all pull from the same one, and a false data signature
// could attract every pull. The choice is therefore random. Where regions hold different data, its weighting reduces
// divergence sooner than a uniform choice, but does not complete the copy sooner (see TestTwoRegions).
// Backing off from a peer that had nothing new also limits what a forged data signature can attract.
// Polling never stops, because equal data signatures do not prove equal data.
type Chooser struct {
	random *rand.Rand
	peers  map[pki.ID]*backoff
	last   pki.ID
	streak int       // consecutive transfers from last
	began  time.Time // when the leader's streak began

	// Among the peers that may send bulk batches, the leader is the one that sends the most new data.
	// Any other with the same data would first have to skip all that the leader has sent.
	leader pki.ID
	lead   int // the new bytes in its last batch, or 0 if there is no leader
}

// A backoff records how long to wait before pulling from a peer again.
type backoff struct {
	until  time.Time
	length time.Duration
	seen   Candidate // at the last transfer
	banned bool      // the peer misbehaved, so no change ends the backoff
	ended  bool      // the last transfer reached the end of the peer's data

	slowUntil   time.Time // until when other peers come first
	supplyUntil time.Time // until when slow peers wait for more new data from this one

	parts, bytes, fresh int // totals of the partial transfers since the last backoff
}

// NewChooser returns a Chooser that draws from random.
func NewChooser(random *rand.Rand) *Chooser {
	return &Chooser{random: random, peers: map[pki.ID]*backoff{}}
}

// Next picks a peer that is due, at random and weighted by divergence. It prefers peers that are neither
// relayed nor slow, and avoids the previous peer if another is due. Only the leader gets several turns in a row.
// Slow peers also wait while a fast one has recently sent new data, so Next may pick none although they are due.
func (c *Chooser) Next(now time.Time, candidates []Candidate) (next Candidate, ok bool) {
	due := c.due(now, candidates)

	// Scarce bandwidth is used only when no other peer is due, because the others may have the same data.
	slow := func(p Candidate) bool { return c.isSlow(now, p.ID) }
	scarce := func(p Candidate) bool { return p.Relayed || slow(p) }
	if slices.ContainsFunc(due, func(p Candidate) bool { return !scarce(p) }) {
		due = slices.DeleteFunc(due, scarce)
	}

	// A fast peer that supplies new data may be fetching it over the same slow link. All nodes scan keys in the
	// same order, so this node would fetch the same data again whenever that peer is backed off.
	if slices.ContainsFunc(candidates, func(p Candidate) bool { return !scarce(p) && c.isSupplying(now, p.ID) }) {
		due = slices.DeleteFunc(due, slow)
	}

	// The leader goes next while it is due, until its streak is too long. The streak is timed from its
	// first turn.
	if c.lead == 0 || c.last != c.leader {
		c.began = now
	}
	withinStreak := c.streak < maxStreak && now.Sub(c.began) < maxTurn
	leaderMayGo := c.last != c.leader || withinStreak
	if i := slices.IndexFunc(due, func(p Candidate) bool { return p.ID == c.leader }); i < 0 {
		c.lead = 0
	} else if c.lead > 0 && leaderMayGo {
		return due[i], true
	}

	// Otherwise, draw one of the due peers, other than the previous one if possible.
	if len(due) > 1 {
		due = slices.DeleteFunc(due, func(p Candidate) bool { return p.ID == c.last })
	}
	total := 0.0
	for _, p := range due {
		total += max(p.Divergence, epsilon)
	}
	draw := c.random.Float64() * total
	for i, p := range due {
		draw -= max(p.Divergence, epsilon)
		if draw < 0 || i == len(due)-1 { // rounding can leave a remainder, which goes to the last peer
			return p, true
		}
	}
	return Candidate{}, false
}

// due returns the candidates whose backoff is over.
func (c *Chooser) due(now time.Time, candidates []Candidate) []Candidate {
	due := make([]Candidate, 0, len(candidates))
	for _, p := range candidates {
		b := c.peers[p.ID]
		if b == nil || b.over(now, p) {
			due = append(due, p)
		}
	}
	return due
}

// Pending reports whether the peer may have data that this node has yet to ask for, whether or not it is due.
func (c *Chooser) Pending(peer Candidate) bool {
	b := c.peers[peer.ID]
	switch {
	case peer.inSync():
		return false
	case b == nil:
		return true
	case b.banned:
		return false
	}
	return !b.ended || peer.Hash != b.seen.Hash
}

// isSlow reports whether the peer has a mark from Paused that has not expired.
func (c *Chooser) isSlow(now time.Time, id pki.ID) bool {
	b := c.peers[id]
	return b != nil && now.Before(b.slowUntil)
}

// isSupplying reports whether the peer has recently sent new data.
func (c *Chooser) isSupplying(now time.Time, id pki.ID) bool {
	b := c.peers[id]
	return b != nil && now.Before(b.supplyUntil)
}

// supplied records new bytes from the peer. They count as recent for as long as the slowest link would need for them,
// so a trickle barely delays slow peers. The limit is hashBackoff, after which a peer with more data is due again.
func (b *backoff) supplied(now time.Time, fresh int) {
	remaining := max(0, b.supplyUntil.Sub(now))
	earned := time.Duration(fresh) * time.Second / slowestLink
	b.supplyUntil = now.Add(min(remaining+earned, hashBackoff))
}

// over reports whether the peer is due. A change in its data shortens or ends the backoff.
func (b *backoff) over(now time.Time, p Candidate) bool {
	remaining := b.until.Sub(now)
	// Subtracting length - limit makes the backoff last at most limit from its start.
	switch {
	case b.banned, p.inSync() && b.seen.inSync(): // the full backoff applies
	case p.inSync(): // it has come into sync
		remaining -= max(0, b.length-changedBackoff)
	case b.seen.inSync(), p.Divergence > growthFactor*b.seen.Divergence: // it has fallen out of sync, or diverged much further
		return true
	case p.Hash != b.seen.Hash, p.Unfinished && !b.seen.Unfinished:
		remaining -= max(0, b.length-hashBackoff)
	case p.Divergence != b.seen.Divergence:
		remaining -= max(0, b.length-changedBackoff)
	}
	return remaining <= 0
}

// record notes a transfer with a peer and returns the peer's backoff.
func (c *Chooser) record(peer Candidate) *backoff {
	if c.last != peer.ID {
		c.last, c.streak = peer.ID, 0
	}
	c.streak++
	if c.leader == peer.ID {
		c.lead = 0 // unless Part renews it
	}
	b := c.backoffOf(peer.ID)
	if b.seen.inSync() && !peer.inSync() { // the peer has new data, so its backoff starts over
		b.length = 0
	}
	b.seen = peer
	b.banned = false
	b.ended = false
	return b
}

// backoffOf returns a peer's backoff, and creates it if necessary.
func (c *Chooser) backoffOf(id pki.ID) *backoff {
	b := c.peers[id]
	if b == nil {
		b = &backoff{}
		c.peers[id] = b
	}
	return b
}

// Part records a transfer of the given number of bytes, of which fresh were new data, that covered part of
// the peer's data. The peer stays due for the remaining parts, and Ended evaluates their totals.
func (c *Chooser) Part(now time.Time, peer Candidate, bytes, fresh int) {
	b := c.record(peer)
	b.supplied(now, fresh)
	b.parts++
	if fresh == 0 && b.parts > maxParts { // the peer never reaches the end
		c.Ended(now, peer, bytes, 0)
		return
	}
	b.bytes += bytes
	b.fresh += fresh
	b.until = now
	if fresh > 0 && peer.Bulk {
		b.length = 0 // if the peer's rate is the lower one, it is busy for only a second at a time
		if fresh > c.lead {
			c.leader, c.lead = peer.ID, fresh
		}
	}
}

// Ended records a completed transfer of the given number of bytes in both directions, of which
// fresh were new data. The less of it was new, the longer the peer's backoff. It starts at minBackoff
// and doubles after each empty transfer, up to maxBackoff.
func (c *Chooser) Ended(now time.Time, peer Candidate, bytes, fresh int) {
	b := c.record(peer)
	b.ended = true
	b.supplied(now, fresh)
	bytes += b.bytes
	fresh += b.fresh
	b.parts = 0
	b.bytes = 0
	b.fresh = 0
	switch {
	case fresh > 0 && 2*fresh >= bytes: // at least half was new
		b.length = 0
	case fresh > 0:
		b.length = max(minBackoff, b.length)
	case peer.Hash == 0: // without a content hash, only polling finds new data
		b.length = min(max(minBackoff, 2*b.length), pollBackoff)
	case peer.inSync():
		b.length = sameBackoff
	default:
		b.length = min(max(minBackoff, 2*b.length), maxBackoff)
	}
	if peer.Unfinished {
		b.length = min(b.length, hashBackoff)
	}
	b.until = now.Add(b.length)
}

// Failed records a transfer that failed. The peer may still have data, so it is retried within
// pollBackoff.
func (c *Chooser) Failed(now time.Time, peer Candidate) {
	b := c.record(peer)
	b.length = min(max(minBackoff, 2*b.length), pollBackoff)
	b.until = now.Add(b.length)
}

// Busy backs off for a few seconds from a peer that is busy serving others.
func (c *Chooser) Busy(now time.Time, peer Candidate) {
	b := c.record(peer)
	// A longer backoff from earlier transfers is kept for later, but this wait is at most busyBackoff.
	b.length = max(b.length, min(max(minBackoff, 2*b.length), busyBackoff))
	b.until = now.Add(min(b.length, busyBackoff))
}

// Paused records that a transfer over link timed out, or made [Link.Received] ask for a pause. The caller still
// reports the transfer's result. Unless the link carries bulk batches, the peer is marked as slow for slowPeriod.
//
// The mark expires because a busy CPU causes pauses too, and because the peer may hold the only copy of some data
// while faster peers stay due. Only another transfer can renew it.
func (c *Chooser) Paused(now time.Time, peer Candidate, link *Link) {
	// A bulk batch grows until it takes too long, so it causes pauses on a fast link too.
	if link.Batch() > MaxBatch {
		return
	}
	c.backoffOf(peer.ID).slowUntil = now.Add(slowPeriod)
}

// Misbehaved backs off from a peer for the maximum time.
func (c *Chooser) Misbehaved(now time.Time, peer Candidate) {
	c.Ended(now, peer, 0, 0)
	b := c.peers[peer.ID]
	b.length = maxBackoff
	b.until = now.Add(maxBackoff)
	b.banned = true
}

// Forget drops the state of peers whose backoff ended more than maxBackoff ago.
func (c *Chooser) Forget(now time.Time) {
	maps.DeleteFunc(c.peers, func(_ pki.ID, b *backoff) bool { return now.Sub(b.until) > maxBackoff })
}
