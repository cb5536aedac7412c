package records

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var tokenStart = time.Unix(1_800_000_000, 0)

// secrets is an io.Reader of deterministic random bytes.
type secrets struct{ r *rand.Rand }

func (s secrets) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(s.r.Uint32())
	}
	return len(b), nil
}

// A world is a network whose members all know each other.
type world struct {
	t           *testing.T
	r           *rand.Rand
	now         time.Time
	genesis     pki.Genesis
	chains      map[pki.ID]pki.Chain
	connections int
}

// A tokenMember is one node's table.
type tokenMember struct {
	*NominationTable
	w     *world
	who   *pki.Identity
	chain pki.Chain
}

// newWorld returns a network of the named members, each admitted by the first.
func newWorld(t *testing.T, names ...string) (*world, []*tokenMember) {
	w := &world{t: t, r: rand.New(rand.NewPCG(1, 1)), now: tokenStart, chains: map[pki.ID]pki.Chain{}}
	founder := testutil.Identity("founder")
	w.genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", tokenStart))
	first := w.member(names[0], testutil.Must(pki.AdmitRoot(founder, w.genesis, testutil.Identity(names[0]).Key(), tokenStart)))
	members := []*tokenMember{first}
	for _, name := range names[1:] {
		members = append(members, first.admits(name, pki.Nomination{Mode: pki.Server, MayNominate: true}))
	}
	return w, members
}

// member adds a member with the given chain and an empty table, and makes it known to all others.
func (w *world) member(name string, chain pki.Chain) *tokenMember {
	m := &tokenMember{w: w, who: testutil.Identity(name), chain: chain}
	w.chains[m.who.ID()] = chain
	m.restart(nil, nil)
	return m
}

// admits adds a member that m admitted with the mode and permissions of n.
func (m *tokenMember) admits(name string, n pki.Nomination) *tokenMember {
	return m.w.member(name, testutil.Must(m.chain.Admit(m.who, testutil.Identity(name).Key(), n, m.w.now)))
}

// restart replaces the member's table with a new one that holds only the given saved state.
func (m *tokenMember) restart(nominations []SignedNomination, claims []ClaimRecord) {
	w := m.w
	m.NominationTable = NewNominationTable(NominationConfig{
		Identity: m.who, Genesis: w.genesis, Chain: m.chain, Random: w.r, Secrets: secrets{w.r},
		Member: func(id pki.ID) (pki.Chain, bool) { chain, ok := w.chains[id]; return chain, ok && id != m.who.ID() },
	}, w.now, nominations, claims)
}

// newNomination returns a token and its nomination signed by by, without adding it to any table.
func (w *world) newNomination(by *pki.Identity) (pki.Token, SignedNomination) {
	w.t.Helper()
	token, n, err := NewNomination(secrets{w.r}, by, w.genesis.Network(), w.now, TokenRequest{Mode: pki.Server, Life: time.Hour, Uses: 1})
	if err != nil {
		w.t.Fatal(err)
	}
	return token, SignedNomination{n, testutil.Must(n.Sign(by))}
}

// nominationsBy returns count nominations by one member.
func (w *world) nominationsBy(by *tokenMember, count int) []SignedNomination {
	list := make([]SignedNomination, count)
	for i := range list {
		_, list[i] = w.newNomination(by.who)
	}
	return list
}

// nominate issues a token, and stops the test if that fails.
func (m *tokenMember) nominate(req TokenRequest) pki.Token {
	m.w.t.Helper()
	token, _, err := m.Nominate(m.w.now, req)
	if err != nil {
		m.w.t.Fatal(err)
	}
	return token
}

// claim returns a joiner's claim to a token, bound to a new connection.
func (w *world) claim(token pki.Token, joiner string, mode pki.Mode) pki.Claim {
	w.connections++
	return w.signClaim(token, testutil.Identity(joiner), pki.Binding{Exporter: [32]byte{byte(w.connections)}, Network: w.genesis.Network(), Token: token.ID(), Mode: mode})
}

// signClaim signs a binding with the token and the joiner's identity.
func (w *world) signClaim(token pki.Token, joiner *pki.Identity, b pki.Binding) pki.Claim {
	w.t.Helper()
	b.Joiner = joiner.ID()
	tokenSignature, identitySignature, err := token.Claim(joiner, b)
	if err != nil {
		w.t.Fatal(err)
	}
	return pki.Claim{
		Binding: b, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: joiner.Key(), TokenSignature: tokenSignature, IdentitySignature: identitySignature,
	}
}

// singleUse requests a server-mode token that can be used once, within an hour.
var singleUse = TokenRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}

// A joiner that repeats its claim gets the same chain, even if the token has since been revoked and expired and the
// nominator has restarted. Only the first claim produces changes to save.
func TestUseIsCountedOnce(t *testing.T) {
	w, members := newWorld(t, "a")
	a := members[0]
	token := a.nominate(singleUse)
	a.Changes() // discard the changes of the setup
	chain, first, err := a.Admit(w.now, w.claim(token, "x", pki.Server))
	if err != nil || !first || chain.Subject() != testutil.Identity("x").Key() || chain.Nominator() != a.who.ID() {
		t.Fatalf("Admit: got first = %t, a chain of %s and error %v; want x admitted by a", first, chain.Subject().ID(), err)
	}
	put, drop, claims := a.Changes()
	if len(put) != 1 || put[0].Used != 1 || len(drop) > 0 || len(claims) != 1 {
		t.Errorf("Changes = %v, %v, %v; want one used nomination and one claim", put, drop, claims)
	}

	// The token is revoked and expires, and the nominator restarts.
	if _, _, err := a.Revoke(w.now, token.ID().String()); err != nil {
		t.Error(err)
	}
	nominations, claims := a.Nominations(), a.Claims()
	w.now = w.now.Add(2 * time.Hour)
	a.restart(nominations, claims)
	again, first, err := a.Admit(w.now, w.claim(token, "x", pki.Server))
	if err != nil || first || !bytes.Equal(again.Bytes(), chain.Bytes()) {
		t.Errorf("repeated claim: got first = %t, same chain = %t, error %v; want false, true, nil",
			first, bytes.Equal(again.Bytes(), chain.Bytes()), err)
	}
	if put, drop, claims := a.Changes(); len(put)+len(drop)+len(claims) > 0 {
		t.Errorf("Changes after a repeated claim = %v, %v, %v; want none", put, drop, claims)
	}
}

// A refused claim changes nothing. The joiner learns the reason only if it has proven that it holds the token.
func TestRefusals(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	token, used, revoked := a.nominate(singleUse), a.nominate(singleUse), a.nominate(singleUse)
	tokenOfB := b.nominate(singleUse)
	a.Take(w.now, b.Nominations())
	if _, _, err := a.Admit(w.now, w.claim(used, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	if _, changed, err := a.Revoke(w.now, revoked.ID().String()); !changed || err != nil {
		t.Fatalf("Revoke: got changed = %t, %v; want true", changed, err)
	}
	brokenToken, brokenIdentity := w.claim(token, "x", pki.Server), w.claim(token, "x", pki.Server)
	brokenToken.TokenSignature[0] ^= 1
	brokenIdentity.IdentitySignature[0] ^= 1
	a.Changes() // discard the changes of the setup
	hash := a.Hash()
	for _, c := range []struct {
		name, reason string
		proven       bool
		claim        pki.Claim
	}{
		{"invalid token signature", "the token's seal does not fit this connection", false, brokenToken},
		{"invalid identity signature", "the identity's seal does not fit this connection", true, brokenIdentity},
		{"a token without a nomination", "no nomination of this node stands behind the token", false, w.claim(testutil.Must(pki.NewToken(
			secrets{w.r}, pki.Server, w.now.Add(time.Hour), w.genesis.Network(), a.who.ID(), nil)), "x", pki.Server)},
		{"another member's token", "no nomination of this node stands behind the token", false, w.claim(tokenOfB, "x", pki.Server)},
		{"another network", "the claim is for another network", false, w.signClaim(token, testutil.Identity("x"), pki.Binding{Token: token.ID(), Mode: pki.Server})},
		{"another mode", "the token admits in server mode, client mode was asked for", true, w.claim(token, "x", pki.Client)},
		{"another mode than before", "the token admits in server mode, client mode was asked for", true, w.claim(used, "x", pki.Client)},
		{"a second joiner", "the token is used up: 1 of 1, last by " + testutil.Identity("x").ID().String(), true, w.claim(used, "y", pki.Server)},
		{"a revoked token", "the token was revoked 0s ago", true, w.claim(revoked, "x", pki.Server)},
	} {
		chain, first, err := a.Admit(w.now, c.claim)
		refusal, ok := errors.AsType[*pki.Refusal](err)
		if !ok || refusal.Reason != c.reason || refusal.Proven != c.proven || first || !chain.IsZero() {
			t.Errorf("%s: got a chain of depth %d and error %v, want refusal %q with Proven = %t",
				c.name, chain.Depth(), err, c.reason, c.proven)
		}
	}
	if put, _, claims := a.Changes(); len(put)+len(claims) > 0 || a.Hash() != hash {
		t.Error("a refused claim changed the table")
	}
}

// A node with MaxClaims claims admits no new joiner, but still answers those that it has admitted.
func TestClaimsAreBounded(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a")
	a := members[0]
	token := a.nominate(TokenRequest{Mode: pki.Server, Life: time.Hour, Uses: 2})
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	// Restart with x's claim and enough others to reach the limit. The token still has one use left.
	claims := a.Claims()
	for i := range MaxClaims - 1 {
		claims = append(claims, ClaimRecord{Token: token.ID(), Joiner: pki.ID{byte(i), byte(i >> 8), 1}})
	}
	a.restart(a.Nominations(), claims)
	if _, _, err := a.Admit(w.now, w.claim(token, "y", pki.Server)); err == nil || err.Error() != "the nominator keeps as many claims as it can" {
		t.Errorf("new joiner at the limit: got %v, want a refusal", err)
	}
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Errorf("repeated claim at the limit: %v", err)
	}
}

// Nominate fails and stores nothing if the node may not nominate, or if the request is invalid.
func TestNominateRefusals(t *testing.T) {
	_, members := newWorld(t, "a")
	// The table maps the expected error to the node's own admission. The error also serves as the node's name.
	for want, n := range map[string]pki.Nomination{
		"this node joined with a token that does not allow it to nominate": {Mode: pki.Server},
		"a client-mode member may not nominate":                            {Mode: pki.Client},
	} {
		m := members[0].admits(want, n)
		if _, _, err := m.Nominate(tokenStart, singleUse); err == nil || err.Error() != want || len(m.Nominations()) > 0 {
			t.Errorf("Nominate: got %v, want %q and no nomination", err, want)
		}
	}
	_, _, err := members[0].Nominate(tokenStart, TokenRequest{Mode: pki.Server, Life: time.Hour})
	if err == nil || err.Error() != "invalid number of uses 0: must be between 1 and 10000" || len(members[0].Nominations()) > 0 {
		t.Errorf("Nominate with 0 uses: got %v, want an error and no nomination", err)
	}
}

// An ambiguous prefix, another member's token and an empty string revoke nothing. Revoking is idempotent.
func TestRevokeNamesOneOwnToken(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	tokenOfB := b.nominate(singleUse)
	a.Take(w.now, b.Nominations())
	token := a.nominate(singleUse)
	if _, changed, err := a.Revoke(w.now, ""); changed || !errors.Is(err, ErrNoToken) {
		t.Errorf("empty prefix with one own token: got %v, want ErrNoToken", err)
	}
	seenPrefixes := map[string]bool{token.ID().String()[:1]: true}
	for shared := false; !shared; { // issue tokens until two IDs start with the same character
		prefix := a.nominate(singleUse).ID().String()[:1]
		shared = seenPrefixes[prefix]
		if shared {
			if _, changed, err := a.Revoke(w.now, prefix); changed || !errors.Is(err, ErrNoToken) {
				t.Errorf("ambiguous prefix: got %v, want ErrNoToken", err)
			}
		}
		seenPrefixes[prefix] = true
	}
	if _, changed, err := a.Revoke(w.now, tokenOfB.ID().String()); changed || !errors.Is(err, ErrNoToken) {
		t.Errorf("another member's token: got %v, want ErrNoToken", err)
	}
	// A unique prefix revokes the token. Only the first call changes it.
	for _, wantChanged := range []bool{true, false} {
		n, changed, err := a.Revoke(w.now, token.ID().String()[:12])
		if err != nil || changed != wantChanged || n.RevokedAt != w.now.Unix() || n.Version != 2 {
			t.Errorf("Revoke: got changed = %t, version %d, error %v; want %t and version 2", changed, n.Version, err, wantChanged)
		}
	}
	if n, ok := a.Nomination(token.ID()); !ok || n.RevokedAt == 0 {
		t.Error("the revocation was not stored")
	}
}

// Later updates do not modify a slice that Nominations has returned.
func TestListsHandedOutDoNotChange(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	token := a.nominate(TokenRequest{Mode: pki.Server, Life: time.Hour, Uses: 3})
	others := w.nominationsBy(b, 2)
	a.Take(w.now, others)
	snapshot := a.Nominations()
	before := slices.Clone(snapshot)

	// Update the table through Take, Admit and Revoke.
	others[0].Version++
	a.Take(w.now, others)
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := a.Revoke(w.now, token.ID().String()); err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(snapshot, before, func(x, y SignedNomination) bool { return x.TokenID() == y.TokenID() && x.Version == y.Version }) {
		t.Error("an update changed an earlier result of Nominations")
	}
}

// A response fits in a message, however large the nominations are, and still holds at least half a batch.
func TestAnswersAreBoundedInBytes(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a := members[0]
	list := w.nominationsBy(members[1], MaxNominationBatch)
	// Give each nomination the maximum size.
	for i := range list {
		n := &list[i]
		n.Label = strings.Repeat("x", pki.MaxLabel)
		n.Uses = pki.MaxUsers
		n.Used = pki.MaxUsers
		for k := range pki.MaxUsers {
			n.Users = append(n.Users, pki.TokenUse{Joiner: pki.ID{byte(k)}})
		}
		n.Envelope = testutil.Must(n.Sign(members[1].who))
	}
	a.Take(w.now, list)
	size := 0
	batch := a.Newer(nil)
	for _, n := range batch {
		size += len(n.Envelope.Payload) + len(n.Envelope.Key) + len(n.Envelope.Signature)
	}
	if size > 48<<10 || len(batch) < MaxNominationBatch/2 {
		t.Errorf("got %d nominations of %d bytes, want at least MaxBatch/2 in at most 48 KiB", len(batch), size)
	}
}

// Nominations that a member keeps refusing must not starve the rest.
func TestRefusedNominationsDoNotStarveOthers(t *testing.T) {
	w, members := newWorld(t, "a", "b", "gone")
	a, b, gone := members[0], members[1], members[2]
	// a holds several batches of nominations that b refuses, because their nominator is no longer known.
	a.Take(w.now, w.nominationsBy(gone, 300))
	delete(w.chains, gone.who.ID())
	for range 5 {
		a.nominate(singleUse)
	}
	// Each pull starts at a random position, so a's own 5 nominations eventually arrive.
	for range 100 {
		b.Take(w.now, a.Newer(b.Versions()))
	}
	if n := len(b.Nominations()); n != 5 {
		t.Errorf("got %d nominations, want the 5 acceptable ones", n)
	}
}

// Two different tables converge through responses of bounded size.
func TestNominationTablesConverge(t *testing.T) {
	w, members := newWorld(t, "a", "b", "c")
	a, b := members[0], members[1]
	a.Take(w.now, w.nominationsBy(members[2], 300))
	token := a.nominate(TokenRequest{Mode: pki.Server, Life: time.Hour, Uses: 3, Label: strings.Repeat("x", pki.MaxLabel)})
	b.Take(w.now, a.Nominations())
	if a.Hash() != b.Hash() {
		t.Fatal("two equal tables have different hashes")
	}

	// A use changes one nomination, and only that one is sent.
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	if a.Hash() == b.Hash() {
		t.Error("using a token did not change the hash")
	}
	if newer := a.Newer(b.Versions()); len(newer) != 1 || newer[0].Used != 1 || b.Take(w.now, newer) != 1 || a.Hash() != b.Hash() {
		t.Errorf("Newer returned %d nominations, want only the used one, which makes the tables equal", len(newer))
	}
	if newer := a.Newer(b.Versions()); len(newer) > 0 || b.Take(w.now, a.Nominations()) > 0 {
		t.Errorf("Newer returned %d nominations for an equal table, want no updates", len(newer))
	}

	// An empty table catches up with all 301 nominations in the minimum number of batches.
	b.restart(nil, nil)
	for responses := 0; a.Hash() != b.Hash(); responses++ {
		newer := a.Newer(b.Versions())
		if len(newer) > MaxNominationBatch || responses > 301/MaxNominationBatch {
			t.Fatalf("got %d nominations in response %d, want full batches of at most MaxBatch", len(newer), responses)
		}
		b.Take(w.now, newer)
	}
}
