package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file first predicts what applying a retirement would do, and then decides when the records of peers apply.

// isNewRetirement reports whether s is a retirement that the table lacks.
func (sr *signedRecords) isNewRetirement(s records.SignedRevocation) bool {
	held, _ := sr.revocations.Held(s.Signer, s.Revocation)
	return s.Out && !s.Node.IsZero() && len(s.Kept) > 0 && held.Version < s.Version
}

// previewRetirement returns the table with list applied, or nil unless list has a new retirement.
func (sr *signedRecords) previewRetirement(now time.Time, list []records.SignedRevocation) *records.RevocationTable {
	if !slices.ContainsFunc(list, sr.isNewRetirement) {
		return nil
	}
	after := records.NewRevocationTable(sr.cfg.Identity.Key(), sr.revocations.All())
	after.Take(now, list)
	return after
}

// knownChains returns this node's chain and those of its admission records.
func (sr *signedRecords) knownChains() []pki.Chain {
	return append(lists.Map(sr.absent.table.All().Records, func(r records.Admission) pki.Chain { return r.Chain }), sr.cfg.Chain)
}

// admits reports whether no record in t revokes c.
func admits(t *records.RevocationTable, c pki.Chain) bool { return !evicts(t.Set(), c) }

// readmits reports whether a retirement in list may readmit a member. Either it is meant to, or some
// of its records are missing.
func (sr *signedRecords) readmits(now time.Time, list []records.SignedRevocation) bool {
	after := sr.previewRetirement(now, list)
	if after == nil {
		return false
	}
	known := map[pki.ID]bool{}
	for _, c := range sr.knownChains() {
		if admits(after, c) && !admits(sr.revocations, c) {
			return true
		}
		known[c.Subject().ID()] = true
	}
	return slices.ContainsFunc(sr.revocations.All(), func(s records.SignedRevocation) bool { return s.Out && !known[s.Node] && sr.voids(after, s) })
}

// voids reports whether an eviction loses its effect in the table after, and no ancestor of its signer has
// replaced it. This is all that a node can know about a token, or a member whose chain it does not know.
func (sr *signedRecords) voids(after *records.RevocationTable, s records.SignedRevocation) bool {
	if admits(after, s.Chain) {
		return false
	}
	losesEffect := admits(sr.revocations, s.Chain) // its signer is a member now, but not afterward
	signer := pki.Revocation{Node: s.Signer.ID()}
	for _, link := range s.Chain.Links() {
		if replacement, _ := after.Held(link.Nominator, s.Revocation); replaces(replacement, s.Revocation) {
			return false
		}
		// If the signer was already evicted, that has covered its descendants until a record keeps some.
		old, _ := sr.revocations.Held(link.Nominator, signer)
		latest, _ := after.Held(link.Nominator, signer)
		if latest.Version > old.Version && len(latest.Kept) > 0 {
			losesEffect = true
		}
	}
	return losesEffect
}

// replaces reports whether a higher signer's record makes an eviction of the same subject unnecessary. One that merely
// keeps further members does not, unless it is a copy, which has the date of its original.
func replaces(higher, eviction pki.Revocation) bool {
	keepsMore := higher.Confined && slices.ContainsFunc(higher.Kept[higher.Vouched:], func(pin pki.ChainPin) bool {
		return !slices.Contains(eviction.Kept, pin)
	})
	return higher.Out && (!keepsMore || higher.Version == eviction.Version)
}

// displacesRecordInForce reports whether the table is so full that list would push out a record that has an
// effect. The peer then probably holds a retirement that frees the space.
func (sr *signedRecords) displacesRecordInForce(now time.Time, list []records.SignedRevocation) bool {
	dropped, err := sr.revocations.Displaces(now, list)
	return err != nil && len(dropped) > 0
}

// needsGrants reports whether a retirement in list would change the roles of a member that it keeps, and the
// peer can be asked for the grants that may replace those that it voids.
func (sr *signedRecords) needsGrants(now time.Time, from pki.ID, list []records.SignedRevocation) bool {
	after := sr.previewRetirement(now, list)
	if after == nil || sr.needsOffers(from) {
		return false
	}
	current := sr.grants.Set()
	next := current.With(after.Set())
	return slices.ContainsFunc(sr.knownChains(), func(c pki.Chain) bool { return admits(after, c) && next.Of(c) != current.Of(c) })
}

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
// forwarded and saved only once settleRevocations or their table's take function has them. No record says which others
// belong with it, so the node recognizes an incomplete retirement by its effects. Staging only delays a retirement,
// because no peer must be able to block an eviction.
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

// The rest of this file decides when the revocation records of peers apply. A retirement evicts a member but keeps
// its descendants. That voids what the member has signed, so its signer also signs replacements, and a
// node must not apply the retirement before those. Every wait has a limit, so that no peer can block evictions.

const (
	// retirementSpread is how long a retirement waits for the rest of its records. It limits the delay of
	// one that is meant to reinstate members.
	retirementSpread = 10 * time.Second
	// retirementOvertime is how much longer it waits for pulls in progress. It still applies within catchUpLimit.
	retirementOvertime = 3 * time.Second
	// maxWaitingRetirements limits those that wait. Further ones apply at once.
	maxWaitingRetirements = 64
)

// A trigger is what has made a peer's revocation records ready to be settled.
type trigger uint8

const (
	onPush      trigger = iota // the peer has pushed them
	onPullEnd                  // a series of pulls has ended, or has reached a limit
	onOfferEnd                 // the last batch of an offer has arrived
	onGrantsEnd                // the pull of grants that they waited for has ended
	onTimeout                  // they have waited long enough for their replacements
)

// settleRevocations applies or stages a peer's revocation records. It is the only way in which they reach
// the table. It reports whether the table has changed, and whether all of list has been applied.
func (sr *signedRecords) settleRevocations(now time.Time, from pki.ID, list []records.SignedRevocation, why trigger) (changed, done bool) {
	var queued bool // some retirement in list waits for its replacements
	switch why {
	case onPush:
		// A push can hold any part of a retirement. If this node cannot pull from the sender, the
		// retirement waits on its own. Otherwise, it waits with the pull that brings the rest.
		waitsAlone := sr.needsOffers(from)
		if waitsAlone {
			list, queued = sr.queuePartialRetirements(now, from, list)
		}

		if len(list) == 0 {
			return false, false
		}
		incomplete := !waitsAlone && sr.readmits(now, list)
		if incomplete || sr.displacesRecordInForce(now, list) {
			sr.pullRest(now, from, list)
			return false, false
		}
	case onPullEnd:
		// A peer that has dropped out of the view is not trusted to have sent the whole retirement.
		if !sr.lists(from) {
			list, queued = sr.queuePartialRetirements(now, from, list)
		}
	case onOfferEnd, onGrantsEnd, onTimeout: // the records wait no longer
	}

	mayPullGrants := why == onPush || why == onPullEnd
	if mayPullGrants && sr.needsGrants(now, from, list) {
		sr.pullGrantsFirst(now, from, list)
		return false, false
	}
	return sr.takeRevocations(now, from, list) > 0, !queued
}

// collectRevocations handles the response to a pull. It pulls again until the peer has no more or a limit is
// reached, and only then settles the records.
func (sr *signedRecords) collectRevocations(now time.Time, c *call, in Records) (changed, done bool) {
	held := records.HashSet(sr.revocations.Hashes())
	batch := sr.staged.endPull(now, c)
	batch.Revocations = append(batch.Revocations, lists.Filter(in.Revocations, func(s records.SignedRevocation) bool { return !held[s.Hash()] })...)
	batch.received += len(in.Revocations)

	// No record fills half a message. If the response would fit into a message twice, the peer had space for
	// another record, so it has none left.
	isLastBatch := len(records.Batch(slices.Repeat(in.Revocations, 2))) == 2*len(in.Revocations)
	withinLimits := sr.staged.mayContinue(now, batch, Revocations) && batch.received <= 2*records.MaxRevocations
	if isLastBatch || !withinLimits {
		return sr.settleRevocations(now, c.to, batch.Revocations, onPullEnd)
	}
	// Peers accept only records.MaxRevocations hashes. Those that are cut off move to the front if the peer sends their records.
	hashes := append(lists.Map(in.Revocations, records.SignedRevocation.Hash), c.req.(PullRequest).Held...)
	sr.pullInto(now, batch, PullRequest{Kind: Revocations, Held: hashes[:min(len(hashes), records.MaxRevocations)]})
	return false, false
}

// pullInto stages b until its peer has answered req.
func (sr *signedRecords) pullInto(now time.Time, b *stagedBatch, req PullRequest) {
	b.call = sr.host.send(now, b.from, req)
	sr.staged.add(b)
}

// pullRest pulls the records that go with pushed ones, and stages those meanwhile. If a pull is in progress
// or the peer cannot be called, it drops them, and a later pull or offer may bring them again.
func (sr *signedRecords) pullRest(now time.Time, from pki.ID, pushed []records.SignedRevocation) {
	inProgress := slices.ContainsFunc(sr.staged.pulling(), func(b *stagedBatch) bool { return b.from == from })
	if inProgress || sr.needsOffers(from) {
		return
	}
	b := &stagedBatch{stage: awaitingPull, from: from, since: now, Records: Records{Revocations: slices.Clone(pushed)}}
	sr.pullInto(now, b, PullRequest{Kind: Revocations, Held: sr.revocations.Hashes()})
}

// pullGrantsFirst stages revocation records until the peer's grants have arrived. If others wait for those already, it
// drops list, which the next pull or offer brings again.
func (sr *signedRecords) pullGrantsFirst(now time.Time, from pki.ID, list []records.SignedRevocation) {
	if sr.staged.find(awaitingGrants, from) != nil {
		return
	}
	b := &stagedBatch{stage: awaitingGrants, from: from, since: now, Records: Records{Revocations: slices.Clone(list)}}
	sr.pullInto(now, b, PullRequest{Kind: Grants, Held: sr.grants.Hashes(nil)})
}

// endPullOfGrants settles the revocation records that have waited in b, however its pull ended, because a
// lost role is safer than a missed eviction. Another pull confirms that the peer has no more.
func (sr *signedRecords) endPullOfGrants(now time.Time, b *stagedBatch) {
	if b.stage == awaitingGrants {
		sr.settleRevocations(now, b.from, b.Revocations, onGrantsEnd)
		sr.pull(now, Revocations, b.from, Records{})
	}
}

// queuePartialRetirements returns the records that can be applied now, out of a list that may hold only part of a
// retirement. It stages such a retirement and reports that. If list completes staged ones, it returns those too.
//
// A node that is catching up waits less, so that the retirement applies before the node releases the calls that it
// holds.
func (sr *signedRecords) queuePartialRetirements(now time.Time, from pki.ID, list []records.SignedRevocation) (ready []records.SignedRevocation, queued bool) {
	sr.staged.remove(func(b *stagedBatch) bool {
		return b.stage == awaitingReplacements && !sr.isNewRetirement(b.Revocations[0])
	})
	waiting := revocationsIn(sr.staged.in(awaitingReplacements))
	if all := slices.Concat(list, waiting); !sr.readmits(now, all) {
		return all, false
	}
	if len(waiting) > 0 && !sr.readmits(now, list) {
		return list, false // an incomplete retirement must not hold up unrelated records
	}
	for _, s := range list {
		if sr.isNewRetirement(s) && sr.delayRetirement(now, from, s) {
			queued = true
			continue
		}
		ready = append(ready, s)
	}
	return ready, queued
}

// delayRetirement stages s, unless it is staged already. It reports false if s cannot wait.
func (sr *signedRecords) delayRetirement(now time.Time, from pki.ID, s records.SignedRevocation) bool {
	waiting, hash := sr.staged.in(awaitingReplacements), s.Hash()
	if slices.ContainsFunc(waiting, func(b *stagedBatch) bool { return b.Revocations[0].Hash() == hash }) {
		return true
	}
	until := now.Add(retirementSpread)
	if resumed := sr.catchUp.resumed; !resumed.IsZero() { // it must apply before the waiting calls are released
		until = resumed.Add(catchUpLimit / 2)
	}
	if len(waiting) >= maxWaitingRetirements || !now.Before(until) {
		return false
	}
	sr.staged.add(&stagedBatch{stage: awaitingReplacements, from: from, since: now, Records: Records{Revocations: []records.SignedRevocation{s}}, until: until})
	return true
}

// settleOverdue discards the offers, and applies together the retirements, whose wait has ended.
func (sr *signedRecords) settleOverdue(now time.Time) {
	sr.staged.expireOffers(now)
	var overtime time.Duration
	if len(sr.staged.pulling()) > 0 {
		overtime = retirementOvertime // that pull may bring the replacements
	}
	overdue := sr.staged.remove(func(b *stagedBatch) bool {
		return b.stage == awaitingReplacements && !now.Before(b.until.Add(overtime))
	})
	if len(overdue) > 0 {
		sr.settleRevocations(now, overdue[0].from, revocationsIn(overdue), onTimeout)
	}
}
