package store

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// A full store keeps a share of the key ranges. Keys are hashes, so any set of ranges is a uniform selection of the
// network's samples.
//
// Each member has a score for each range (rendezvous hashing). A store prefers the ranges in which its score is the
// highest, then those in which it is second, and so on. Members thus spread their copies evenly without a message,
// and the death of one never lowers another's position.

// score returns a member's score for a range. It is part of the protocol.
func score(member pki.ID, keyRange uint64) uint64 {
	return signature.Mix(member.Prefix() ^ signature.Mix(keyRange))
}

// outranks reports whether member has a stronger claim to a range than other.
func outranks(member, other pki.ID, keyRange uint64) bool {
	return score(member, keyRange) > score(other, keyRange)
}

// A preference orders the ranges by how much a store wants them. The index of a range in that order is its place.
type preference struct {
	self  pki.ID
	order [numRanges]uint16
	place [numRanges]uint16
	first int // the number of ranges in which no member outranks this one
	early int // the number in which this one is among the safeWitnesses best

	// Caches:
	span struct {
		after, last int
		ranges      rangeSet
	}
	ahead map[pki.ID]rangeSet
}

func newPreference(self pki.ID, others []pki.ID) *preference {
	p := &preference{self: self, ahead: map[pki.ID]rangeSet{}}
	var ahead [numRanges]int // the number of members that outrank this one
	for keyRange := range uint16(numRanges) {
		p.order[keyRange] = keyRange
		for _, other := range others {
			if outranks(other, self, uint64(keyRange)) {
				ahead[keyRange]++
			}
		}
		if ahead[keyRange] == 0 {
			p.first++
		}
		if ahead[keyRange] < safeWitnesses {
			p.early++
		}
	}

	slices.SortFunc(p.order[:], func(a, b uint16) int {
		return cmp.Or(cmp.Compare(ahead[a], ahead[b]), cmp.Compare(score(self, uint64(b)), score(self, uint64(a))))
	})
	for place := range uint16(numRanges) {
		p.place[p.order[place]] = place
	}
	return p
}

func (p *preference) placeOf(key []byte) int { return int(p.place[rangeOfKey(key)]) }

// before returns the ranges whose place is below end.
func (p *preference) before(end int) (ranges rangeSet) {
	for _, keyRange := range p.order[:max(0, end)] {
		ranges.add(uint64(keyRange))
	}
	return ranges
}

// between returns the ranges whose place is above after, and at most last.
func (p *preference) between(after, last int) rangeSet {
	if p.span.after != after || p.span.last != last {
		p.span.after = after
		p.span.last = last
		p.span.ranges = p.before(last + 1).minus(p.before(after + 1))
	}
	return p.span.ranges
}

// aheadOf returns the ranges in which a member does not outrank this one.
func (p *preference) aheadOf(member pki.ID) rangeSet {
	ranges, ok := p.ahead[member]
	if ok {
		return ranges
	}
	for keyRange := range uint64(numRanges) {
		if !outranks(member, p.self, keyRange) {
			ranges.add(keyRange)
		}
	}
	p.ahead[member] = ranges
	return ranges
}

// A share is what a store knows in memory about the ranges that it keeps.
type share struct {
	sharing []pki.ID // sorted; until SetMembers is called, as saved in the file
	running map[pki.ID]Member
	unsaved bool // the file has other members than sharing

	partialView bool
	leftAt      map[pki.ID]time.Time // the members that have recently probed this store as they left
	outdated    atomic.Uint64        // see [Samples.OutdateCensus]

	preference *preference                 // nil until it is needed
	frontiers  [safeWitnesses + 1]frontier // of the received samples with at least that many witnesses

	confirmations confirmations
	inventories   inventories
	ownInventory  inventory     // a cache
	changes       *rangeChanges // nil until a pull needs them
	summary       shareSummary
}

// saveShare stores whether samples are missing for lack of capacity, and the members if they have changed.
func (t *sampleTx) saveShare() error {
	var overflowed uint64
	if t.overflowed && t.staysFull() {
		overflowed = 1
	}
	if err := t.setNumber(keyOverflowed, overflowed); err != nil || !t.s.share.unsaved {
		return err
	}

	var ids []byte
	for _, id := range t.s.share.sharing {
		ids = append(ids, id[:]...)
	}
	t.OnCommit(func() { t.s.share.unsaved = false })
	return put(t.Tx, bucketMeta, keyMembers, ids)
}

// full reports whether the store accepts a sample only in place of another.
func (t *sampleTx) full() bool { return t.stat.Count >= t.capacity }

// staysFull reports whether the store is full, or is freeing space for a load that may fill it again.
func (t *sampleTx) staysFull() bool {
	return t.full() || t.bucket(bucketMeta).Get([]byte(keyCommit)) != nil
}

// partial reports whether the store is known to hold only a part of the network's samples. A store can also be full
// because they fit exactly.
func (t *sampleTx) partial() bool { return t.overflowed && t.full() }

// share returns the store's share, with its preference among the current members.
func (t *sampleTx) share() *share {
	sh := &t.s.share
	if sh.sharing == nil {
		sh.sharing = t.savedMembers()
	}
	if sh.preference == nil || sh.preference.self != t.index.Owner {
		sh.preference = newPreference(t.index.Owner, sh.sharing)
		sh.frontiers[0] = frontier{place: numRanges - 1}
		sh.reconsiderAll()
	}
	return sh
}

// wanted returns the ranges in which the store accepts samples.
func (t *sampleTx) wanted() rangeSet {
	if !t.full() {
		return allRanges()
	}
	return t.share().preference.before(t.edge())
}

// representative returns the ranges in which the store holds the samples of all origins, or nil for all ranges.
// Outside them it holds little but its own samples, which would bias a draw or the data signature.
func (t *sampleTx) representative() *rangeSet {
	if !t.partial() || t.stat.Received == 0 {
		return nil
	}
	preference := t.share().preference
	end := t.edge()
	if end < 0 { // no sample is known to be spare, so only the most wanted ranges are likely to be complete
		end = min(t.lastPlace(), preference.first-1)
	}
	return new(preference.before(end + 1))
}

// rangeOfKey returns the range that holds a key.
func rangeOfKey(key []byte) uint64 { return rangeOf(binary.BigEndian.Uint64(key)) }
