package gossip

import (
	"cmp"

	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// auditGrants is called with the grants that are new to this node, after they have been applied.
func (m *Machine) auditGrants(*roles.Set, []roles.Signed) {}

// auditRulings is called with the revocation records that are new to this node, before they are enforced.
func (m *Machine) auditRulings([]rulings.Sealed) {}

// reportRoles reports each member in the view whose roles differ from those in the old set.
func (m *Machine) reportRoles(old *roles.Set) {
	if m.cfg.Terse || !m.RolesSynchronized() || old.IsEmpty() && m.grants.Set().IsEmpty() {
		return
	}
	report := func(peer pki.ID, subject string, c pki.Chain) {
		was, _ := old.Explain(c)
		if is := m.rolesOf(c); is != was {
			detail := subject + "now holds " + cmp.Or(is.Roles.String(), "no roles")
			if is.MayGrant != was.MayGrant {
				detail += " and may grant " + cmp.Or(is.MayGrant.String(), "none")
			}
			m.emit(KindRoles, Info, peer, "%s", detail)
		}
	}
	report(pki.ID{}, "this node ", m.cfg.Chain)
	for _, e := range m.view.Entries() {
		if e.Listed() && e.State != view.Evicted {
			report(e.ID, "", e.Chain)
		}
	}
}
