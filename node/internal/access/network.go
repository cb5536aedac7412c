// Package access works out who is a member, and what an eviction, a token revocation or a
// reinstatement changes.
//
// It arranges the known admission chains in a tree and verifies every branch before and after a
// change. A preview is therefore the result of the same check that nodes apply to callers.
//
// The package only plans and reports. It must not sign, send or store a record.
package access

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Facts is what a node knows about the network's membership.
type Facts struct {
	Now         time.Time
	Founder     pki.Key
	Existing    []records.SignedRevocation // the revocation records, newest first
	Nominations []records.SignedNomination
	Admissions  []records.Admission
	Granted     *records.GrantSet
	Silent      []pki.ID // the members that seem to be running, but did not answer
	TableLimit  int      // see gossip.Config
}

// A subject is the node or token that a revocation record names.
type subject struct {
	node  pki.ID
	token pki.TokenID
}

func subjectOf(r pki.Revocation) subject { return subject{r.Node, r.Token} }

// A link is a node of the admission tree: the admission of a member or of a standing token.
type link struct {
	records.Admission
	id       pki.ID
	token    pki.TokenID
	standing bool // the link admits the key of a standing token
	parent   *link
	children []*link
	ends     int64 // when the membership expires; 0 for never
	denied   error // why the chain grants no access now; nil if it does
}

// subtree yields l and its descendants.
func (l *link) subtree() iter.Seq[*link] {
	return func(yield func(*link) bool) { l.walk(yield) }
}

// walk yields l and its descendants, and reports false if yield has stopped the iteration.
func (l *link) walk(yield func(*link) bool) bool {
	return yield(l) && !slices.ContainsFunc(l.children, func(c *link) bool { return !c.walk(yield) })
}

// viaStandingToken reports whether l admits a member of a standing token.
func (l *link) viaStandingToken() bool { return l.parent != nil && l.parent.standing }

// ancestor returns the link that admits key, if it is above l.
func (l *link) ancestor(key pki.Key) *link {
	for l = l.parent; l != nil && l.Chain.Subject() != key; {
		l = l.parent
	}
	return l
}

// A Network is an index of [Facts].
type Network struct {
	Facts
	links     []*link // parents before their children
	byChain   map[[sha256.Size]byte]*link
	byPin     map[pki.ChainPin]*link
	bySubject map[subject][]*link // for a standing token, only its own link
	about     map[subject][]records.SignedRevocation
	history   *allow.History
}

// New indexes the facts.
func New(f Facts) *Network {
	n := &Network{
		Facts: f, byChain: map[[sha256.Size]byte]*link{}, bySubject: map[subject][]*link{},
		byPin: map[pki.ChainPin]*link{}, about: map[subject][]records.SignedRevocation{},
	}

	for _, r := range f.Admissions {
		l := n.insert(r.Chain)
		l.Admission = l.Merge(r)
	}
	for _, s := range f.Existing {
		n.about[subjectOf(s.Revocation)] = append(n.about[subjectOf(s.Revocation)], s)
		if !s.Chain.IsZero() {
			n.insert(s.Chain)
		}
	}
	for _, g := range f.Granted.All() {
		if !g.SignerChain.IsZero() {
			n.insert(g.SignerChain)
		}
	}

	set := n.with()
	for _, l := range n.links {
		l.ends, l.denied = n.verify(set, l)
	}
	n.history = n.historyWith()
	return n
}

// insert returns the link of a chain. It adds that link and its ancestors to the tree if they are new.
func (n *Network) insert(c pki.Chain) *link {
	if l := n.byChain[c.Hash()]; l != nil {
		return l
	}
	l := &link{Admission: records.Admission{Chain: c}, id: c.Subject().ID()}
	l.token, l.standing = c.Token(c.Depth() - 1)
	if c.Depth() > 1 {
		l.parent = n.insert(c.Until(c.Depth() - 2))
		l.parent.children = append(l.parent.children, l)
	}
	if !l.standing {
		n.bySubject[subject{node: l.id}] = append(n.bySubject[subject{node: l.id}], l)
	}
	if !l.token.IsZero() && !l.viaStandingToken() {
		n.bySubject[subject{token: l.token}] = append(n.bySubject[subject{token: l.token}], l)
	}
	n.links = append(n.links, l)
	n.byChain[c.Hash()] = l
	n.byPin[c.Pin()] = l
	return l
}

// verify returns when the membership of l expires under the given records, and an error if l is evicted or has expired.
func (n *Network) verify(set *pki.Revocations, l *link) (ends int64, err error) {
	if ends, err = set.Judge(l.Chain); err == nil {
		err = pki.Over(ends, n.Now)
	}
	return ends, err
}

func (n *Network) allows(set *pki.Revocations, l *link) bool {
	_, err := n.verify(set, l)
	return err == nil
}

// with returns the revocation records in effect once the given ones have been added.
func (n *Network) with(added ...pki.Revocation) *pki.Revocations {
	return pki.NewRevocations(n.allRecords(added))
}

// without is like with, but leaves out the existing records for which omit is true.
func (n *Network) without(omit func(pki.Revocation) bool, added ...pki.Revocation) *pki.Revocations {
	return pki.NewRevocations(n.records(omit, added))
}

// allRecords returns the added records, followed by the existing ones that they do not replace.
func (n *Network) allRecords(added []pki.Revocation) []pki.Revocation {
	return n.records(func(pki.Revocation) bool { return false }, added)
}

// records returns the added records, followed by the existing ones that they do not replace and that omit does not
// match.
func (n *Network) records(omit func(pki.Revocation) bool, added []pki.Revocation) []pki.Revocation {
	list := slices.Clone(added)
	for _, s := range n.Existing {
		if !omit(s.Revocation) && !slices.ContainsFunc(added, sameAs(s.Revocation)) {
			list = append(list, s.Revocation)
		}
	}
	return list
}

// sameAs returns a test for the records that have the signer and subject of r.
func sameAs(r pki.Revocation) func(pki.Revocation) bool {
	return func(other pki.Revocation) bool { return other.Signer == r.Signer && subjectOf(other) == subjectOf(r) }
}

// held returns a signer's record about a subject, or the zero record.
func (n *Network) held(signer pki.Key, s subject) pki.Revocation {
	return lists.Find(n.about[s], func(r records.SignedRevocation) bool { return r.Signer == signer }).Revocation
}

// hasAuthority reports whether the records of signer apply to l.
func (n *Network) hasAuthority(signer pki.Key, l *link) bool {
	if signer == n.Founder {
		return true
	}
	above := l.ancestor(signer)
	return above != nil && hasAccess(above)
}

// current returns the chain that a member uses, or nil if none is known.
func (n *Network) current(id pki.ID) *link {
	links := n.bySubject[subject{node: id}]
	if len(links) == 0 {
		return nil
	}
	return slices.MaxFunc(links, func(a, b *link) int { return records.CompareUse(a.Admission, b.Admission) })
}

// Chain returns the chain that a known member uses.
func (n *Network) Chain(id pki.ID) pki.Chain { return n.current(id).Chain }

// Overridden returns the chains of the members whose removals can be lost when signer retires target: the target, and its
// ancestors up to the signer. It omits those that are evicted, whose records are void.
func (n *Network) Overridden(signer pki.Key, target pki.ID) (chains []pki.Chain) {
	for _, retired := range n.bySubject[subject{node: target}] {
		for l := retired; l != nil; l = l.parent {
			if !l.standing && hasAccess(l) {
				chains = append(chains, l.Chain)
			}
			if l.Chain.Subject() == signer {
				break
			}
		}
	}
	return chains
}

// running is the recency of a running member. It is later than any last-seen time.
const running = 1 << 62

// recency is the last-seen time, or a later one if the member is running.
func (l *link) recency() int64 {
	if l.Running {
		return running
	}
	return l.Seen
}

// name returns a member's name, or the empty string if it is not known.
func (n *Network) name(id pki.ID) string {
	if id == n.Founder.ID() {
		return "the founder key"
	}
	if l := n.current(id); l != nil && l.Name != "" {
		return l.Name
	}
	for _, l := range n.bySubject[subject{node: id}] {
		if l.Name != "" {
			return l.Name
		}
	}
	return ""
}

// label returns a member's name or short ID.
func (n *Network) label(id pki.ID) string { return cmp.Or(n.name(id), id.Short()) }

// linkLabel names the member or the standing token that l admits.
func (n *Network) linkLabel(l *link) string {
	if l.standing {
		return "token " + l.token.String()
	}
	return n.label(l.id)
}

// subjectLabel names the subject of a record.
func (n *Network) subjectLabel(r pki.Revocation) string {
	if r.Node.IsZero() {
		return "token " + r.Token.String()
	}
	return n.label(r.Node)
}

// State summarizes a member's access.
type State string

// The states of a member.
const (
	Running State = "running"
	Absent  State = "absent" // it is a member, but no node reports it as alive
	Evicted State = "evicted"
	Expired State = "expired"
)

// Action is what a [Plan] does to a member.
type Action string

// The actions of a plan.
const (
	Evict     Action = "evict"
	Keep      Action = "keep"
	Reinstate Action = "reinstate"
	SetRoles  Action = "roles" // only its roles change
)

// A Member describes a node with the admission chain that it used last.
type Member struct {
	ID            pki.ID
	Name          string // empty if not known
	Mode          pki.Mode
	State         State
	Nominator     pki.ID
	NominatorName string
	Token         pki.TokenID
	Seen          int64  // Unix milliseconds; 0 if not known
	Ends          int64  // Unix seconds; 0 if the membership does not expire
	Action        Action // set only in a Plan
	EvictedAt     int64  // set if the member was evicted and has joined again; see allow.Member
	Roles         records.HeldRoles
	RolesAfter    records.HeldRoles // set only in a Plan

	former string // separated by spaces, which keeps Member comparable
}

// Former returns the other names that the member is known to have had.
func (m Member) Former() []string { return strings.Fields(m.former) }

// Label returns the member's name or short ID.
func (m Member) Label() string { return cmp.Or(m.Name, m.ID.Short()) }

// member describes the member that l admits.
func (n *Network) member(l *link) Member {
	m := Member{
		ID: l.id, Name: n.name(l.id), Mode: l.Chain.Mode(), State: Absent, Nominator: l.Chain.Nominator(),
		NominatorName: n.name(l.Chain.Nominator()), Token: l.token, Seen: l.Seen, Ends: l.ends,
	}
	var names []string
	for _, other := range n.bySubject[subject{node: l.id}] {
		names = append(append(names, other.Former...), other.Name)
	}
	m.former = strings.Join(records.FormerNames(names, m.Name), " ")
	if l.denied == nil {
		m.EvictedAt, m.Roles = n.history.EvictedAt(l.id, l.Chain), n.Granted.Of(l.Chain)
	}
	switch eviction, denied := errors.AsType[*pki.Eviction](l.denied); {
	case denied && eviction.Ended != 0:
		m.State = Expired
	case denied:
		m.State = Evicted
	case l.Running:
		m.State = Running
	}
	return m
}

// isCurrent reports whether l admits a member, and is the chain that this member uses.
func (n *Network) isCurrent(l *link) bool { return !l.standing && n.current(l.id) == l }

// List returns the known members, sorted by name and then by ID.
func (n *Network) List() []Member {
	members := lists.Map(lists.Filter(n.links, n.isCurrent), n.member)
	slices.SortFunc(members, byName)
	return members
}

func byName(a, b Member) int { return cmp.Or(cmp.Compare(a.Label(), b.Label()), a.ID.Compare(b.ID)) }
