package store

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
)

// Over capacity, two stores never have the same hash, so equal hashes cannot end their exchange. A pull instead
// remembers the ranges that it has fetched, and asks again only for those that the store has begun to want or has
// lost samples from, until the peer's samples change.

// distantRecheck is how often a pull finds out whether the samples of a distant peer have changed. Only its own loads
// show sooner, in its manifest.
const distantRecheck = time.Hour

// rangeChanges records when each range last lost a sample, and gained one that lacks confirmations, as the value of a
// counter. The nil value records nothing.
type rangeChanges struct {
	clock        uint64
	lost, gained [numRanges]uint64
}

func (c *rangeChanges) lose(keyRange uint64) {
	if c != nil {
		c.clock++
		c.lost[keyRange] = c.clock
	}
}

func (c *rangeChanges) gain(keyRange uint64) {
	if c != nil {
		c.clock++
		c.gained[keyRange] = c.clock
	}
}

// coverage is what a pull has done since the peer's samples last changed. It includes the round in progress.
type coverage struct {
	fetched rangeSet
	offered rangeSet // the ranges for which the pull has asked for confirmations

	hash       uint64    // of all the peer's data, at the start of the latest round
	sampleHash uint64    // of the peer's samples, which fetched and offered refer to
	checked    time.Time // when that was last known to be current

	// The state of this node's store when the ranges were last updated.
	clock     uint64
	revoked   uint64
	dimension int
	manifest  records.ManifestHeader // the peer's
}

// peerIsOrigin reports whether the peer has loaded samples.
func (c *coverage) peerIsOrigin() bool { return c.manifest.Version != 0 && !c.manifest.Purge }

// forget makes the pull start from nothing.
func (c *coverage) forget() {
	c.fetched = rangeSet{}
	c.offered = rangeSet{}
}

// observe records the hashes with which a peer has answered, at the start of a round.
func (c *coverage) observe(now time.Time, end ending, distant bool) {
	c.hash = end.Hash
	// Every change of the members changes the samples of every peer. Fetching everything again from all distant peers
	// would make that cost as much as the network has members.
	if distant && now.Sub(c.checked) < distantRecheck {
		return
	}
	if sampleHash := end.Hash ^ end.ManifestHash; sampleHash != c.sampleHash {
		c.forget()
		c.sampleHash = sampleHash
	}
	c.checked = now
}

// updateCoverage removes from a pull's coverage what the store's changes have made obsolete.
func (t *sampleTx) updateCoverage(p *Pull) {
	sh, c := &t.s.share, &p.coverage
	if sh.changes == nil {
		sh.changes = &rangeChanges{}
	}

	// A missing or damaged manifest has the zero header. Reading its samples reports the damage.
	header, _ := records.ParseManifestHeader(t.bucket(bucketManifests).Get(p.Peer[:]))
	otherDimension := c.dimension != 0 && c.dimension != t.stat.Dimension
	if header != c.manifest || otherDimension {
		c.forget()
	}
	c.manifest, c.dimension = header, t.stat.Dimension

	if revoked := t.s.Revocations(); c.revoked != revoked {
		c.offered = rangeSet{}
		c.revoked = revoked
	}

	if c.clock == sh.changes.clock {
		return
	}
	for keyRange := range uint64(numRanges) {
		if sh.changes.lost[keyRange] > c.clock {
			c.fetched.remove(keyRange)
		}
		if sh.changes.gained[keyRange] > c.clock {
			c.offered.remove(keyRange)
		}
	}
	c.clock = sh.changes.clock
}

// toRequest returns the ranges whose samples the store asks for.
func (t *sampleTx) toRequest() rangeSet {
	if t.full() && t.index.Unlabeled > 0 {
		// Only a tombstone deletes a sample without a label, and it arrives with the samples of its range.
		return t.share().preference.before(t.lastPlace() + 1)
	}
	return t.wanted()
}

// toOffer returns the ranges for which the store would next ask a pull's peer for confirmations.
func (t *sampleTx) toOffer(p *Pull) rangeSet {
	// If the network's samples fit exactly, there is no reason to drop one.
	needsSpace := t.full() && (t.overflowed || p.OverCapacity)
	if !needsSpace || !p.Shares || !p.Confirms {
		return rangeSet{}
	}
	return t.unconfirmed(p.Peer, &p.coverage.offered)
}

// Unfinished reports for each pull whether another request could achieve anything. That is meaningful only over
// capacity, or for a full store.
func (s *Samples) Unfinished(now time.Time, pulls []*Pull) (unfinished []bool, err error) {
	unfinished = make([]bool, len(pulls))
	err = s.inspect("compare data with peers", now, func(t *sampleTx) error {
		wanted := t.toRequest()
		for i, p := range pulls {
			t.updateCoverage(p)
			unfinished[i] = t.needsInventory(p) || p.unfinished(now, wanted, t.toOffer(p))
		}
		return nil
	})
	return unfinished, err
}

// unfinished reports whether the pull has work left, given the ranges that the store requests and offers.
func (p *Pull) unfinished(now time.Time, wanted, offers rangeSet) bool {
	c := &p.coverage
	switch {
	case p.Distant && !p.Shares && !c.peerIsOrigin(): // it may not replicate at all
		return false
	case p.inRound():
		return true
	case p.Distant && now.Sub(c.checked) >= distantRecheck:
		return true
	case !p.Distant && p.PeerHash != c.hash:
		return true
	}
	return wanted.minus(c.fetched) != rangeSet{} || offers != rangeSet{}
}
