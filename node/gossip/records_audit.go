package gossip

import (
	"cmp"
	"encoding/hex"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// auditGrants logs the grants that are new to this node.
func (sr *signedRecords) auditGrants(old *roles.Set, taken []roles.Signed) {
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

// auditRulings logs the revocation records that are new to this node.
func (sr *signedRecords) auditRulings(taken []rulings.Sealed) {
	for _, r := range taken {
		kind := KindVouched
		action := "vouch signed"
		subject := []any{"peer", r.Node.String(), "name", r.Name}
		if !r.Token.IsZero() {
			action = "token approval signed"
			subject = []any{"token", r.Token.String(), "label", r.Name}
		}
		if r.Out {
			kind = KindEvicted
			action = "eviction signed"
			subject = append(subject, "reason", r.Reason)
		}
		sr.audit(kind, action, "", r.Chain, r.Version, append(subject, "kept", len(r.Kept)))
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
	sr.host.emitEvent(Notice{Kind: kind, Severity: Info, Detail: action, Record: &records.Audit{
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

// vouchedBy returns the clause that names the signer of the latest record that reinstates a link of c, or "".
func (sr *signedRecords) vouchedBy(c pki.Chain) (clause string) {
	var latestVersion uint64
	links := c.Links()
	for i, link := range links {
		token, _ := c.Token(i)
		// Any nominator down to this link may have vouched for it. The first is the founder key, whose chain is zero.
		var signer pki.Chain
		for j, above := range links[:i+1] {
			for _, subject := range []pki.Ruling{{Node: link.Subject.ID()}, {Token: token}} {
				if r, ok := sr.rulings.Held(above.Nominator, subject); ok && !r.Out && r.Version > latestVersion {
					latestVersion = r.Version
					clause = sr.signedBy(signer)
				}
			}
			signer = c.Until(j)
		}
	}
	return clause
}

// reportRoles reports each member in the view whose roles differ from those in the old set.
func (sr *signedRecords) reportRoles(old *roles.Set) {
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
				if v.Version != 0 && v.Why != roles.Overridden && v.Hash() != old.Held(v.Grant).Hash() {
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
