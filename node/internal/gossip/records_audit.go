package gossip

import (
	"cmp"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// auditGrants logs the grants that are new to this node.
func (sr *signedRecords) auditGrants(old *records.GrantSet, taken []records.SignedGrant) {
	for _, g := range taken {
		subject := []any{"token", g.Token.String(), "label", g.Name}
		id, name := sr.ownerOf(g.Chain)
		if g.Token.IsZero() {
			subject = []any{"peer", id, "name", cmp.Or(name, g.Name), "chain", hex.EncodeToString(g.Chain[:8])}
		}
		sr.audit(KindRoles, "grant signed", id, g.SignerChain, g.Version,
			append(subject, "roles", g.Roles.String(), "was", old.Held(g.Grant).Roles.String(), "may_grant", g.MayGrant.String()))
	}
}

// audit logs a record whose signer has the given chain, which is zero for the founder key.
func (sr *signedRecords) audit(kind Kind, action, member string, signer pki.Chain, version uint64, attrs []any) {
	if sr.cfg.Terse {
		return
	}
	id := signer.Subject().ID()
	by := []any{"signer", "founder key"}
	if !signer.IsZero() {
		_, name := sr.ownerOf(signer.Hash())
		by = []any{"signer", id.String(), "signer_name", name}
	}
	by = append(by, "signed", time.UnixMilli(int64(version)).UTC().Format(time.RFC3339)) //nolint:gosec // only displayed
	sr.host.emitEvent(Event{Kind: kind, Severity: Info, Detail: action, Record: &records.Audit{
		Signer: id, Subject: member, Trusted: signer.IsZero() || id == sr.id, Attrs: append(attrs, by...),
	}})
}

// ownerOf returns the ID and name that belong to the hash of a chain. Each is empty if it is not known.
func (sr *signedRecords) ownerOf(chain [32]byte) (id, name string) {
	if chain == sr.cfg.Chain.Hash() {
		return sr.id.String(), sr.cfg.Name
	}
	if r := sr.absent.table.Get(chain); !r.Chain.IsZero() {
		return r.Chain.Subject().ID().String(), r.Name
	}
	return "", ""
}

// signedBy returns the clause that names a signer in an event.
func (sr *signedRecords) signedBy(signer pki.Chain) string {
	if signer.IsZero() {
		return "; signed by the founder key"
	}
	_, name := sr.ownerOf(signer.Hash())
	return "; signed by " + cmp.Or(name, "unknown") + " (" + signer.Subject().ID().Short() + ")"
}

// reportRoles reports each member in the view whose roles differ from those in the old set.
func (sr *signedRecords) reportRoles(old *records.GrantSet) {
	noGrants := old.IsEmpty() && sr.grants.Set().IsEmpty()
	if sr.cfg.Terse || !sr.rolesSynchronized() || noGrants {
		return
	}

	report := func(peer pki.ID, subject string, c pki.Chain) {
		before, _ := old.Explain(c)
		if after := sr.rolesOf(c); after != before {
			detail := subject + "now holds " + cmp.Or(after.Roles.String(), "no roles")
			if after.MayGrant != before.MayGrant {
				detail += " and may grant " + cmp.Or(after.MayGrant.String(), "none")
			}

			// Name the signers of the new grants that are in effect.
			_, verdicts := sr.grants.Set().Explain(c)
			for _, v := range verdicts {
				if v.Version != 0 && v.Why != records.GrantOverridden && v.Hash() != old.Held(v.Grant).Hash() {
					detail += sr.signedBy(v.SignerChain)
				}
			}
			sr.emit(KindRoles, Info, peer, "%s", detail)
		}
	}

	report(pki.ID{}, "this node ", sr.cfg.Chain)
	for _, e := range sr.view.Entries() {
		if e.Listed() && e.State != view.Evicted {
			report(e.ID, "", e.Chain)
		}
	}
}

// The rest of this file describes new revocation records in the audit trail. A vouch that overrides an eviction is encoded as
// another eviction that exempts the member, so what a record says depends on the records before it.

// maxLoggedVouches limits the entries for one record of another member.
const maxLoggedVouches = 16

// A revocationID identifies one version of a record.
type revocationID struct {
	signer  pki.Key
	node    pki.ID
	token   pki.TokenID
	version uint64
}

func idOf(r pki.Revocation) revocationID { return revocationID{r.Signer, r.Node, r.Token, r.Version} }

// priorRevocations is the state of the table before it takes a batch.
type priorRevocations struct {
	set      *pki.Revocations
	replaced map[revocationID]pki.Revocation // the earlier version of each record in the batch
}

// priorTo returns the state that auditRevocations compares with, once the table has taken list.
func (sr *signedRecords) priorTo(list []records.SignedRevocation) priorRevocations {
	prior := priorRevocations{set: sr.revocations.Set(), replaced: map[revocationID]pki.Revocation{}}
	for _, s := range list {
		if held, ok := sr.revocations.Held(s.Signer, s.Revocation); ok {
			prior.replaced[idOf(s.Revocation)] = held
		}
	}
	return prior
}

// batchEffects is what a batch of records has done to the chains that this node knows.
type batchEffects struct {
	chains     map[pki.ChainPin]pki.Chain
	readmitted map[pki.ChainPin]bool
	evicted    map[revocationID][]pki.Chain // the chains that have lost access, by the highest record that evicts them
}

// effectsSince compares the known chains with their state under an earlier set of records.
func (sr *signedRecords) effectsSince(before *pki.Revocations) batchEffects {
	effects := batchEffects{map[pki.ChainPin]pki.Chain{}, map[pki.ChainPin]bool{}, map[revocationID][]pki.Chain{}}
	for _, c := range sr.knownChains() {
		effects.chains[c.Pin()] = c
		_, errBefore := before.Judge(c)
		_, errAfter := sr.revocations.Set().Judge(c)
		eviction, evicted := errors.AsType[*pki.Eviction](errAfter)
		switch {
		case evicted && errBefore == nil:
			id := idOf(eviction.Revocation)
			effects.evicted[id] = append(effects.evicted[id], c)
		case !evicted && errBefore != nil:
			effects.readmitted[c.Pin()] = true
		}
	}
	return effects
}

// isSubject reports whether a pin is known to belong to the node that r evicts.
func (e batchEffects) isSubject(pin pki.ChainPin, r pki.Revocation) bool {
	c, known := e.chains[pin]
	return known && c.Subject().ID() == r.Node
}

// evictsMore reports whether r has taken access from a chain that the other signers' evictions spare. A vouch repeats
// the eviction that it overrides, and gets the blame for it if both arrive in one batch.
func (e batchEffects) evictsMore(r pki.Revocation, others *pki.Revocations) bool {
	return slices.ContainsFunc(e.evicted[idOf(r)], func(c pki.Chain) bool { return !evicts(others, c) })
}

// newVouches returns the pins for which r vouches, and its earlier version did not. others holds the other signers'
// evictions of the same subject.
func (e batchEffects) newVouches(r, earlier pki.Revocation, others *pki.Revocations) []pki.ChainPin {
	if r.Confined {
		return lists.Filter(r.Kept[:r.Vouched], func(pin pki.ChainPin) bool {
			return !slices.Contains(earlier.Kept[:earlier.Vouched], pin)
		})
	}
	// A record of an older version does not mark its vouches, so only its effect shows them.
	return lists.Filter(r.Kept, func(pin pki.ChainPin) bool {
		overrides := e.readmitted[pin] || e.isSubject(pin, r) || evicts(others, e.chains[pin])
		return overrides && !slices.Contains(earlier.Kept, pin)
	})
}

// auditRevocations logs the revocation records that are new to this node. A record that evicts a subject and vouches
// for a member is logged only as a vouch if that subject was evicted already.
func (sr *signedRecords) auditRevocations(prior priorRevocations, taken []records.SignedRevocation) {
	if sr.cfg.Terse {
		return
	}
	var effects batchEffects
	var all []records.SignedRevocation
	if slices.ContainsFunc(taken, func(s records.SignedRevocation) bool { return len(s.Kept) > 0 }) {
		effects = sr.effectsSince(prior.set)
		all = sr.revocations.All()
	}
	for _, s := range taken {
		earlier := prior.replaced[idOf(s.Revocation)]
		others := sr.evictionsByOthers(s, all)
		vouches := effects.newVouches(s.Revocation, earlier, others)
		onlyVouches := len(vouches) > 0 && !effects.evictsMore(s.Revocation, others) &&
			(earlier.Out || effects.isSubject(vouches[0], s.Revocation) || !others.IsEmpty())
		if !onlyVouches {
			sr.auditRevocation(s)
		}
		sr.auditVouches(s, vouches, effects)
		sr.reportReplacedEviction(s, earlier, effects)
	}
}

// evictionsByOthers returns the evictions in all of the subject of s by other signers that are still members.
func (sr *signedRecords) evictionsByOthers(s records.SignedRevocation, all []records.SignedRevocation) *pki.Revocations {
	var found []pki.Revocation
	for _, other := range all {
		sameSubject := other.Node == s.Node && other.Token == s.Token
		if sameSubject && other.Out && other.Signer != s.Signer && admits(sr.revocations, other.Chain) {
			found = append(found, other.Revocation)
		}
	}
	return pki.NewRevocations(found)
}

// evicts reports whether set evicts c.
func evicts(set *pki.Revocations, c pki.Chain) bool {
	_, err := set.Judge(c)
	return err != nil
}

// auditRevocation logs what a record says about its subject.
func (sr *signedRecords) auditRevocation(s records.SignedRevocation) {
	kind := KindVouched
	action := "vouch signed"
	subject := []any{"peer", s.Node.String(), "name", s.Name}
	if !s.Token.IsZero() {
		action = "token approval signed"
		subject = []any{"token", s.Token.String(), "label", s.Name}
	}
	if s.Out {
		kind = KindEvicted
		action = "eviction signed"
		subject = append(subject, "reason", s.Reason)
	}
	sr.audit(kind, action, "", s.Chain, s.Version, append(subject, "kept", len(s.Kept)))
}

// auditVouches logs the chains for which an eviction vouches.
func (sr *signedRecords) auditVouches(s records.SignedRevocation, vouches []pki.ChainPin, effects batchEffects) {
	despite := s.Node.String()
	if s.Node.IsZero() {
		despite = s.Token.String()
	}
	logged := vouches
	if trusted := s.Chain.IsZero() || s.Signer.ID() == sr.id; !trusted {
		logged = vouches[:min(len(vouches), maxLoggedVouches)]
	}
	for _, pin := range logged {
		id, name := sr.ownerOf(effects.chains[pin].Hash())
		sr.audit(KindVouched, "vouch signed", id, s.Chain, s.Version, []any{
			"peer", id, "name", name, "chain", hex.EncodeToString(pin[:8]), "despite", despite, "vouches", len(vouches), "kept", len(s.Kept),
		})
	}
}

// reportReplacedEviction warns if s readmits a member by a mere keep. Its signer then had not seen its own earlier
// version, because it was restored from a backup, or is the founder key and was used on another node.
func (sr *signedRecords) reportReplacedEviction(s records.SignedRevocation, earlier pki.Revocation, effects batchEffects) {
	if !s.Confined || !earlier.Out {
		return
	}
	earlierOnly := pki.NewRevocations([]pki.Revocation{earlier})
	for _, pin := range s.Kept[s.Vouched:] {
		if !effects.readmitted[pin] {
			continue
		}
		c := effects.chains[pin]
		if evicts(earlierOnly, c) {
			_, name := sr.ownerOf(c.Hash())
			sr.emit(KindVouched, Warning, c.Subject().ID(), "a newer record that keeps %s has replaced its eviction%s; "+
				"evict it again, unless it was vouched for", name, sr.signedBy(s.Chain))
		}
	}
}

// vouchedBy returns the clause that names the signer of the latest record that reinstates a link of c, or "".
func (sr *signedRecords) vouchedBy(c pki.Chain) (clause string) {
	var latestVersion uint64
	links := c.Links()
	for i, link := range links {
		token, _ := c.Token(i)
		// Any nominator down to this link may have vouched for it. The first is the founder key, whose chain is zero.
		var signer pki.Chain
		for j, above := range links[:i+1] {
			for _, subject := range []pki.Revocation{{Node: link.Subject.ID()}, {Token: token}} {
				r, ok := sr.revocations.Held(above.Nominator, subject)
				if ok && reinstates(r, c) && r.Version > latestVersion {
					latestVersion = r.Version
					clause = sr.signedBy(signer)
				}
			}
			signer = c.Until(j)
		}
	}
	return clause
}

// reinstates reports whether r, which is about a link of c, withdraws an eviction or may vouch for c.
func reinstates(r pki.Revocation, c pki.Chain) bool {
	if !r.Out {
		return r.Mode == 0 // otherwise, it announces a standing token
	}
	vouches := r.Kept
	if r.Confined {
		vouches = r.Kept[:r.Vouched]
	}
	for i := range c.Depth() {
		if slices.Contains(vouches, c.Until(i).Pin()) {
			return true
		}
	}
	return false
}
