package access

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
)

// A retirement signs again only the removals that have reached its signer. One that arrives later cannot
// apply, because anyone with the retired key can backdate it. This file reports those to the operator.

const (
	// undoneWarningPeriod is how long after a retirement its undone removals are reported. The report must
	// end, because a deliberate reinstatement leaves the same records.
	undoneWarningPeriod = 30 * 24 * time.Hour
	// maxGrantLead is how much older than a retirement the grants are that were signed with it.
	maxGrantLead = 10 * time.Second
)

// UndoneRemovals warns of the evictions and removals of roles that a recent retirement has voided.
func (n *Network) UndoneRemovals() (warnings []LimitWarning) {
	var undoneEvictions, undoneRoleRemovals []string
	for _, s := range n.Existing {
		if n.isUndone(s) {
			undoneEvictions = append(undoneEvictions, fmt.Sprintf("%s (by %s)", n.subjectLabel(s.Ruling), n.label(s.Sealer.ID())))
		}
	}
	for _, l := range n.links {
		if regained := n.regainedRoles(l); !regained.IsZero() {
			name := n.label(l.id)
			if l.standing {
				name = "token " + l.token.String()
			}
			undoneRoleRemovals = append(undoneRoleRemovals, fmt.Sprintf("%s (%s)", name, regained))
		}
	}
	if len(undoneEvictions) > 0 {
		warnings = append(warnings, LimitWarning{
			"rulings", "these evictions or revocations ended when their signer was evicted: " + listFirst(undoneEvictions),
			"unless you meant to restore that access, repeat g2g evict or g2g token revoke where you evicted the signer",
		})
	}
	if len(undoneRoleRemovals) > 0 {
		warnings = append(warnings, LimitWarning{
			"roles", "these removals of roles ended when their signer was evicted: " + listFirst(undoneRoleRemovals),
			"remove or confirm the roles with g2g roles set where you evicted the signer",
		})
	}
	return warnings
}

// retiredAfter returns the record that evicted a signer, and reports whether that record is newer than version and
// within undoneWarningPeriod.
func (n *Network) retiredAfter(signer *link, version uint64) (pki.Ruling, bool) {
	e, ok := errors.AsType[*pki.Eviction](signer.denied)
	if !ok {
		return pki.Ruling{}, false
	}
	return e.Ruling, version < e.Ruling.Version && n.Now.Sub(time.Unix(signedAt(e.Ruling), 0)) < undoneWarningPeriod
}

// isUndone reports whether an eviction has ended with its signer, and no higher signer has decided on its subject.
func (n *Network) isUndone(s rulings.Sealed) bool {
	if !s.Out || s.Chain.IsZero() {
		return false
	}
	signer := n.byChain[s.Chain.Hash()]
	if _, ok := n.retiredAfter(signer, s.Version); !ok {
		return false
	}
	_, why := n.status(s)
	return why == whySignerEvicted && !slices.ContainsFunc(n.about[subjectOf(s.Ruling)], func(other rulings.Sealed) bool {
		return other.Version > s.Version && n.hasAuthority(other.Sealer, signer)
	})
}

// regainedRoles returns the roles that l got back when the signer of its grant was retired. A retirement copies the
// retired signer's grants. If it missed that signer's last grant, the copy can give more than the last grant does.
func (n *Network) regainedRoles(l *link) (regained pki.Roles) {
	inUse := hasAccess(l)
	if !inUse && l.standing {
		inUse = slices.ContainsFunc(l.children, hasAccess) // a revoked token can have kept members
	}
	if !inUse || l.parent == nil || l.parent.standing {
		return regained
	}
	_, verdicts := n.explain(n.Granted, l)
	// The copy decides, and the retired signer's last grant comes next in precedence.
	if len(verdicts) < 2 || verdicts[1].Why != roles.SignerEvicted || verdicts[1].Signer.ID() == l.id {
		return regained
	}
	copied, last := verdicts[0], verdicts[1]
	retirement, ok := n.retiredAfter(l.ancestor(last.Signer), last.Version)
	// A grant is a copy only if the signer of the retirement made it just before the retirement.
	if !ok || copied.Signer != retirement.Sealer || copied.Version > retirement.Version ||
		retirement.Version-copied.Version > uint64(maxGrantLead/time.Millisecond) {
		return regained
	}
	return copied.Effect.Roles.Without(last.Roles).Union(copied.Effect.MayGrant.Without(last.MayGrant))
}
