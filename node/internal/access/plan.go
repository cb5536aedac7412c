package access

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

var (
	// ErrNotAbove means that the signer lacks the authority for a request.
	ErrNotAbove = errors.New("did not join through this node")

	// ErrNoPeer means that the admission chain of a request's target is not known.
	ErrNoPeer = errors.New("not known to this node")
)

// Refusal is an [ErrNotAbove] with its own text.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Unwrap returns [ErrNotAbove].
func (Refusal) Unwrap() error { return ErrNotAbove }

// A Request asks to evict a member or a token, or to reinstate a member.
type Request struct {
	Vouch    bool   // reinstate Peer instead of evicting it
	Peer     pki.ID // zero for a token
	Token    string // a token ID or a prefix of one
	Reason   string
	Founder  bool // the founder key signs
	Standing bool // Token must be a standing token
	Force    bool // proceed even if the chain of Peer, or the members to keep, cannot be looked up; use the headroom

	// KeepOthers exempts the members that joined through the target and have access now.
	KeepOthers bool

	// Reinstate makes KeepOthers disregard the target's own revocation records, and the signer's
	// earlier record about the target.
	Reinstate bool

	// SeenWithin, if not nil, limits KeepOthers to the members that are running or were seen within
	// that time.
	SeenWithin *time.Duration

	// DropAbsent lets KeepOthers drop the members of a standing token that have been absent longest,
	// if there are too many to keep.
	DropAbsent bool
}

// A Plan holds the revocation records that a request needs, and their effect.
type Plan struct {
	// Revocations are the records to sign. The last one is about the target. There are none if nothing
	// needs to change.
	Revocations []pki.Revocation

	// Grants are to be signed too, and before those records.
	Grants  []Grant
	Subject pki.Chain // of the target of a change of roles, if it is known
	Repeats bool      // a change of roles only signs again what this node already holds

	Name     string      // of the target
	Token    pki.TokenID // the target, or the valid standing token that it joined with
	Members  []Member    // the known members that lose, regain or keep access, or whose roles change, in that order
	Warnings []string
}

// Below returns the names of the members other than the target that are kept, if the request keeps
// any, and otherwise of those that are evicted.
func (p Plan) Below(req Request) (names []string) {
	for _, m := range p.Members {
		stays := m.Action != Evict
		if m.ID != req.Peer && !req.Vouch && req.KeepOthers == stays && m.Action != SetRoles {
			names = append(names, m.Label())
		}
	}
	slices.Sort(names)
	return names
}

// A planner makes one plan.
type planner struct {
	*Network
	Plan
	signer pki.Key
	req    Request

	// byID holds the evictions that carryOver has left to carryByID.
	byID []pki.Revocation
}

// Plan returns what signer must sign to carry out a request. It changes nothing.
func (n *Network) Plan(signer pki.Key, req Request) (Plan, error) {
	p := &planner{Network: n, signer: signer, req: req}
	var err error
	switch {
	case req.Vouch:
		err = p.vouch()
	case req.Peer.IsZero():
		err = p.evictToken()
	default:
		err = p.evictNode()
	}
	if err == nil {
		err = p.keepRefusals()
	}
	if err != nil {
		return Plan{}, err
	}

	for _, r := range p.Revocations {
		if err := n.checkRecord(r); err != nil {
			return Plan{}, err
		}
	}
	if !req.Vouch && !req.Reinstate {
		if err := n.CheckNoGain(p.Revocations); err != nil {
			return Plan{}, err
		}
	}

	if req.KeepOthers {
		p.carryGrants()
	}
	if err := p.checkCapacityWithCopies(); err != nil {
		return Plan{}, err
	}

	p.listMembers()
	p.warnOfInheritedVouches()
	p.warnOfEndedTokens()
	p.warnOfLastSponsor()
	p.warnOfOtherRoots()
	p.warnOfLists()
	p.warnOfUnseen()
	p.warnOfReinstatedRoles()
	return p.Plan, nil
}

// checkRecord returns an error if a planned record is not valid.
func (n *Network) checkRecord(r pki.Revocation) error {
	err := r.Check()
	if err != nil && len(r.Kept) >= pki.MaxKept-1 {
		return fmt.Errorf("the record about %s: %w; first evict one of the members that it keeps", n.subjectLabel(r), err)
	}
	return err
}

// add appends a record to the plan as the signer's next version, in place of any planned record about its subject.
func (p *planner) add(r pki.Revocation) { p.addDated(r, p.Now) }

// addDated is like add, but dates the record at the given time, if that is not too early for a new version.
func (p *planner) addDated(r pki.Revocation, at time.Time) {
	r.Signer, r.Version = p.signer, p.version(subjectOf(r), at)
	if r.Out && r.Token.IsZero() {
		r.Joins = 0
	}
	p.moveToEnd(r)
}

// moveToEnd makes the given records the last of the plan, in place of any others about their subjects.
func (p *planner) moveToEnd(records ...pki.Revocation) {
	for _, r := range records {
		p.Revocations = append(slices.DeleteFunc(p.Revocations, sameAs(r)), r)
	}
}

// planned returns the record about s that the signer has once the plan is carried out, or the zero record.
func (p *planner) planned(s subject) pki.Revocation {
	if i := slices.IndexFunc(p.Revocations, func(r pki.Revocation) bool { return subjectOf(r) == s }); i >= 0 {
		return p.Revocations[i]
	}
	return p.held(p.signer, s)
}

// version returns the version for the signer's next record about s, dated no earlier than at.
func (p *planner) version(s subject, at time.Time) uint64 {
	version := p.held(p.signer, s).Next(at)
	signer := p.current(p.signer.ID())
	// A vouch for the signer discards the records that are dated before it; see discardUnseen. If the signer's clock
	// is behind that of the voucher, the new record must still come after the vouch.
	for _, vouch := range p.about[subject{node: p.signer.ID()}] {
		if !vouch.Out && vouch.Joins != 0 && signer != nil && p.hasAuthority(vouch.Signer, signer) {
			version = max(version, vouch.Version)
		}
	}
	return version
}

// after returns the revocation records in effect once the plan is carried out.
func (p *planner) after() *pki.Revocations { return p.with(p.Revocations...) }

func (p *planner) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// CheckNoGain returns an error if the records would give access to a known member or token.
func (n *Network) CheckNoGain(records []pki.Revocation) error {
	after := n.with(records...)
	for _, l := range n.links {
		if l.denied != nil && n.allows(after, l) {
			return Refusal(fmt.Sprintf("the eviction would reinstate %s; run the command again", n.linkLabel(l)))
		}
	}
	return nil
}

// listMembers fills in Plan.Members by verifying every known member before and after the plan.
func (p *planner) listMembers() {
	inTargetSubtree := map[*link]bool{}
	if p.req.KeepOthers && len(p.Revocations) > 0 {
		for _, target := range p.bySubject[subjectOf(p.Revocations[len(p.Revocations)-1])] {
			for l := range target.subtree() {
				inTargetSubtree[l] = true
			}
		}
	}

	after := p.after()
	history := p.historyWith(p.Revocations...)
	grants := p.rolesAfter()
	for _, l := range p.links {
		ends, err := p.verify(after, l)
		var action Action
		switch {
		case l.denied == nil && err != nil:
			action = Evict
		case err == nil && (l.denied != nil || refusalEnds(p.history, history, l)):
			action = Reinstate
		case err == nil && inTargetSubtree[l]:
			action = Keep
		case err == nil && !grants.IsEmpty() && grants.Of(l.Chain) != p.Granted.Of(l.Chain):
			action = SetRoles
		}

		if action == "" || !p.isCurrent(l) {
			continue
		}

		m := p.member(l)
		m.Action = action
		if err == nil {
			m.Ends = ends
			m.RolesAfter = grants.Of(l.Chain)
		}
		p.Members = append(p.Members, m)
	}

	order := []Action{Evict, Reinstate, Keep, SetRoles}
	slices.SortFunc(p.Members, func(a, b Member) int {
		return cmp.Or(cmp.Compare(slices.Index(order, a.Action), slices.Index(order, b.Action)), byName(a, b))
	})
}

// whereToRun names the members that have authority over all of the links, as a suffix for an error.
func (n *Network) whereToRun(links ...*link) string {
	var names []string
	for above := links[0].parent; above != nil; above = above.parent {
		lacks := func(l *link) bool { return !n.hasAuthority(above.Chain.Subject(), l) }
		if !above.standing && !slices.ContainsFunc(links, lacks) {
			names = append(names, n.label(above.id))
		}
	}
	if len(names) == 0 {
		return "; pass --founder-key FILE"
	}
	slices.Reverse(names)
	return fmt.Sprintf("; run this on %s, or pass --founder-key FILE", strings.Join(names, " or "))
}

// prefix returns the first 8 bytes of the subject's ID.
func (s subject) prefix() uint64 {
	if s.token.IsZero() {
		return s.node.Prefix()
	}
	return binary.BigEndian.Uint64(s.token[:])
}

// Scope returns the ID prefixes of the nodes and tokens whose descendants a request can affect. The
// result can grow once those descendants are known.
func (n *Network) Scope(req Request) []uint64 {
	if req.Peer.IsZero() {
		if id, err := n.findToken(req); err == nil {
			return []uint64{subject{token: id}.prefix()}
		}
		if id, err := hex.DecodeString(req.Token); err == nil && len(id) == len(pki.TokenID{}) {
			return []uint64{subject{token: pki.TokenID(id)}.prefix()} // other nodes may know it
		}
		return nil
	}

	scope := []uint64{req.Peer.Prefix()}
	include := func(s subject) {
		if n.isRevoked(s) && !slices.Contains(scope, s.prefix()) {
			scope = append(scope, s.prefix())
		}
	}

	// A vouch affects the revoked nodes and tokens in the member's chains.
	signers := []pki.ID{req.Peer}
	for _, l := range n.bySubject[subject{node: req.Peer}] {
		for ; l != nil && req.Vouch; l = l.parent {
			if l.denied != nil {
				signers = append(signers, l.id)
			}
			include(subject{node: l.id})
			include(subject{token: l.token})
		}
	}

	// The records of the target, and of its evicted ancestors, may be signed again. That affects their subjects too.
	for _, s := range n.Existing {
		if (req.KeepOthers || req.Vouch) && slices.Contains(signers, s.Signer.ID()) {
			include(subjectOf(s.Revocation))
		}
	}
	return scope
}
