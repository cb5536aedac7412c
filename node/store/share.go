package store

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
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

// summaryBytes limits what one Pass reads for the summary of a share. Each sample counts as at least summarySample.
const (
	summaryBytes  = 4 << 20
	summarySample = 128
)

// A shareSummary sums the samples in a store's representative ranges.
//
// It starts over after any change, and grows by some ranges with each Pass. Those are a uniform selection too, so it
// is an unbiased estimate from the first Pass on. Subtracting the ranges that leave the share would accumulate rounding
// errors.
type shareSummary struct {
	sampleHash uint64   // of the store that it describes
	ranges     rangeSet // that it is going to cover
	next       uint64   // the first range that it has not read
	sum        signature.Sum
}

// published returns the summary to publish, given that of all stored samples. A partial store publishes the mean and
// the histogram of its share, but the count of all its samples, from which peers learn that it is full.
func (t *sampleTx) published(all signature.Sum) (signature.Sum, error) {
	ranges := t.representative()
	if ranges == nil {
		return all, nil
	}

	summary := &t.share().summary
	if summary.sampleHash != t.index.SampleHash || summary.ranges != *ranges {
		*summary = shareSummary{sampleHash: t.index.SampleHash, ranges: *ranges}
	}
	if err := summary.extend(t); err != nil {
		*summary = shareSummary{}
		return signature.Sum{}, err
	}
	if summary.sum.Count() == 0 {
		return all, nil
	}
	return summary.sum.Scaled(all.Count()), nil
}

// extend adds the next ranges to the sum. It leaves the verification of their hashes to the scan.
func (s *shareSummary) extend(t *sampleTx) (err error) {
	for size := 0; s.next < numRanges && size < summaryBytes && err == nil; s.next++ {
		if !s.ranges.has(s.next) {
			continue
		}
		t.eachInRange(s.next, func(key, value []byte) {
			size += max(len(value), summarySample)
			if len(value)%valueSize != 0 || s.sum.Add(decodeValues(value[8:])) != nil {
				err = damaged(bucketSamples, string(key), "invalid sample")
			}
		})
	}
	return err
}

// An origin that was restored from a backup, or has lost its samples.db, still lists the lost samples in its manifest,
// and cannot even know of them. That it runs is therefore no evidence that it holds a sample. A full store instead asks
// it for its inventory, the serial numbers of the samples that it really holds as its own.

// An inventory is a set of serial numbers, as of one manifest of their origin.
type inventory struct {
	of      records.ManifestHeader
	serials records.SerialSet
	samples int // the size of serials, up to MaxCapacity
}

// inventories holds those of the running origins. Together, they have at most maxCachedRuns runs.
type inventories struct {
	byOrigin map[pki.ID]inventory
	runs     int
}

// set replaces an origin's inventory. One that does not fit is stored as empty, so its samples are not dropped.
func (all *inventories) set(origin pki.ID, inv inventory) {
	if all.byOrigin == nil {
		all.byOrigin = map[pki.ID]inventory{}
	}
	all.runs -= len(all.byOrigin[origin].serials)
	if all.runs+len(inv.serials) > maxCachedRuns {
		inv.serials = nil
	}
	for _, run := range inv.serials {
		inv.samples = min(inv.samples+int(min(run.To-run.From, MaxCapacity)), MaxCapacity)
	}
	all.runs += len(inv.serials)
	all.byOrigin[origin] = inv
}

func (all *inventories) remove(origin pki.ID) {
	all.runs -= len(all.byOrigin[origin].serials)
	delete(all.byOrigin, origin)
}

// InventoryPulls returns a pull for each running origin whose current inventory is unknown, as they all are to a store
// that is not full. Its first request asks for the inventory, and is possible during a load.
func (s *Samples) InventoryPulls(now time.Time) (pulls []*Pull, err error) {
	err = s.inspect("list origins", now, func(t *sampleTx) error {
		for id, m := range s.share.running {
			p := &Pull{Peer: id, Confirms: m.Confirms, phase: phaseInventory}
			t.updateCoverage(p)
			if t.lacksInventory(p) {
				pulls = append(pulls, p)
			}
		}
		return nil
	})
	return pulls, err
}

// needsInventory reports whether the store should ask a pull's peer for its inventory. The pull's coverage must be
// current.
func (t *sampleTx) needsInventory(p *Pull) bool { return t.full() && t.lacksInventory(p) }

func (t *sampleTx) lacksInventory(p *Pull) bool {
	sh, current := &t.s.share, p.coverage.manifest
	if !p.Confirms || !sh.runs(p.Peer) || !p.coverage.peerIsOrigin() {
		return false
	}
	return sh.inventories.byOrigin[p.Peer].of != current
}

// acceptInventory records the inventory of a pull's peer. The pull's coverage must be current.
func (t *sampleTx) acceptInventory(p *Pull, serials records.SerialSet) {
	sh := &t.s.share
	if sh.runs(p.Peer) {
		sh.inventories.set(p.Peer, inventory{of: p.coverage.manifest, serials: serials})
		sh.reconsiderAll()
		t.toMove = 0
	}
}

// ownInventory returns the item that holds this node's inventory, or nil if it is empty. An inventory that is too
// fragmented omits its shortest runs.
func (t *sampleTx) ownInventory() ([]byte, error) {
	own, err := t.manifest(t.index.Owner)
	if err != nil {
		return nil, err
	}

	// The node's own samples change only together with its manifest.
	cached := &t.s.share.ownInventory
	if cached.of != own.ManifestHeader {
		*cached = inventory{of: own.ManifestHeader, serials: records.SerialSetOf(t.ownSerials()).Shrink(records.MaxSerialSet)}
	}
	if len(cached.serials) == 0 {
		return nil, nil
	}
	return append([]byte{itemInventory}, cached.serials.Encode()...), nil
}

// ownSerials returns the serial numbers of the committed samples that were loaded here. Samples that a peer has sent
// back to this node do not count, because it may drop them again.
func (t *sampleTx) ownSerials() (serials []uint64) {
	c := t.bucket(bucketLabels).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		t.s.steps.Add(1)
		l, _ := parseLabel(v)
		if l.origin == t.index.Owner && (!t.s.loading || t.holds(k)) && !t.isReceived(k) {
			serials = append(serials, l.serial)
		}
	}
	return serials
}
