package store

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/signature"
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
}

func newPreference(self pki.ID, others []pki.ID) *preference {
	p := &preference{self: self}
	var ahead [numRanges]int // the number of members that outrank this one
	for keyRange := range uint16(numRanges) {
		p.order[keyRange] = keyRange
		for _, other := range others {
			if outranks(other, self, uint64(keyRange)) {
				ahead[keyRange]++
			}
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

// Members is what a full store must know about the other members to decide which samples it keeps.
type Members struct {
	// Sharing lists the members that keep a share of the ranges, even if they are briefly absent.
	Sharing []pki.ID
	// Running lists the members whose word on the samples that they hold is valid. A member that restarts must be
	// missing from it at least once.
	Running []pki.ID
	// Older lists the running members that cannot say which samples they hold. They are assumed to hold their own.
	Older []pki.ID
}

// A share is what a store knows in memory about the ranges that it keeps.
type share struct {
	sharing []pki.ID        // sorted; until SetMembers is called, as saved in the file
	running map[pki.ID]bool // nil until SetMembers is called
	older   map[pki.ID]bool
	unsaved bool // the file has other members than sharing

	preference *preference // nil until it is needed
	last       frontier    // of the received samples
	edge       frontier    // of the received samples that are safe to drop

	confirmations confirmations
	inventories   inventories
	ownInventory  inventory     // a cache
	changes       *rangeChanges // nil until a pull needs them
	summary       shareSummary
}

// SetMembers tells the store about the other members. A full store saves them, so that it keeps the same share while
// its node is stopped or starting.
func (s *Samples) SetMembers(now time.Time, members Members) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share.setRunning(setOf(members.Running), setOf(members.Older))
	s.share.setSharing(members.Sharing)

	return s.locked("save members", func(*Dir) error {
		var mustSave bool
		err := s.read(func(t *sampleTx) error {
			mustSave = s.share.unsaved && t.full()
			if t.partial() {
				t.edge() // finding it can take seconds in a large store, for which a heartbeat must not wait
			}
			return nil
		})
		if err != nil || !mustSave {
			return err
		}
		return s.write("save members", now, func(*sampleTx) error { return nil })
	})
}

func (sh *share) setSharing(members []pki.ID) {
	members = slices.SortedFunc(slices.Values(members), pki.ID.Compare)
	if sh.sharing != nil && slices.Equal(members, sh.sharing) {
		return
	}
	sh.sharing = append([]pki.ID{}, members...) // not nil, even if it is empty
	sh.unsaved = true
	sh.preference = nil
}

func (sh *share) setRunning(running, older map[pki.ID]bool) {
	if sh.running != nil && maps.Equal(running, sh.running) && maps.Equal(older, sh.older) {
		return
	}
	for id := range sh.running {
		if !running[id] {
			sh.confirmations.revoke()
		}
	}
	sh.running = running
	sh.older = older
	sh.inventories.keepThoseOf(running)
	sh.edge = frontier{place: sh.last.place}
}

func setOf(members []pki.ID) map[pki.ID]bool {
	set := make(map[pki.ID]bool, len(members))
	for _, id := range members {
		set[id] = true
	}
	return set
}

// SavedMembers returns the members that shared the ranges when a full store last knew them. It returns none for a
// store that is not full, whose list may be arbitrarily old.
func (s *Samples) SavedMembers() (members []pki.ID, err error) {
	err = s.use("read members", func(*Dir) error {
		return s.read(func(t *sampleTx) error {
			if t.full() {
				members = t.savedMembers()
			}
			return nil
		})
	})
	return members, err
}

// savedMembers reads keyMembers. The list is only a hint, so a damaged one counts as empty.
func (t *sampleTx) savedMembers() []pki.ID {
	members := []pki.ID{}
	ids, _ := get(t.Tx, bucketMeta, keyMembers)
	for id := range slices.Chunk(ids, len(pki.ID{})) {
		if len(id) == len(pki.ID{}) {
			members = append(members, pki.ID(id))
		}
	}
	return members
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
		sh.last = frontier{place: numRanges - 1}
		sh.edge = frontier{place: numRanges - 1}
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
	end := t.edge()
	if end < 0 { // no sample is known to be safe to drop
		end = t.lastPlace()
	}
	return new(t.share().preference.before(end + 1))
}

// rangeOfKey returns the range that holds a key.
func rangeOfKey(key []byte) uint64 { return rangeOf(binary.BigEndian.Uint64(key)) }
