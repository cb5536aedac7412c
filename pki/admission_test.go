package pki

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

func TestRootChainVerifies(t *testing.T) {
	nw := newNetwork(t, "home")
	got, err := VerifyChain(nw.rootChain.Bytes(), nw.genesis)
	noError(t, err)
	want := Admission{
		Network: nw.genesis.Network(), Subject: nw.root.Key(), Nominator: nw.founder.Key(), Mode: Server, MayNominate: true, Depth: 1, IssuedAt: testTime.Unix(),
		signature: nw.rootChain.links[0].signature,
	}
	if fmt.Sprint(got.Links()) != fmt.Sprint([]Admission{want}) || got.IsZero() || got.Depth() != 1 || got.Subject() != nw.root.Key() || got.Mode() != Server ||
		!got.MayNominate() || got.NominateError() != nil || got.Nominator() != nw.founder.ID() {
		t.Errorf("verified links = %v, want %v and accessors that agree with them", got.Links(), []Admission{want})
	}
}

func TestChainByToken(t *testing.T) {
	nw := newNetwork(t, "home")
	a, key := namedIdentity(t, "a"), namedIdentity(t, "token").Key()
	chain, err := nw.rootChain.Admit(nw.root, a.Key(), Nomination{Mode: Client, TokenKey: key}, testTime)
	noError(t, err)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	if last := got.last(); last.Token != key.TokenID(nw.root.ID().Pin()) || last.Mode != Client || last.MayNominate || last.Depth != 2 || last.IssuedAt != testTime.Unix() || last.Nominator != nw.root.Key() {
		t.Errorf("last link = %v, want the root's admission of a client at depth 2 with the token's ID", last)
	}
	if !bytes.Equal(got.Bytes(), chain.Bytes()) || got.Nominator() != nw.root.ID() || got.MayNominate() {
		t.Errorf("verified links = %v, want the original chain: nominated by the root, and not allowed to nominate", got.Links())
	}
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
	base, last := nw.chainOfDepth(t, 3)
	a, err := base.Admit(last, namedIdentity(t, "left").Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)
	b, err := base.Admit(last, namedIdentity(t, "right").Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)
	if a.Subject() == b.Subject() || base.Depth() != 3 {
		t.Error("Admit overwrote the parent chain or a sibling chain")
	}
}

// A chain of MaxDepth links is valid, but cannot be extended.
func TestChainDepth(t *testing.T) {
	nw := newNetwork(t, "home")
	chain, last := nw.chainOfDepth(t, MaxDepth)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	if got.Depth() != 16 || got.MayNominate() {
		t.Errorf("got depth %d, MayNominate %t; want 16, false", got.Depth(), got.MayNominate())
	}
	const bound = "this node's admission chain has the maximum length of 16 links; use a member with a shorter chain, or add one with g2g join --founder-key"
	expectRejected(t, nil, got.NominateError(), bound)
	more, err := got.Admit(last, namedIdentity(t, "deep").Key(), Nomination{Mode: Client}, testTime)
	expectRejected(t, more, err, "admit: "+bound)
	deep := signAdmission(t, last, Admission{Network: nw.genesis.Network(), Subject: namedIdentity(t, "deep").Key(), Nominator: last.Key(), Mode: Client, Depth: 17})
	more, err = VerifyChain(encodeChain(append(chain.Links(), deep)...), nw.genesis)
	expectRejected(t, more, err, "parse chain: chain has 17 links, expected 1 to 16")
}

func TestAdmitRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	n := Nomination{Mode: Server, MayNominate: true}
	a, b, x := namedIdentity(t, "a"), namedIdentity(t, "b"), namedIdentity(t, "x").Key()
	client, err := nw.rootChain.Admit(nw.root, a.Key(), Nomination{Mode: Client}, testTime)
	noError(t, err)
	nonNominator, err := nw.rootChain.Admit(nw.root, b.Key(), Nomination{Mode: Server}, testTime)
	noError(t, err)

	got, err := AdmitRoot(nw.root, nw.genesis, x, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: %s is not the founder key of network %s", nw.root.ID(), nw.genesis.Network()))
	got, err = nw.rootChain.Admit(a, x, n, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: the admission chain belongs to %s, not to the nominator %s", nw.root.ID().Short(), a.ID().Short()))
	got, err = client.Admit(a, x, n, testTime)
	expectRejected(t, got, err, "admit: a client-mode member may not nominate")
	got, err = nonNominator.Admit(b, x, n, testTime)
	expectRejected(t, got, err, "admit: this node joined with a token that does not allow it to nominate")
	got, err = nw.rootChain.Admit(nw.root, nw.root.Key(), n, testTime)
	expectRejected(t, got, err, fmt.Sprintf("admit: %s stands in the nominator's own chain", nw.root.ID().Short()))
	got, err = nw.rootChain.Admit(withFailingSigner(nw.root), x, n, testTime)
	expectRejected(t, got, err, "sign g2g/admission/v1: no answer")
	nobody := &Identity{signer: a.signer}
	got, err = Chain{}.Admit(nobody, x, n, testTime)
	expectRejected(t, got, err, "admit: not a member of a network")
}

// Client mode overrides the MayNominate flag of an admission.
func TestClientCannotNominateDespiteFlag(t *testing.T) {
	nw := newNetwork(t, "home")
	a := namedIdentity(t, "a")
	chain, err := nw.rootChain.Admit(nw.root, a.Key(), Nomination{Mode: Client, MayNominate: true}, testTime)
	noError(t, err)
	got, err := VerifyChain(chain.Bytes(), nw.genesis)
	noError(t, err)
	if got.MayNominate() {
		t.Error("MayNominate = true for a client-mode member, want false")
	}
	more, err := got.Admit(a, namedIdentity(t, "x").Key(), Nomination{Mode: Server}, testTime)
	expectRejected(t, more, err, "admit: a client-mode member may not nominate")
}

// Each case breaks one invariant in a chain that is otherwise valid and correctly signed. The numbers refer to the
// invariants in the documentation of Chain.
func TestChainInvariants(t *testing.T) {
	nw, foreign := newNetwork(t, "home"), newNetwork(t, "away")
	a, b, outsider := namedIdentity(t, "a"), namedIdentity(t, "b"), namedIdentity(t, "stranger")
	network := nw.genesis.Network()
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
		{"2: zero signature", []Admission{root, with(middle, func(a *Admission) { a.signature = make([]byte, SealSize) })}, "verify chain: link 2: invalid signature"},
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
	nobody := &Identity{key: Key{1}}
	chain, err := nw.rootChain.Admit(nw.root, nobody.Key(), Nomination{Mode: Server, MayNominate: true}, testTime)
	noError(t, err)
	a := Admission{Network: nw.genesis.Network(), Subject: namedIdentity(t, "x").Key(), Nominator: nobody.Key(), Mode: Server, Depth: 2 + 1}
	if a.signature = forgeSignature(nobody.Key(), signedMessage(DomainAdmission, a.Network, a.payload())); a.signature == nil {
		t.Fatal("test setup: could not forge a signature for the weak key")
	}
	got, err := VerifyChain(encodeChain(append(chain.Links(), a)...), nw.genesis)
	expectRejected(t, got, err, "verify chain: link 3: invalid signature")
	if !errors.Is(err, ErrSeal) {
		t.Errorf("got error %v, want ErrSeal", err)
	}
}

func TestParseChainRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	good := nw.rootChain.Bytes() // link count, payload length, 116 bytes of payload, signature
	at := func(i int, v byte) []byte {
		b := bytes.Clone(good)
		b[i] = v
		return b
	}
	longer := append(append([]byte{1, 117}, good[2:118]...), append([]byte{0}, good[118:]...)...)
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "parse chain: truncated input: 0 bytes left, need 1"},
		{good[:1], "parse chain: truncated input: 0 bytes left, need 1"},
		{good[:100], "parse chain: truncated input: 98 bytes left, need 116"},
		{good[:118+63], "parse chain: truncated input: 63 bytes left, need 64"},
		{at(0, 2), "parse chain: truncated input: 0 bytes left, need 1"},
		{at(0, 255), "parse chain: chain has 255 links, expected 1 to 16"},
		{append(good[:len(good):len(good)], 0), "parse chain: unexpected trailing bytes"},
		{longer, "parse chain: unexpected trailing bytes"},
		{at(1, 0), "parse chain: truncated input: 0 bytes left, need 1"},
		{at(1, 107), "parse chain: truncated input: 7 bytes left, need 8"},
		{at(2, 2), "parse chain: unsupported version 2, expected 1"},
		{at(2+97, 0), "parse chain: mode 0 is unknown"},
		{at(2+97, 3), "parse chain: mode 3 is unknown"},
		{at(2+98, 2), "parse chain: flag 2 is neither 0 nor 1"},
	} {
		got, err := VerifyChain(c.b, nw.genesis)
		expectRejected(t, got, err, c.want)
	}
}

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
	b := chain.Bytes()
	for range 2 {
		got, err := VerifyChainKnowing(b, nw.genesis, known)
		noError(t, err)
		if got.Subject() != chain.Subject() || len(known) != 5 {
			t.Errorf("got subject %v and %d cached prefixes, want %v and 5", got.Subject(), len(known), chain.Subject())
		}
	}
	for i := range b {
		changed := append([]byte(nil), b...)
		changed[i]++
		if _, err := VerifyChainKnowing(changed, nw.genesis, known); err == nil {
			t.Fatalf("the chain was accepted with byte %d changed", i)
		}
	}
	if len(known) != 5 {
		t.Errorf("got %d cached prefixes after the rejected chains, want 5", len(known))
	}
	other := newNetwork(t, "away")
	if _, err := VerifyChainKnowing(b, other.genesis, known); err == nil {
		t.Error("another network's chain was accepted")
	}
	links := chain.Links()
	if _, err := VerifyChainKnowing(encodeChain(links[1:]...), nw.genesis, known); err == nil {
		t.Error("a chain without its first link was accepted")
	}
}
