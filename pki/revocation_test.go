package pki

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// evict returns a revocation record that evicts the subject of c and exempts the kept chains.
func evict(by Key, c Chain, kept ...Chain) Revocation {
	r := Revocation{Signer: by, Node: c.Subject().ID(), Out: true, Version: 1}
	for _, k := range kept {
		r.Kept = append(r.Kept, k.Pin())
	}
	return r
}

// evictToken returns a revocation record that evicts a token and exempts the kept chains.
func evictToken(by Key, id TokenID, kept ...Chain) Revocation {
	r := evict(by, Chain{}, kept...)
	r.Node, r.Token = ID{}, id
	return r
}

// admitChild admits a new node with its own token, and returns the node's chain and identity.
func admitChild(t testing.TB, above Chain, nominator *Identity, name string) (Chain, *Identity) {
	t.Helper()
	i := namedIdentity(t, name)
	c, err := above.Admit(nominator, i.Key(), Nomination{Mode: Server, MayNominate: true, TokenKey: namedIdentity(t, name+" token").Key()}, testTime)
	noError(t, err)
	return c, i
}

// A revocation record takes effect only if an ancestor of its subject signed it. The founder key admitted a, a admitted b
// and sister, b admitted c, and sister admitted niece.
func TestOnlyAncestorsCanEvict(t *testing.T) {
	nw := newNetwork(t, "home")
	founder := nw.founder.Key()
	a := nw.rootChain
	b, bKey := admitChild(t, a, nw.root, "b")
	sister, sisterKey := admitChild(t, a, nw.root, "sister")
	c, _ := admitChild(t, b, bKey, "c")
	niece, _ := admitChild(t, sister, sisterKey, "niece")
	short := func(c Chain) string { return c.Subject().ID().Short() }
	ancestorEvictedBy := func(c Chain) string { return "its ancestor " + short(c) + " was evicted by " }
	tokenOfC := c.last().Token
	// The arguments of evict and evictToken are the signer, the subject, and the chains that the record exempts.
	for _, x := range []struct {
		what        string
		revocations []Revocation
		a, b, c     string // the expected error for each node; empty if it remains a member
	}{
		{"no records", nil, "", "", ""},
		{"the founder key evicts a", []Revocation{evict(founder, a)}, "evicted by the founder key", ancestorEvictedBy(a) + "the founder key", ancestorEvictedBy(a) + "the founder key"},
		{"a evicts b", []Revocation{evict(a.Subject(), b)}, "", "evicted by " + short(a), ancestorEvictedBy(b) + short(a)},
		{"a evicts its grandchild c", []Revocation{evict(a.Subject(), c)}, "", "", "evicted by " + short(a)},
		{"b evicts c", []Revocation{evict(b.Subject(), c)}, "", "", "evicted by " + short(b)},
		{"a withdrew its eviction of b", []Revocation{{Signer: a.Subject(), Node: b.Subject().ID(), Version: 2}}, "", "", ""},
		{"descendants evict ancestors", []Revocation{evict(c.Subject(), b), evict(c.Subject(), a), evict(b.Subject(), a)}, "", "", ""},
		{"a evicts the founder key", []Revocation{{Signer: a.Subject(), Node: founder.ID(), Out: true, Version: 1}}, "", "", ""},
		{"evictions from another branch", []Revocation{evict(sister.Subject(), b), evict(sister.Subject(), c), evict(niece.Subject(), c)}, "", "", ""},
		{"nodes evict themselves", []Revocation{evict(a.Subject(), a), evict(b.Subject(), b), evict(c.Subject(), c)}, "", "", ""},
		{"evictions by non-members", []Revocation{evict(namedIdentity(t, "stranger").Key(), a), evict(Key{}, b)}, "", "", ""},
		{"a and b evict each other", []Revocation{evict(a.Subject(), b), evict(b.Subject(), a)}, "", "evicted by " + short(a), ancestorEvictedBy(b) + short(a)},
		{"the evicted b evicts c", []Revocation{evict(a.Subject(), b, c), evict(b.Subject(), c)}, "", "evicted by " + short(a), ""},
		{"the founder key lets b stay, which a evicted", []Revocation{evict(a.Subject(), b), evict(founder, b, b)}, "", "", ""},
		{"a lets b stay, which the founder key evicted", []Revocation{evict(founder, b), evict(a.Subject(), b, b)},
			"", "evicted by the founder key", ancestorEvictedBy(b) + "the founder key"},
		{"c's token, by its issuer", []Revocation{evictToken(b.Subject(), tokenOfC)}, "", "", fmt.Sprintf("its token %s was evicted by %s", tokenOfC, short(b))},
		{"c's token, by the founder key", []Revocation{evictToken(founder, tokenOfC)}, "", "", fmt.Sprintf("its token %s was evicted by the founder key", tokenOfC)},
		{"c's token, by others", []Revocation{evictToken(c.Subject(), tokenOfC), evictToken(sister.Subject(), tokenOfC)}, "", "", ""},
		{"b's token, by its issuer", []Revocation{evictToken(a.Subject(), b.last().Token)},
			"", fmt.Sprintf("its token %s was evicted by %s", b.last().Token, short(a)),
			fmt.Sprintf("its ancestor %s joined with token %s, which was evicted by %s", short(b), b.last().Token, short(a))},
		{"c is kept, its token is not", []Revocation{evict(founder, c, c), evictToken(founder, tokenOfC)},
			"", "", fmt.Sprintf("its token %s was evicted by the founder key", tokenOfC)},
		{"c's token is kept, c is not", []Revocation{evict(founder, c), evictToken(founder, tokenOfC, c)}, "", "", "evicted by the founder key"},
	} {
		t.Run(x.what, func(t *testing.T) {
			revocations := NewRevocations(x.revocations)
			for i, want := range []string{x.a, x.b, x.c} {
				ends, err := revocations.Judge([]Chain{a, b, c}[i])
				got := fmt.Sprint(err)
				wrongError := got != want && (err != nil || want != "") // a nil error matches an empty want
				if wrongError || ends != 0 {
					t.Errorf("node %c: got error %q and expiry %d, want error %q and no expiry", 'a'+i, got, ends, want)
				}
			}
		})
	}
}

// The error for an evicted ancestor includes the record's reason. It names the ancestor as the record does, unless the
// record is about a token.
func TestEvictionErrorStatesReason(t *testing.T) {
	nw := newNetwork(t, "home")
	b, _ := admitChild(t, nw.rootChain, nw.root, "b")

	// The founder key evicts the root, which is b's nominator.
	r := evict(nw.founder.Key(), nw.rootChain)
	r.Name, r.Reason = "node-a", "laptop stolen"
	cert, err := MintCertificate(seededRandom("leaf"), namedIdentity(t, "b"), nw.genesis.Network(), b, 1, testTime, time.Hour)
	noError(t, err)
	member, err := (&Trust{Genesis: nw.genesis, Revocations: NewRevocations([]Revocation{r})}).Judge(cert.Claims)
	expectRejected(t, member, err, "not a member of this network: its ancestor node-a was evicted by the founder key: laptop stolen")
	var e *Eviction
	if !errors.Is(err, ErrStranger) || !errors.As(err, &e) || !e.Founder || e.Revocation.Node != nw.root.ID() {
		t.Errorf("got error %v with eviction %+v, want ErrStranger and the founder key's eviction of the root", err, e)
	}

	// Now the record evicts b's token. Its name is the token's label, so the error of b's child names b by its ID.
	r.Node, r.Token, r.Name = ID{}, b.last().Token, "a label"
	c, _ := admitChild(t, b, namedIdentity(t, "b"), "c")
	_, err = NewRevocations([]Revocation{r}).Judge(c)
	expectRejected(t, nil, err, fmt.Sprintf("its ancestor %s joined with token %s, which was evicted by the founder key: laptop stolen",
		b.Subject().ID().Short(), r.Token))
}

// In the chain a, b, c, d, the founder key evicts b and exempts (keeps) various chains. Each case lists the remaining
// members, where + stands for c with a backdated admission.
func TestKeptChains(t *testing.T) {
	nw := newNetwork(t, "home")
	b, bKey := admitChild(t, nw.rootChain, nw.root, "b")
	c, cKey := admitChild(t, b, bKey, "c")
	d, _ := admitChild(t, c, cKey, "d")
	// An attacker with b's key backdates a second admission of c. Only the list of kept chains distinguishes it from the
	// first.
	backdated, err := b.Admit(bKey, c.Subject(), Nomination{Mode: Server, MayNominate: true}, testTime.Add(-time.Hour))
	noError(t, err)
	founder := nw.founder.Key()
	// The arguments of evict are the signer, the subject, and the chains that the record exempts.
	for _, x := range []struct {
		what        string
		revocations []Revocation
		members     string
	}{
		{"keeps nothing", []Revocation{evict(founder, b)}, "a"},
		{"keeps b", []Revocation{evict(founder, b, b)}, "abcd+"},
		{"keeps b, which evicts c", []Revocation{evict(founder, b, b), evict(b.Subject(), c)}, "ab"},
		{"keeps c", []Revocation{evict(founder, b, c)}, "acd"},
		{"keeps c, and b's records are ignored", []Revocation{evict(founder, b, c), evict(b.Subject(), c), evict(b.Subject(), d)}, "acd"},
		{"keeps c, which evicts d", []Revocation{evict(founder, b, c), evict(c.Subject(), d)}, "ac"},
		{"keeps d", []Revocation{evict(founder, b, d)}, "ad"},
		{"keeps d, and the evicted c's record is ignored", []Revocation{evict(founder, b, d), evict(c.Subject(), d)}, "ad"},
		{"keeps c and d, and c evicts d", []Revocation{evict(founder, b, d, c), evict(c.Subject(), d)}, "ac"},
		{"keeps the backdated chain of c", []Revocation{evict(founder, b, backdated)}, "a+"},
		{"keeps a, which does not exempt b", []Revocation{evict(founder, b, nw.rootChain)}, "a"},
	} {
		t.Run(x.what, func(t *testing.T) {
			revocations := NewRevocations(x.revocations)
			members := ""
			for i, chain := range []Chain{nw.rootChain, b, c, d, backdated} {
				if _, err := revocations.Judge(chain); err == nil {
					members += "abcd+"[i : i+1]
				}
			}
			if members != x.members {
				t.Errorf("members are %s, want %s", members, x.members)
			}
		})
	}
}

// confine returns r with the marker of Confined after the given number of vouches.
func confine(r Revocation, vouched int) Revocation {
	r.Confined = true
	r.Vouched = vouched
	return r
}

// The root admitted a and sender, and a admitted b. b has evicted the ID of sender, over which it has no authority, and
// refuses to act on its behalf unless a higher signer overrides that.
func TestOnlyVouchOverridesEvictionOfSender(t *testing.T) {
	nw := newNetwork(t, "home")
	a, aKey := admitChild(t, nw.rootChain, nw.root, "a")
	b, _ := admitChild(t, a, aKey, "b")
	sender, _ := admitChild(t, nw.rootChain, nw.root, "sender")
	for name, higher := range map[string]Key{"the founder key": nw.founder.Key(), "the root": nw.root.Key(), "a": a.Subject()} {
		for _, c := range []struct {
			what    string
			record  Revocation
			refused bool
		}{
			{"a keep", confine(evict(higher, sender, sender), 0), true},
			{"a keep, and a vouch for another chain", confine(evict(higher, sender, a, sender), 1), true},
			{"a vouch", confine(evict(higher, sender, sender), 1), false},
			{"a keep of an older version", evict(higher, sender, sender), false},
		} {
			err := NewRevocations([]Revocation{c.record, evict(b.Subject(), sender)}).JudgeSender(b, sender)
			eviction, refused := errors.AsType[*Eviction](err)
			if refused != c.refused || (refused && eviction.Revocation.Signer != b.Subject()) {
				t.Errorf("%s by %s: got error %v, want b's eviction: %t", c.what, name, err, c.refused)
			}
			if err := NewRevocations([]Revocation{c.record}).JudgeSender(b, sender); err != nil {
				t.Errorf("%s by %s, without b's eviction: got error %v, want nil", c.what, name, err)
			}
		}
	}
}

// fullRevocation returns a revocation record for a token, with the optional fields set.
func (nw testNetwork) fullRevocation() Revocation {
	return Revocation{
		Signer: nw.root.Key(), Token: TokenID{1, 2, 3}, Out: true, Version: 7, Mode: Client, Joins: testTime.Unix(),
		Name: "web", Reason: "leaked, été 2026", Kept: []ChainPin{{1}, {2}},
	}
}

// A revocation record survives Sign and OpenRevocation with typical, maximal and minimal field values.
func TestRevocationRecordRoundTrip(t *testing.T) {
	nw := newNetwork(t, "home")
	network := nw.genesis.Network()
	largest := nw.fullRevocation()
	largest.Name, largest.Reason, largest.Kept = strings.Repeat("n", 63), strings.Repeat("r", 63), make([]ChainPin, 255)
	for _, r := range []Revocation{nw.fullRevocation(), largest, evict(nw.root.Key(), nw.rootChain), {Signer: nw.root.Key(), Node: ID{31: 1}, Version: 1, Until: 1}} {
		e, err := r.Sign(nw.root, network)
		noError(t, err)
		got, err := OpenRevocation(e, network)
		noError(t, err)
		if !reflect.DeepEqual(got, r) {
			t.Errorf("%+v opens as %+v", r, got)
		}
	}
}

// A revocation record is rejected if its payload is modified, truncated or extended, or if it was signed for another
// network or domain.
func TestRevocationRecordRefusesTampering(t *testing.T) {
	nw := newNetwork(t, "home")
	network := nw.genesis.Network()
	e, err := nw.fullRevocation().Sign(nw.root, network)
	noError(t, err)
	for bit := range len(e.Payload) * 8 {
		got, err := OpenRevocation(Envelope{Key: e.Key, Payload: flipBit(e.Payload, bit), Signature: e.Signature}, network)
		expectRejected(t, got, err, "parse revocation record: invalid signature")
	}
	for n := range e.Payload {
		if got, err := ParseRevocation(e.Payload[:n]); err == nil || !reflect.ValueOf(got).IsZero() {
			t.Errorf("ParseRuling of the first %d bytes = %+v, %v; want an error", n, got, err)
		}
	}
	got, err := ParseRevocation(append(e.Payload[:len(e.Payload):len(e.Payload)], 0))
	expectRejected(t, got, err, "parse revocation record: unexpected trailing bytes")
	got, err = OpenRevocation(e, NetworkID{1})
	expectRejected(t, got, err, "parse revocation record: invalid signature")
	e, err = nw.root.Sign(DomainNomination, network, nw.fullRevocation().Payload())
	noError(t, err)
	got, err = OpenRevocation(e, network)
	expectRejected(t, got, err, "parse revocation record: invalid signature")
}

// Sign and OpenRevocation both reject each invalid field, and ParseRevocation rejects a malformed encoding.
func TestRevocationRecordRefusesInvalidFields(t *testing.T) {
	nw := newNetwork(t, "home")
	nonPrintableError := func(name, reason string) string {
		return fmt.Sprintf("name %q or reason %q contains non-printable characters", name, reason)
	}
	for _, c := range []struct {
		change func(*Revocation)
		want   string
	}{
		{func(r *Revocation) { r.Token = TokenID{} }, "the subject must be exactly one node or one token"},
		{func(r *Revocation) { r.Version = 0 }, "version must be at least 1"},
		{func(r *Revocation) { r.Until = -1 }, "timestamp is before 1970"},
		{func(r *Revocation) { r.Joins = -1 }, "timestamp is before 1970"},
		{func(r *Revocation) { r.Mode = 3 }, `mode "mode(3)" is not valid for the record's subject`},
		{func(r *Revocation) { r.Node, r.Token = ID{1}, TokenID{} }, `mode "client" is not valid for the record's subject`},
		{func(r *Revocation) { r.Name = strings.Repeat("n", 64) }, "name (64 bytes) or reason (18 bytes) is too long (maximum 63 bytes each)"},
		{func(r *Revocation) { r.Reason = strings.Repeat("r", 64) }, "name (3 bytes) or reason (64 bytes) is too long (maximum 63 bytes each)"},
		{func(r *Revocation) { r.Name = "\x1b[2J" }, nonPrintableError("\x1b[2J", "leaked, été 2026")},
		{func(r *Revocation) { r.Reason = "a\nb" }, nonPrintableError("web", "a\nb")},
		{func(r *Revocation) { r.Reason = "\u202eevil" }, nonPrintableError("web", "\u202eevil")},
		{func(r *Revocation) { r.Name, r.Reason = "\xc3", "\xa9" }, nonPrintableError("\xc3", "\xa9")}, // together they are é
		{func(r *Revocation) { r.Until = 1 }, "a record that exempts members must not expire"},
	} {
		// Before the change, the record is about a client-mode token, is named "web" and exempts two chains.
		r := nw.fullRevocation()
		c.change(&r)
		e, err := r.Sign(nw.root, nw.genesis.Network())
		expectRejected(t, e, err, "sign revocation record: "+c.want)
		// Sign the payload directly, which bypasses the validation in Revocation.Sign.
		e, err = nw.root.Sign(DomainRevocation, nw.genesis.Network(), r.Payload())
		noError(t, err)
		got, err := OpenRevocation(e, nw.genesis.Network())
		expectRejected(t, got, err, "parse revocation record: "+c.want)
	}

	// The encoding cannot represent these two defects, so only Check can find them.
	r := nw.fullRevocation()
	r.Kept = make([]ChainPin, 256)
	expectRejected(t, nil, r.Check(), "too many members to keep: 256 (maximum 255)")
	r.Kept, r.Node = nil, ID{1}
	expectRejected(t, nil, r.Check(), "the subject must be exactly one node or one token")

	good := nw.fullRevocation().Payload() // format version, 8 bytes of Version, subject length, 8 bytes of token ID, Out flag
	for _, c := range []struct {
		payload []byte
		want    string
	}{
		{nil, "truncated input: 0 bytes left, need 1"},
		{setByte(good, 0, 2), "unsupported version 2, expected 1"},
		{setByte(good, 9, 7), "subject is not a node ID or token ID (7 bytes)"},
		{setByte(good, 9, 0), "subject is not a node ID or token ID (0 bytes)"},
		{setByte(good, 18, 2), "flag 2 is neither 0 nor 1"},
	} {
		got, err := ParseRevocation(c.payload)
		expectRejected(t, got, err, "parse revocation record: "+c.want)
	}
}

// A parsed record must not change when the caller reuses the input buffer.
func TestRevocationRecordDoesNotAliasInput(t *testing.T) {
	nw := newNetwork(t, "home")
	payload := nw.fullRevocation().Payload()
	got, err := ParseRevocation(payload)
	noError(t, err)
	clear(payload)
	if !bytes.Equal(got.Payload(), nw.fullRevocation().Payload()) {
		t.Error("the parsed record changed with its input buffer")
	}
}

// A signer's next record has a higher version, even if its clock went back.
func TestNextRevocationVersionIncreases(t *testing.T) {
	r := Revocation{Version: uint64(testTime.UnixMilli())}
	for _, c := range []struct {
		now  time.Time
		want uint64
	}{
		{testTime, r.Version + 1},
		{testTime.Add(-time.Hour), r.Version + 1},
		{time.Time{}, r.Version + 1},
		{testTime.Add(time.Second), r.Version + 1000}, // versions follow the clock in milliseconds
	} {
		if got := r.Next(c.now); got != c.want {
			t.Errorf("Next(%s) = %d, want %d", c.now, got, c.want)
		}
	}
	if got := (Revocation{}).Next(time.Unix(-1, 0)); got != 1 {
		t.Errorf("first version with a clock before 1970 = %d, want 1", got)
	}
}

// KeepsExpiry is encoded as one more entry in the kept list.
func TestKeepsExpiryEncoding(t *testing.T) {
	r := Revocation{Token: TokenID{1}, Out: true, Version: 1, Kept: make([]ChainPin, MaxKept-1), KeepsExpiry: true}
	withMarker := Revocation{Token: r.Token, Out: true, Version: 1, Kept: append(make([]ChainPin, MaxKept-1), ChainPin([]byte("g2g/keeps-expiry")))}
	got, err := ParseRevocation(r.Payload())
	if err != nil || !reflect.DeepEqual(got, r) || !reflect.DeepEqual(r.Payload(), withMarker.Payload()) {
		t.Errorf("ParseRuling: got error %v and %+v, want the original record, with KeepsExpiry encoded as a kept entry",
			err, got)
	}
	r.Kept = withMarker.Kept
	if r.Check() == nil {
		t.Error("Check accepted MaxKept entries, which leaves no space for the KeepsExpiry marker")
	}
}

// Confined is encoded as one more entry in the kept list, which follows the vouches and includes the record's version.
func TestConfinedEncoding(t *testing.T) {
	marker := ChainPin([]byte("g2g/only\x00\x00\x00\x00\x00\x00\x01\x02"))
	x, y := ChainPin{1}, ChainPin{2}
	for _, c := range []struct {
		what    string
		encoded []ChainPin
		want    Revocation
	}{
		{"keeps", []ChainPin{marker, x, y}, Revocation{Kept: []ChainPin{x, y}, Confined: true}},
		{"a vouch and a keep", []ChainPin{x, marker, y}, Revocation{Kept: []ChainPin{x, y}, Confined: true, Vouched: 1}},
		{"vouches", []ChainPin{x, y, marker}, Revocation{Kept: []ChainPin{x, y}, Confined: true, Vouched: 2}},
		{"a keep that expires", []ChainPin{marker, x, expiryMarker}, Revocation{Kept: []ChainPin{x}, Confined: true, KeepsExpiry: true}},
		{"a vouch that expires", []ChainPin{x, marker, expiryMarker}, Revocation{Kept: []ChainPin{x}, Confined: true, Vouched: 1, KeepsExpiry: true}},
		{"an older node copied the marker of the previous version", []ChainPin{confinedMarker(0x101), x}, Revocation{Kept: []ChainPin{confinedMarker(0x101), x}}},
	} {
		payload := Revocation{Token: TokenID{1}, Out: true, Version: 0x102, Kept: c.encoded}.Payload()
		c.want.Token = TokenID{1}
		c.want.Out = true
		c.want.Version = 0x102
		if got, err := ParseRevocation(payload); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: ParseRuling: got %+v and error %v, want %+v", c.what, got, err, c.want)
		}
		if got := c.want.Payload(); !bytes.Equal(got, payload) {
			t.Errorf("%s: Payload: got %x, want %x", c.what, got, payload)
		}
	}
}

// The marker of Confined takes the place of one kept chain, and Vouched must count entries of a confined list.
func TestConfinedLimits(t *testing.T) {
	for _, c := range []struct {
		kept   int
		record Revocation
		want   string
	}{
		{254, Revocation{Confined: true, Vouched: 254}, "<nil>"},
		{255, Revocation{Confined: true}, "too many members to keep: 255 (maximum 254)"},
		{253, Revocation{Confined: true, KeepsExpiry: true}, "<nil>"},
		{254, Revocation{Confined: true, KeepsExpiry: true}, "too many members to keep: 254 (maximum 253)"},
		{2, Revocation{Confined: true, Vouched: 3}, "the number of vouches, 3, does not match the kept list"},
		{2, Revocation{Confined: true, Vouched: -1}, "the number of vouches, -1, does not match the kept list"},
		{2, Revocation{Vouched: 2}, "the number of vouches, 2, does not match the kept list"},
		{0, Revocation{Confined: true, Until: 1}, "a record that exempts members must not expire"},
	} {
		r := c.record
		r.Token = TokenID{1}
		r.Version = 1
		r.Kept = make([]ChainPin, c.kept)
		if got := fmt.Sprint(r.Check()); got != c.want {
			t.Errorf("%d kept in %+v: got error %q, want %q", c.kept, c.record, got, c.want)
		}
	}
}
