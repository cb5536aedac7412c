package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Limits on what is staged.
const (
	maxCollected = 2 * maxOffered // records of one kind, in all pulls together
	collectLimit = time.Minute    // for one series of pulls, or one offer
)

// A stage says what staged records wait for.
//
// Records leave each stage as follows:
//
//   - awaitingPull: They apply after the last response, and revocation records also when the series reaches a
//     limit. Either time, a retirement can move on to one of the last two stages. They are discarded if a pull
//     fails, or if grants reach a limit. A later pull or offer brings them again.
//   - awaitingOffer: They apply after the last batch. They are discarded if a batch is out of order or the offer
//     takes too long, and the sender then starts over.
//   - awaitingGrants: They apply when the pulls of grants end, even by failing. The grants apply first, unless they
//     need the space that the retirement frees. Only incomplete grants are discarded.
//   - awaitingReplacements: The retirement applies with the records that complete it, or at its deadline. A
//     stopping node discards it.
type stage uint8

const (
	awaitingPull         stage = iota // the last response in a series of pulls
	awaitingOffer                     // the last batch of an offer
	awaitingGrants                    // a series of pulls of the grants that go with a retirement
	awaitingReplacements              // the records that keep one retirement from readmitting a member
)

// A stagedBatch holds records from one peer that will be applied together.
type stagedBatch struct {
	Records
	stage stage
	from  pki.ID
	since time.Time

	// In awaitingPull and awaitingGrants.
	call     *call // the pull in flight
	received int   // revocation records in the responses so far, including those already held

	// In awaitingOffer.
	kind RecordKind

	// In awaitingReplacements.
	until time.Time
}

// staging holds every access record that a peer has sent and this node has not applied yet. Part of
// what a signer has signed can grant access that the whole would not. Records are enforced,
// forwarded and saved only once settleRevocations or their table's take function has them.
type staging struct {
	batches []*stagedBatch // oldest first
}

func (s *staging) add(b *stagedBatch) { s.batches = append(s.batches, b) }

// in returns the batches at one stage, oldest first.
func (s *staging) in(at stage) []*stagedBatch {
	return lists.Filter(s.batches, func(b *stagedBatch) bool { return b.stage == at })
}

// find returns a peer's oldest batch at one stage, or nil.
func (s *staging) find(at stage, from pki.ID) *stagedBatch {
	return lists.Find(s.batches, func(b *stagedBatch) bool { return b.stage == at && b.from == from })
}

// remove removes and returns the batches that match.
func (s *staging) remove(match func(*stagedBatch) bool) []*stagedBatch {
	removed := lists.Filter(s.batches, match)
	s.batches = slices.DeleteFunc(s.batches, match)
	return removed
}

// endPull removes and returns the batch that waited for the pull c. A table that exceeds one response takes
// a series of pulls. If c was the first, nothing has waited, and the result is an empty batch to collect into.
func (s *staging) endPull(now time.Time, c *call) *stagedBatch {
	if waited := s.remove(func(b *stagedBatch) bool { return b.call == c }); len(waited) > 0 {
		return waited[0]
	}
	return &stagedBatch{stage: awaitingPull, from: c.to, since: now}
}

// pulling returns the batches that wait for a pull in flight.
func (s *staging) pulling() []*stagedBatch {
	return lists.Filter(s.batches, func(b *stagedBatch) bool { return b.call != nil })
}

// mayContinue reports whether the series of pulls that has collected b, which is not staged at the moment,
// is within its limits.
func (s *staging) mayContinue(now time.Time, b *stagedBatch, kind RecordKind) bool {
	total := b.counts()[kind]
	for _, other := range s.pulling() {
		total += other.counts()[kind]
	}
	return total <= maxCollected && now.Sub(b.since) < collectLimit
}

// expireOffers discards the offers that have not ended in time. The peer's next pull begins them again.
func (s *staging) expireOffers(now time.Time) {
	s.remove(func(b *stagedBatch) bool { return b.stage == awaitingOffer && now.Sub(b.since) > collectLimit })
}

// revocationsIn returns the revocation records of all the batches.
func revocationsIn(batches []*stagedBatch) (list []records.SignedRevocation) {
	for _, b := range batches {
		list = append(list, b.Revocations...)
	}
	return list
}
