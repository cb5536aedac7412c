package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

func (sr *signedRecords) revocationTable() recordTable {
	return recordTable{
		hash:    sr.revocations.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.revocations.Hashes()} },
		missing: func(req PullRequest) Records {
			return Records{Revocations: sr.revocations.Missing(req.Held, sr.cfg.Random)}
		},
		take: func(now time.Time, from pki.ID, in Records) bool {
			changed, _ := sr.settleRevocations(now, from, in.Revocations, onOfferEnd)
			return changed
		},
		takePushed: func(now time.Time, from pki.ID, in Records) { sr.settleRevocations(now, from, in.Revocations, onPush) },
		collect:    sr.collectRevocations,
		prune:      sr.pruneRevocations,
		export:     func(t *Tables) { t.Revocations = sr.revocations.All() },

		pullAll: true, membersOnly: true,
	}
}

// checkChain returns an error if a chain is revoked or has expired.
func (sr *signedRecords) checkChain(now time.Time, c pki.Chain) error {
	return checkChain(now, sr.revocations, c)
}

// takeCertRevocations stores, forwards and enforces new revocation records, and returns their number. Those of
// peers must come through settleRevocations.
func (sr *signedRecords) takeRevocations(now time.Time, from pki.ID, list []records.SignedRevocation) int {
	var own []records.SignedRevocation // which a reinstatement of this node may discard
	if slices.ContainsFunc(list, func(s records.SignedRevocation) bool { return s.Node == sr.id && s.Joins != 0 }) {
		own = slices.DeleteFunc(sr.revocations.All(), func(s records.SignedRevocation) bool { return s.Signer.ID() != sr.id })
	}
	prior := sr.priorTo(list)
	taken := sr.storeRevocations(now, list)
	if len(taken) == 0 {
		return 0
	}
	sr.absent.saveUnsaved(now) // the admissions prove to allow lists which IDs are evicted
	if from == sr.id {
		sr.effects.signed.add(Revocations, lists.Map(taken, records.SignedRevocation.Hash))
	}
	sr.spreadRecords(now, Revocations, from, Records{Revocations: sr.revocationsToPush(now, taken)})
	sr.auditRevocations(prior, taken)
	sr.reportDiscarded(own)
	if slices.ContainsFunc(taken, sr.decidesOwnMembership) {
		sr.outdateRejection(now)
	}
	sr.enforce(now)
	return len(taken)
}

// storeRevocations adds records to the table, and returns those that are new.
func (sr *signedRecords) storeRevocations(now time.Time, list []records.SignedRevocation) []records.SignedRevocation {
	taken := sr.revocations.Take(now, list)
	if len(taken) > 0 {
		sr.effects.Save.Changed[Revocations] = true
		sr.revocationsChanged()
	}
	return taken
}

// revocationsToPush returns the new records that fit into one push and into their signer's rate limit. It returns
// all of a signer's records or none, because part of a retirement can readmit evicted members.
func (sr *signedRecords) revocationsToPush(now time.Time, taken []records.SignedRevocation) []records.SignedRevocation {
	fitting := len(records.Batch(taken))
	omitted := map[pki.Key]bool{}
	for i, s := range taken {
		if omitted[s.Signer] {
			continue
		}
		omitted[s.Signer] = i >= fitting || !sr.revocations.Spreads(now, s.Signer)
	}
	return lists.Filter(taken, func(s records.SignedRevocation) bool { return !omitted[s.Signer] })
}

// revocationsChanged renews what is derived from the revocation records.
func (sr *signedRecords) revocationsChanged() {
	sr.effects.Trust = true
	sr.absent.outdateHistory()
	old := sr.grants.Set()
	sr.grants.Refresh()
	sr.rolesChanged(old)
}

// reportDiscarded warns of each of this node's records that the table no longer holds.
func (sr *signedRecords) reportDiscarded(own []records.SignedRevocation) {
	for _, s := range own {
		if _, ok := sr.revocations.Held(s.Signer, s.Revocation); ok {
			continue
		}
		subject := "token " + s.Token.String()
		if s.Token.IsZero() {
			subject = cmp.Or(s.Name, s.Node.Short())
		}
		sr.emit(KindVouched, Warning, pki.ID{}, "discarded the record about %s that this node signed while it was evicted; "+
			"repeat that eviction, revocation or vouch if you still want it", subject)
	}
}

// enforce applies the revocation records and the expiry of memberships, to peers and to this node.
func (sr *signedRecords) enforce(now time.Time) {
	sr.host.enforceRevocations(now)
	sr.excuseFormerMembers(now)
	sr.withholdBroadcasts(now)
	sr.enforceOwn(now)
}

// pruneCertRevocations drops outdated records and evicts the peers whose membership has expired.
func (sr *signedRecords) pruneRevocations(now time.Time) {
	if sr.revocations.Forget(now) {
		sr.effects.Save.Changed[Revocations] = true
		sr.revocationsChanged()
	}
	sr.enforce(now)
}
