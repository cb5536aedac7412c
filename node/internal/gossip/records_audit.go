package gossip

import (
	"cmp"
	"encoding/hex"
	"time"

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
