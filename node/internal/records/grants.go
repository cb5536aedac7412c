package records

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits of a [GrantTable].
const (
	MaxGrants        = 4096
	MaxGrantHashes   = 8000                // in a pull, which lists the grants that it has collected too
	MaxDroppedGrants = 1024                // signers that it remembers as dropped
	grantKeptFor     = 30 * 24 * time.Hour // after a grant expires, to outlast any clock error
)

// SignedGrant is a grant with its signed envelope and its signer's chain.
type SignedGrant struct {
	pki.Grant // only the signer is set if the format is unknown

	Statement   pki.Envelope
	SignerChain pki.Chain // zero for the founder key
	Dropped     bool      // it only marks its signer as dropped, in a saved table

	hash      uint64
	discarded bool
}

// OpenGrant verifies an envelope from the owner of chain, or from the founder key if chain is zero.
func OpenGrant(e pki.Envelope, chain pki.Chain, network pki.NetworkID) (SignedGrant, error) {
	if err := e.Verify(pki.DomainGrant, network); err != nil {
		return SignedGrant{}, err
	}
	g, err := pki.ParseGrant(e.Payload)
	if err != nil && !errors.Is(err, pki.ErrGrantVersion) {
		return SignedGrant{}, err
	}
	g.Signer = e.Key
	sum := sha256.Sum256(append(e.Key[:], e.Payload...))
	return SignedGrant{Grant: g, Statement: e, SignerChain: chain, hash: binary.BigEndian.Uint64(sum[:])}, nil
}

// Hash identifies the grant. It excludes the signature, so the signer cannot vary it.
func (s SignedGrant) Hash() uint64 { return s.hash }

// Size returns an upper bound for the grant's size in a message, in bytes.
func (s SignedGrant) Size() int {
	return len(s.Statement.Payload) + pki.SignatureSize + 192*s.SignerChain.Depth() + 64
}

// Replaces reports whether s is newer than held, which has the same signer and subject or is zero.
func (s SignedGrant) Replaces(held SignedGrant) bool {
	return held.Signer.IsZero() || cmp.Or(cmp.Compare(s.Version, held.Version), cmp.Compare(held.hash, s.hash)) > 0
}

// outdated reports whether the grant expired more than grantKeptFor ago.
func (s SignedGrant) outdated(now time.Time) bool {
	return s.Until != 0 && now.Add(-grantKeptFor).Unix() > s.Until
}

// Evictions is the table of revocation records.
type Evictions interface {
	Set() *pki.Revocations
	// Discards reports whether the owner of chain was evicted at the time in version, and has since
	// been reinstated.
	Discards(chain pki.Chain, version uint64) bool
}

// A GrantTable holds each signer's newest grant for each subject. It is not safe for concurrent use.
//
//  1. Every grant is signed by the founder key, or by a verified member that may nominate.
//  2. Tables that took the same grants in any order are equal, unless one of them has been full.
//  3. A full table drops all grants of a signer, and then gives no roles in its name or from the
//     signers below it. Dropping a single grant could undo a removal.
type GrantTable struct {
	Limit int // lowers MaxGrants, in tests

	self      pki.Key // dropped last
	evictions Evictions
	entries   map[grantKey]SignedGrant
	dropped   map[pki.Key]SignedGrant
	hashes    []uint64 // of the entries, ascending
	hash      uint64
	set       *GrantSet
}

// NewGrantTable returns a table with the saved grants.
func NewGrantTable(self pki.Key, evictions Evictions, saved []SignedGrant) *GrantTable {
	t := &GrantTable{self: self, evictions: evictions, entries: map[grantKey]SignedGrant{}, dropped: map[pki.Key]SignedGrant{}}
	for _, s := range saved {
		if s.Dropped {
			t.dropped[s.Signer] = s
		} else if s.Replaces(t.entries[grantKeyOf(s.Grant)]) {
			t.entries[grantKeyOf(s.Grant)] = s
		}
	}
	t.removeDropped()
	t.shrink()
	return t
}

// Take stores and returns the grants that are newer than those in the table. It takes the grants of a dropped signer
// only if whole is true, which means that list holds every grant that a peer has and this table lacks.
func (t *GrantTable) Take(now time.Time, list []SignedGrant, whole bool) (taken []SignedGrant) {
	for _, s := range list {
		if _, dropped := t.dropped[s.Signer]; dropped && !whole {
			continue
		}
		if s.outdated(now) || !s.Replaces(t.entries[grantKeyOf(s.Grant)]) {
			continue
		}
		delete(t.dropped, s.Signer)
		t.entries[grantKeyOf(s.Grant)] = s
		taken = append(taken, s)
	}
	if len(taken) > 0 {
		t.shrink()
	}
	// A later grant in the list, or shrink, may have removed some of them again.
	return slices.DeleteFunc(taken, func(s SignedGrant) bool { return t.entries[grantKeyOf(s.Grant)].hash != s.hash })
}

// Fits reports whether the table can take the grants without dropping their signer, or one that has
// authority.
func (t *GrantTable) Fits(now time.Time, list []SignedGrant) bool {
	if len(t.entries)+len(list) <= cmp.Or(t.Limit, MaxGrants) && len(t.dropped) == 0 {
		return true
	}
	trial := NewGrantTable(pki.Key{}, t.evictions, t.All()) // as a peer would, which does not prefer this node
	trial.Limit = t.Limit
	taken := trial.Take(now, list, false)
	for signer, s := range trial.dropped {
		if _, earlier := t.dropped[signer]; !earlier && trial.set.hasAuthority(s) {
			return false
		}
	}
	return len(taken) == len(list)
}

// hasAuthority reports whether the signer of g is the founder key or may grant some role.
func (s *GrantSet) hasAuthority(g SignedGrant) bool {
	return g.SignerChain.IsZero() || !s.Of(g.SignerChain).MayGrant.IsZero()
}

// Needed returns the signers that have authority, and their ancestors, given one grant of each signer.
// Dropping the grants of the others changes no one's roles.
func (s *GrantSet) Needed(signers map[pki.Key]SignedGrant) map[pki.Key]bool {
	needed := map[pki.Key]bool{}
	for _, g := range signers { // the order does not matter
		if s.hasAuthority(g) {
			needed[g.Signer] = true
			for _, link := range g.SignerChain.Links() {
				needed[link.Nominator] = true
			}
		}
	}
	return needed
}

// shrink drops signers until the table is within its limits, and refreshes it.
func (t *GrantTable) shrink() {
	t.Refresh() // byPriority ranks the signers by the current set
	if len(t.entries) <= cmp.Or(t.Limit, MaxGrants) && len(t.dropped) <= MaxDroppedGrants {
		return
	}

	newest, count := map[pki.Key]SignedGrant{}, map[pki.Key]int{}
	for _, s := range slices.Backward(t.sorted()) {
		newest[s.Signer] = s
		count[s.Signer]++
	}

	excess := len(t.entries) - cmp.Or(t.Limit, MaxGrants)
	for _, s := range t.byPriority(newest, count) {
		if excess > 0 {
			s.Dropped = true
			t.dropped[s.Signer] = s
			excess -= count[s.Signer]
		}
	}
	t.removeDropped()

	excess = len(t.dropped) - MaxDroppedGrants
	if excess > 0 {
		for _, s := range t.byPriority(t.dropped, nil)[:excess] {
			delete(t.dropped, s.Signer)
		}
	}
	t.Refresh()
}

// removeDropped removes the grants of the signers that are marked as dropped.
func (t *GrantTable) removeDropped() {
	maps.DeleteFunc(t.entries, func(k grantKey, _ SignedGrant) bool { return t.dropped[k.signer].Dropped })
}

// byPriority sorts one grant of each signer into the order in which signers are dropped. Evicted signers come first,
// then the others that are not needed, then those that [GrantSet.Needed] returns, and this node last. Within each class, the
// deepest signer comes first, and then the one with the most grants according to count.
func (t *GrantTable) byPriority(signers map[pki.Key]SignedGrant, count map[pki.Key]int) []SignedGrant {
	rank := map[pki.Key]int{}
	for signer, s := range signers { // the order does not matter
		if _, err := t.set.revocations.Judge(s.SignerChain); err != nil {
			rank[signer] = -1
		}
	}
	for signer := range t.set.Needed(signers) { // the order does not matter
		rank[signer] = 1
	}
	rank[t.self] = 2
	return slices.SortedFunc(maps.Values(signers), func(a, b SignedGrant) int {
		return cmp.Or(cmp.Compare(rank[a.Signer], rank[b.Signer]), cmp.Compare(b.SignerChain.Depth(), a.SignerChain.Depth()),
			cmp.Compare(count[b.Signer], count[a.Signer]), bytes.Compare(a.Signer[:], b.Signer[:]))
	})
}

// Refresh replaces the set. Call it when the evictions have changed.
func (t *GrantTable) Refresh() {
	t.hashes = t.hashes[:0]
	t.set = &GrantSet{grants: map[grantKey]SignedGrant{}, void: map[pki.Key]GrantReason{}, revocations: t.evictions.Set()}
	for k, s := range t.entries { // the order does not matter
		if s.Version == 0 {
			t.set.void[s.Signer] = GrantUnknownFormat
		}
		s.discarded = t.evictions.Discards(s.SignerChain, s.Version)
		t.set.grants[k] = s
		t.hashes = append(t.hashes, s.hash)
	}
	for signer := range t.dropped {
		t.set.void[signer] = GrantDropped
	}
	slices.Sort(t.hashes)
	t.hash = Hash(t.hashes)
}

// Forget drops the grants that expired long ago, and reports whether there were any.
func (t *GrantTable) Forget(now time.Time) bool {
	before := len(t.entries)
	maps.DeleteFunc(t.entries, func(_ grantKey, s SignedGrant) bool { return s.outdated(now) })
	if len(t.entries) == before {
		return false
	}
	t.Refresh()
	return true
}

// Set returns the immutable set against which chains are evaluated.
func (t *GrantTable) Set() *GrantSet { return t.set }

// Hash identifies the table's content. It is 0 for an empty table.
func (t *GrantTable) Hash() uint64 { return t.hash }

// Hashes returns the sorted hashes of the table's grants and of those that are about to be added,
// without the ones that they replace.
func (t *GrantTable) Hashes(added []SignedGrant) []uint64 {
	replaced, hashes := map[uint64]bool{}, slices.Clone(t.hashes)
	for _, s := range added {
		if held := t.entries[grantKeyOf(s.Grant)]; s.Replaces(held) {
			replaced[held.hash] = true
		}
		hashes = append(hashes, s.hash)
	}
	slices.Sort(hashes)
	return slices.DeleteFunc(hashes, func(h uint64) bool { return replaced[h] })
}

// Missing returns one batch of the grants whose hashes are not in held, and whether there are more.
func (t *GrantTable) Missing(held []uint64, random *rand.Rand) (batch []SignedGrant, more bool) {
	known := HashSet(held)
	missing := slices.DeleteFunc(t.sorted(), func(s SignedGrant) bool { return known[s.hash] })
	batch = Pick(missing, random, func(SignedGrant) bool { return false })
	return batch, len(batch) < len(missing)
}

// All returns what to save: the grants, newest first, and then a mark for each dropped signer.
func (t *GrantTable) All() []SignedGrant {
	return append(t.sorted(), slices.SortedFunc(maps.Values(t.dropped), newestFirst)...)
}

func (t *GrantTable) sorted() []SignedGrant {
	return slices.SortedFunc(maps.Values(t.entries), newestFirst)
}

func newestFirst(a, b SignedGrant) int {
	return cmp.Or(cmp.Compare(b.Version, a.Version), cmp.Compare(a.hash, b.hash))
}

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
