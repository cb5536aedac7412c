package pki

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const day = 24 * time.Hour

// standing is a token that admits for 90 days, made by the member at a depth of the line, or at 0 by the founder key.
func (w world) standing(t testing.TB, depth int, mode Mode, addresses ...string) Token {
	t.Helper()
	maker, above := w.founder, Chain{}
	if depth > 0 {
		above, maker = w.line(t, depth)
	}
	token, _, err := NewStanding(chance("standing"), maker, above, w.genesis.Network(), mode, noon, 90*day, "web", addresses)
	must(t, err)
	return token
}

// pod is the chain of a node that joined by such a token.
func (w world) pod(t testing.TB, depth int, mode Mode) Chain {
	t.Helper()
	c, err := w.standing(t, depth, mode).Admit(w.genesis, someone(t, "pod").Key(), noon)
	must(t, err)
	return c
}

func TestStandingToken(t *testing.T) {
	w := newWorld(t, "home")
	token, ruling, err := NewStanding(chance("standing"), w.root, w.chain, w.genesis.Network(), Client, noon, 90*day, "web", []string{"192.0.2.1:7402"})
	must(t, err)
	ends := noon.Add(120 * day).Unix()
	want := Ruling{
		Sealer: w.root.Key(), Token: token.ID(), Version: uint64(noon.UnixMilli()), Until: ends,
		Mode: Client, Joins: noon.Add(90 * day).Unix(), Name: "web",
	}
	if fmt.Sprint(ruling) != fmt.Sprint(want) || !token.Standing() || token.Ends() != ends || token.NotAfter != want.Joins {
		t.Errorf("%s, which ends at %d, is made known by %+v, want %+v", token, token.Ends(), ruling, want)
	}
	pod := someone(t, "pod").Key()
	token, err = ParseToken(token.Reveal())
	must(t, err)
	made, err := token.Admit(w.genesis, pod, noon.Add(time.Hour))
	must(t, err)
	c, err := VerifyChain(made.Bytes(), w.genesis)
	must(t, err)
	id, ok := c.StandingToken()
	if last := c.last(); last.Subject != pod || last.Mode != Client || last.MayNominate || last.Depth != 3 || last.IssuedAt != noon.Unix()+3600 ||
		last.Token != token.ID() || !ok || id != token.ID() {
		t.Errorf("admitted by %v as %v", id, c.last())
	}
	if c.Nominator() != w.root.ID() || c.IssuedAt() != noon.Unix()+3600 {
		t.Errorf("admitted by %s at %d", c.Nominator(), c.IssuedAt())
	}
	member, isMember := c.Place(pod.ID())
	by, isToken := c.PlaceOfToken(token.ID())
	if member != 2 || !isMember || by != 1 || !isToken {
		t.Errorf("the member stands at %d, its token at %d", member, by)
	}
	if _, ok := c.Place(w.founder.ID()); ok {
		t.Error("the founder key stands in the chain as a member")
	}
	if id, ok := w.chain.StandingToken(); ok {
		t.Errorf("the first member joined by standing token %s", id)
	}
	leaf, err := MintLeaf(chance("leaf"), someone(t, "pod"), w.genesis.Network(), c, 1, noon, time.Hour)
	must(t, err)
	if m, err := (&Trust{Genesis: w.genesis}).Judge(leaf.Claims); err != nil || m.Ends != ends {
		t.Errorf("the membership ends at %d, want %d: %v", m.Ends, ends, err)
	}
}

// released is the rule for chains of commit 43d13df, which knows no standing tokens. Each link is sealed by the subject of the link above, which is
// in server mode and may nominate. The founder key seals the first. Depths count from 1 to at most 16. No subject stands in a chain twice.
func released(links []Admission, g Genesis) bool {
	above, may := g.Founder, true
	var met []Key
	for i, a := range links {
		if !may || a.Network != g.Network() || int(a.Depth) != i+1 || a.Nominator != above || slices.Contains(met, a.Subject) ||
			verifySignature(above, DomainAdmission, a.Network, a.payload(), a.signature) != nil {
			return false
		}
		above, may, met = a.Subject, a.Mode == Server && a.MayNominate, append(met, a.Subject)
	}
	return len(links) > 0 && len(links) <= 16
}

func TestReleasedMembersTakeStandingOnes(t *testing.T) {
	w := newWorld(t, "home")
	for _, depth := range []int{0, 1, 2, MaxDepth - 2} {
		for _, mode := range []Mode{Server, Client} {
			if c := w.pod(t, depth, mode); c.Depth() != depth+2 || !released(c.Links(), w.genesis) {
				t.Errorf("a %s below a token at depth %d is refused", mode, depth+1)
			}
		}
	}
}

// Whoever holds the token's key seals any link he likes below it; members hold him to what its maker allowed.
func TestStandingTokenHoldsItsBounds(t *testing.T) {
	w := newWorld(t, "home")
	token := w.standing(t, 1, Server)
	key, pod, x := token.identity(), someone(t, "pod"), someone(t, "x")
	good := Admission{Network: w.genesis.Network(), Subject: pod.Key(), Nominator: key.Key(), Mode: Server, Depth: 3, Token: token.ID()}
	above := token.chain.Links()
	with := func(change func(*Admission)) Admission {
		a := good
		change(&a)
		return link(t, key, a)
	}
	second := link(t, pod, Admission{Network: good.Network, Subject: x.Key(), Nominator: pod.Key(), Mode: Server, Depth: 4, Token: token.ID()})
	later, unknown := above[1], above[1]
	later.IssuedAt++
	unknown.Token[7] = 3
	for _, c := range []struct {
		what  string
		links []Admission
		want  string
	}{
		{"within them", []Admission{above[0], above[1], link(t, key, good)}, ""},
		{"another mode", []Admission{above[0], above[1], with(func(a *Admission) { a.Mode = Client })},
			"link 3: claims client mode, but its standing token grants server mode"},
		{"a mode of its own that is unknown", []Admission{above[0], link(t, w.root, unknown), link(t, key, good)},
			"link 3: claims server mode, but its standing token grants mode(3) mode"},
		{"it may nominate", []Admission{above[0], above[1], with(func(a *Admission) { a.MayNominate = true })},
			"link 3: a member admitted by a standing token must not be allowed to nominate"},
		{"another token", []Admission{above[0], above[1], with(func(a *Admission) { a.Token = TokenID{1} })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"no token", []Admission{above[0], above[1], with(func(a *Admission) { a.Token = TokenID{} })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"a standing token below it", []Admission{above[0], above[1], with(func(a *Admission) { a.Token = above[1].Token })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"a second link", []Admission{above[0], above[1], link(t, key, good), second}, "link 4: " + pod.ID().Short() + " may not nominate"},
		{"a later end", []Admission{above[0], later, link(t, key, good)}, "link 2: invalid signature"},
		{"a later end under its own seal", []Admission{above[0], link(t, key, later), link(t, key, good)}, "link 2: invalid signature"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := VerifyChain(chained(c.links...), w.genesis)
			if c.want == "" {
				must(t, err)
				return
			}
			refused(t, got, err, "verify chain: "+c.want)
		})
	}
	t.Run("after its end", func(t *testing.T) {
		ends, err := (*Rulings)(nil).Judge(w.pod(t, 1, Server))
		must(t, err)
		end := noon.Add(120 * day)
		must(t, Over(ends, end))
		must(t, Over(ends, end.Add(Tolerance)))
		must(t, Over(0, end.AddDate(100, 0, 0)))
		err = Over(ends, end.Add(Tolerance+time.Second))
		refused(t, nil, err, "its membership ended at 2027-01-19 14:13:20 UTC, with its standing token")
		var e *Eviction
		if !errors.As(err, &e) || e.Ended != ends {
			t.Errorf("it says %+v", e)
		}
	})
}

// A revoked token keeps the members that its ruling names, and those for ever.
func TestRevokedStandingToken(t *testing.T) {
	w := newWorld(t, "home")
	token, known := w.standing(t, 1, Server), w.pod(t, 1, Server)
	late, err := token.Admit(w.genesis, someone(t, "late").Key(), noon)
	must(t, err)
	rulings := NewRulings([]Ruling{evictToken(w.root.Key(), token.ID(), known)})
	if ends, err := rulings.Judge(known); err != nil || ends != 0 {
		t.Errorf("the member that it keeps ends at %d: %v", ends, err)
	}
	_, err = rulings.Judge(late)
	refused(t, nil, err, fmt.Sprintf("its token %s was evicted by %s", token.ID(), w.root.ID().Short()))
	// To evict one member by it, or to keep one, changes nothing of the end.
	ends, err := NewRulings([]Ruling{evict(w.root.Key(), late), evict(w.root.Key(), known, known)}).Judge(known)
	if err != nil || ends != token.Ends() {
		t.Errorf("the member ends at %d: %v", ends, err)
	}
}

func TestTokenIsNoMember(t *testing.T) {
	w := newWorld(t, "home")
	token, pod := w.standing(t, 1, Server), w.pod(t, 1, Server)
	key := token.identity()
	const noNode = "verify chain: the last link admits a standing token, not a node"

	t.Run("as a node", func(t *testing.T) {
		got, err := VerifyChain(token.chain.Bytes(), w.genesis)
		refused(t, got, err, noNode)
		known := knownLinks{}
		_, err = VerifyChainKnowing(pod.Bytes(), w.genesis, known)
		must(t, err)
		got, err = VerifyChainKnowing(token.chain.Bytes(), w.genesis, known)
		refused(t, got, err, noNode)
		leaf, err := MintLeaf(chance("leaf"), key, w.genesis.Network(), token.chain, 1, noon, time.Hour)
		must(t, err)
		m, err := (&Trust{Genesis: w.genesis}).Judge(leaf.Claims)
		refused(t, m, err, "not a member of this network: "+noNode)
	})
	t.Run("but a member whose token ID ends alike", func(t *testing.T) {
		a := w.chain.Links()[0]
		a.Token = TokenID{7: uint8(Server)}
		_, err := VerifyChain(chained(link(t, w.founder, a)), w.genesis)
		must(t, err)
	})
	t.Run("as the sealer of a ruling", func(t *testing.T) {
		rulings := NewRulings([]Ruling{evict(key.Key(), pod), evictToken(key.Key(), token.ID()), evict(key.Key(), w.chain)})
		if ends, err := rulings.Judge(pod); err != nil || ends != token.Ends() {
			t.Errorf("the pod ends at %d: %v", ends, err)
		}
	})
	t.Run("as the nominator of one that may nominate", func(t *testing.T) {
		c, err := token.chain.Admit(key, someone(t, "x").Key(), Nomination{Mode: Server, MayNominate: true}, noon)
		must(t, err)
		got, err := VerifyChain(c.Bytes(), w.genesis)
		refused(t, got, err, "verify chain: link 3: a member admitted by a standing token must not be allowed to nominate")
	})
}

func TestNewStandingRefuses(t *testing.T) {
	w := newWorld(t, "home")
	client, err := w.chain.Admit(w.root, someone(t, "client").Key(), Nomination{Mode: Client}, noon)
	must(t, err)
	deep, deepKey := w.line(t, MaxDepth-1)
	for _, c := range []struct {
		maker *Identity
		above Chain
		mode  Mode
		life  time.Duration
		label string
		want  string
	}{
		{w.root, w.chain, Server, time.Minute - 1, "", "create standing token: invalid TTL 59.999999999s: must be between 1 minute and 366 days"},
		{w.root, w.chain, Server, 366*day + 1, "", "create standing token: invalid TTL 8784h0m0.000000001s: must be between 1 minute and 366 days"},
		{someone(t, "client"), client, Server, day, "", "create standing token: a client-mode member may not nominate"},
		{w.founder, w.chain, Server, day, "", "create standing token: the admission chain does not belong to the issuer"},
		{deepKey, deep, Server, day, "", "create standing token: this node's admission chain is too long (15 links); use a member with a shorter chain"},
		{w.root, w.chain, 3, day, "", "create token: unknown mode(3)"},
		{broken(w.root), w.chain, Server, day, "", "create standing token: sign g2g/admission/v1: no answer"},
		{w.root, w.chain, Server, day, strings.Repeat("n", 64), "create standing token: name (64 bytes) or reason (0 bytes) is too long (maximum 63 bytes each)"},
	} {
		token, r, err := NewStanding(chance("standing"), c.maker, c.above, w.genesis.Network(), c.mode, noon, c.life, c.label, nil)
		refused(t, token, err, c.want)
		refused(t, r, err, c.want)
	}
}

func TestAdmitByStandingTokenRefuses(t *testing.T) {
	w, away := newWorld(t, "home"), newWorld(t, "away")
	token, pod := w.standing(t, 1, Server), someone(t, "pod").Key()
	stolen, foreign := w.standing(t, 1, Server), away.standing(t, 1, Server)
	stolen.seed = newSecret([]byte("another's seed  "))
	foreign.Network = w.genesis.Network().Pin()
	// The maker of this one broke its own bound.
	deep, deepKey := w.line(t, MaxDepth-1)
	last := token
	var err error
	last.chain, err = deep.extend(deepKey, Admission{
		Network: w.genesis.Network(), Subject: token.Key(), Nominator: deepKey.Key(), Mode: Server, MayNominate: true, Depth: MaxDepth,
		Token: token.chain.last().Token,
	})
	must(t, err)
	for _, c := range []struct {
		what   string
		token  Token
		joiner Key
		now    time.Time
		want   string
	}{
		{"no standing token", w.token(t, Server), pod, noon, "not a standing token"},
		{"too late", token, pod, noon.Add(90 * day), "the token expired at 2026-12-20 14:13:20 UTC; request a new token"},
		{"another network's", foreign, pod, noon,
			fmt.Sprintf("verify chain: link 1: belongs to network %s, expected %s", away.genesis.Network(), w.genesis.Network())},
		{"another token's chain", stolen, pod, noon, "verify chain: link 3: signed by " + stolen.Key().ID().Short() + ", not by the founder key or the previous link's subject"},
		{"its own maker", token, w.root.Key(), noon, "verify chain: link 3: " + w.root.ID().Short() + " appears twice in the chain"},
		{"too deep", last, pod, noon, "parse chain: chain has 17 links, expected 1 to 16"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := c.token.Admit(w.genesis, c.joiner, c.now)
			refused(t, got, err, "use standing token: "+c.want)
		})
	}
	_, err = token.Admit(w.genesis, pod, noon.Add(90*day-time.Second))
	must(t, err)
}
