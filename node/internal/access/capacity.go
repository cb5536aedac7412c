package access

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A table that overflows drops records that are in force, so signers stop early. These are the fractions
// of a table that may be in use after a change. The rest is headroom for removals and concurrent signers.
//
// Receivers do not enforce the headroom, because all nodes must keep the same records. No record is simply deleted
// to free space, because a member that still held an older one would spread it again. Space returns when a signer
// is retired, because one eviction then covers everything that it had evicted.
const (
	warnFraction     = 3.0 / 4
	additionFraction = 7.0 / 8
	evictionFraction = 31.0 / 32
)

// A usage counts the records of one table. Large records count as several if they would fill it first.
type usage struct {
	noun     string
	used     float64 // those that cannot be dropped
	total    float64
	limit    float64
	bySigner map[pki.Key]int // of those that are used
}

// newUsage returns an empty usage of a table with the given limit. Facts.TableLimit overrides the limit.
func (n *Network) newUsage(noun string, limit int) usage {
	return usage{noun: noun, limit: float64(cmp.Or(n.TableLimit, limit)), bySigner: map[pki.Key]int{}}
}

// isHigh reports whether the records that cannot be dropped fill enough of the table for a warning.
func (u usage) isHigh() bool { return u.used >= warnFraction*u.limit }

// mayDrop reports whether the table is full enough that it may have dropped records, or soon will.
func (u usage) mayDrop() bool { return u.total >= warnFraction*u.limit }

func (u usage) String() string {
	return fmt.Sprintf("the network stores %.0f %s; the limit is %.0f", u.used, u.noun, u.limit)
}

// howToFree returns advice on freeing space in a table: to retire the member that has signed the most records in it.
func (n *Network) howToFree(u usage) string {
	members := lists.Filter(slices.Collect(maps.Keys(u.bySigner)), func(k pki.Key) bool { return k != n.Founder })
	if len(members) == 0 {
		return "the founder key signed all of them, and its records never expire; plan the move to a new network"
	}

	topSigner := slices.MaxFunc(members, func(a, b pki.Key) int { return cmp.Or(u.bySigner[a]-u.bySigner[b], a.ID().Compare(b.ID())) })
	var commands []string
	// A signer's grants stay needed while they can override those of a descendant, so descendants that have signed
	// grants must be retired too.
	for l := range n.current(topSigner.ID()).subtree() {
		key := l.Chain.Subject()
		signsGrants := u.noun == grantsNoun && u.bySigner[key] > 0
		if hasAccess(l) && (key == topSigner || signsGrants) {
			commands = append(commands, "g2g evict "+l.id.Short()+" --keep-others")
		}
	}

	// Descendants come before their ancestors.
	slices.Reverse(commands)
	if len(commands) == 0 { // the signer has no access now, but the plan that is being checked reinstates it
		commands = []string{"g2g evict " + topSigner.ID().Short() + " --keep-others"}
	}

	how := "retire it on an ancestor or with --founder-key"
	if n.chainOf(topSigner).Depth() == 1 {
		how = "add a root with g2g join --founder-key, then retire this one with --founder-key"
	}
	return fmt.Sprintf("to free the %d that %s signed, %s (%s), and put short-lived machines on standing tokens",
		u.bySigner[topSigner], n.label(topSigner.ID()), how, listFirst(commands))
}

// listFirst joins the first few names, and counts the others.
func listFirst(names []string) string { return lists.JoinFirst(names, 16) }

// chainOf returns the chain of a signer, which is zero for the founder key.
func (n *Network) chainOf(signer pki.Key) (c pki.Chain) {
	if l := n.current(signer.ID()); l != nil {
		c = l.Chain
	}
	return c
}

// asSigned returns planned records in the form that a table holds, without their signatures.
func (n *Network) asSigned(planned []pki.Revocation) []records.SignedRevocation {
	return lists.Map(planned, func(r pki.Revocation) records.SignedRevocation {
		return records.SignedRevocation{Revocation: r, Statement: pki.Envelope{Payload: r.Payload()}, Chain: n.chainOf(r.Signer)}
	})
}

// revocationUsage counts the revocation records once the given ones have been added. A full table drops the records of
// evicted signers, so those do not count as used. If the table may drop them, revocationUsage also names the members that
// would then regain access.
func (n *Network) revocationUsage(added ...pki.Revocation) (u usage, exposed []string) {
	u = n.newUsage("revocation records", records.MaxRevocations)
	all := lists.Filter(n.Existing, func(s records.SignedRevocation) bool { return !slices.ContainsFunc(added, sameAs(s.Revocation)) })
	all = append(all, n.asSigned(added)...)
	set := n.with(added...)
	ofValidSigners := lists.Filter(all, func(s records.SignedRevocation) bool { _, err := set.Judge(s.Chain); return err == nil })
	var remaining []pki.Revocation
	for _, s := range ofValidSigners {
		u.bySigner[s.Signer]++
		remaining = append(remaining, s.Revocation)
	}
	u.used, u.total = slots(ofValidSigners), slots(all)
	if u.total > u.used && u.mayDrop() {
		exposed = n.exposedBy(added, remaining)
	}
	return u, exposed
}

// exposedBy names the members that would gain access if only the remaining records were kept.
func (n *Network) exposedBy(added, remaining []pki.Revocation) (names []string) {
	set := n.with(added...)
	history := n.historyWith(added...)
	laterSet := pki.NewRevocations(remaining)
	laterHistory := n.historyOf(remaining)
	for _, l := range n.links {
		gains := n.allows(laterSet, l) && (!n.allows(set, l) || refusalEnds(history, laterHistory, l))
		if _, pod := l.Chain.StandingToken(); pod && set.Names(l.id) && !n.allows(set, l) {
			// If this member of a standing token loads another token, allow lists refuse it only while a record names it.
			history.Add(l.Chain)
			laterHistory.Add(l.Chain)
			if !gains {
				gains = history.EvictedAt(l.id, pki.Chain{}) != 0 && laterHistory.EvictedAt(l.id, pki.Chain{}) == 0
			}
		}
		if gains {
			names = append(names, fmt.Sprintf("%s (%s)", n.label(l.id), l.id.Short()))
		}
	}
	return names
}

// slots returns how much of a table the records fill, in records: their number, or their total size divided by the
// space per record, whichever is larger.
func slots(list []records.SignedRevocation) float64 {
	size := 0
	for _, s := range list {
		size += s.Size()
	}
	return max(float64(len(list)), float64(size)/(records.MaxRevocationBytes/records.MaxRevocations))
}

const grantsNoun = "grants"

// grantUsage counts the grants in a set that can affect a member's roles. With includeDormant, it also counts the
// grants of members whose right to grant has been taken away, because those grants count again if the right is
// restored.
func (n *Network) grantUsage(set *records.GrantSet, includeDormant bool) usage {
	u := n.newUsage(grantsNoun, records.MaxGrants)
	signers := map[pki.Key]records.SignedGrant{} // the newest grant of each
	for _, g := range set.All() {
		u.bySigner[g.Signer]++
		if u.bySigner[g.Signer] == 1 {
			if g.SignerChain.IsZero() { // it may be only planned
				g.SignerChain = n.chainOf(g.Signer)
			}
			signers[g.Signer] = g
		}
	}

	needed := set.Needed(signers)
	maps.DeleteFunc(u.bySigner, func(signer pki.Key, _ int) bool {
		l := n.byChain[signers[signer].SignerChain.Hash()]
		if needed[signer] {
			return false
		}
		countsAsDormant := includeDormant && hasAccess(l) && n.decision(set, l).Decides
		return !countsAsDormant
	})

	for _, count := range u.bySigner {
		u.used += float64(count)
	}
	return u
}

// checkGrowth returns an error if a plan takes a table beyond a fraction of its limit, and warns before that.
func (p *planner) checkGrowth(before, after usage, fraction float64) error {
	if after.used > before.used && after.used > fraction*after.limit {
		reserveNote := map[float64]string{
			additionFraction: ", and the rest is reserved for removals",
			evictionFraction: ", and evictions use the rest only with --force, on one node at a time",
		}[fraction]
		if after.used > after.limit {
			reserveNote = ""
		}
		return fmt.Errorf("%w: %s%s; %s", records.ErrFull, before, reserveNote, p.howToFree(before))
	}
	if after.used > before.used && after.isHigh() {
		p.warn("%s; %s", after, p.howToFree(after))
	}
	return nil
}

// checkGrantCapacity is checkGrowth for the plan's grants. Dormant grants count unless the plan may use the whole
// table.
func (p *planner) checkGrantCapacity(fraction float64) error {
	includeDormant := fraction < 1
	return p.checkGrowth(p.grantUsage(p.Granted, includeDormant), p.grantUsage(p.rolesAfter(), includeDormant), fraction)
}

// checkRevocationCapacity is checkGrowth for the plan's revocation records. It also warns of the existing records that the
// new ones displace, and of the members that could regain access as a result.
func (p *planner) checkRevocationCapacity(fraction float64) error {
	before, exposedBefore := p.revocationUsage()
	after, exposed := p.revocationUsage(p.Revocations...)
	if err := p.checkGrowth(before, after, fraction); err != nil {
		return err
	}

	if len(exposed) > 0 {
		why := "these can regain access once the records of evicted signers are dropped to free space, " +
			"so evict them again, on an ancestor or with --founder-key: " + listFirst(exposed)
		// A plan must pass if it takes no more space or leaves fewer members exposed. Otherwise, a member could make
		// itself impossible to evict.
		if after.used > before.used && len(exposed) >= len(exposedBefore) && after.total > fraction*after.limit {
			return fmt.Errorf("%w: %s", records.ErrFull, why)
		}
		p.warn("%s", why)
	}

	if after.total <= after.limit {
		return nil
	}

	table := records.NewRevocationTable(pki.Key{}, p.Existing)
	table.Limit = p.TableLimit
	dropped, err := table.Displaces(p.Now, p.asSigned(p.Revocations))
	if err != nil {
		return fmt.Errorf("%w; %s", err, p.howToFree(before))
	}
	if len(dropped) > 0 {
		p.warn("to free space, members drop these records of evicted signers, which a vouch for the signer will not restore: %s",
			listFirst(lists.Map(dropped, func(s records.SignedRevocation) string {
				return p.subjectLabel(s.Revocation) + " by " + p.label(s.Signer.ID())
			})))
	}
	return nil
}

// checkCapacity checks both tables for a change of membership.
func (p *planner) checkCapacity() error {
	fraction := evictionFraction
	if p.req.Force {
		fraction = 1
	}
	err := cmp.Or(p.checkRevocationCapacity(fraction), p.checkGrantCapacity(1))
	return cmp.Or(p.checkReturningSigners(err != nil), err)
}

// checkReturningSigners checks the reinstated members whose records may have been dropped while they were evicted. Such
// a member still holds its records and spreads them again, which could overflow the tables. With full, which means that
// the plan itself does not fit, it refuses any reinstated member that may nominate.
func (p *planner) checkReturningSigners(full bool) error {
	after, _ := p.revocationUsage(p.Revocations...)
	for _, l := range lists.Filter(p.sponsors(p.after()), func(l *link) bool { return !hasAccess(l) }) {
		displaced := 0 // about one for each record since its eviction
		if eviction, ok := errors.AsType[*pki.Eviction](l.denied); ok && after.mayDrop() {
			displaced = lists.Count(p.Existing, func(s records.SignedRevocation) bool { return s.Version >= eviction.Revocation.Version })
		}
		if full || p.Granted.IsDropped(l.Chain.Subject()) || after.used+float64(displaced) > after.limit {
			return fmt.Errorf("%w: the records that %s signed may no longer fit; have it join again with a new data directory", records.ErrFull, p.label(l.id))
		}
		if displaced > 0 && len(l.children) > 0 && len(p.Warnings) < maxWarnings {
			p.warn("evictions by %s may have been dropped to free space; check who returns with it", p.label(l.id))
		}
	}
	return nil
}

// checkRoleCapacity checks the table for a change of roles. If even a removal does not fit, it replaces the
// grant of the member's token instead, provided that no one else depends on that grant.
func (p *planner) checkRoleCapacity(target *link, removal bool) error {
	if !removal {
		return p.checkGrantCapacity(additionFraction)
	}
	err := p.checkGrantCapacity(1)
	if err == nil || target == nil {
		return err
	}
	decides := p.decision(p.Granted, target)
	planned := p.Grants
	// The token's grant can be replaced only if this signer made it, and no other node has used or can use the token.
	if decides.Signer != p.signer || decides.Token.IsZero() || len(p.bySubject[subject{token: decides.Token}]) > 1 ||
		slices.ContainsFunc(p.openTokens(), func(t openToken) bool { return t.id == decides.Token }) {
		return fmt.Errorf("%w; until then, evict %s, or run g2g roles set where its grant was signed, with --token if it names a token", err, p.Name)
	}
	p.Grants = planned[1:] // the first one is the grant about the member, which did not fit
	p.addGrant(pki.Grant{Token: decides.Token, Name: decides.Name, Roles: planned[0].Roles, MayGrant: planned[0].MayGrant})
	return p.checkGrantCapacity(1)
}

// CheckNewToken returns an error unless the tables have space for the grant and the record of a token.
func (n *Network) CheckNewToken(issuer pki.Key, hasRoles, standing bool) (err error) {
	p := &planner{Network: n, signer: issuer}
	placeholder := pki.TokenID{1}
	if hasRoles {
		p.addGrant(pki.Grant{Token: placeholder})
		err = p.checkGrantCapacity(additionFraction)
	}
	if standing && err == nil {
		p.add(pki.Revocation{Token: placeholder})
		err = p.checkRevocationCapacity(additionFraction)
	}
	return err
}
