package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// A change of the members moves the shares, and nothing makes the new holder of a range fetch it before the old one
// drops it. A store therefore drops a sample for another only if it is certain that a copy remains:
//
//   - The sample's origin is running and has listed it in its inventory. An origin never drops such a sample.
//   - Or a running member that outranks this node in the sample's range has confirmed that it holds the sample. That
//     member follows the same rule, and scores do not depend on the members, so two nodes never rely on each other.
//
// Keeping the samples of absent origins unconditionally would be simpler. In a fleet that replaces its members, they
// would fill every store, and leave no space for the replicas of new samples.

// A frontier finds the least wanted sample of some kind without reading the same ranges again.
type frontier struct {
	place int      // no such sample has a later place; -1 if there is none
	keys  [][]byte // the keys at that place that remain to be examined; nil until they are read
}

// raise records that there may be a new sample of the frontier's kind at a place.
func (f *frontier) raise(place int) {
	if place >= f.place {
		*f = frontier{place: place}
	}
}

// leastWanted returns the key of the least wanted sample that qualifies, or nil. It moves the frontier there.
func (t *sampleTx) leastWanted(f *frontier, qualifies func(key []byte) bool) []byte {
	order := &t.share().preference.order
	for ; f.place >= 0; f.place-- {
		if len(f.keys) == 0 {
			t.eachInRange(uint64(order[f.place]), func(key, _ []byte) { f.keys = append(f.keys, bytes.Clone(key)) })
		}
		for ; len(f.keys) > 0; f.keys = f.keys[1:] {
			t.s.steps.Add(1) // keeps the heartbeats going
			if qualifies(f.keys[0]) {
				return f.keys[0]
			}
		}
	}
	return nil
}

// eachInRange calls f with the key and the stored value of each committed sample in a range.
func (t *sampleTx) eachInRange(keyRange uint64, f func(key, value []byte)) {
	c := t.bucket(bucketSamples).Cursor()
	start := binary.BigEndian.AppendUint64(nil, rangeStart(keyRange))
	for k, v := c.Seek(start); k != nil && rangeOfKey(k) == keyRange; k, v = c.Next() {
		if committed(v, t.load) {
			f(k, v)
		}
	}
}

// lastReceived returns the key of the least wanted received sample, or nil.
func (t *sampleTx) lastReceived() []byte {
	if t.stat.Received == 0 {
		t.share().last = frontier{place: -1}
	}
	return t.leastWanted(&t.share().last, t.isReceived)
}

// lastPlace returns the place of the least wanted received sample, or -1.
func (t *sampleTx) lastPlace() int {
	t.lastReceived()
	return t.share().last.place
}

// lastSpare returns the key of the least wanted sample that is safe to drop, or nil.
func (t *sampleTx) lastSpare() []byte {
	sh := t.share()
	if last := t.lastPlace(); sh.edge.place > last {
		sh.edge = frontier{place: last}
	}
	return t.leastWanted(&sh.edge, t.isSpare)
}

// edge returns the place of the least wanted sample that is safe to drop, or -1. A full store accepts samples only at
// earlier places.
func (t *sampleTx) edge() int {
	t.lastSpare()
	return t.share().edge.place
}

// isSpare reports whether a sample is a copy that another member is certain to hold too.
func (t *sampleTx) isSpare(key []byte) bool {
	if !t.isReceived(key) {
		return false
	}
	sh := t.share()
	l, _ := t.label(key)
	if sh.running == nil { // the node is stopped, so the saved members are the best guess
		return len(sh.sharing) == 0 || slices.Contains(sh.sharing, l.origin)
	}
	return sh.inventories.byOrigin[l.origin].serials.Has(l.serial) || sh.older[l.origin] || sh.confirmations.has(key)
}

// isProbablySpare is like isSpare, but trusts a running origin whose inventory is unknown, as they all are to a store
// that was not full.
func (t *sampleTx) isProbablySpare(key []byte) bool {
	l, _ := t.label(key)
	_, known := t.s.share.inventories.byOrigin[l.origin]
	return t.isSpare(key) || (t.s.share.running[l.origin] && !known && t.isReceived(key))
}

// makeSpaceFor drops a less wanted sample from a full store, and reports whether there was one.
func (t *sampleTx) makeSpaceFor(key []byte) (ok bool, err error) {
	t.overflowed = true
	victim := t.lastSpare()
	sh := t.share()
	if victim == nil || sh.preference.placeOf(key) >= sh.edge.place {
		sh.changes.lose(key) // the store must ask for this range again if it ever wants it
		return false, nil
	}
	return true, t.remove(victim)
}

// evict drops the n least wanted received samples, or all if there are fewer. Those that may be the last copy go last.
func (t *sampleTx) evict(n int) error {
	probablySpare := frontier{place: t.lastPlace()}
	for range n {
		victim := t.leastWanted(&probablySpare, t.isProbablySpare)
		if victim == nil {
			victim = t.lastReceived()
		}
		if victim == nil {
			return nil
		}
		if err := t.remove(victim); err != nil {
			return err
		}
	}
	return nil
}

// reconsider records that a sample has arrived, or may have become safe to drop.
func (sh *share) reconsider(key []byte) {
	if sh.preference != nil {
		place := sh.preference.placeOf(key)
		sh.last.raise(place)
		sh.edge.raise(place)
	}
}

// maxOffered is the number of ranges for which a pull asks for confirmations at a time. The least wanted ones suffice
// until the store has dropped their samples.
const maxOffered = 256

// confirmations records the stored samples that a member of a higher rank has said it holds.
type confirmations struct {
	prefixes map[uint64]struct{} // of their keys
	revoked  uint64              // how often all were dropped
}

func (c *confirmations) has(key []byte) bool {
	_, ok := c.prefixes[binary.BigEndian.Uint64(key)]
	return ok
}

func (c *confirmations) add(key []byte) {
	if c.prefixes == nil {
		c.prefixes = map[uint64]struct{}{}
	}
	c.prefixes[binary.BigEndian.Uint64(key)] = struct{}{}
}

func (c *confirmations) forget(key []byte) { delete(c.prefixes, binary.BigEndian.Uint64(key)) }

// revoke drops all confirmations. It must be called when any member stops, because the member that confirmed a sample
// may have dropped it since, relying on that one.
func (c *confirmations) revoke() {
	if c.prefixes != nil {
		*c = confirmations{revoked: c.revoked + 1}
	}
}

// unconfirmed returns the next ranges in which a peer's confirmation would let the store drop less wanted samples than
// it can now. It leaves out those that were offered already.
func (t *sampleTx) unconfirmed(peer pki.ID, offered *rangeSet) (ranges rangeSet) {
	sh := t.share()
	if !sh.running[peer] {
		return ranges
	}
	edge, found := t.edge(), 0
	for place := t.lastPlace(); place > edge && found < maxOffered; place-- {
		keyRange := uint64(sh.preference.order[place])
		if !offered.has(keyRange) && outranks(peer, t.index.Owner, keyRange) {
			ranges.add(keyRange)
			found++
		}
	}
	return ranges
}

// acceptConfirmations records the key prefixes of the samples that a peer says it holds. It ignores those that the
// store lacks, and those in ranges where the peer does not outrank this node.
func (t *sampleTx) acceptConfirmations(peer pki.ID, prefixes []uint64) {
	if len(prefixes) == 0 || !t.s.share.running[peer] {
		return
	}
	sh := t.share()
	c := t.bucket(bucketSamples).Cursor()
	for _, prefix := range prefixes {
		start := binary.BigEndian.AppendUint64(nil, prefix)
		key, _ := c.Seek(start)
		if bytes.HasPrefix(key, start) && t.isReceived(key) && outranks(peer, t.index.Owner, rangeOf(prefix)) {
			sh.confirmations.add(key)
			sh.reconsider(key)
		}
	}
}
