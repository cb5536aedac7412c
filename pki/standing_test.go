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

// standing returns a standing token that is valid for 90 days. Its issuer is the member at the given depth, or the founder
// key if depth is 0.
func (nw testNetwork) standing(t testing.TB, depth int, mode Mode, addresses ...string) Token {
	t.Helper()
	issuer, above := nw.founder, Chain{}
	if depth > 0 {
		above, issuer = nw.chainOfDepth(t, depth)
	}
	token, _, err := NewStanding(seededRandom("standing"), issuer, above, nw.genesis.Network(), mode, testTime, 90*day, "web", addresses)
	noError(t, err)
	return token
}

// pod returns the chain of a node that joined with the token that standing returns.
func (nw testNetwork) pod(t testing.TB, depth int, mode Mode) Chain {
	t.Helper()
	c, err := nw.standing(t, depth, mode).Admit(nw.genesis, namedIdentity(t, "pod").Key(), testTime)
	noError(t, err)
	return c
}

// A standing token admits a node without its issuer's help. The membership outlasts the token by a third of its TTL.
func TestStandingToken(t *testing.T) {
	nw := newNetwork(t, "home")

	// The root issues a token with a TTL of 90 days, so memberships end after 120.
	token, announcement, err := NewStanding(seededRandom("standing"), nw.root, nw.rootChain, nw.genesis.Network(), Client, testTime, 90*day, "web", []string{"192.0.2.1:7402"})
	noError(t, err)
	ends := testTime.Add(120 * day).Unix()
	want := Revocation{
		Signer: nw.root.Key(), Token: token.ID(), Version: uint64(testTime.UnixMilli()), Until: ends,
		Mode: Client, Joins: testTime.Add(90 * day).Unix(), Name: "web",
	}
	if fmt.Sprint(announcement) != fmt.Sprint(want) || !token.Standing() || token.Ends() != ends || token.NotAfter != want.Joins {
		t.Errorf("token %s ends at %d and has record %+v, want %d and %+v", token, token.Ends(), announcement, ends, want)
	}

	// A pod joins an hour later, with only the token's text.
	pod := namedIdentity(t, "pod").Key()
	token, err = ParseToken(token.Reveal())
	noError(t, err)
	admitted, err := token.Admit(nw.genesis, pod, testTime.Add(time.Hour))
	noError(t, err)
	c, err := VerifyChain(admitted.Bytes(), nw.genesis)
	noError(t, err)
	id, ok := c.StandingToken()
	if last := c.last(); last.Subject != pod || last.Mode != Client || last.MayNominate || last.Depth != 3 ||
		last.IssuedAt != testTime.Unix()+3600 || last.Token != token.ID() || !ok || id != token.ID() {
		t.Errorf("got standing token %v and last link %v, want the pod as a client at depth 3 with token %v",
			id, c.last(), token.ID())
	}
	if c.Nominator() != nw.root.ID() || c.IssuedAt() != testTime.Unix()+3600 {
		t.Errorf("got nominator %s and issue time %d, want the root and the time of Admit", c.Nominator(), c.IssuedAt())
	}

	// The chain's links are those of the root (0), the token (1) and the pod (2).
	memberIndex, isMember := c.Place(pod.ID())
	tokenIndex, isToken := c.PlaceOfToken(token.ID())
	if memberIndex != 2 || !isMember || tokenIndex != 1 || !isToken {
		t.Errorf("got the member at position %d and its token at %d, want 2 and 1", memberIndex, tokenIndex)
	}
	if _, ok := c.Place(nw.founder.ID()); ok {
		t.Error("Place found the founder key in the chain")
	}
	if id, ok := nw.rootChain.StandingToken(); ok {
		t.Errorf("StandingToken of the root's chain = %s, want none", id)
	}

	// Peers accept the pod's certificate, and learn when its membership ends.
	cert, err := MintCertificate(seededRandom("leaf"), namedIdentity(t, "pod"), nw.genesis.Network(), c, 1, testTime, time.Hour)
	noError(t, err)
	if m, err := (&Trust{Genesis: nw.genesis}).Judge(cert.Claims); err != nil || m.Ends != ends {
		t.Errorf("the membership ends at %d, want %d: %v", m.Ends, ends, err)
	}
}

// verifiesWithoutStanding verifies a chain as a version without standing tokens does. The founder key signs the first link.
// Each later link is signed by the previous link's subject, which must be in server mode and allowed to nominate. Depths run
// from 1 to at most 16, and no subject appears twice.
func verifiesWithoutStanding(links []Admission, g Genesis) bool {
	signer, mayNominate := g.Founder, true
	var seen []Key
	for i, a := range links {
		if !mayNominate || a.Network != g.Network() || int(a.Depth) != i+1 || a.Nominator != signer ||
			slices.Contains(seen, a.Subject) ||
			verifySignature(signer, DomainAdmission, a.Network, a.payload(), a.signature) != nil {
			return false
		}
		signer = a.Subject
		mayNominate = a.Mode == Server && a.MayNominate
		seen = append(seen, a.Subject)
	}
	return len(links) > 0 && len(links) <= 16
}

// A chain through a standing token also satisfies the rules of versions that do not know standing tokens, for issuers from
// the founder key (depth 0) to the deepest possible member.
func TestOlderVersionsAcceptStandingTokenChains(t *testing.T) {
	nw := newNetwork(t, "home")
	for _, depth := range []int{0, 1, 2, MaxDepth - 2} {
		for _, mode := range []Mode{Server, Client} {
			// The token and the pod each add one link to the issuer's chain.
			if c := nw.pod(t, depth, mode); c.Depth() != depth+2 || !verifiesWithoutStanding(c.Links(), nw.genesis) {
				t.Errorf("the older rules refuse a %s admitted by a standing token at depth %d", mode, depth+1)
			}
		}
	}
}

// The holder of a standing token can sign any link with its key, so verifiers must enforce the limits that the issuer set.
func TestStandingTokenLimitsAreEnforced(t *testing.T) {
	nw := newNetwork(t, "home")
	token := nw.standing(t, 1, Server) // issued by the root
	tokenKey, pod, outsider := token.identity(), namedIdentity(t, "pod"), namedIdentity(t, "x")
	good := Admission{Network: nw.genesis.Network(), Subject: pod.Key(), Nominator: tokenKey.Key(), Mode: Server, Depth: 3, Token: token.ID()}
	above := token.chain.Links() // the root's link and the token's link
	signedWith := func(change func(*Admission)) Admission {
		a := good
		change(&a)
		return signAdmission(t, tokenKey, a)
	}
	// The pod tries to admit another node.
	byPod := signAdmission(t, pod, Admission{Network: good.Network, Subject: outsider.Key(), Nominator: pod.Key(), Mode: Server, Depth: 4, Token: token.ID()})
	// In a token's link, IssuedAt is when memberships expire, and the last byte of Token is the mode that it grants.
	laterExpiry, unknownMode := above[1], above[1]
	laterExpiry.IssuedAt++
	unknownMode.Token[7] = 3
	for _, c := range []struct {
		what  string
		links []Admission
		want  string // empty if the chain is valid
	}{
		{"within the limits", []Admission{above[0], above[1], signAdmission(t, tokenKey, good)}, ""},
		{"another mode", []Admission{above[0], above[1], signedWith(func(a *Admission) { a.Mode = Client })},
			"link 3: claims client mode, but its standing token grants server mode"},
		{"token with an unknown mode", []Admission{above[0], signAdmission(t, nw.root, unknownMode), signAdmission(t, tokenKey, good)},
			"link 3: claims server mode, but its standing token grants mode(3) mode"},
		{"it may nominate", []Admission{above[0], above[1], signedWith(func(a *Admission) { a.MayNominate = true })},
			"link 3: a member admitted by a standing token must not be allowed to nominate"},
		{"another token", []Admission{above[0], above[1], signedWith(func(a *Admission) { a.Token = TokenID{1} })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"no token", []Admission{above[0], above[1], signedWith(func(a *Admission) { a.Token = TokenID{} })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"a standing token below it", []Admission{above[0], above[1], signedWith(func(a *Admission) { a.Token = above[1].Token })},
			"link 3: token ID does not match the standing token in the previous link"},
		{"a second link", []Admission{above[0], above[1], signAdmission(t, tokenKey, good), byPod}, "link 4: " + pod.ID().Short() + " may not nominate"},
		{"later expiry", []Admission{above[0], laterExpiry, signAdmission(t, tokenKey, good)}, "link 2: invalid signature"},
		{"later expiry signed by the token itself", []Admission{above[0], signAdmission(t, tokenKey, laterExpiry), signAdmission(t, tokenKey, good)}, "link 2: invalid signature"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := VerifyChain(encodeChain(c.links...), nw.genesis)
			if c.want == "" {
				noError(t, err)
				return
			}
			expectRejected(t, got, err, "verify chain: "+c.want)
		})
	}
	t.Run("after the membership ends", func(t *testing.T) {
		ends, err := (*Revocations)(nil).Judge(nw.pod(t, 1, Server))
		noError(t, err)
		end := testTime.Add(120 * day) // the TTL of 90 days, plus a third
		noError(t, Over(ends, end))
		noError(t, Over(ends, end.Add(Tolerance)))
		noError(t, Over(0, end.AddDate(100, 0, 0))) // 0 means that the membership never ends
		err = Over(ends, end.Add(Tolerance+time.Second))
		expectRejected(t, nil, err, "its membership ended at 2027-01-19 14:13:20 UTC, with its standing token")
		var e *Eviction
		if !errors.As(err, &e) || e.Ended != ends {
			t.Errorf("got eviction %+v, want Ended = %d", e, ends)
		}
	})
}

// The members that a token's revocation record exempts stay, and their membership no longer expires.
func TestRevokedStandingToken(t *testing.T) {
	nw := newNetwork(t, "home")
	token := nw.standing(t, 1, Server)
	exempted := nw.pod(t, 1, Server) // joined with the same token
	notExempted, err := token.Admit(nw.genesis, namedIdentity(t, "late").Key(), testTime)
	noError(t, err)
	revocations := NewRevocations([]Revocation{evictToken(nw.root.Key(), token.ID(), exempted)})
	if ends, err := revocations.Judge(exempted); err != nil || ends != 0 {
		t.Errorf("exempted member: got expiry %d, %v; want no expiry and no error", ends, err)
	}
	_, err = revocations.Judge(notExempted)
	expectRejected(t, nil, err, fmt.Sprintf("its token %s was evicted by %s", token.ID(), nw.root.ID().Short()))
	// Records about individual members do not change the expiry, even if they exempt the member.
	ends, err := NewRevocations([]Revocation{evict(nw.root.Key(), notExempted), evict(nw.root.Key(), exempted, exempted)}).Judge(exempted)
	if err != nil || ends != token.Ends() {
		t.Errorf("got expiry %d, %v; want %d", ends, err, token.Ends())
	}
}

// The key of a standing token has a link in the chain, but cannot act as a member. It can neither authenticate as a
// node nor sign revocation records.
func TestStandingTokenIsNotAMember(t *testing.T) {
	nw := newNetwork(t, "home")
	token, pod := nw.standing(t, 1, Server), nw.pod(t, 1, Server)
	tokenKey := token.identity()
	const notANode = "verify chain: the last link admits a standing token, not a node"

	t.Run("as a node", func(t *testing.T) {
		got, err := VerifyChain(token.chain.Bytes(), nw.genesis)
		expectRejected(t, got, err, notANode)
		// The token's chain is also rejected once it is in the cache, as a prefix of the pod's chain.
		known := knownLinks{}
		_, err = VerifyChainKnowing(pod.Bytes(), nw.genesis, known)
		noError(t, err)
		got, err = VerifyChainKnowing(token.chain.Bytes(), nw.genesis, known)
		expectRejected(t, got, err, notANode)
		cert, err := MintCertificate(seededRandom("leaf"), tokenKey, nw.genesis.Network(), token.chain, 1, testTime, time.Hour)
		noError(t, err)
		m, err := (&Trust{Genesis: nw.genesis}).Judge(cert.Claims)
		expectRejected(t, m, err, "not a member of this network: "+notANode)
	})
	t.Run("a node whose token ID ends in a mode byte is a member", func(t *testing.T) {
		a := nw.rootChain.Links()[0]
		a.Token = TokenID{7: uint8(Server)}
		_, err := VerifyChain(encodeChain(signAdmission(t, nw.founder, a)), nw.genesis)
		noError(t, err)
	})
	t.Run("as the signer of a revocation record", func(t *testing.T) {
		revocations := NewRevocations([]Revocation{evict(tokenKey.Key(), pod), evictToken(tokenKey.Key(), token.ID()), evict(tokenKey.Key(), nw.rootChain)})
		if ends, err := revocations.Judge(pod); err != nil || ends != token.Ends() {
			t.Errorf("got expiry %d, %v; want %d and the token's records ignored", ends, err, token.Ends())
		}
	})
	t.Run("as the nominator of one that may nominate", func(t *testing.T) {
		c, err := token.chain.Admit(tokenKey, namedIdentity(t, "x").Key(), Nomination{Mode: Server, MayNominate: true}, testTime)
		noError(t, err)
		got, err := VerifyChain(c.Bytes(), nw.genesis)
		expectRejected(t, got, err, "verify chain: link 3: a member admitted by a standing token must not be allowed to nominate")
	})
}

// NewStanding returns an error and neither a token nor a record if an argument is out of range, the issuer has no
// authority, or signing fails.
func TestNewStandingRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	client, err := nw.rootChain.Admit(nw.root, namedIdentity(t, "client").Key(), Nomination{Mode: Client}, testTime)
	noError(t, err)
	deep, deepKey := nw.chainOfDepth(t, MaxDepth-1) // leaves one link, but the token and a member need two
	for _, c := range []struct {
		issuer *Identity
		above  Chain
		mode   Mode
		life   time.Duration
		label  string
		want   string
	}{
		{nw.root, nw.rootChain, Server, time.Minute - 1, "", "create standing token: invalid TTL 59.999999999s: must be between 1 minute and 366 days"},
		{nw.root, nw.rootChain, Server, 366*day + 1, "", "create standing token: invalid TTL 8784h0m0.000000001s: must be between 1 minute and 366 days"},
		{namedIdentity(t, "client"), client, Server, day, "", "create standing token: a client-mode member may not nominate"},
		{nw.founder, nw.rootChain, Server, day, "", "create standing token: the admission chain does not belong to the issuer"},
		{deepKey, deep, Server, day, "", "create standing token: this node's admission chain is too long (15 links); use a member with a shorter chain, or add one with g2g join --founder-key"},
		{nw.root, nw.rootChain, 3, day, "", "create token: unknown mode(3)"},
		{withFailingSigner(nw.root), nw.rootChain, Server, day, "", "create standing token: sign g2g/admission/v1: no answer"},
		{nw.root, nw.rootChain, Server, day, strings.Repeat("n", 64), "create standing token: name (64 bytes) or reason (0 bytes) is too long (maximum 63 bytes each)"},
	} {
		token, r, err := NewStanding(seededRandom("standing"), c.issuer, c.above, nw.genesis.Network(), c.mode, testTime, c.life, c.label, nil)
		expectRejected(t, token, err, c.want)
		expectRejected(t, r, err, c.want)
	}
}

// Token.Admit fails if the token is not a standing token or has expired, or if the resulting chain would not verify.
func TestAdmitByStandingTokenRefuses(t *testing.T) {
	nw, away := newNetwork(t, "home"), newNetwork(t, "away")
	token, pod := nw.standing(t, 1, Server), namedIdentity(t, "pod").Key()
	stolen, foreign := nw.standing(t, 1, Server), away.standing(t, 1, Server)
	// One token has a chain that does not belong to its secret, and the other is relabeled with this network's pin.
	stolen.seed = newSecret([]byte("another's seed  "))
	foreign.Network = nw.genesis.Network().Pin()
	// The issuer of this token ignored the depth limit.
	deep, deepKey := nw.chainOfDepth(t, MaxDepth-1)
	tooDeep := token
	var err error
	tooDeep.chain, err = deep.extend(deepKey, Admission{
		Network: nw.genesis.Network(), Subject: token.Key(), Nominator: deepKey.Key(), Mode: Server, MayNominate: true, Depth: MaxDepth,
		Token: token.chain.last().Token,
	})
	noError(t, err)
	for _, c := range []struct {
		what   string
		token  Token
		joiner Key
		now    time.Time
		want   string
	}{
		{"no standing token", nw.token(t, Server), pod, testTime, "not a standing token"},
		{"too late", token, pod, testTime.Add(90 * day), "the token expired at 2026-12-20 14:13:20 UTC; request a new token"},
		{"another network's", foreign, pod, testTime,
			fmt.Sprintf("verify chain: link 1: belongs to network %s, expected %s", away.genesis.Network(), nw.genesis.Network())},
		{"another token's chain", stolen, pod, testTime, "verify chain: link 3: signed by " + stolen.Key().ID().Short() + ", not by the founder key or the previous link's subject"},
		{"its own issuer", token, nw.root.Key(), testTime, "verify chain: link 3: " + nw.root.ID().Short() + " appears twice in the chain"},
		{"too deep", tooDeep, pod, testTime, "parse chain: chain has 17 links, expected 1 to 16"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := c.token.Admit(nw.genesis, c.joiner, c.now)
			expectRejected(t, got, err, "use standing token: "+c.want)
		})
	}

	// The token still works in the last second of its 90 days.
	_, err = token.Admit(nw.genesis, pod, testTime.Add(90*day-time.Second))
	noError(t, err)
}
