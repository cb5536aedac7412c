package pki

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// The root's chain verifies as one link signed by the founder key, and the accessors of Chain agree with that link.
func TestRootChainVerifies(t *testing.T) {
	nw := newNetwork(t, "home")
	got, err := VerifyChain(nw.rootChain.Bytes(), nw.genesis)
	noError(t, err)
	want := Admission{
		Network: nw.genesis.Network(), Subject: nw.root.Key(), Nominator: nw.founder.Key(), Mode: Server, MayNominate: true, Depth: 1, IssuedAt: testTime.Unix(),
		signature: nw.rootChain.links[0].signature,
	}
	if fmt.Sprint(got.Links()) != fmt.Sprint([]Admission{want}) ||
		got.IsZero() || got.Depth() != 1 || got.Subject() != nw.root.Key() || got.Mode() != Server ||
		!got.MayNominate() || got.NominateError() != nil || got.Nominator() != nw.founder.ID() {
		t.Errorf("verified links = %v, want %v and accessors that agree with them", got.Links(), []Admission{want})
	}
}

// Admit appends a link that records the nomination's mode and token ID, and the resulting chain verifies.
func TestChainByToken(t *testing.T) {
	nw := newNetwork(t, "home")
	joiner := namedIdentity(t, "a")
	tokenKey := namedIdentity(t, "token").Key()
	chain, err := nw.rootChain.Admit(nw.root, joiner.Key(), Nomination{Mode: Client, TokenKey: tokenKey}, testTime)
	noError(t, err)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	last := got.last()
	if last.Token != tokenKey.TokenID(nw.root.ID().Pin()) || last.Mode != Client || last.MayNominate ||
		last.Depth != 2 || last.IssuedAt != testTime.Unix() || last.Nominator != nw.root.Key() {
		t.Errorf("last link = %v, want the root's admission of a client at depth 2 with the token's ID", last)
	}
	if !bytes.Equal(got.Bytes(), chain.Bytes()) || got.Nominator() != nw.root.ID() || got.MayNominate() {
		t.Errorf("verified links = %v, want the original chain: nominated by the root, and not allowed to nominate", got.Links())
	}

	// Links returns a copy.
	got.Links()[0] = Admission{}
	if got.links[0].Subject != nw.root.Key() {
		t.Error("modifying the result of Links changed the chain")
	}
}

func TestZeroChain(t *testing.T) {
	c := Chain{}
	if !c.IsZero() || c.Depth() != 0 || !c.Subject().IsZero() || c.Mode() != 0 || c.MayNominate() || c.Bytes() != nil || len(c.Links()) != 0 {
		t.Error("an accessor of the zero Chain returned a non-zero value")
	}
	expectRejected(t, nil, c.NominateError(), "not a member of a network")
}

// A verified chain must not change when the caller reuses the input buffer.
func TestChainDoesNotAliasInput(t *testing.T) {
	nw := newNetwork(t, "home")
	b := nw.rootChain.Bytes()
	got, err := VerifyChain(b, nw.genesis)
	noError(t, err)
	clear(b)
	if !bytes.Equal(got.Bytes(), nw.rootChain.Bytes()) {
		t.Error("the chain changed with its input")
	}
}

// Two chains that extend the same chain must not share a backing array.
func TestAdmitDoesNotAliasParentChain(t *testing.T) {
	nw := newNetwork(t, "home")
	base, nominator := nw.chainOfDepth(t, 3)
	left, err := base.Admit(nominator, namedIdentity(t, "left").Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)
	right, err := base.Admit(nominator, namedIdentity(t, "right").Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)
	if left.Subject() == right.Subject() || base.Depth() != 3 {
		t.Error("Admit overwrote the parent chain or a sibling chain")
	}
}

// A chain of MaxDepth links is valid, but cannot be extended.
func TestChainDepth(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, lastMember := nw.chainOfDepth(t, MaxDepth)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	if got.Depth() != 16 || got.MayNominate() {
		t.Errorf("got depth %d, MayNominate %t; want 16, false", got.Depth(), got.MayNominate())
	}

	// The last member refuses to admit another node.
	const tooLong = "this node's admission chain has the maximum length of 16 links; use a member with a shorter chain, or add one with g2g join --founder-key"
	expectRejected(t, nil, got.NominateError(), tooLong)
	extended, err := got.Admit(lastMember, namedIdentity(t, "deep").Key(), Nomination{Mode: Client}, testTime)
	expectRejected(t, extended, err, "admit: "+tooLong)

	// If that member signs a 17th link anyway, verifiers reject the chain.
	extraLink := signAdmission(t, lastMember, Admission{Network: nw.genesis.Network(), Subject: namedIdentity(t, "deep").Key(), Nominator: lastMember.Key(), Mode: Client, Depth: 17})
	extended, err = VerifyChain(encodeChain(append(chain.Links(), extraLink)...), nw.genesis)
	expectRejected(t, extended, err, "parse chain: chain has 17 links, expected 1 to 16")
}

// AdmitRoot and Admit return an error and no chain if the signer has no authority, the subject is already in the chain, or
// signing fails.
func TestAdmitRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	nomination := Nomination{Mode: Server, MayNominate: true}
	client, barred := namedIdentity(t, "a"), namedIdentity(t, "b")
	joiner := namedIdentity(t, "x").Key()
	clientChain, err := nw.rootChain.Admit(nw.root, client.Key(), Nomination{Mode: Client}, testTime)
	noError(t, err)
	barredChain, err := nw.rootChain.Admit(nw.root, barred.Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)

	got, err := AdmitRoot(nw.root, nw.genesis, joiner, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: %s is not the founder key of network %s", nw.root.ID(), nw.genesis.Network()))
	got, err = nw.rootChain.Admit(client, joiner, nomination, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: the admission chain belongs to %s, not to the nominator %s", nw.root.ID().Short(), client.ID().Short()))
	got, err = clientChain.Admit(client, joiner, nomination, testTime)
	expectRejected(t, got, err, "admit: a client-mode member may not nominate")
	got, err = barredChain.Admit(barred, joiner, nomination, testTime)
	expectRejected(t, got, err, "admit: this node joined with a token that does not allow it to nominate")
	got, err = nw.rootChain.Admit(nw.root, nw.root.Key(), nomination, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: %s stands in the nominator's own chain", nw.root.ID().Short()))
	got, err = nw.rootChain.Admit(withFailingSigner(nw.root), joiner, nomination, testTime)
	expectRejected(t, got, err, "sign g2g/admission/v1: no answer")
	// This identity has the zero key, which equals the subject of the empty chain, so it passes the ownership check.
	zeroKey := &Identity{signer: client.signer}
	got, err = Chain{}.Admit(zeroKey, joiner, nomination, testTime)
	expectRejected(t, got, err, "admit: not a member of a network")
}

// Client mode overrides the MayNominate flag of an admission.
func TestClientCannotNominateDespiteFlag(t *testing.T) {
	nw := newNetwork(t, "home")
	client := namedIdentity(t, "a")
	chain, err := nw.rootChain.Admit(nw.root, client.Key(), Nomination{Mode: Client, MayNominate: true}, testTime)
	noError(t, err)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	if got.MayNominate() {
		t.Error("MayNominate = true for a client-mode member, want false")
	}
	extended, err := got.Admit(client, namedIdentity(t, "x").Key(), Nomination{Mode: Server}, testTime)
	expectRejected(t, extended, err, "admit: a client-mode member may not nominate")
}

// Each case breaks one invariant in a chain that is otherwise valid and correctly signed. The numbers refer to the
// invariants in the documentation of Chain. One of them keeps a client-mode member from admitting a node.
func TestChainInvariants(t *testing.T) {
	nw, foreign := newNetwork(t, "home"), newNetwork(t, "away")
	a, b, outsider := namedIdentity(t, "a"), namedIdentity(t, "b"), namedIdentity(t, "stranger")
	network := nw.genesis.Network()
	// The valid chain leads from the founder key through the root and a to b. These three links are unsigned, for the cases
	// to modify; root, middle and end below are their signed forms.
	first := Admission{Network: network, Subject: nw.root.Key(), Nominator: nw.founder.Key(), Mode: Server, MayNominate: true, Depth: 1}
	second := Admission{Network: network, Subject: a.Key(), Nominator: nw.root.Key(), Mode: Server, MayNominate: true, Depth: 2}
	third := Admission{Network: network, Subject: b.Key(), Nominator: a.Key(), Mode: Client, Depth: 3}
	with := func(a Admission, change func(*Admission)) Admission { change(&a); return a }
	root, middle, end := signAdmission(t, nw.founder, first), signAdmission(t, nw.root, second), signAdmission(t, a, third)
	if _, err := VerifyChain(encodeChain(root, middle, end), nw.genesis); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what  string
		links []Admission
		want  string
	}{
		{"1: another network's chain", foreign.rootChain.Links(),
			fmt.Sprintf("verify chain: link 1: belongs to network %s, expected %s", foreign.genesis.Network(), network)},
		{"1: another network's link after the first", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.Network = foreign.genesis.Network() }))},
			fmt.Sprintf("verify chain: link 2: belongs to network %s, expected %s", foreign.genesis.Network(), network)},
		{"1: too deep", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.Depth = 3 }))},
			"verify chain: link 2: depth 3 does not match the link's position"},
		{"1: not deep enough", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.Depth = 1 }))},
			"verify chain: link 2: depth 1 does not match the link's position"},
		{"1: depth 0", []Admission{signAdmission(t, nw.founder, with(first, func(a *Admission) { a.Depth = 0 }))},
			"verify chain: link 1: depth 0 does not match the link's position"},
		{"2: not from the founder", []Admission{signAdmission(t, outsider, with(first, func(a *Admission) { a.Nominator = outsider.Key() }))},
			"verify chain: link 1: signed by " + outsider.ID().Short() + ", not by the founder key or the previous link's subject"},
		{"2: names the founder, signed by an outsider", []Admission{signAdmission(t, outsider, first)}, "verify chain: link 1: invalid signature"},
		{"2: not from the previous link's subject", []Admission{root, signAdmission(t, outsider, with(second, func(a *Admission) { a.Nominator = outsider.Key() }))},
			"verify chain: link 2: signed by " + outsider.ID().Short() + ", not by the founder key or the previous link's subject"},
		{"2: the founder bypasses the previous link's subject", []Admission{root, signAdmission(t, nw.founder, with(second, func(a *Admission) { a.Nominator = nw.founder.Key() }))},
			"verify chain: link 2: signed by " + nw.founder.ID().Short() + ", not by the founder key or the previous link's subject"},
		{"2: names the nominator, signed by the subject", []Admission{root, signAdmission(t, a, second)}, "verify chain: link 2: invalid signature"},
		{"2: names the nominator, signed by the founder", []Admission{root, signAdmission(t, nw.founder, second)}, "verify chain: link 2: invalid signature"},
		{"2: middle link removed", []Admission{root, signAdmission(t, a, with(third, func(a *Admission) { a.Depth = 2 }))},
			"verify chain: link 2: signed by " + a.ID().Short() + ", not by the founder key or the previous link's subject"},
		{"2: changed after signing", []Admission{root, with(middle, func(a *Admission) { a.IssuedAt++ })}, "verify chain: link 2: invalid signature"},
		{"2: zero signature", []Admission{root, with(middle, func(a *Admission) { a.signature = make([]byte, SignatureSize) })}, "verify chain: link 2: invalid signature"},
		{"2: malleated signature (S + L)", []Admission{root, with(middle, func(a *Admission) { a.signature = malleateSignature(a.signature) })}, "verify chain: link 2: invalid signature"},
		{"3: a client nominates", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.Mode = Client })), end},
			"verify chain: link 3: " + a.ID().Short() + " may not nominate"},
		{"3: a server nominates without permission", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.MayNominate = false })), end},
			"verify chain: link 3: " + a.ID().Short() + " may not nominate"},
		{"4: a cycle", []Admission{root, middle, signAdmission(t, a, with(third, func(a *Admission) { a.Subject = nw.root.Key() }))},
			"verify chain: link 3: " + nw.root.ID().Short() + " appears twice in the chain"},
		{"4: its own nominator", []Admission{root, signAdmission(t, nw.root, with(second, func(a *Admission) { a.Subject = nw.root.Key() }))},
			"verify chain: link 2: " + nw.root.ID().Short() + " appears twice in the chain"},
		{"the first link twice", []Admission{root, root}, "verify chain: link 2: depth 1 does not match the link's position"},
		{"links in reverse order", []Admission{middle, root}, "verify chain: link 1: depth 2 does not match the link's position"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := VerifyChain(encodeChain(c.links...), nw.genesis)
			expectRejected(t, got, err, c.want)
		})
	}
	got, err := VerifyChain([]byte{0}, nw.genesis) // invariant 5
	expectRejected(t, got, err, "parse chain: chain has 0 links, expected 1 to 16")
}

// Anyone can forge signatures for a weak (small-order) key, so admissions signed with one must not verify.
func TestWeakKeyCannotNominate(t *testing.T) {
	nw := newNetwork(t, "home")
	weak := &Identity{key: Key{1}} // Key{1} is a point of small order
	chain, err := nw.rootChain.Admit(nw.root, weak.Key(), Nomination{Mode: Server, MayNominate: true}, testTime)
	noError(t, err)

	// Forge a third link in the name of the weak key.
	forged := Admission{Network: nw.genesis.Network(), Subject: namedIdentity(t, "x").Key(), Nominator: weak.Key(), Mode: Server, Depth: 2 + 1}
	forged.signature = forgeSignature(weak.Key(), signedMessage(DomainAdmission, forged.Network, forged.payload()))
	if forged.signature == nil {
		t.Fatal("test setup: could not forge a signature for the weak key")
	}
	got, err := VerifyChain(encodeChain(append(chain.Links(), forged)...), nw.genesis)
	expectRejected(t, got, err, "verify chain: link 3: invalid signature")
	if !errors.Is(err, ErrSignature) {
		t.Errorf("got error %v, want ErrSeal", err)
	}
}

// VerifyChain rejects a malformed encoding before it checks any signature.
func TestParseChainRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	good := nw.rootChain.Bytes() // link count, payload length, 116 bytes of payload, signature
	withByte := func(i int, v byte) []byte {
		b := bytes.Clone(good)
		b[i] = v
		return b
	}
	// A payload of 117 bytes, whose last byte is an extra zero.
	longPayload := append(append([]byte{1, 117}, good[2:118]...), append([]byte{0}, good[118:]...)...)
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "parse chain: truncated input: 0 bytes left, need 1"},
		{good[:1], "parse chain: truncated input: 0 bytes left, need 1"},
		{good[:100], "parse chain: truncated input: 98 bytes left, need 116"},
		{good[:118+63], "parse chain: truncated input: 63 bytes left, need 64"},
		// Byte 0 is the number of links.
		{withByte(0, 2), "parse chain: truncated input: 0 bytes left, need 1"},
		{withByte(0, 255), "parse chain: chain has 255 links, expected 1 to 16"},
		{append(good[:len(good):len(good)], 0), "parse chain: unexpected trailing bytes"},
		{longPayload, "parse chain: unexpected trailing bytes"},
		// Byte 1 is the payload's length.
		{withByte(1, 0), "parse chain: truncated input: 0 bytes left, need 1"},
		{withByte(1, 107), "parse chain: truncated input: 7 bytes left, need 8"},
		// The payload starts at byte 2 with its version. The mode and the MayNominate flag follow three 32-byte fields.
		{withByte(2, 2), "parse chain: unsupported version 2, expected 1"},
		{withByte(2+97, 0), "parse chain: mode 0 is unknown"},
		{withByte(2+97, 3), "parse chain: mode 3 is unknown"},
		{withByte(2+98, 2), "parse chain: flag 2 is neither 0 nor 1"},
	} {
		got, err := VerifyChain(c.b, nw.genesis)
		expectRejected(t, got, err, c.want)
	}
}

// A valid chain is rejected if any one bit is flipped, or if it is cut off at any length.
func TestChainRefusesBitFlipsAndTruncation(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, _ := nw.chainOfDepth(t, 2)
	good := chain.Bytes()
	for bit := range len(good) * 8 {
		if got, err := VerifyChain(flipBit(good, bit), nw.genesis); err == nil || !got.IsZero() {
			t.Errorf("VerifyChain accepted the chain with bit %d flipped", bit)
		}
	}
	for n := range good {
		if got, err := VerifyChain(good[:n], nw.genesis); err == nil || !got.IsZero() {
			t.Errorf("VerifyChain accepted the chain truncated to %d bytes", n)
		}
	}
}

// knownLinks is a cache of verified chain prefixes, keyed by hash.
type knownLinks map[[32]byte]bool

func (k knownLinks) Known(b [32]byte) bool { return k[b] }
func (k knownLinks) Verified(b [32]byte)   { k[b] = true }

// A cached prefix only skips its signature checks. Modified, foreign and incomplete chains are still rejected.
func TestVerifyChainKnowing(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, _ := nw.chainOfDepth(t, 5)
	known := knownLinks{}
	encoded := chain.Bytes()
	// The first round caches one prefix for each of the 5 links, and the second finds them all.
	for range 2 {
		got, err := VerifyChainKnowing(encoded, nw.genesis, known)
		noError(t, err)
		if got.Subject() != chain.Subject() || len(known) != 5 {
			t.Errorf("got subject %v and %d cached prefixes, want %v and 5", got.Subject(), len(known), chain.Subject())
		}
	}

	// A change to any byte is rejected despite the cache, and adds nothing to it.
	for i := range encoded {
		changed := append([]byte(nil), encoded...)
		changed[i]++
		if _, err := VerifyChainKnowing(changed, nw.genesis, known); err == nil {
			t.Fatalf("the chain was accepted with byte %d changed", i)
		}
	}
	if len(known) != 5 {
		t.Errorf("got %d cached prefixes after the rejected chains, want 5", len(known))
	}

	// The cached links are not valid in another network, or in other positions.
	other := newNetwork(t, "away")
	if _, err := VerifyChainKnowing(encoded, other.genesis, known); err == nil {
		t.Error("another network's chain was accepted")
	}
	links := chain.Links()
	if _, err := VerifyChainKnowing(encodeChain(links[1:]...), nw.genesis, known); err == nil {
		t.Error("a chain without its first link was accepted")
	}
}
