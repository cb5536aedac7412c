package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Status says whether a record that evicts a node or token does so.
type Status string

// The statuses of a record.
const (
	Enforced   Status = "enforced"
	Unverified Status = "unverified" // the target's admission chain is not known
	Superseded Status = "superseded" // another record decides, for example one that reinstates the target
	Void       Status = "void"       // the target has access, although nobody reinstated it
)

// whySignerEvicted is part of the admin API, where it says what the members of a verdict mean.
const whySignerEvicted = "the signer has been evicted"

// A Verdict is a revocation record with its effect.
type Verdict struct {
	pki.Revocation
	Status  Status // empty if the record evicts nothing
	WhyVoid string // set if Status is Void

	// Members holds the sorted names of the known members that are evicted with the target. A record that has ended
	// with its signer evicts none. It then names one that has regained access, unless the target itself has.
	Members []string
}

// A TokenStatus is what revocation records and admission chains show about a token.
type TokenStatus struct {
	Roles     records.HeldRoles // that its members get, unless a grant names their chains
	RevokedAt int64             // Unix seconds; 0 if nothing has revoked the token or evicted its issuer
	Ends      int64             // when its remaining members expire, in Unix seconds; 0 if not known or never
	Members   int               // the known members whose membership comes from a standing token
}

// An Audit describes the effect of all revocation records.
type Audit struct {
	Verdicts []Verdict // in the order of Facts.Existing
	Tokens   map[pki.TokenID]TokenStatus
	Names    map[pki.ID]string // of the known members, running or not

	// Gap says why a verdict may be wrong because admissions could not be collected. The caller that
	// collects them sets it.
	Gap string

	Limits []LimitWarning // set by that caller too
}

// isRevoked reports whether any record evicts s, whether or not its signer has the authority to.
func (n *Network) isRevoked(s subject) bool {
	return slices.ContainsFunc(n.about[s], func(r records.SignedRevocation) bool { return r.Out })
}

// Revoked returns the ID prefixes of the nodes and tokens that records evict, newest first.
func (n *Network) Revoked() (prefixes []uint64) {
	for _, s := range n.Existing {
		if s.Out {
			prefixes = append(prefixes, subjectOf(s.Revocation).prefix())
		}
	}
	return prefixes
}

// Audit checks every revocation record against the known admission chains.
func (n *Network) Audit() Audit {
	a := Audit{Tokens: map[pki.TokenID]TokenStatus{}, Names: map[pki.ID]string{}}
	for _, l := range n.links {
		if l.Name != "" {
			a.Names[l.id] = l.Name
		}
	}

	for _, nomination := range n.Nominations {
		a.Tokens[nomination.TokenID()] = n.tokenStatus(nomination.TokenID(), nomination.Nominator)
	}
	for _, s := range n.Existing {
		// Standing tokens have no nomination. A record that does not evict announces them.
		if !s.Token.IsZero() && !s.Out {
			a.Tokens[s.Token] = n.tokenStatus(s.Token, s.Signer)
		}
	}

	evicted := n.evictedBy()
	for _, s := range n.Existing {
		v := Verdict{Revocation: s.Revocation}
		if s.Out {
			v = n.verdict(s)
		}
		if s.Out && v.WhyVoid != whySignerEvicted {
			v.Members = slices.Sorted(slices.Values(evicted[recordKey{s.Signer, subjectOf(s.Revocation)}]))
		}

		if s.Out && !s.Token.IsZero() && v.Status != Void {
			// The signer of a revocation need not be the token's issuer, so no issuer is passed.
			token := n.tokenStatus(s.Token, pki.Key{})
			token.RevokedAt = signedAt(s.Revocation)
			token.Roles = cmp.Or(token.Roles, a.Tokens[s.Token].Roles)
			a.Tokens[s.Token] = token
		}

		// The issuer's revocation has replaced its announcement, so it must describe the token even if it is void.
		if _, described := a.Tokens[s.Token]; !described && !s.Token.IsZero() && v.WhyVoid == whySignerEvicted {
			a.Tokens[s.Token] = n.tokenStatus(s.Token, s.Signer)
		}
		a.Verdicts = append(a.Verdicts, v)
	}
	return a
}

// signedAt returns the time in a record's version, in Unix seconds.
func signedAt(r pki.Revocation) int64 { return max(1, int64(r.Version/1000)) } //nolint:gosec // below 2^54

// EvictedAt returns the date of the earliest record that evicts a node, or the zero time if the node
// is not evicted. If none of its chains is known, any record that names it counts.
func (n *Network) EvictedAt(id pki.ID) (at time.Time) {
	l := n.current(id)
	if l != nil && n.member(l).State != Evicted {
		return at
	}
	for _, s := range n.Existing {
		applies := s.Out && s.Node == id
		if l != nil {
			applies = evicts(s.Revocation, l)
		}
		if signed := time.UnixMilli(int64(s.Version)); applies && (at.IsZero() || signed.Before(at)) { //nolint:gosec // an overflow only makes it earlier
			at = signed
		}
	}
	return at
}

type recordKey struct {
	signer pki.Key
	subject
}

// evictedBy returns the names of the members that each record evicts, other than its subject.
func (n *Network) evictedBy() map[recordKey][]string {
	names := map[recordKey][]string{}
	for _, l := range n.links {
		if e, ok := errors.AsType[*pki.Eviction](l.denied); ok && e.Ended == 0 && e.Revocation.Node != l.id && n.isCurrent(l) {
			key := recordKey{e.Revocation.Signer, subjectOf(e.Revocation)}
			names[key] = append(names[key], n.label(l.id))
		}
	}
	return names
}

// verdict returns the effect of a record that evicts its subject. It leaves the members that the record evicts to the caller.
func (n *Network) verdict(s records.SignedRevocation) Verdict {
	v := Verdict{Revocation: s.Revocation}
	signerEvicted := !s.Chain.IsZero() && n.byChain[s.Chain.Hash()].denied != nil
	if signerEvicted && !n.isCovered(s) {
		if l := n.regainedAccess(s); l != nil {
			v.Status, v.WhyVoid = Void, whySignerEvicted
			if l.id != s.Node && !l.standing {
				v.Members = []string{n.label(l.id)}
			}
			return v
		}
	}
	v.Status, v.WhyVoid = n.status(s, signerEvicted)
	return v
}

// status returns the status of an eviction that has not ended with its signer, and the reason if that status is Void.
func (n *Network) status(s records.SignedRevocation, signerEvicted bool) (status Status, whyVoid string) {
	links := n.bySubject[subjectOf(s.Revocation)]
	if !s.Node.IsZero() && n.vouchedInSpiteOf(s.Revocation) {
		return Superseded, ""
	}

	status = Enforced
	for _, l := range links {
		// The eviction of a token is meant for its members too.
		if s.Node.IsZero() {
			l = cmp.Or(firstEscaping(s.Revocation, l, nil), l)
		}
		switch {
		case l.denied != nil: // this chain has no access, as the record demands
		case n.hasAuthority(s.Signer, l) && s.Node.IsZero() && !evicts(s.Revocation, l): // a member that a revocation keeps
		case s.Signer != n.Founder && l.ancestor(s.Signer) == nil:
			return Void, fmt.Sprintf("it was admitted through %s, over which the signer has no authority",
				n.label(l.Chain.Nominator()))
		default: // the record applies or used to apply, but a higher signer has given the chain access
			status = Superseded
		}
	}

	switch {
	case signerEvicted && n.isCovered(s):
		return Superseded, ""
	case len(links) > 0:
		return status, ""
	// No chain of the subject is known. Only these two kinds of record count as enforced without one.
	case s.Node.IsZero() && !signerEvicted, s.Signer == n.Founder && len(s.Kept) == 0:
		return Enforced, ""
	}
	return Unverified, ""
}

// evicts reports whether r would evict l if it were the only record.
func evicts(r pki.Revocation, l *link) bool {
	_, err := pki.NewRevocations([]pki.Revocation{r}).Judge(l.Chain)
	return err != nil
}

// firstEscaping returns the first of l and its descendants that has access although r evicts it, or nil. If excused is
// not nil, it skips the links for which that is true, and their descendants.
func firstEscaping(r pki.Revocation, l *link, excused func(*link) bool) *link {
	if hasAccess(l) {
		if !evicts(r, l) || (excused != nil && excused(l)) {
			return nil
		}
		return l
	}
	for _, child := range l.children {
		if found := firstEscaping(r, child, excused); found != nil {
			return found
		}
	}
	return nil
}

// vouchedInSpiteOf reports whether the subject of r has joined again, and has since been reinstated with
// the chain that r evicted. Only a vouch, or an eviction with --reinstate, makes that chain valid.
func (n *Network) vouchedInSpiteOf(r pki.Revocation) bool {
	current := n.current(r.Node)
	return current != nil && hasAccess(current) && !refused(n.history, current) &&
		slices.ContainsFunc(n.bySubject[subjectOf(r)], func(l *link) bool {
			return l != current && hasAccess(l) && l.ancestor(r.Signer) != nil
		})
}

// tokenStatus returns the roles and the expiry of a token's members, and the time of its issuer's eviction if
// that has made the token unusable.
func (n *Network) tokenStatus(id pki.TokenID, issuer pki.Key) (status TokenStatus) {
	standingAndUsable := false
	if l := n.current(issuer.ID()); l != nil {
		status.Roles = n.Granted.ForToken(issuer, l.Chain, id)
	} else if issuer == n.Founder {
		status.Roles = n.Granted.ForToken(issuer, pki.Chain{}, id)
	}

	for _, l := range n.bySubject[subject{token: id}] {
		if l.standing {
			status.Roles, _ = n.Granted.Explain(l.Chain)
		}
		if l.standing && hasAccess(l) {
			standingAndUsable = true
		}
		for _, member := range l.children {
			status.Ends = max(status.Ends, member.ends)
			if l.standing && member.Name != "" && n.isCurrent(member) {
				status.Members++
			}
		}
	}

	if l := n.current(issuer.ID()); l != nil && !standingAndUsable {
		if e, ok := errors.AsType[*pki.Eviction](l.denied); ok && e.Ended == 0 {
			status.RevokedAt = signedAt(e.Revocation)
		}
	}
	return status
}
