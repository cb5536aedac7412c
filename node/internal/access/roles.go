package access

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A RoleRequest asks to replace the roles of a member, or of the members that joined with a token.
type RoleRequest struct {
	Peer  pki.ID // zero for a token
	Token string // a token ID or a prefix of one

	Roles, MayGrant         pki.Roles
	KeepRoles, KeepMayGrant bool // leave that list as it is

	Founder bool // the founder key signs
}

// apply returns what a subject is to have instead of its current roles.
func (r RoleRequest) apply(current records.HeldRoles) records.HeldRoles {
	if !r.KeepRoles {
		current.Roles = r.Roles
	}
	if !r.KeepMayGrant {
		current.MayGrant = r.MayGrant
	}
	return current
}

// A Grant is a grant together with the name of its signer.
type Grant struct {
	pki.Grant
	By     pki.ID // zero for the founder key
	ByName string
	Why    records.GrantReason
}

// Describe adds the signer's name to a grant.
func (n *Network) Describe(g pki.Grant, why records.GrantReason) Grant {
	if g.Signer == n.Founder {
		return Grant{Grant: g, Why: why}
	}
	return Grant{g, g.Signer.ID(), n.name(g.Signer.ID()), why}
}

// GrantsOf returns the grants about a known member and its token, in order of precedence.
func (n *Network) GrantsOf(id pki.ID) []Grant {
	_, verdicts := n.explain(n.Granted, n.current(id))
	return lists.Map(verdicts, func(v records.GrantVerdict) Grant { return n.Describe(v.Grant, v.Why) })
}

// explain returns a link's roles, and the verdicts about that link or about its standing token.
func (n *Network) explain(set *records.GrantSet, l *link) (records.HeldRoles, []records.GrantVerdict) {
	if l.viaStandingToken() {
		l = l.parent
	}
	r, verdicts := set.Explain(l.Chain)
	return r, slices.DeleteFunc(verdicts, func(v records.GrantVerdict) bool { return v.Link != l.Chain.Depth()-1 })
}

// decision returns the verdict that decides on a link, or the zero verdict.
func (n *Network) decision(set *records.GrantSet, l *link) records.GrantVerdict {
	_, verdicts := n.explain(set, l)
	return lists.Find(verdicts, func(v records.GrantVerdict) bool { return v.Decides })
}

// tokenGrantInForce returns the grant that decides the roles of l if that names a token, and otherwise zero.
func (n *Network) tokenGrantInForce(l *link) records.SignedGrant {
	if deciding := n.decision(n.Granted, l); !deciding.Token.IsZero() {
		return deciding.SignedGrant
	}
	return records.SignedGrant{}
}

// runOn advises to repeat a request with another signer.
func (n *Network) runOn(signer pki.Key) string {
	if signer == n.Founder {
		return "pass --founder-key FILE"
	}
	return fmt.Sprintf("run this on %s, or pass --founder-key FILE", n.label(signer.ID()))
}

// founderFlag returns the flag to append to a g2g roles set command in a warning, if the plan is for the founder
// key or only that key can carry the command out.
func (p *planner) founderFlag(after *records.GrantSet, l *link, want records.HeldRoles) string {
	if p.signer == p.Founder || records.NeedsFounder(after, l.Chain, want.Roles.Union(want.MayGrant)) {
		return " --founder-key FILE"
	}
	return ""
}

// CheckAuthority returns a [Refusal] unless the owner of a chain may grant the roles.
func (n *Network) CheckAuthority(chain pki.Chain, wanted pki.Roles) error {
	may := n.Granted.Of(chain).MayGrant
	missing := wanted.Without(may)
	if missing.IsZero() {
		return nil
	}
	// For the advice, find the nearest ancestor that may grant all of the wanted roles.
	signer := n.Founder
	for i := range chain.Depth() - 1 {
		if above := chain.Until(i); wanted.Without(n.Granted.Of(above).MayGrant).IsZero() {
			signer = above.Subject()
		}
	}
	return Refusal(fmt.Sprintf("this node may not grant %s (it may grant %s); %s", missing, cmp.Or(may.String(), "no roles"), n.runOn(signer)))
}

// PlanRoles returns the grant that signer must sign to carry out a request. The signer is the founder
// key or the owner of own. It fails if the grant would not have the requested effect.
func (n *Network) PlanRoles(signer pki.Key, own pki.Chain, req RoleRequest) (Plan, error) {
	p := &planner{Network: n, signer: signer}
	if signer == n.Founder {
		own = pki.Chain{}
	} else if err := own.NominateError(); err != nil {
		where := n.whereToRun(cmp.Or(n.current(req.Peer), n.byChain[own.Hash()], &link{}))
		return Plan{}, Refusal(fmt.Sprintf("this node cannot change roles: %v%s", err, where))
	}

	subjectToGrant := p.memberToGrant
	if req.Peer.IsZero() {
		subjectToGrant = p.tokenToGrant
	}
	g, target, err := subjectToGrant(req)
	if err != nil {
		return Plan{}, err
	}
	g.Signer = signer

	current := n.Granted.ForToken(signer, own, g.Token)
	if target != nil {
		current, _ = n.explain(n.Granted, target)
		p.Subject = target.Chain
	}

	if p.isSigner(target) {
		req = p.keepOwnMayGrant(req, current)
	}

	want := req.apply(current)
	g.Roles, g.MayGrant = want.Roles, want.MayGrant
	if p.isSigner(target) { // a node's own grant only adds roles to those from above
		g.Roles = want.Roles.Without(n.decision(n.Granted, target).Effect.Roles)
		g.MayGrant = pki.Roles{}
	} else if req.KeepRoles && target != nil { // roles that the target gave itself must not become a grant from above
		g.Roles = n.decision(n.Granted, target).Effect.Roles
		after, _ := n.explain(n.Granted.With(n.with(), g), target)
		want.Roles = g.Roles.Union(after.Roles)
	}

	if !own.IsZero() {
		if err := n.CheckAuthority(own, g.Roles.Union(g.MayGrant)); err != nil {
			return Plan{}, err
		}
	}

	p.addGrant(g) // even if it repeats the stored one, because peers may hold a newer version
	if err := cmp.Or(p.checkGrants(), p.checkEffect(target, want)); err != nil {
		return Plan{}, err
	}

	// A removal that finds nothing to remove may mean that this node has missed a grant.
	if current == want && req.Roles.Union(req.MayGrant).IsZero() && !own.IsZero() {
		if err := p.checkAncestorsHeard(); err != nil {
			return Plan{}, err
		}
	}

	p.clearOtherAdmissions(req.Peer, target, want)
	addsNothing := want.Intersect(current) == want
	if err := p.checkRoleCapacity(target, addsNothing); err != nil {
		return Plan{}, err
	}

	p.Repeats = current == want && !p.changesHeldGrant(g, target)
	p.warnOfOwnGrants(g.Token, want)
	p.warnOfTokens(target)
	p.listMembers()
	return p.Plan, nil
}

// isSigner reports whether target, which may be nil, is the member that signs the plan.
func (p *planner) isSigner(target *link) bool { return target != nil && target.id == p.signer.ID() }

// keepOwnMayGrant adapts a node's request for its own roles, because only a grant from above can change what it may grant.
func (p *planner) keepOwnMayGrant(req RoleRequest, current records.HeldRoles) RoleRequest {
	if req.KeepMayGrant || !req.MayGrant.IsZero() {
		return req
	}
	req.KeepMayGrant = true
	if req.Roles.IsZero() && !current.MayGrant.IsZero() {
		p.warn("this node may still grant %s; only an ancestor or the founder key can change that", current.MayGrant)
	}
	return req
}

// changesHeldGrant reports whether a planned grant differs from the one in force. g is that for the target, which may be nil.
func (p *planner) changesHeldGrant(g pki.Grant, target *link) bool {
	return slices.ContainsFunc(p.Grants, func(planned Grant) bool {
		held := p.Granted.Held(planned.Grant)
		if held.Version == 0 && planned.Chain == g.Chain && target != nil {
			held = p.tokenGrantInForce(target) // the member's first grant of its own takes the place of that
		}
		return held.Version == 0 || held.Roles != planned.Roles || held.MayGrant != planned.MayGrant
	})
}

// memberToGrant returns a grant about a member, without its roles, and the member's link.
func (p *planner) memberToGrant(req RoleRequest) (g pki.Grant, l *link, err error) {
	l = p.current(req.Peer)
	if l == nil || l.standing {
		return g, nil, fmt.Errorf("set the roles of %s: %w", req.Peer.Short(), ErrNoPeer)
	}
	p.Name = p.label(l.id)
	switch token, standing := l.Chain.StandingToken(); {
	case l.denied != nil:
		err = Refusal(fmt.Sprintf("%s is not a member: %v", p.Name, l.denied))
	case standing:
		err = Refusal(fmt.Sprintf("%s joined with a standing token, whose members share their roles; pass --token %s", p.Name, token))
	case l.id != p.signer.ID() && !p.hasAuthority(p.signer, l):
		err = fmt.Errorf("set the roles of %s: it %w%s", p.Name, ErrNotAbove, p.whereToRun(l))
	case !req.KeepMayGrant && !req.MayGrant.IsZero() && !l.Chain.MayNominate():
		err = Refusal(p.Name + " cannot grant roles because it may not nominate; have it join with a token from g2g nominate --may-grant")
	}
	return pki.Grant{Chain: l.Chain.Hash(), Name: p.name(l.id)}, l, err
}

// tokenToGrant returns a grant about a token, without its roles, and the link of a standing token if
// it is known. Only the issuer can name a token by its ID. Its ancestors name that link instead.
func (p *planner) tokenToGrant(req RoleRequest) (g pki.Grant, l *link, err error) {
	if g.Token, err = p.findToken(Request{Token: req.Token}); err != nil {
		return g, nil, err
	}

	// Revocation records, admission chains and nominations can each name the issuer. A later source can override it.
	var issuer pki.Key
	mayNominate := false
	for _, s := range p.about[subject{token: g.Token}] {
		replacesIssuer := !s.Out && issuer != p.signer
		if s.Mode != 0 && (issuer.IsZero() || replacesIssuer) {
			issuer = s.Signer
			g.Name = s.Name
			g.Until = s.Until
		}
	}

	for _, other := range p.bySubject[subject{token: g.Token}] {
		admission := other.Chain.Links()[other.Chain.Depth()-1]
		issuedBySigner := admission.Nominator == p.signer && l == nil // a standing token's link takes precedence
		if other.standing {
			l = other
			issuer = admission.Nominator
			g.Until = admission.IssuedAt
		} else if issuer.IsZero() || issuedBySigner {
			issuer = admission.Nominator
			mayNominate = other.Chain.MayNominate()
		}
	}

	for _, n := range p.Nominations {
		if n.TokenID() == g.Token {
			issuer = n.Nominator
			g.Name = n.Label
			mayNominate = n.MayNominate && n.Mode == pki.Server
		}
	}

	p.Token, p.Name = g.Token, g.Name
	switch {
	case !req.KeepMayGrant && !req.MayGrant.IsZero() && (!mayNominate || l != nil):
		err = Refusal(fmt.Sprintf("the members of token %s cannot grant roles because they may not nominate", g.Token))
	case issuer == p.signer: // the grant can name the token by its ID
	case l != nil && p.hasAuthority(p.signer, l):
		g.Token, g.Chain = pki.TokenID{}, l.Chain.Hash()
	case l != nil:
		err = fmt.Errorf("set the roles of token %s: its issuer %w%s", g.Token, ErrNotAbove, p.whereToRun(l))
	case issuer == p.Founder:
		err = Refusal(fmt.Sprintf("token %s was issued with the founder key; pass --founder-key FILE", g.Token))
	default:
		err = Refusal(fmt.Sprintf("token %s was issued by %s; run this there, or set the roles of each member", g.Token, p.label(issuer.ID())))
	}
	return g, l, err
}

// addGrant appends g to the plan, with a version that replaces the signer's stored grant about the same subject.
func (p *planner) addGrant(g pki.Grant) {
	g.Signer = p.signer
	g.Version = pki.Revocation{Version: p.Granted.Held(g).Version}.Next(p.Now)
	p.Grants = append(p.Grants, p.Describe(g, ""))
}

// Unsigned returns the grants to sign.
func (p Plan) Unsigned() []pki.Grant {
	return lists.Map(p.Grants, func(g Grant) pki.Grant { return g.Grant })
}

// checkGrants returns the error of the first planned grant that is not valid.
func (p *planner) checkGrants() (err error) {
	for _, g := range p.Grants {
		err = cmp.Or(err, g.Check())
	}
	return err
}

// rolesAfter returns the grants in effect once the plan is carried out.
func (p *planner) rolesAfter() *records.GrantSet {
	grants := p.Unsigned()
	// A vouch discards the grants that its subject signed while evicted; see discardUnseen. Empty grants represent them.
	for _, r := range lists.Filter(p.Revocations, func(r pki.Revocation) bool { return !r.Out && r.Joins != 0 }) {
		for _, g := range p.Granted.All() {
			if g.Signer.ID() == r.Node && signedAt(pki.Revocation{Version: g.Version}) >= r.Joins && g.Version < r.Version {
				grants = append(grants, pki.Grant{Signer: g.Signer, Chain: g.Chain, Token: g.Token})
			}
		}
	}
	return p.Granted.With(p.after(), grants...)
}

// checkEffect returns an error unless the plan leaves a link, if there is one, with the wanted roles.
func (p *planner) checkEffect(l *link, want records.HeldRoles) error {
	if l == nil {
		return nil
	}
	after := p.rolesAfter()
	got, _ := p.explain(after, l)
	switch decides := p.decision(after, l); {
	case got == want:
		return nil
	case decides.Why == records.GrantDropped || decides.Why == records.GrantUnknownFormat:
		return Refusal(fmt.Sprintf("a grant by %s decides, but %s", p.label(decides.Signer.ID()), decides.Why))
	case l.id == p.signer.ID():
		return Refusal("this node can add to its own roles, but only an ancestor can change what it was granted" + p.whereToRun(l))
	case decides.Why == records.GrantSignerEvicted:
		return Refusal(fmt.Sprintf("a grant by the evicted %s takes precedence%s", p.label(decides.Signer.ID()), p.whereToRun(l.ancestor(decides.Signer))))
	case decides.Signer != p.signer:
		return Refusal(fmt.Sprintf("a grant by %s takes precedence; %s", p.label(decides.Signer.ID()), p.runOn(decides.Signer)))
	}
	return Refusal(fmt.Sprintf("%s has given itself %s; also remove that from the roles that it may grant, with --may-grant",
		p.Name, got.Roles.Without(want.Roles)))
}

// The rest of this file deals with what a change of roles means beyond its subject's present chain.

// clearOtherAdmissions removes the roles of a member's other valid chains, if they exceed the wanted ones.
// The member could otherwise return to such a chain, for example from a backup. A removal of all roles
// covers every chain, because this node may have missed a grant.
func (p *planner) clearOtherAdmissions(id pki.ID, current *link, want records.HeldRoles) {
	exceeds := func(l *link) bool {
		got := p.rolesAfter().Of(l.Chain)
		return l != current && l.denied == nil && got.Intersect(want) != got
	}
	for _, l := range p.bySubject[subject{node: id}] {
		removesAll := want == records.HeldRoles{} && l != current && l.denied == nil
		clears := exceeds(l) || removesAll
		if _, pod := l.Chain.StandingToken(); clears && !pod && p.hasAuthority(p.signer, l) {
			p.addGrant(pki.Grant{Chain: l.Chain.Hash(), Name: p.name(id)})
		}
		if exceeds(l) { // evaluated again, because the plan may now have a grant that clears it
			p.warn("%s has another admission, from token %s, that still gives it roles; revoke that with g2g evict --token %[2]s",
				p.label(id), l.token)
		}
	}
}

// checkAncestorsHeard handles a removal that finds nothing to remove. The operator may know of a grant that this node
// has missed, and an ancestor's grant would override the removal. It warns of each ancestor that did not answer, and
// fails if no other server answered either.
func (p *planner) checkAncestorsHeard() error {
	answered := func(l *link) bool { return l.Running && !slices.Contains(p.Silent, l.id) }
	connected := slices.ContainsFunc(p.links, func(l *link) bool {
		return answered(l) && l.id != p.signer.ID() && l.Chain.Mode() == pki.Server
	})
	for l := p.current(p.signer.ID()); l != nil && l.parent != nil; l = l.parent {
		if above := l.parent; hasAccess(above) && !answered(above) {
			why := fmt.Sprintf("this node sees nothing to remove, but cannot reach %s, whose grants take precedence; %s",
				p.label(above.id), p.runOn(above.Chain.Subject()))
			p.warn("%s", why)
			if !connected {
				return Refusal(why)
			}
		}
	}
	return nil
}

// warnOfOwnGrants names the members of a token whose roles a grant about that token does not decide.
func (p *planner) warnOfOwnGrants(token pki.TokenID, want records.HeldRoles) {
	after := p.rolesAfter()
	for _, l := range p.bySubject[subject{token: token}] {
		command := "g2g roles set " + l.id.Short() + p.founderFlag(after, l, want)
		switch got := after.Of(l.Chain); {
		case l.denied != nil || !p.isCurrent(l): // no member has access through this chain now
		case !got.MayGrant.Without(want.MayGrant).IsZero():
			p.warn("%s has a grant of its own, holds %s and may grant %s; change that with %s",
				p.label(l.id), cmp.Or(got.Roles.String(), "no roles"), got.MayGrant, command)
		case got.Roles != want.Roles:
			p.warn("%s has a grant of its own and holds %s; change that with %s",
				p.label(l.id), cmp.Or(got.Roles.String(), "no roles"), command)
		}
	}
}

// warnOfTokens names the other usable tokens whose roles the plan changes. If the target is a standing token that loses
// a role, it also warns that the older streams of members that have switched to another token end.
func (p *planner) warnOfTokens(target *link) {
	after := p.rolesAfter()
	for _, t := range p.openTokens() {
		if l := p.current(t.issuer.ID()); l != nil && t.id != p.Token {
			if is := after.ForToken(t.issuer, l.Chain, t.id); is != p.Granted.ForToken(t.issuer, l.Chain, t.id) {
				p.warn("nodes that join with token %s will hold %s", t.id, cmp.Or(is.Roles.String(), "no roles"))
			}
		}
	}
	if target != nil && target.standing && slices.ContainsFunc(target.children, func(l *link) bool {
		return l.denied == nil && !p.isCurrent(l) && !p.Granted.Of(l.Chain).Roles.Without(after.Of(l.Chain).Roles).IsZero()
	}) {
		p.warn("some members have switched from this token to another; the change ends the streams that they opened before that")
	}
}
