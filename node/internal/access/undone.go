package access

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A retirement signs again only the removals that have reached its signer. One that arrives later cannot
// apply, because anyone with the retired key can backdate it. This file reports those to the operator.

// undoneWarningPeriod is how long after a retirement its undone evictions are reported. The report must end, because a
// deliberate reinstatement leaves the same records. Undone removals of roles are reported until the roles are set.
const undoneWarningPeriod = 30 * 24 * time.Hour

// asRetirer says who can repeat a removal. The founder key is needed if it signed the retirement.
const asRetirer = "on the node that evicted the signer, or with --founder-key FILE if you used that key"

// UndoneRemovals warns of the evictions and removals of roles that a retirement has voided.
func (n *Network) UndoneRemovals() (warnings []LimitWarning) {
	var undoneEvictions, commands, undoneRoleRemovals []string
	for _, s := range n.Existing {
		if n.isUndone(s) {
			undoneEvictions = append(undoneEvictions, fmt.Sprintf("%s (by %s)", n.subjectLabel(s.Revocation), n.label(s.Signer.ID())))
			commands = append(commands, commandFor(s.Revocation))
		}
	}

	for _, l := range n.links {
		if regained := n.regainedRoles(l); !regained.IsZero() {
			undoneRoleRemovals = append(undoneRoleRemovals, fmt.Sprintf("%s (%s)", n.linkLabel(l), regained))
		}
	}

	if len(undoneEvictions) > 0 {
		warnings = append(warnings, LimitWarning{
			"rulings", "these evictions or revocations ended when their signer was evicted: " + listFirst(undoneEvictions),
			"unless you meant to restore that access, run " + listFirst(commands) + " " + asRetirer,
		})
	}
	if len(undoneRoleRemovals) > 0 {
		warnings = append(warnings, LimitWarning{
			"roles", "these removals of roles ended when their signer was evicted: " + listFirst(undoneRoleRemovals),
			"remove or confirm the roles with g2g roles set " + asRetirer,
		})
	}
	return warnings
}

// commandFor returns the command that repeats an eviction or a revocation.
func commandFor(r pki.Revocation) string {
	switch keeps := len(r.Kept) > 0; {
	case r.Token.IsZero() && keeps:
		return "g2g evict " + r.Node.Short() + " --keep-others"
	case r.Token.IsZero():
		return "g2g evict " + r.Node.Short()
	case keeps:
		return "g2g token revoke " + r.Token.String()
	}
	return "g2g evict --token " + r.Token.String()
}

// acceptUndone adds a record that withdraws the eviction of l, if that has ended with its signer. It changes no access,
// but is the decision that ends the warnings.
func (p *planner) acceptUndone(l *link) {
	undone := slices.ContainsFunc(p.about[subject{node: l.id}], func(s records.SignedRevocation) bool {
		signer := p.byChain[s.Chain.Hash()]
		ended := s.Out && signer != nil && !hasAccess(signer)
		return ended && p.hasAuthority(p.signer, signer) && p.regainedAccess(s) == l
	})
	if undone && !p.planned(subject{node: l.id}).Out {
		p.add(pki.Revocation{Node: l.id, Name: p.name(l.id)})
	}
}

// retiredAfter reports whether the record that evicts a signer is newer than version and within undoneWarningPeriod.
func (n *Network) retiredAfter(signer *link, version uint64) bool {
	e, ok := errors.AsType[*pki.Eviction](signer.denied)
	return ok && version < e.Revocation.Version && n.Now.Sub(time.Unix(signedAt(e.Revocation), 0)) < undoneWarningPeriod
}

// isUndone reports whether an eviction has ended with its signer, and no higher signer has decided on its subject.
func (n *Network) isUndone(s records.SignedRevocation) bool {
	if !s.Out || s.Chain.IsZero() {
		return false
	}
	signer := n.byChain[s.Chain.Hash()]
	if !n.retiredAfter(signer, s.Version) {
		return false
	}
	return n.regainedAccess(s) != nil
}

// regainedAccess returns a link that an evicted signer's record s would evict, and that has access although no higher
// signer has decided so. It returns nil if there is none.
func (n *Network) regainedAccess(s records.SignedRevocation) *link {
	if n.isDecidedSince(s) {
		return nil
	}
	for _, l := range n.bySubject[subjectOf(s.Revocation)] {
		if found := firstEscaping(s.Revocation, l, n.vouchedSince(s)); found != nil {
			return found
		}
	}
	return nil
}

// isDecidedSince reports whether an authority over the signer of s has made a later decision on the same subject.
func (n *Network) isDecidedSince(s records.SignedRevocation) bool {
	signer := n.byChain[s.Chain.Hash()]
	return signer != nil && slices.ContainsFunc(n.about[subjectOf(s.Revocation)], func(other records.SignedRevocation) bool {
		// Neither a keep nor a copy is a decision. A copy is dated like its original or, by older versions, like the retirement.
		retirement := n.held(other.Signer, subject{node: signer.id})
		olderCopy := other.Out && !other.Confined && other.Version == retirement.Version
		newer := other.Version > s.Version && n.hasAuthority(other.Signer, signer)
		return newer && !olderCopy && !n.keepsEvicted(other.Revocation, s.Revocation)
	})
}

// regainedRoles returns the roles that l holds or may grant only because a retirement copied an outdated grant. They are
// what the deciding copy gives beyond the grant that an operator set, which may lie below several copies.
func (n *Network) regainedRoles(l *link) (regained pki.Roles) {
	inUse := hasAccess(l)
	if !inUse && l.standing {
		inUse = slices.ContainsFunc(l.children, hasAccess) // a revoked token can have kept members
	}
	if !inUse || l.viaStandingToken() {
		return regained
	}
	_, verdicts := n.explain(n.Granted, l)
	// A member's own grant only adds roles, and a verdict without a version is about grants that are not known.
	verdicts = slices.DeleteFunc(verdicts, func(v records.GrantVerdict) bool { return v.Signer.ID() == l.id || v.Version == 0 })
	i := slices.IndexFunc(verdicts, func(v records.GrantVerdict) bool { return !n.isCopy(v.Grant, l) })
	if i <= 0 {
		return regained
	}
	copied, original := verdicts[0], verdicts[i]
	// A removal that was signed after the retirement was never in force.
	evictedAt := n.EvictedAt(original.Signer.ID())
	signedWhileEvicted := !evictedAt.IsZero() && original.Version >= pki.Revocation{}.Next(evictedAt)
	if signedWhileEvicted && original.Version > verdicts[i-1].Version {
		return regained
	}
	return copied.Effect.Roles.Without(original.Roles).Union(copied.Effect.MayGrant.Without(original.MayGrant))
}
