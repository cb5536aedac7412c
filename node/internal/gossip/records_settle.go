package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// This file decides when the revocation records of peers apply. A retirement evicts a member but keeps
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
