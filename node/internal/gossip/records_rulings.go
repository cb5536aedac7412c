package gossip

import (
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

func (sr *signedRecords) rulingTable() recordTable {
	return recordTable{
		hash:    sr.rulings.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.rulings.Hashes()} },
		missing: func(req PullRequest) Records { return Records{Rulings: sr.rulings.Missing(req.Held, sr.cfg.Random)} },
		take: func(now time.Time, from pki.ID, in Records) bool {
			changed, _ := sr.settleRulings(now, from, in.Rulings, onOfferEnd)
			return changed
		},
		takePushed: func(now time.Time, from pki.ID, in Records) { sr.settleRulings(now, from, in.Rulings, onPush) },
		collect:    sr.collectRulings,
		prune:      sr.pruneRulings,
		export:     func(t *Tables) { t.Rulings = sr.rulings.All() },

		pullAll: true, membersOnly: true,
	}
}

// checkChain returns an error if a chain is revoked or has expired.
func (sr *signedRecords) checkChain(now time.Time, c pki.Chain) error {
	return checkChain(now, sr.rulings, c)
}

// takeRulings stores, forwards and enforces new revocation records, and returns their number. Those of
// peers must come through settleRulings.
func (sr *signedRecords) takeRulings(now time.Time, from pki.ID, list []records.SignedRevocation) int {
	var own []records.SignedRevocation // which a reinstatement of this node may discard
	if slices.ContainsFunc(list, func(s records.SignedRevocation) bool { return s.Node == sr.id && s.Joins != 0 }) {
		own = slices.DeleteFunc(sr.rulings.All(), func(s records.SignedRevocation) bool { return s.Sealer.ID() != sr.id })
	}
	prior := sr.priorTo(list)
	taken := sr.storeRulings(now, list)
	if len(taken) == 0 {
		return 0
	}
	sr.absent.saveUnsaved(now) // the admissions prove to allow lists which IDs are evicted
	if from == sr.id {
		sr.effects.signed.add(Rulings, lists.Map(taken, records.SignedRevocation.Hash))
	}
	sr.spreadRecords(now, Rulings, from, Records{Rulings: sr.rulingsToPush(now, taken)})
	sr.auditRulings(prior, taken)
	sr.reportDiscarded(own)
	if slices.ContainsFunc(taken, sr.decidesOwnMembership) {
		sr.outdateRejection(now)
	}
	sr.enforce(now)
	return len(taken)
}

// storeRulings adds records to the table, and returns those that are new.
func (sr *signedRecords) storeRulings(now time.Time, list []records.SignedRevocation) []records.SignedRevocation {
	taken := sr.rulings.Take(now, list)
	if len(taken) > 0 {
		sr.effects.Save.Changed[Rulings] = true
		sr.rulingsChanged()
	}
	return taken
}

// rulingsToPush returns the new records that fit into one push and into their signer's rate limit. It returns
// all of a signer's records or none, because part of a retirement can readmit evicted members.
func (sr *signedRecords) rulingsToPush(now time.Time, taken []records.SignedRevocation) []records.SignedRevocation {
	fitting := len(records.Batch(taken))
	omitted := map[pki.Key]bool{}
	for i, s := range taken {
		if omitted[s.Sealer] {
			continue
		}
		omitted[s.Sealer] = i >= fitting || !sr.rulings.Spreads(now, s.Sealer)
	}
	return lists.Filter(taken, func(s records.SignedRevocation) bool { return !omitted[s.Sealer] })
}

// rulingsChanged renews what is derived from the revocation records.
func (sr *signedRecords) rulingsChanged() {
	sr.effects.Trust = true
	sr.absent.outdateHistory()
	old := sr.grants.Set()
	sr.grants.Refresh()
	sr.rolesChanged(old)
}

// reportDiscarded warns of each of this node's records that the table no longer holds.
func (sr *signedRecords) reportDiscarded(own []records.SignedRevocation) {
	for _, s := range own {
		if _, ok := sr.rulings.Held(s.Sealer, s.Ruling); ok {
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
	sr.host.enforceRulings(now)
	sr.excuseFormerMembers(now)
	sr.withholdBroadcasts(now)
	sr.enforceOwn(now)
}

// pruneRulings drops outdated records and evicts the peers whose membership has expired.
func (sr *signedRecords) pruneRulings(now time.Time) {
	if sr.rulings.Forget(now) {
		sr.effects.Save.Changed[Rulings] = true
		sr.rulingsChanged()
	}
	sr.enforce(now)
}
