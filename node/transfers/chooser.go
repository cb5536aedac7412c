// Package transfers schedules data replication: it decides which peer a node pulls from, when, and
// in what batch size. It must not perform I/O or read a clock. The caller runs the transfers and
// reports their results. MaxBatch must fit the message limit in package transport.
// This package is not meant for programs to import.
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
	maxParts       = 200              // partial transfers after which an empty one starts a backoff
	maxStreak      = 4                // consecutive transfers from the leader while another peer is due
	maxTurn        = time.Second      // after which such a streak ends early
	epsilon        = 0.000001         // a divergence below this may be rounding error
	growthFactor   = 2                // growth in divergence, as a factor, that ends a backoff
)

// A Candidate is an active peer that serves data. Distance is its divergence from this node, or 1
// if either has no data.
type Candidate struct {
	ID       pki.ID
	Distance float64
	Same     bool   // sample counts and distributions match, and content hashes do not differ
	Hash     uint64 // the peer's content hash, or 0 for none
	Count    uint64 // the peer's samples, or 0 if they have another dimension

	Manifests bool // whether the peer supports sample manifests
	Bulk      bool // whether the peer may be asked for more than MaxBatch
	Relayed   bool // whether the peer has relays, whose bandwidth is scarce
}

// inSync reports whether the peer seems to have the same data as this node.
func (c Candidate) inSync() bool { return c.Same && c.Distance < epsilon }

// A Chooser picks the peer to pull from, based on the results of earlier transfers. It is not safe
// for concurrent use.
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

	parts, bytes, fresh int // totals of the partial transfers since the last backoff
}

// NewChooser returns a Chooser that draws from random.
func NewChooser(random *rand.Rand) *Chooser {
	return &Chooser{random: random, peers: map[pki.ID]*backoff{}}
}

// Next picks a peer that is due, at random and weighted by divergence. It prefers peers without
// relays, and avoids the previous peer if another is due. Only the leader gets several turns in a row.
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
	if len(due) > 1 {
		due = slices.DeleteFunc(due, func(p Candidate) bool { return p.ID == c.last })
	}
	total := 0.0
	for _, p := range due {
		total += max(p.Distance, epsilon)
	}
	at := c.random.Float64() * total
	for i, p := range due {
		at -= max(p.Distance, epsilon)
		if at < 0 || i == len(due)-1 { // rounding can leave a remainder, which goes to the last peer
			return p, true
		}
	}
	return Candidate{}, false
}

// over reports whether the peer is due. A change in its data shortens or ends the backoff.
func (r *backoff) over(now time.Time, p Candidate) bool {
	left := r.until.Sub(now)
	switch {
	case r.banned, p.inSync() && r.seen.inSync():
	case p.inSync():
		left -= max(0, r.length-changedBackoff)
	case r.seen.inSync(), p.Distance > growthFactor*r.seen.Distance:
		return true
	case p.Hash != r.seen.Hash:
		left -= max(0, r.length-hashBackoff)
	case p.Distance != r.seen.Distance:
		left -= max(0, r.length-changedBackoff)
	}
	return left <= 0
}

// record notes a transfer with a peer and returns the peer's backoff.
func (c *Chooser) record(with Candidate) *backoff {
	if c.last != with.ID {
		c.last, c.streak = with.ID, 0
	}
	c.streak++
	if c.leader == with.ID {
		c.lead = 0 // unless Part renews it
	}
	r := c.peers[with.ID]
	if r == nil {
		r = &backoff{}
		c.peers[with.ID] = r
	}
	if r.seen.inSync() && !with.inSync() {
		r.length = 0
	}
	r.seen = with
	r.banned = false
	return r
}

// Part records a transfer that covered part of the peer's data. The peer stays due for the
// remaining parts, and Ended evaluates their totals.
func (c *Chooser) Part(now time.Time, with Candidate, bytes, fresh int) {
	r := c.record(with)
	r.parts++
	if fresh == 0 && r.parts > maxParts { // the peer never reaches the end
		c.Ended(now, with, bytes, 0)
		return
	}
	r.bytes += bytes
	r.fresh += fresh
	r.until = now
	if fresh > 0 && with.Bulk {
		r.length = 0 // if the peer's rate is the lower one, it is busy for only a second at a time
		if fresh > c.lead {
			c.leader, c.lead = with.ID, fresh
		}
	}
}

// Ended records a completed transfer of the given number of bytes in both directions, of which
// fresh were new data.
func (c *Chooser) Ended(now time.Time, with Candidate, bytes, fresh int) {
	r := c.record(with)
	bytes += r.bytes
	fresh += r.fresh
	r.parts = 0
	r.bytes = 0
	r.fresh = 0
	switch {
	case fresh > 0 && 2*fresh >= bytes:
		r.length = 0
	case fresh > 0:
		r.length = max(minBackoff, r.length)
	case with.Hash == 0:
		r.length = min(max(minBackoff, 2*r.length), pollBackoff)
	case with.inSync():
		r.length = sameBackoff
	default:
		r.length = min(max(minBackoff, 2*r.length), maxBackoff)
	}
	r.until = now.Add(r.length)
}

// Failed records a transfer that failed. The peer may still have data, so it is retried within
// pollBackoff.
func (c *Chooser) Failed(now time.Time, with Candidate) {
	r := c.record(with)
	r.length = min(max(minBackoff, 2*r.length), pollBackoff)
	r.until = now.Add(r.length)
}

// Busy backs off for a few seconds from a peer that is busy serving others.
func (c *Chooser) Busy(now time.Time, with Candidate) {
	r := c.record(with)
	r.length = max(r.length, min(max(minBackoff, 2*r.length), busyBackoff))
	r.until = now.Add(min(r.length, busyBackoff))
}

// Misbehaved backs off from a peer for the maximum time.
func (c *Chooser) Misbehaved(now time.Time, with Candidate) {
	c.Ended(now, with, 0, 0)
	c.peers[with.ID].length, c.peers[with.ID].until = maxBackoff, now.Add(maxBackoff)
	c.peers[with.ID].banned = true
}

// Forget drops the state of peers whose backoff ended more than maxBackoff ago.
func (c *Chooser) Forget(now time.Time) {
	maps.DeleteFunc(c.peers, func(_ pki.ID, r *backoff) bool { return now.Sub(r.until) > maxBackoff })
}
