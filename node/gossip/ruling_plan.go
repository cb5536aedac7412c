package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A RuleRequest is what an operator wants of a ruling.
type RuleRequest struct {
	Vouch      bool   // for the peer; else it is evicted
	Peer       pki.ID // zero for a token
	Token      string // its ID or a prefix of it
	Reason     string
	KeepOthers bool
	Founder    bool // the founder key is to seal it
	Standing   bool // the token is to be a standing one

	// Others are members that a lookup found beyond the view.
	Others []*view.Contact
}

// Ruled is what a ruling comes to. Its names are of peers that are known here.
type Ruled struct {
	Ruling pki.Ruling
	Needed bool // or all is so already, and there is nothing to seal
	Again  bool // another ruling is needed after this one
	Name   string
	Below  []string    // that the subject let in
	Old    []string    // whose version does not know rulings
	Token  pki.TokenID // the standing token that the subject joined by, or the token itself
}

var (
	// ErrNotAbove means that this node lacks the authority to evict or reinstate a peer or token,
	// typically because it is not an ancestor of that peer or of the token's issuer. Nothing was
	// changed.
	ErrNotAbove = errors.New("did not join through this node")

	// ErrNoPeer means that this node does not know a peer or its admission chain. Nothing was
	// changed.
	ErrNoPeer = errors.New("not known to this node")
)

// notAbove is an ErrNotAbove with a text of its own.
type notAbove string

func (n notAbove) Error() string { return string(n) }
func (notAbove) Unwrap() error   { return ErrNotAbove }

// Plan makes the ruling that a request needs. Nothing is changed until Rule gets it sealed.
func (m *Machine) Plan(now time.Time, req RuleRequest) (Ruled, error) {
	p := planner{m: m, now: now, sealer: m.cfg.Identity.Key(), req: req}
	if req.Founder {
		p.sealer = m.cfg.Genesis.Founder
	} else if err := m.cfg.Chain.NominateError(); err != nil { // members take no ruling of it
		return Ruled{}, notAbove(fmt.Sprintf(
			"this node cannot evict or vouch for members: %v; pass --founder-key FILE", err))
	} else if out := m.lostMembership(now); out != "" {
		return Ruled{}, notAbove("this node cannot evict or vouch for others because it is no longer a member: " + out)
	}
	p.members = []known{{m.cfg.Name, m.cfg.Chain}}
	for _, e := range m.view.Entries() {
		p.members = append(p.members, known{e.Name, e.Chain})
	}
	for _, c := range m.tokens.Claims() { // of those that this node let in, also who is away for long
		if m.view.Get(c.Joiner) != nil {
			continue
		}
		if chain, err := pki.VerifyChainKnowing(c.Chain, m.cfg.Genesis, sealedHere{}); err == nil {
			p.members = append(p.members, known{c.Joiner.Short(), chain})
		}
	}
	listed := make(map[pki.Key]bool, len(p.members))
	for _, k := range p.members {
		listed[k.chain.Subject()] = true
	}
	for _, c := range req.Others {
		if !listed[c.Key] {
			p.members = append(p.members, known{c.Name, c.Chain})
		}
	}
	out, err := p.plan()
	out.Old = m.OldPeers()
	return out, err
}

// sealedHere are the links of chains that this node made itself: to verify the seals of thousands would stop it for seconds.
type sealedHere struct{}

func (sealedHere) Known([32]byte) bool { return true }
func (sealedHere) Verified([32]byte)   {}

// OldPeers names the peers whose version does not know rulings.
func (m *Machine) OldPeers() (names []string) {
	for _, e := range m.view.Entries() {
		if (e.State == view.Alive || e.State == view.Late) && e.Features&view.FeatureRulings == 0 {
			names = append(names, e.Name)
		}
	}
	return names
}

// known is a member whose chain is.
type known struct {
	name  string
	chain pki.Chain
}

// planner makes one ruling.
type planner struct {
	m       *Machine
	now     time.Time
	sealer  pki.Key
	req     RuleRequest
	members []known
}

func (p *planner) plan() (Ruled, error) {
	switch {
	case p.req.Vouch:
		return p.vouch()
	case p.req.Peer.IsZero():
		return p.evictToken()
	}
	return p.evict()
}

func (p *planner) member(id pki.ID) (known, bool) {
	i := slices.IndexFunc(p.members, func(k known) bool { return k.chain.Subject().ID() == id })
	if i < 0 {
		return known{}, false
	}
	return p.members[i], true
}

// evict rules on a node. Of one whose chain is not known here nobody can say who stands above it: the ruling counts where its sealer does.
func (p *planner) evict() (Ruled, error) {
	who, found := p.member(p.req.Peer)
	r := pki.Ruling{Sealer: p.sealer, Node: p.req.Peer, Out: true, Name: who.name, Reason: p.req.Reason}
	out := Ruled{Name: who.name}
	if out.Name == "" {
		out.Name = p.req.Peer.Short()
	}
	if found {
		if id, ok := who.chain.StandingToken(); ok && !p.out(id) {
			out.Token = id
		}
		if !p.above(who.chain) {
			return out, fmt.Errorf("evict: %s %w%s", out.Name, ErrNotAbove, p.whoCan(who.chain))
		}
	}
	out, err := p.finish(out, r, func(c pki.Chain) (place int, ok bool) { return c.Place(p.req.Peer) })
	if _, cut := p.with(out.Ruling).Judge(who.chain); err == nil && found && cut == nil {
		return out, notAbove(fmt.Sprintf("evict: an ancestor of this node or the founder key has vouched for %s%s",
			out.Name, p.whoCan(p.m.cfg.Chain)))
	}
	return out, err
}

// out tells whether a member rules that a token is.
func (p *planner) out(token pki.TokenID) bool {
	return slices.ContainsFunc(p.m.rulings.All(), func(s rulings.Sealed) bool { return s.Token == token && s.Out })
}

// with is what chains are judged by once a ruling stands.
func (p *planner) with(r pki.Ruling) *pki.Rulings {
	list := []pki.Ruling{r}
	for _, s := range p.m.rulings.All() {
		if s.Sealer != r.Sealer || s.Node != r.Node || s.Token != r.Token {
			list = append(list, s.Ruling)
		}
	}
	return pki.NewRulings(list)
}

// without is what chains are judged by, leaving out a node's own rulings and the sealer's ruling on it. Evicting that node voids the former and
// replaces the latter.
func (p *planner) without(id pki.ID) *pki.Rulings {
	var list []pki.Ruling
	for _, s := range p.m.rulings.All() {
		if s.Sealer.ID() != id && (s.Sealer != p.sealer || s.Node != id) {
			list = append(list, s.Ruling)
		}
	}
	return pki.NewRulings(list)
}

// evictToken rules on all that came by a token.
func (p *planner) evictToken() (Ruled, error) {
	about, err := p.token()
	if err != nil {
		return Ruled{}, err
	}
	r := about[0].Ruling
	out := Ruled{Name: r.Token.String(), Token: r.Token}
	mine := slices.IndexFunc(about, func(s rulings.Sealed) bool {
		return p.sealer == p.m.cfg.Genesis.Founder || s.Sealer == p.sealer || p.above(s.Chain)
	})
	if mine < 0 {
		return out, fmt.Errorf("evict token %s: the token's issuer %w%s", r.Token, ErrNotAbove, p.whoCan(about[0].Chain))
	}
	r, own := p.m.rulings.Held(p.sealer, r)
	if !own {
		r = about[mine].Ruling
		r.Until = 0 // another member's word must not end this ruling
	}
	r.Sealer, r.Out, r.Reason, r.Kept = p.sealer, true, p.req.Reason, nil
	if after := p.with(r); !p.req.KeepOthers {
		for _, k := range p.members {
			if _, by := k.chain.PlaceOfToken(r.Token); by && p.above(k.chain) && cutBy(after, p.now, k.chain) == nil {
				return out, notAbove(fmt.Sprintf(
					"evict token %s: an ancestor of this node or the founder key has vouched for %s%s",
					r.Token, k.name, p.whoCan(p.m.cfg.Chain)))
			}
		}
	}
	return p.finish(out, r, func(c pki.Chain) (int, bool) { return c.PlaceOfToken(r.Token) })
}

// token finds what members said of one token: its maker by a nomination or a ruling, others above that by rulings. A member that says something of
// a token that is not its own changes nothing for the others.
func (p *planner) token() (about []rulings.Sealed, err error) {
	for _, n := range p.m.tokens.Nominations() {
		maker, _ := p.member(n.Nominator.ID())
		about = append(about, rulings.Sealed{Ruling: pki.Ruling{Sealer: n.Nominator, Token: n.TokenID(), Name: n.Label}, Chain: maker.chain})
	}
	about = append(about, p.m.rulings.All()...)
	about = slices.DeleteFunc(about, func(s rulings.Sealed) bool {
		return p.req.Token == "" || s.Token.IsZero() || p.req.Standing && s.Mode == 0 || !strings.HasPrefix(s.Token.String(), p.req.Token)
	})
	fit := map[pki.TokenID]bool{}
	for _, s := range about {
		fit[s.Token] = true
	}
	if len(fit) != 1 {
		return nil, fmt.Errorf("token %.32q: %w", p.req.Token, tokens.NoMatch(len(fit)))
	}
	return about, nil
}

// finish gives the ruling what it keeps and its version, and names whom it concerns: those with the subject at a place of their chains.
func (p *planner) finish(out Ruled, r pki.Ruling, place func(pki.Chain) (int, bool)) (Ruled, error) {
	held, _ := p.m.rulings.Held(p.sealer, r)
	if held.Out {
		r.Reason = cmp.Or(r.Reason, held.Reason) // repeating an eviction keeps its reason
	}
	if p.req.KeepOthers && len(held.Kept) > 0 {
		r.Kept, r.Until = slices.Clone(held.Kept), 0 // some may be away, and not listed
	}
	set := p.m.rulings.Set()
	if p.req.KeepOthers && r.Token.IsZero() {
		set = p.without(r.Node)
	}
	for _, k := range p.members {
		i, ok := place(k.chain)
		if !ok || k.chain.Subject().ID() == p.req.Peer || cutBy(set, p.now, k.chain) != nil {
			continue
		}
		if !p.req.KeepOthers {
			out.Below = append(out.Below, k.name)
			continue
		}
		out.Below = append(out.Below, k.name)
		if pin := p.branch(r, k.chain, i).Pin(); !slices.Contains(r.Kept, pin) {
			r.Kept, r.Until = append(r.Kept, pin), 0
		}
	}
	slices.Sort(out.Below)
	if len(r.Kept) > pki.MaxKept {
		return out, fmt.Errorf("too many members to exempt from the revocation: %d (limit %d); "+
			"move the members that you want to keep to a new token, then evict the rest", len(r.Kept), pki.MaxKept)
	}
	return p.versioned(out, r)
}

// branch returns the beginning of a chain that a ruling on link i has to keep.
func (p *planner) branch(r pki.Ruling, c pki.Chain, i int) pki.Chain {
	if standing, _ := c.StandingToken(); r.Token.IsZero() || r.Token == standing {
		return c.Until(i + 1)
	}
	for i < c.Depth()-1 && p.m.cut(p.now, c.Until(i)) != nil { // link i is a member's own, and that member may be out
		i++
	}
	return c.Until(i)
}

func (p *planner) versioned(out Ruled, r pki.Ruling) (Ruled, error) {
	held, _ := p.m.rulings.Held(p.sealer, r)
	r.Version = held.Next(p.now)
	out.Ruling, out.Needed = r, true
	return out, r.Check()
}

// above tells whether the sealer may rule on the subject of a chain: it stands above it, and is not out itself.
func (p *planner) above(c pki.Chain) bool {
	if p.sealer == p.m.cfg.Genesis.Founder {
		return true
	}
	i, ok := c.Place(p.sealer.ID())
	return ok && i < c.Depth()-1 && p.m.cut(p.now, c.Until(i)) == nil
}

// whoCan names those that may rule on the subject of a chain.
func (p *planner) whoCan(c pki.Chain) string {
	var names []string
	for i := range max(0, c.Depth()-1) {
		id := c.Member(i).ID()
		if k, ok := p.member(id); ok && p.m.cut(p.now, k.chain) == nil {
			names = append(names, k.name)
		}
	}
	if len(names) == 0 {
		return "; pass --founder-key FILE"
	}
	return fmt.Sprintf("; run this on %s, or pass --founder-key FILE", strings.Join(names, " or "))
}

// vouch overrules, or withdraws, the ruling that decides on a peer.
func (p *planner) vouch() (Ruled, error) {
	who, found := p.member(p.req.Peer)
	out := Ruled{Name: who.name}
	if out.Name == "" {
		out.Name = p.req.Peer.Short()
	}
	if !found { // its sealer can still withdraw what names it
		r, ok := p.m.rulings.Held(p.sealer, pki.Ruling{Node: p.req.Peer})
		if !ok {
			return out, fmt.Errorf("vouch: the admission chain of %s is %w; "+
				"run this on the node that evicted it, or try again while it is running", out.Name, ErrNoPeer)
		}
		if r.Name != "" {
			out.Name = r.Name
		}
		r.Out, r.Kept = false, nil
		return p.versioned(out, r)
	}
	err := p.m.cut(p.now, who.chain)
	why, evicted := errors.AsType[*pki.Eviction](err)
	if !evicted {
		return out, nil
	}
	r := why.Ruling
	switch {
	case why.Ended != 0:
		return out, notAbove(fmt.Sprintf("vouch: %s: %v; restart it with a newer standing token", out.Name, why))
	case r.Sealer == p.sealer && r.Node == p.req.Peer:
		r.Out, r.Kept = false, nil
	case r.Sealer == p.sealer || p.outranks(who.chain, r.Sealer):
		r.Sealer, r.Until = p.sealer, 0
		r.Kept = append(slices.Clone(r.Kept), who.chain.Pin())
	default:
		above := pki.Chain{} // of who ruled last: nobody but the founder key, where that did
		if i, ok := who.chain.Place(r.Sealer.ID()); ok {
			above = who.chain.Until(min(i+1, who.chain.Depth()-1))
		}
		return out, notAbove(fmt.Sprintf("vouch: this node lacks the authority to undo the eviction of %s%s",
			out.Name, p.whoCan(above)))
	}
	out, err = p.versioned(out, r)
	_, cut := p.with(out.Ruling).Judge(who.chain)
	out.Again = cut != nil
	return out, err
}

// outranks tells whether this ruling's sealer stands above another one in a chain.
func (p *planner) outranks(c pki.Chain, other pki.Key) bool {
	if !p.above(c) || other == p.m.cfg.Genesis.Founder {
		return false
	}
	if p.sealer == p.m.cfg.Genesis.Founder {
		return true
	}
	i, _ := c.Place(p.sealer.ID())
	k, ok := c.Place(other.ID())
	return ok && i < k
}

// nominateStanding makes a standing token, and has all members know of it.
func (m *Machine) nominateStanding(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	token, r, err := pki.NewStanding(m.cfg.Secrets, m.cfg.Identity, m.cfg.Chain, m.cfg.Genesis.Network(), req.Mode, now, req.Life, req.Label, req.Addresses)
	if err == nil {
		var sealed pki.Envelope
		if sealed, err = r.Seal(m.cfg.Identity, m.cfg.Genesis.Network()); err == nil {
			_, err = m.Rule(now, sealed)
		}
	}
	if err != nil {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	m.notice(KindNominated, Info, pki.ID{}, "standing token %s: %s mode, valid for %s",
		r.Token, r.Mode, pki.Span(int64(req.Life.Seconds())))
	return token, pki.Nomination{
		Network: m.cfg.Genesis.Network(), Nominator: r.Sealer, TokenKey: token.Key(), Mode: r.Mode, NotBefore: now.Unix(), NotAfter: r.Joins, Label: r.Name,
	}, nil
}
