package records

import (
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// AllRoles is the set of every role.
var AllRoles, _ = pki.NewRoles(pki.AnyRole)

// A HeldRoles holds a member's roles.
type HeldRoles struct {
	Roles    pki.Roles
	MayGrant pki.Roles
}

// Intersect returns what both results contain.
func (r HeldRoles) Intersect(other HeldRoles) HeldRoles {
	return HeldRoles{r.Roles.Intersect(other.Roles), r.MayGrant.Intersect(other.MayGrant)}
}

// grantKey identifies the grants that replace each other. A grant in an unknown format has no subject.
type grantKey struct {
	signer pki.Key
	chain  [sha256.Size]byte
	token  pki.TokenID
}

func grantKeyOf(g pki.Grant) grantKey { return grantKey{g.Signer, g.Chain, g.Token} }

// A GrantSet is an immutable set of grants, together with the evictions that they are evaluated against.
// A nil *GrantSet has no grants.
type GrantSet struct {
	grants      map[grantKey]SignedGrant
	void        map[pki.Key]GrantReason // the signers whose grants are not all known
	revocations *pki.Revocations
}

// IsEmpty reports whether the set has no grants, so that no member holds a role.
func (s *GrantSet) IsEmpty() bool { return s == nil || len(s.grants) == 0 }

// IsDropped reports whether a full table has dropped the grants of a signer.
func (s *GrantSet) IsDropped(signer pki.Key) bool { return s != nil && s.void[signer] == GrantDropped }

// With returns the set for other evictions, and with more grants.
func (s *GrantSet) With(revocations *pki.Revocations, added ...pki.Grant) *GrantSet {
	out := &GrantSet{grants: map[grantKey]SignedGrant{}, revocations: revocations}
	if s != nil {
		out.void = s.void
		maps.Copy(out.grants, s.grants)
	}
	for _, g := range added {
		out.grants[grantKeyOf(g)] = SignedGrant{Grant: g}
	}
	return out
}

// Held returns the grant that g would replace, or the zero grant.
func (s *GrantSet) Held(g pki.Grant) SignedGrant {
	if s == nil {
		return SignedGrant{}
	}
	return s.grants[grantKeyOf(g)]
}

// All returns the grants, newest first.
func (s *GrantSet) All() []SignedGrant {
	if s == nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(s.grants), newestFirst)
}

// A GrantReason says why a grant has no effect, or less than it states.
type GrantReason string

// The reasons.
const (
	GrantOverridden    GrantReason = "another grant takes precedence"
	GrantSignerEvicted GrantReason = "its signer is evicted"
	GrantBeyond        GrantReason = "its signer may not grant all of it"
	GrantDiscarded     GrantReason = "its signer was evicted when it signed"
	GrantDropped       GrantReason = "the table of grants is full, and the grants of its signer were dropped"
	GrantUnknownFormat GrantReason = "its signer uses a newer format; upgrade this node"
)

// A GrantVerdict is the effect of a grant on one link of a chain. If the grants of a signer are not all
// known, a GrantVerdict that has only the signer decides in their place.
type GrantVerdict struct {
	SignedGrant
	Link    int  // index in the chain
	Decides bool // it is the one grant from above that counts for the link
	Effect  HeldRoles
	Why     GrantReason // empty if it has its full effect
}

// Of returns the roles of a chain, which are none if it is evicted. It does not consider expiry.
func (s *GrantSet) Of(c pki.Chain) HeldRoles {
	if s != nil && !s.revocations.IsEmpty() {
		if _, err := s.revocations.Judge(c); err != nil {
			return HeldRoles{}
		}
	}
	r, _ := s.Explain(c)
	return r
}

// A grantSigner is the founder key or a member, at its place in a chain.
type grantSigner struct {
	key      pki.Key
	mayGrant pki.Roles
	evicted  bool
}

// Explain returns the roles that a chain has unless it is evicted itself, and a verdict for every
// grant about one of its links. It walks the chain from the founder key. At each link, the highest
// signer that has a grant decides, within what that signer may grant.
func (s *GrantSet) Explain(c pki.Chain) (r HeldRoles, verdicts []GrantVerdict) {
	// Without grants, which is the usual case, a root may grant every role and nobody holds one. That needs no hashes.
	if s == nil || len(s.grants)+len(s.void) == 0 {
		if c.Depth() == 1 && c.MayNominate() {
			r.MayGrant = AllRoles
		}
		return r, nil
	}

	var signers []grantSigner
	for i, link := range c.Links() {
		if i == 0 {
			signers = append(signers, grantSigner{key: link.Nominator, mayGrant: AllRoles})
		}

		prefix := c.Until(i)
		token, standing := c.Token(i)
		r = HeldRoles{}
		if i == 0 {
			r.MayGrant = AllRoles
		}

		for _, v := range s.fromAbove(signers, grantKey{link.Nominator, prefix.Hash(), token}) {
			v.Link = i
			if v.Decides {
				r = v.Effect
			}
			verdicts = append(verdicts, v)
		}

		// The members of a standing token get its roles and no others, because they can change their identities.
		if standing || !prefix.MayNominate() {
			return HeldRoles{Roles: r.Roles}, verdicts
		}

		_, err := s.revocations.Judge(prefix)
		self := grantSigner{link.Subject, r.MayGrant, err != nil}
		if g, ok := s.grants[grantKey{signer: self.key, chain: prefix.Hash()}]; ok && s.void[self.key] == "" {
			v := self.judge(g)
			v.Link = i
			r.Roles = r.Roles.Union(v.Effect.Roles) // a member's grant to itself only adds roles
			verdicts = append(verdicts, v)
		}
		signers = append(signers, self)
	}
	return r, verdicts
}

// fromAbove returns the verdicts on the signers' grants for one link, in order of precedence. The key holds the link's
// nominator, hash and token.
func (s *GrantSet) fromAbove(signers []grantSigner, link grantKey) (verdicts []GrantVerdict) {
	decided := false
	add := func(v GrantVerdict) {
		v.Decides = !decided // the signers are ordered from the founder key down, so the first verdict decides
		if decided && v.Why != GrantSignerEvicted {
			v.Effect, v.Why = HeldRoles{}, GrantOverridden
		}
		decided = true
		verdicts = append(verdicts, v)
	}
	for _, by := range signers {
		if why := s.void[by.key]; why != "" && !by.evicted { // an unknown grant of this signer may remove a role
			add(GrantVerdict{SignedGrant: SignedGrant{Grant: pki.Grant{Signer: by.key}}, Why: why})
		}
		if g, ok := s.grants[grantKey{signer: by.key, chain: link.chain}]; ok {
			add(by.judge(g))
		}
		// Any nominator can write any token ID into a link, so only the nominator's own grant about the token counts.
		if g, ok := s.grants[grantKey{signer: by.key, token: link.token}]; ok && by.key == link.signer && !link.token.IsZero() {
			add(by.judge(g))
		}
	}
	return verdicts
}

// judge returns the effect of one of the signer's grants, which is limited to what the signer may grant.
func (by grantSigner) judge(g SignedGrant) GrantVerdict {
	stated := HeldRoles{g.Roles, g.MayGrant}
	v := GrantVerdict{SignedGrant: g, Effect: stated.Intersect(HeldRoles{by.mayGrant, by.mayGrant})}
	switch {
	case by.evicted: // it still decides, because it may have removed a role
		v.Effect, v.Why = HeldRoles{}, GrantSignerEvicted
	case g.discarded: // it still decides, because the grant that it replaced may have removed a role
		v.Effect, v.Why = HeldRoles{}, GrantDiscarded
	case v.Effect != stated:
		v.Why = GrantBeyond
	}
	return v
}

// ForToken returns what the members that join with an issuer's token get, unless a grant names their
// chains. The issuer's chain is zero for the founder key.
func (s *GrantSet) ForToken(issuer pki.Key, chain pki.Chain, token pki.TokenID) HeldRoles {
	by := grantSigner{key: issuer, mayGrant: AllRoles}
	if !chain.IsZero() {
		by.mayGrant = s.Of(chain).MayGrant
	}
	return by.judge(s.Held(pki.Grant{Signer: issuer, Token: token})).Effect
}

// NeedsFounder reports whether only the founder key can give a member the wanted roles. That is so if no ancestor may
// grant them, as after the eviction of the member's root, or if the grant of a higher signer would take precedence.
func NeedsFounder(s *GrantSet, member pki.Chain, wanted pki.Roles) bool {
	subject := member
	if _, standing := member.StandingToken(); standing { // the token's link holds the roles of its members
		subject = member.Until(member.Depth() - 2)
	}

	last := subject.Depth() - 1
	mayGrant := func(signer pki.Chain) bool {
		may := s.Of(signer).MayGrant
		return !may.IsZero() && wanted.Without(may).IsZero()
	}
	if last == 0 { // a root can give roles to itself
		return !subject.MayNominate() || !mayGrant(subject)
	}

	var decider pki.Key
	_, verdicts := s.Explain(subject)
	for _, v := range verdicts {
		if v.Link == last && v.Decides {
			decider = v.Signer
		}
	}

	for i, link := range subject.Links()[:last] {
		if link.Nominator == decider { // the remaining ancestors are below the signer that decides
			return true
		}
		if mayGrant(subject.Until(i)) {
			return false
		}
	}
	return true
}
