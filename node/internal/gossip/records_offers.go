package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A node cannot pull from a client, or from a server that it cannot reach, and yet such a member may
// hold the only copy of a removal. The node therefore marks the records that it lacks in its response
// to that member's pull, and the member offers them in further requests.

// Limits on the offers that need more than one request.
const (
	maxOffers  = 4                 // incomplete at once, each from another member
	maxOffered = records.MaxGrants // records in each; no table holds more
)

// needsOffers reports whether this node cannot pull from a caller.
func (sr *signedRecords) needsOffers(from pki.ID) bool {
	e := sr.view.Get(from)
	return e == nil || !e.Server() || e.Unreachable
}

// inviteOffers sets the hash of each empty table of access records to 1, if the caller's table is not empty and this
// node cannot pull from the caller. A caller does not pull from a peer whose hash is 0, and without a pull it makes no
// offer.
func (sr *signedRecords) inviteOffers(from pki.ID, ours *Hashes, theirs Hashes) {
	for _, kind := range accessKinds {
		if ours[kind] == 0 && theirs[kind] != 0 && sr.needsOffers(from) {
			ours[kind] = 1
		}
	}
}

// wanted returns the bitmap of the records in a pull that this node lacks, or nil if it has them all.
func (sr *signedRecords) wanted(req PullRequest) (bits []byte) {
	held := records.HashSet(sr.tables[req.Kind].request().Held)
	for i, hash := range req.Held {
		if !held[hash] {
			bits = append(bits, make([]byte, i/8+1-len(bits))...)
			bits[i/8] |= 1 << (i % 8)
		}
	}
	return bits
}

// beginOffer offers a peer every record that it is not known to hold, and reports whether there are any. Wanted is the
// bitmap in the peer's response to pull.
func (sr *signedRecords) beginOffer(now time.Time, to pki.ID, pull PullRequest, wanted []byte) bool {
	if len(wanted) == 0 || !sr.lists(to) {
		return false
	}
	peerHolds := map[uint64]bool{}
	for i, hash := range pull.Held {
		isWanted := i/8 < len(wanted) && wanted[i/8]&(1<<(i%8)) != 0
		peerHolds[hash] = !isWanted
	}
	var tables Tables
	sr.tables[pull.Kind].export(&tables)
	offer := Records{
		Revocations:     slices.DeleteFunc(tables.Revocations, func(s records.SignedRevocation) bool { return peerHolds[s.Hash()] }),
		CertRevocations: slices.DeleteFunc(tables.CertRevocations, func(c *view.MemberRecord) bool { return peerHolds[records.CertRevocationHash(c)] }),
		Grants:          slices.DeleteFunc(tables.Grants, func(g records.SignedGrant) bool { return peerHolds[g.Hash()] || g.Dropped }),
	}
	if !offer.IsZero() {
		sr.sendOffer(now, to, pull.Kind, offer.counts()[pull.Kind], offer)
	}
	return !offer.IsZero()
}

// sendOffer sends the first batch of what remains of an offer.
func (sr *signedRecords) sendOffer(now time.Time, to pki.ID, kind RecordKind, total int, rest Records) {
	batch := Records{
		Revocations:     records.Batch(rest.Revocations),
		CertRevocations: records.CertRevocationBatch(rest.CertRevocations),
		Grants:          records.Batch(rest.Grants),
	}
	c := sr.host.send(now, to, PullRequest{Kind: kind, Offered: batch, Offset: total - rest.counts()[kind], Total: total})
	sr.unoffered[c] = Records{
		Revocations:     rest.Revocations[len(batch.Revocations):],
		CertRevocations: rest.CertRevocations[len(batch.CertRevocations):],
		Grants:          rest.Grants[len(batch.Grants):],
	}
}

// offered handles the response to one batch of an offer, after which rest remains. If the offer is
// interrupted, the next pull begins it again.
func (sr *signedRecords) offered(now time.Time, to pki.ID, req PullRequest, rest Records, accepted bool) {
	switch p := sr.pullsFrom(to, req.Kind); {
	case accepted && !rest.IsZero():
		sr.sendOffer(now, to, req.Kind, req.Total, rest)
	case !accepted && rest.IsZero(): // the peer has no use for these records
		p.empty = [2]uint64{p.hash, sr.tables[req.Kind].hash()}
	}
}

// receiveOffer stages one batch, and applies the offer once it is complete.
// It reports whether it has kept the batch or changed the table. An offer proves nothing about
// what else exists, so it never counts toward catching up.
func (sr *signedRecords) receiveOffer(now time.Time, from pki.ID, req PullRequest) bool {
	if req.Offered.counts()[req.Kind] == req.Total {
		return sr.tables[req.Kind].take(now, from, req.Offered)
	}

	offer := sr.staged.find(awaitingOffer, from)
	tooManyOffers := offer == nil && len(sr.staged.in(awaitingOffer)) >= maxOffers
	otherKindUnfinished := offer != nil && offer.kind != req.Kind
	if tooManyOffers || otherKindUnfinished || req.Total > maxOffered {
		return false
	}

	if offer == nil {
		offer = &stagedBatch{stage: awaitingOffer, from: from, since: now, kind: req.Kind}
	} else {
		sr.staged.remove(func(b *stagedBatch) bool { return b == offer })
	}
	if offer.counts()[req.Kind] != req.Offset {
		return false // a batch was lost or repeated, so the peer has to start over
	}

	offer.Revocations = append(offer.Revocations, req.Offered.Revocations...)
	offer.CertRevocations = append(offer.CertRevocations, req.Offered.CertRevocations...)
	offer.Grants = append(offer.Grants, req.Offered.Grants...)
	if offer.counts()[req.Kind] >= req.Total {
		return sr.tables[req.Kind].take(now, from, offer.Records)
	}
	sr.staged.add(offer)
	return true
}
