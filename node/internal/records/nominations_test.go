package records

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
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

// An attacker copies the token key of another member's nomination into its own, with the highest possible version, and
// delivers that first. Both are stored under different IDs, and the token resolves to its real issuer's.
func TestCopiedTokenKeyDoesNotHijackToken(t *testing.T) {
	w, members := newWorld(t, "acceptor", "maker", "mallory")
	acceptor, issuer, mallory := members[0], members[1], members[2]
	token, honest := w.newNomination(issuer.who)
	copied := honest.Nomination
	copied.Nominator, copied.Version = mallory.who.Key(), 1<<64-1
	if acceptor.Take(w.now, []SignedNomination{{copied, testutil.Must(copied.Sign(mallory.who))}}) != 1 {
		t.Fatal("test setup: the attacker's nomination was not accepted")
	}
	if n, ok := acceptor.Nomination(token.ID()); ok {
		t.Errorf("before the honest nomination arrived, the token resolved to that of %s", n.Nominator.ID().Short())
	}
	if acceptor.Take(w.now, []SignedNomination{honest}) != 1 {
		t.Error("the honest nomination is not kept")
	}
	if n, ok := acceptor.Nomination(token.ID()); !ok || n.Nominator != issuer.who.Key() {
		t.Errorf("the token resolves to the nomination of %s, want its issuer's", n.Nominator.ID().Short())
	}
	if versions := acceptor.Versions(); len(versions) != 2 || versions[0].Token == versions[1].Token {
		t.Errorf("Versions = %v, want two different token IDs", versions)
	}
}

// An attacker searches for a token key whose 8-byte ID collides with another member's token. Its nomination must not replace
// the original.
func TestCollidingTokenIDDoesNotReplaceNomination(t *testing.T) {
	w, members := newWorld(t, "a", "b", "mallory")
	a := members[0]
	_, honest := w.newNomination(members[1].who)
	_, forged := w.newNomination(members[2].who)
	forged.Version = 2
	a.Take(w.now, []SignedNomination{honest})
	a.ids[0] = forged.TokenID() // simulate the collision
	if a.Take(w.now, []SignedNomination{forged}) != 0 || a.Nominations()[0].Nominator != honest.Nominator {
		t.Error("a nomination with a colliding ID was accepted or replaced the original")
	}
}

// Nominations signed by a non-member, or by a member that may not nominate, are not stored.
func TestUnauthorizedNominationsAreRefused(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	barred := members[1].admits("barred", pki.Nomination{Mode: pki.Server}) // without MayNominate
	for signer, want := range map[*pki.Identity]int{members[1].who: 1, barred.who: 0, testutil.Identity("stranger"): 0} {
		_, n := w.newNomination(signer)
		if got := members[0].Take(w.now, []SignedNomination{n}); got != want {
			t.Errorf("nomination by %s: Take = %d, want %d", n.Nominator.ID().Short(), got, want)
		}
	}
}

// Take refuses a version that is not newer, and nominations that expired long ago or start too far in the future.
func TestOldNominationsAreNotTaken(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	_, older := w.newNomination(b.who)
	newest := older
	newest.Version = 2
	a.Take(w.now, []SignedNomination{newest})
	// validBetween returns a new nomination whose validity period is given relative to now.
	validBetween := func(begins, ends time.Duration) SignedNomination {
		_, n := w.newNomination(b.who)
		n.NotBefore, n.NotAfter = w.now.Add(begins).Unix(), w.now.Add(ends).Unix()
		return n
	}
	day := 24 * time.Hour
	for _, c := range []struct {
		name string
		n    SignedNomination
		want int
	}{
		{"that ended an hour ago", validBetween(-2*time.Hour, -time.Hour), 1},
		{"that ended two days ago", validBetween(-3*day, -2*day), 0},
		{"that begins in two months", validBetween(60*day, 61*day), 0},
		{"that is older than the one held", older, 0},
		{"that is held", newest, 0},
	} {
		if got := a.Take(w.now, []SignedNomination{c.n}); got != c.want {
			t.Errorf("a nomination %s: %d taken, want %d", c.name, got, c.want)
		}
	}
}

// A node that was restored from a backup learns the current state of its own tokens from other members.
func TestRestoredNodeTakesItsOwnNewerNominations(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]
	token := a.nominate(singleUse)
	backup := a.Nominations()
	if _, _, err := a.Admit(w.now, w.claim(token, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}
	b.Take(w.now, a.Nominations())

	// The backup predates x's use of the token, which a then learns from b.
	a.restart(backup, nil)
	a.Take(w.now, b.Newer(a.Versions()))
	if _, _, err := a.Admit(w.now, w.claim(token, "y", pki.Server)); err == nil {
		t.Error("a single-use token admitted a second joiner")
	}
}

// An attacker fills all the capacity for other members' nominations. An honest member's nominations still get in and stay,
// by displacing the attacker's in memory and on disk. Nominations of unknown members are displaced first.
func TestFloodDoesNotCrowdOutHonestNominations(t *testing.T) {
	w, members := newWorld(t, "a", "honest", "mallory", "gone")
	a, honest, mallory, gone := members[0], members[1], members[2], members[3]
	if n := a.Take(w.now, w.nominationsBy(mallory, MaxNominationsOfOne)); n != MaxNominations-MaxNominationsOfOne {
		t.Fatalf("Take accepted %d of the flood, want %d", n, MaxNominations-MaxNominationsOfOne)
	}
	a.Changes() // discard the changes of the flood
	for range 3 {
		_, n := w.newNomination(honest.who)
		if a.Take(w.now, []SignedNomination{n}) != 1 {
			t.Fatal("an honest nomination was refused")
		}
		if put, drop, _ := a.Changes(); len(put) != 1 || len(drop) != 1 || drop[0] == n.TokenID() {
			t.Errorf("got %d to save and %d to drop, want the honest one saved and another dropped", len(put), len(drop))
		}
	}
	if n := a.Take(w.now, w.nominationsBy(mallory, MaxNominationsOfOne)); n > 0 {
		t.Errorf("Take accepted %d of a second flood, want 0", n)
	}
	if n, total := a.count(honest.who.Key()), len(a.Nominations()); n != 3 || total != MaxNominations-MaxNominationsOfOne {
		t.Errorf("%d of %d stored nominations are honest, want 3 in a full table", n, total)
	}

	// One nomination is stored whose nominator then becomes unknown. The next honest one displaces it.
	_, orphaned := w.newNomination(gone.who)
	a.Take(w.now, []SignedNomination{orphaned})
	delete(w.chains, gone.who.ID())
	_, n := w.newNomination(honest.who)
	a.Changes()
	a.Take(w.now, []SignedNomination{n})
	if _, drop, _ := a.Changes(); !slices.Equal(drop, []pki.TokenID{orphaned.TokenID()}) {
		t.Errorf("dropped %v, want the unknown member's nomination", drop)
	}
}

// A nomination that is displaced and accepted again before the next save must be saved, not dropped.
func TestDisplacedAndReacceptedNominationIsSaved(t *testing.T) {
	w, members := newWorld(t, "a", "b", "c", "away")
	a, away := members[0], members[3]
	// Fill the capacity for other members. One of the nominations is away's.
	a.Take(w.now, w.nominationsBy(members[1], MaxNominationsOfOne-1))
	_, displaced := w.newNomination(away.who)
	a.Take(w.now, []SignedNomination{displaced})
	a.Changes() // the last save

	// While away is unknown, its nomination is the first to be displaced.
	delete(w.chains, away.who.ID())
	a.Take(w.now, w.nominationsBy(members[2], 1))
	if _, ok := a.Nomination(displaced.TokenID()); ok {
		t.Fatal("test setup: the nomination was not displaced")
	}

	// away is known again, and its nomination returns.
	w.chains[away.who.ID()] = away.chain
	a.Take(w.now, []SignedNomination{displaced})
	put, drop, _ := a.Changes()
	if !slices.ContainsFunc(put, func(n SignedNomination) bool { return n.TokenID() == displaced.TokenID() }) || len(drop) != 1 || drop[0] == displaced.TokenID() {
		t.Errorf("got %d to save and dropped %v, want the returned one saved and another dropped", len(put), drop)
	}
}

// If every member of a full view floods the table, each keeps a fair share.
func TestNominationsOfAFullView(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b")
	a := members[0]
	_, template := w.newNomination(members[1].who)
	// Make a full view of members known. They borrow b's chain, which may nominate.
	for i := range view.MaxServers - 1 {
		w.chains[testutil.Identity(fmt.Sprint("member ", i)).ID()] = members[1].chain
	}
	capacity := MaxNominations - MaxNominationsOfOne
	nominators := []pki.Key{members[1].who.Key()}
	for i := range view.MaxServers - 1 {
		nominators = append(nominators, testutil.Identity(fmt.Sprint("member ", i)).Key())
	}
	for _, key := range nominators {
		// Each member sends twice its fair share. Take checks no signatures, so copies of one nomination will do.
		list := slices.Repeat([]SignedNomination{template}, capacity/(view.MaxServers/2))
		for i := range list {
			list[i].Nominator, list[i].TokenKey = key, pki.Key{byte(i)}
		}
		a.Take(w.now, list)
	}
	if n := len(a.Nominations()); n != capacity {
		t.Fatalf("%d nominations are stored, want %d", n, capacity)
	}
	for _, key := range nominators {
		if n := a.count(key); n < capacity/view.MaxServers-1 {
			t.Errorf("%d nominations of one member are stored, want at least %d", n, capacity/view.MaxServers-1)
		}
	}
}

// A node's own nominations have reserved capacity. They and those of other members never displace each other.
func TestOwnNominationsHaveReservedCapacity(t *testing.T) {
	testenv.Long(t)
	w, members := newWorld(t, "a", "b", "c", "late")
	a := members[0]
	taken := 0
	// Two floods fill only the capacity for other members.
	for _, by := range members[1:3] {
		taken += a.Take(w.now, w.nominationsBy(by, MaxNominationsOfOne))
	}
	if n := len(a.Nominations()); n != MaxNominations-MaxNominationsOfOne || taken < n {
		t.Errorf("%d nominations of others are stored after %d were accepted, want %d", n, taken, MaxNominations-MaxNominationsOfOne)
	}

	// The node can still issue its full quota, but no more.
	for range MaxNominationsOfOne {
		a.nominate(singleUse)
	}
	if _, _, err := a.Nominate(w.now, singleUse); err == nil || err.Error() != "too many tokens: this node already tracks 2048; wait for some to expire" {
		t.Errorf("Nominate beyond the limit: got %v, want too many tokens", err)
	}

	// Another member's nomination gets into the full table without displacing one of the node's own.
	if a.Take(w.now, w.nominationsBy(members[3], 1)) != 1 || a.count(a.who.Key()) != MaxNominationsOfOne || len(a.Nominations()) != MaxNominations {
		t.Errorf("%d of %d nominations are the node's own, want MaxOfOne of MaxNominations, including the new one",
			a.count(a.who.Key()), len(a.Nominations()))
	}
}

// Nominations and their claims are forgotten a day after they expire, but only once the clock has been steady for an hour.
func TestOldNominationsAreForgotten(t *testing.T) {
	w, members := newWorld(t, "a")
	a := members[0]
	old := a.nominate(singleUse)
	if _, _, err := a.Admit(w.now, w.claim(old, "x", pki.Server)); err != nil {
		t.Fatal(err)
	}

	// The first token lasted an hour, so it expired more than a day ago. The node issues another and restarts.
	w.now = w.now.Add(26 * time.Hour)
	recent := a.nominate(singleUse)
	a.restart(a.Nominations(), a.Claims())
	a.Changes() // discard the pending changes
	// forgetAfter advances the time, calls Forget and returns the tokens that it dropped.
	forgetAfter := func(after time.Duration) (drop []pki.TokenID) {
		w.now = w.now.Add(after)
		a.Forget(w.now)
		_, drop, _ = a.Changes()
		return drop
	}
	// The steps add up to 59 minutes, and the next one completes the hour.
	for _, after := range []time.Duration{0, time.Minute, 58 * time.Minute} {
		if drop := forgetAfter(after); len(drop) > 0 || len(a.Nominations()) != 2 {
			t.Errorf("dropped %v only %s after the start, want nothing dropped in the first hour", drop, w.now.Sub(a.began))
		}
	}
	if drop := forgetAfter(time.Minute); !slices.Equal(drop, []pki.TokenID{old.ID()}) || len(a.Claims()) > 0 {
		t.Errorf("dropped %v with %d claims left, want the old token dropped with its claim", drop, len(a.Claims()))
	}
	if _, ok := a.Nomination(recent.ID()); !ok || len(a.Nominations()) != 1 {
		t.Errorf("%d nominations are left, want only the recent one", len(a.Nominations()))
	}
	hash := a.Hash()
	a.restart(a.Nominations(), nil)
	if a.Hash() != hash {
		t.Error("the hash after Forget differs from that of a table with the same nominations")
	}
}

// The clock is not steady for an hour after wall time jumps relative to the monotonic time.
func TestClockDetectsJumps(t *testing.T) {
	var c clock
	for _, reading := range []struct {
		wall, uptime time.Duration
		steady       bool
	}{
		{0, 0, false},
		{time.Hour, time.Hour, true},
		{49 * time.Hour, time.Hour + time.Minute, false}, // the clock jumped two days ahead, or the host slept that long
		{49*time.Hour + 30*time.Minute, 90 * time.Minute, false},
		{50 * time.Hour, 2*time.Hour + time.Minute, true},
		{3 * time.Hour, 3 * time.Hour, false}, // the clock is corrected
		{4 * time.Hour, 4 * time.Hour, true},
	} {
		if got := c.steady(tokenStart.Add(reading.wall), reading.uptime); got != reading.steady {
			t.Errorf("steady = %t at wall time %s after running %s, want %t", got, reading.wall, reading.uptime, reading.steady)
		}
	}
}

// A node that never runs for an hour never forgets a nomination. In a full table, new nominations therefore displace expired
// ones and their claims, both at the issuer and at other members.
func TestExpiredNominationsAreDisplaced(t *testing.T) {
	w, members := newWorld(t, "a", "b")
	a, b := members[0], members[1]

	// Fill a's quota in both tables with tokens that last a minute. The first has a claim.
	shortLived := TokenRequest{Mode: pki.Server, Life: time.Minute, Uses: 1}
	for range MaxNominationsOfOne {
		a.nominate(shortLived)
	}
	list := a.Nominations()
	b.Take(w.now, list)
	a.restart(list, []ClaimRecord{{Token: list[0].TokenID()}})
	if _, _, err := a.Nominate(w.now, shortLived); err == nil {
		t.Error("a new nomination displaced one that is still valid")
	}

	// Once all have expired, a new nomination displaces one.
	w.now = w.now.Add(2 * time.Minute)
	token := a.nominate(shortLived)
	if _, drop, _ := a.Changes(); !slices.Equal(drop, []pki.TokenID{list[0].TokenID()}) || len(a.Claims()) > 0 {
		t.Errorf("dropped %v with %d claims left, want the first nomination dropped with its claim", drop, len(a.Claims()))
	}
	n, _ := a.Nomination(token.ID())
	if b.Take(w.now, []SignedNomination{{Nomination: n}}) != 1 {
		t.Error("another member with a full table refused the new nomination")
	}
	if b.Take(w.now, list) != 0 {
		t.Error("a displaced nomination was accepted again")
	}
}
