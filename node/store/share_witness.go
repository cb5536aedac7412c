package store

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A change of the members moves the shares, and nothing makes the new holder of a range fetch it before the old one
// drops it. A store therefore drops a sample only if it has witnesses, which are running members that are certain to
// keep a copy:
//
//   - The sample's origin, if it has listed the sample in its inventory. An origin never drops such a sample.
//   - A member that outranks this node in the sample's range, and has confirmed that it holds the sample. That member
//     follows the same rule, and scores do not depend on the members, so two nodes never rely on each other.
//
// If every store requires n witnesses, the n best holders of a sample never drop it. Its origin counts as the best.
//
// Keeping the samples of absent origins unconditionally would be simpler. In a fleet that replaces its members, they
// would fill every store, and leave no space for the replicas of new samples.

const (
	// safeWitnesses is the number of witnesses with which a dropped sample still survives a crash.
	safeWitnesses = 2
	// minWitnesses is the number with which it is not lost.
	minWitnesses = 1
)

const (
	// minOffered is the number of ranges for which a pull asks for confirmations at a time while the share is not moving.
	// The least wanted ones suffice to find its edge.
	minOffered = 256
	// moveReserve is how many spare samples a store wants to know of for each one that it has moved.
	moveReserve = 8
)

// A witnessSet holds the ID prefixes of up to safeWitnesses members. Free slots are zero, and come last.
type witnessSet [safeWitnesses]uint64

func (w witnessSet) with(member pki.ID) witnessSet {
	free := slices.Index(w[:], 0)
	if free >= 0 && !w.has(member) {
		w[free] = member.Prefix()
	}
	return w
}

func (w witnessSet) has(member pki.ID) bool { return slices.Contains(w[:], member.Prefix()) }

func (w witnessSet) len() int {
	if free := slices.Index(w[:], 0); free >= 0 {
		return free
	}
	return len(w)
}

// confirmations records the stored samples that members of a higher rank have said they hold.
type confirmations struct {
	byRange map[uint64]map[uint64]witnessSet // and then by key prefix
	revoked atomic.Uint64                    // how often all were dropped
	moved   int                              // the samples that were dropped for more wanted ones since then
}

func (c *confirmations) of(prefix uint64) witnessSet { return c.byRange[rangeOf(prefix)][prefix] }

func (c *confirmations) add(prefix uint64, witness pki.ID) {
	keyRange := rangeOf(prefix)
	if c.byRange == nil {
		c.byRange = map[uint64]map[uint64]witnessSet{}
	}
	if c.byRange[keyRange] == nil {
		c.byRange[keyRange] = map[uint64]witnessSet{}
	}
	c.byRange[keyRange][prefix] = c.of(prefix).with(witness)
}

func (c *confirmations) forget(key []byte) {
	keyRange := rangeOfKey(key)
	delete(c.byRange[keyRange], binary.BigEndian.Uint64(key))
	if len(c.byRange[keyRange]) == 0 {
		delete(c.byRange, keyRange) // a map never shrinks
	}
}

func (c *confirmations) revoke() {
	c.byRange = nil
	c.moved = 0
	c.revoked.Add(1)
}

// promise records that the store has told a member about the samples that it holds in a range. In a partial view, it
// then needs new confirmations to drop them. The old ones can outlive the copies, because a witness may have dropped its
// own for members that have stopped unnoticed. Newer ones cannot lead back to the member that relies on this store.
func (sh *share) promise(keyRange uint64) {
	if sh.partialView && sh.confirmations.byRange[keyRange] != nil {
		delete(sh.confirmations.byRange, keyRange)
		sh.changes.gain(keyRange)
	}
}

// Revocations returns how often the store has forgotten all confirmations. It does not block.
func (s *Samples) Revocations() uint64 { return s.share.confirmations.revoked.Load() }

// ForgetWitnesses makes the store ask for all inventories and confirmations again. A member that has given them may have
// crashed unnoticed or deleted its replicas since.
func (s *Samples) ForgetWitnesses() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share.inventories = inventories{}
	s.share.confirmations.revoke()
}

// witnesses returns the known witnesses of a sample.
func (t *sampleTx) witnesses(key []byte) witnessSet {
	l, _ := t.label(key)
	return t.witnessesOf(key, l)
}

// witnessesOf is like witnesses for a caller that knows the sample's label.
func (t *sampleTx) witnessesOf(key []byte, l label) witnessSet {
	sh := &t.s.share
	witnesses := sh.confirmations.of(binary.BigEndian.Uint64(key))
	if sh.inventories.byOrigin[l.origin].serials.Has(l.serial) {
		return witnesses.with(l.origin)
	}
	return witnesses
}

// witnessesToMove returns how many witnesses a sample needs before the store drops it for a more wanted one. Without
// space for two copies of every sample, requiring two would keep every store at the samples that arrived first.
func (t *sampleTx) witnessesToMove() int {
	if t.toMove == 0 {
		t.toMove = safeWitnesses
		if t.lacksSpaceFor(safeWitnesses) {
			t.toMove = minWitnesses
		}
	}
	return t.toMove
}

// dropsSecondCopies reports whether the store may drop a sample that has only one other copy at any time.
func (t *sampleTx) dropsSecondCopies() bool { return t.full() && t.witnessesToMove() < safeWitnesses }

// isSpare reports whether a sample came from a peer, and has at least a number of witnesses.
func (t *sampleTx) isSpare(key []byte, witnesses int) bool {
	return (witnesses == 0 || t.witnesses(key).len() >= witnesses) && t.isReceived(key)
}

// lookahead returns for how many places before the edge the store collects confirmations. A round of a pull ends when it
// runs out of spare samples, but confirming all of them again after each stop would cost as much as the store is large.
// Until the first stop, the store is usually moving most of the samples that it has filled up with.
func (t *sampleTx) lookahead() int {
	c := &t.s.share.confirmations
	if c.revoked.Load() == 0 {
		return numRanges
	}
	return int(min(numRanges, moveReserve*int64(c.moved)*numRanges/int64(max(1, t.stat.Count))))
}

// unconfirmed returns the next ranges in which a peer's confirmation could let the store drop less wanted samples than
// it can now, or further ones. It leaves out those that were offered already.
func (t *sampleTx) unconfirmed(peer pki.ID, offered *rangeSet) (ranges rangeSet) {
	sh := t.share()
	if !sh.runs(peer) {
		return ranges
	}
	lookahead := t.lookahead()
	end := max(-1, t.edge()-lookahead)

	// An idle node gets here every second for every member, and must not visit every place then.
	open := sh.preference.between(end, t.lastPlace()).minus(sh.preference.aheadOf(peer)).minus(*offered)
	limit := min(open.len(), minOffered+lookahead)
	for place, found := t.lastPlace(), 0; found < limit; place-- {
		if keyRange := uint64(sh.preference.order[place]); open.has(keyRange) {
			ranges.add(keyRange)
			found++
		}
	}
	return ranges
}

// needsConfirmation reports whether a peer's confirmation of a sample could help to move it.
func (t *sampleTx) needsConfirmation(key []byte, peer pki.ID) bool {
	witnesses := t.witnesses(key)
	return witnesses.len() < t.witnessesToMove() && !witnesses.has(peer) && t.isReceived(key)
}

// acceptConfirmations records the key prefixes of the samples that a peer says it holds. It ignores those that the
// store lacks, those in ranges where the peer does not outrank this node, and those whose origin has just left. It ignores
// all if the confirmations were revoked after the question was sent, when they had been revoked the given number of times.
func (t *sampleTx) acceptConfirmations(now time.Time, peer pki.ID, prefixes []uint64, revoked uint64) {
	if len(prefixes) == 0 || !t.s.share.runs(peer) || revoked != t.s.Revocations() {
		return
	}
	sh := t.share()
	for _, prefix := range prefixes {
		key, _ := t.find(prefix)
		if key == nil || !t.isReceived(key) || !outranks(peer, t.index.Owner, rangeOf(prefix)) {
			continue
		}
		if l, _ := t.label(key); sh.hasJustLeft(now, l.origin) {
			continue
		}
		sh.confirmations.add(prefix, peer)
		sh.reconsider(key, t.witnesses(key).len())
	}
}

// find returns the key and the stored value of the committed sample with a key prefix, or nil.
func (t *sampleTx) find(prefix uint64) (key, value []byte) {
	start := binary.BigEndian.AppendUint64(nil, prefix)
	key, value = t.bucket(bucketSamples).Cursor().Seek(start)
	if !bytes.HasPrefix(key, start) || !committed(value, t.load) {
		return nil, nil
	}
	return key, value
}
