package pki

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// evict returns a revocation record that evicts the subject of c and exempts the kept chains.
func evict(by Key, c Chain, kept ...Chain) Ruling {
	r := Ruling{Sealer: by, Node: c.Subject().ID(), Out: true, Version: 1}
	for _, k := range kept {
		r.Kept = append(r.Kept, k.Pin())
	}
	return r
}

// evictToken returns a revocation record that evicts a token and exempts the kept chains.
func evictToken(by Key, id TokenID, kept ...Chain) Ruling {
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
		what    string
		rulings []Ruling
		a, b, c string // the expected error for each node; empty if it remains a member
	}{
		{"no records", nil, "", "", ""},
		{"the founder key evicts a", []Ruling{evict(founder, a)}, "evicted by the founder key", ancestorEvictedBy(a) + "the founder key", ancestorEvictedBy(a) + "the founder key"},
		{"a evicts b", []Ruling{evict(a.Subject(), b)}, "", "evicted by " + short(a), ancestorEvictedBy(b) + short(a)},
		{"a evicts its grandchild c", []Ruling{evict(a.Subject(), c)}, "", "", "evicted by " + short(a)},
		{"b evicts c", []Ruling{evict(b.Subject(), c)}, "", "", "evicted by " + short(b)},
		{"a withdrew its eviction of b", []Ruling{{Sealer: a.Subject(), Node: b.Subject().ID(), Version: 2}}, "", "", ""},
		{"descendants evict ancestors", []Ruling{evict(c.Subject(), b), evict(c.Subject(), a), evict(b.Subject(), a)}, "", "", ""},
		{"a evicts the founder key", []Ruling{{Sealer: a.Subject(), Node: founder.ID(), Out: true, Version: 1}}, "", "", ""},
		{"evictions from another branch", []Ruling{evict(sister.Subject(), b), evict(sister.Subject(), c), evict(niece.Subject(), c)}, "", "", ""},
		{"nodes evict themselves", []Ruling{evict(a.Subject(), a), evict(b.Subject(), b), evict(c.Subject(), c)}, "", "", ""},
		{"evictions by non-members", []Ruling{evict(namedIdentity(t, "stranger").Key(), a), evict(Key{}, b)}, "", "", ""},
		{"a and b evict each other", []Ruling{evict(a.Subject(), b), evict(b.Subject(), a)}, "", "evicted by " + short(a), ancestorEvictedBy(b) + short(a)},
		{"the evicted b evicts c", []Ruling{evict(a.Subject(), b, c), evict(b.Subject(), c)}, "", "evicted by " + short(a), ""},
		{"the founder key lets b stay, which a evicted", []Ruling{evict(a.Subject(), b), evict(founder, b, b)}, "", "", ""},
		{"a lets b stay, which the founder key evicted", []Ruling{evict(founder, b), evict(a.Subject(), b, b)},
			"", "evicted by the founder key", ancestorEvictedBy(b) + "the founder key"},
		{"c's token, by its issuer", []Ruling{evictToken(b.Subject(), tokenOfC)}, "", "", fmt.Sprintf("its token %s was evicted by %s", tokenOfC, short(b))},
		{"c's token, by the founder key", []Ruling{evictToken(founder, tokenOfC)}, "", "", fmt.Sprintf("its token %s was evicted by the founder key", tokenOfC)},
		{"c's token, by others", []Ruling{evictToken(c.Subject(), tokenOfC), evictToken(sister.Subject(), tokenOfC)}, "", "", ""},
		{"b's token, by its issuer", []Ruling{evictToken(a.Subject(), b.last().Token)},
			"", fmt.Sprintf("its token %s was evicted by %s", b.last().Token, short(a)),
			fmt.Sprintf("its ancestor %s joined with token %s, which was evicted by %s", short(b), b.last().Token, short(a))},
		{"c is kept, its token is not", []Ruling{evict(founder, c, c), evictToken(founder, tokenOfC)},
			"", "", fmt.Sprintf("its token %s was evicted by the founder key", tokenOfC)},
		{"c's token is kept, c is not", []Ruling{evict(founder, c), evictToken(founder, tokenOfC, c)}, "", "", "evicted by the founder key"},
	} {
		t.Run(x.what, func(t *testing.T) {
			rulings := NewRulings(x.rulings)
			for i, want := range []string{x.a, x.b, x.c} {
				ends, err := rulings.Judge([]Chain{a, b, c}[i])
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
	leaf, err := MintLeaf(seededRandom("leaf"), namedIdentity(t, "b"), nw.genesis.Network(), b, 1, testTime, time.Hour)
	noError(t, err)
	member, err := (&Trust{Genesis: nw.genesis, Rulings: NewRulings([]Ruling{r})}).Judge(leaf.Claims)
	expectRejected(t, member, err, "not a member of this network: its ancestor node-a was evicted by the founder key: laptop stolen")
	var e *Eviction
	if !errors.Is(err, ErrStranger) || !errors.As(err, &e) || !e.Founder || e.Ruling.Node != nw.root.ID() {
		t.Errorf("got error %v with eviction %+v, want ErrStranger and the founder key's eviction of the root", err, e)
	}

	// Now the record evicts b's token. Its name is the token's label, so the error of b's child names b by its ID.
	r.Node, r.Token, r.Name = ID{}, b.last().Token, "a label"
	c, _ := admitChild(t, b, namedIdentity(t, "b"), "c")
	_, err = NewRulings([]Ruling{r}).Judge(c)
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
		what    string
		rulings []Ruling
		members string
	}{
		{"keeps nothing", []Ruling{evict(founder, b)}, "a"},
		{"keeps b", []Ruling{evict(founder, b, b)}, "abcd+"},
		{"keeps b, which evicts c", []Ruling{evict(founder, b, b), evict(b.Subject(), c)}, "ab"},
		{"keeps c", []Ruling{evict(founder, b, c)}, "acd"},
		{"keeps c, and b's records are ignored", []Ruling{evict(founder, b, c), evict(b.Subject(), c), evict(b.Subject(), d)}, "acd"},
		{"keeps c, which evicts d", []Ruling{evict(founder, b, c), evict(c.Subject(), d)}, "ac"},
		{"keeps d", []Ruling{evict(founder, b, d)}, "ad"},
		{"keeps d, and the evicted c's record is ignored", []Ruling{evict(founder, b, d), evict(c.Subject(), d)}, "ad"},
		{"keeps c and d, and c evicts d", []Ruling{evict(founder, b, d, c), evict(c.Subject(), d)}, "ac"},
		{"keeps the backdated chain of c", []Ruling{evict(founder, b, backdated)}, "a+"},
		{"keeps a, which does not exempt b", []Ruling{evict(founder, b, nw.rootChain)}, "a"},
	} {
		t.Run(x.what, func(t *testing.T) {
			rulings := NewRulings(x.rulings)
			members := ""
			for i, chain := range []Chain{nw.rootChain, b, c, d, backdated} {
				if _, err := rulings.Judge(chain); err == nil {
					members += "abcd+"[i : i+1]
				}
			}
			if members != x.members {
				t.Errorf("members are %s, want %s", members, x.members)
			}
		})
	}
}

// A modelRecord is a revocation record in the reference model. Links are numbered from 1, and 0 is the founder key.
type modelRecord struct {
	by, on int   // the signer and the subject
	token  bool  // the record names the link's token instead of its node
	keeps  []int // the last links of the chains that the record exempts
}

// A modelChain is a chain and all revocation records about it.
type modelChain struct {
	chain    Chain
	standing int // the link of a standing token, or 0; it cannot sign records, and the next link has the same token
	records  []modelRecord
}

// names reports whether the record is about the given link. A record about a standing token is also about the next link,
// which joined with that token.
func (m modelChain) names(record modelRecord, link int) bool {
	return record.on == link || (record.token && m.standing > 0 && record.on == m.standing && link == m.standing+1)
}

// out is the reference implementation of Rulings. The subject of link n is evicted if, for some link up to n, the highest
// ancestor with a record about that link exempts no chain that ends between it and n. Records of evicted signers are
// ignored.
func (m modelChain) out(n int) bool {
	for link := 1; link <= n; link++ {
		for by := range link {
			if by > 0 && (by == m.standing || m.out(by)) { // a standing token or an evicted member has no authority
				continue
			}
			hasRecord, exempt := false, true
			for _, record := range m.records {
				if record.by == by && m.names(record, link) {
					hasRecord = true
					exempt = exempt && slices.ContainsFunc(record.keeps, func(k int) bool { return link <= k && k <= n })
				}
			}
			if !exempt {
				return true
			}
			if hasRecord { // this signer overrides those below it
				break
			}
		}
	}
	return false
}

// rulings converts the model's records to a Rulings.
func (m modelChain) rulings() *Rulings {
	// The model numbers links from 1, and Chain numbers them from 0.
	list := make([]Ruling, len(m.records))
	for i, record := range m.records {
		signer := m.chain.links[0].Nominator
		if record.by > 0 {
			signer = m.chain.Member(record.by - 1)
		}
		list[i] = evict(signer, m.chain.Until(record.on-1))
		if record.token {
			list[i] = evictToken(signer, m.chain.links[record.on-1].token())
		}
		for _, k := range record.keeps {
			list[i].Kept = append(list[i].Kept, m.chain.Until(k-1).Pin())
		}
	}
	return NewRulings(list)
}

// checkAgainstModel fails the test unless Judge and the model agree on every link. It returns the number of links that are
// still members.
func (m modelChain) checkAgainstModel(t *testing.T) (members int) {
	t.Helper()
	rulings := m.rulings()
	for n := 1; n <= m.chain.Depth(); n++ {
		_, err := rulings.Judge(m.chain.Until(n - 1))
		if out := m.out(n); (err != nil) != out {
			t.Fatalf("records %+v, link %d: the model has evicted = %t, but Judge returned %v", m.records, n, out, err)
		}
		if err == nil {
			members++
		}
	}
	return members
}

// randomRecords returns random records by any signer about any link of a chain of the given depth, whether or not the
// signer has authority. standing is the link of the chain's standing token, or 0.
func randomRecords(r *rand.Rand, depth, standing int) (all []modelRecord) {
	for by := range depth + 1 {
		for on := 1; on <= depth; on++ {
			for _, token := range []bool{false, true} {
				// Each combination gets a record with probability 1/4.
				// Roots have no token, and the link after a standing token shares that token, so neither gets a token
				// record.
				noOwnToken := (on == 1 && standing != 1) || on == standing+1
				if r.IntN(4) > 0 || (token && noOwnToken) {
					continue
				}
				s := modelRecord{by: by, on: on, token: token}
				for k := 1; k <= depth; k++ {
					if r.IntN(3) == 0 {
						s.keeps = append(s.keeps, k)
					}
				}
				all = append(all, s)
			}
		}
	}
	return all
}

// For random sets of revocation records, Rulings.Judge agrees with the reference model on every link of chains with and
// without a standing token.
func TestRevocationsMatchReferenceModel(t *testing.T) {
	testenv.Long(t)
	nw := newNetwork(t, "home")
	var chains []modelChain
	for depth := 1; depth <= 5; depth++ {
		plain, _ := nw.chainOfDepth(t, depth)
		chains = append(chains, modelChain{chain: plain}, modelChain{chain: nw.pod(t, depth-1, Server), standing: depth})
	}
	members, evicted := 0, 0
	for seed := range uint64(4000) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := chains[r.IntN(len(chains))]
		m.records = randomRecords(r, m.chain.Depth(), m.standing)
		n := m.checkAgainstModel(t)
		members += n
		evicted += m.chain.Depth() - n
	}
	if members < 1000 || evicted < 1000 {
		t.Errorf("got %d members and %d evicted nodes, want at least 1000 of each for a meaningful test", members, evicted)
	}
}

// In the chain a, b, c, d, node b is compromised. One record by an ancestor of b undoes whatever evictions b has signed.
func TestOneRevocationRecordUndoesRogueEvictions(t *testing.T) {
	testenv.Long(t)
	nw := newNetwork(t, "home")
	const a, b, c, d = 1, 2, 3, 4 // link numbers in the model, where 0 is the founder key
	chain, _ := nw.chainOfDepth(t, d)

	// c may collude with b. For each of the four links, each of the two signs nothing, an eviction, or an eviction that
	// exempts d.
	t.Run("any records by b and c", func(t *testing.T) {
		evictedBeforeRepair := 0
		for combination := range 6561 { // 3 to the 8th: each base-3 digit is the choice of one signer for one link
			var all []modelRecord
			for _, by := range []int{b, c} {
				for on := a; on <= d; on++ {
					if choice := combination % 3; choice > 0 {
						all = append(all, modelRecord{by: by, on: on, keeps: []int{d}[:choice-1]})
					}
					combination /= 3
				}
			}
			if _, err := (modelChain{chain: chain, records: all}).rulings().Judge(chain); err != nil {
				evictedBeforeRepair++
			}
			// The founder key or a evicts b and exempts one descendant, which must then be a member.
			for _, by := range []int{0, a} {
				for _, exempted := range []int{c, d} {
					repaired := modelChain{chain: chain, records: append(all[:len(all):len(all)], modelRecord{by: by, on: b, keeps: []int{exempted}})}
					if _, err := repaired.rulings().Judge(chain.Until(exempted - 1)); err != nil {
						t.Fatalf("records %+v: link %d: got error %v, want a member", repaired.records, exempted, err)
					}
				}
			}
		}
		if evictedBeforeRepair < 3000 {
			t.Errorf("d was evicted in %d cases before the repair, want at least 3000 for a meaningful test", evictedBeforeRepair)
		}
	})

	// Once b is evicted and its descendants are exempted, the result is as if b had signed nothing.
	t.Run("random records by all signers", func(t *testing.T) {
		for seed := range uint64(3000) {
			all := randomRecords(rand.New(rand.NewPCG(seed, 0)), d, 0)
			others := slices.DeleteFunc(slices.Clone(all), func(s modelRecord) bool { return s.by == b || s.on == b })
			repaired := slices.DeleteFunc(slices.Clone(all), func(s modelRecord) bool { return s.by == 0 && s.on == b })
			repaired = append(repaired, modelRecord{by: 0, on: b, keeps: []int{c}})
			without, with := modelChain{chain: chain, records: others}.rulings(), modelChain{chain: chain, records: repaired}.rulings()
			for _, n := range []int{c, d} {
				_, want := without.Judge(chain.Until(n - 1))
				_, got := with.Judge(chain.Until(n - 1))
				if (got == nil) != (want == nil) {
					t.Fatalf("records %+v: link %d: got error %v, but %v without b's records", all, n, got, want)
				}
			}
		}
	})
}

// fullRuling returns a revocation record for a token, with the optional fields set.
func (nw testNetwork) fullRuling() Ruling {
	return Ruling{
		Sealer: nw.root.Key(), Token: TokenID{1, 2, 3}, Out: true, Version: 7, Mode: Client, Joins: testTime.Unix(),
		Name: "web", Reason: "leaked, été 2026", Kept: []ChainPin{{1}, {2}},
	}
}

// A revocation record survives Seal and OpenRuling with typical, maximal and minimal field values.
func TestRevocationRecordRoundTrip(t *testing.T) {
	nw := newNetwork(t, "home")
	network := nw.genesis.Network()
	largest := nw.fullRuling()
	largest.Name, largest.Reason, largest.Kept = strings.Repeat("n", 63), strings.Repeat("r", 63), make([]ChainPin, 255)
	for _, r := range []Ruling{nw.fullRuling(), largest, evict(nw.root.Key(), nw.rootChain), {Sealer: nw.root.Key(), Node: ID{31: 1}, Version: 1, Until: 1}} {
		e, err := r.Seal(nw.root, network)
		noError(t, err)
		got, err := OpenRuling(e, network)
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
	e, err := nw.fullRuling().Seal(nw.root, network)
	noError(t, err)
	for bit := range len(e.Payload) * 8 {
		got, err := OpenRuling(Envelope{Key: e.Key, Payload: flipBit(e.Payload, bit), Seal: e.Seal}, network)
		expectRejected(t, got, err, "parse revocation record: invalid signature")
	}
	for n := range e.Payload {
		if got, err := ParseRuling(e.Payload[:n]); err == nil || !reflect.ValueOf(got).IsZero() {
			t.Errorf("ParseRuling of the first %d bytes = %+v, %v; want an error", n, got, err)
		}
	}
	got, err := ParseRuling(append(e.Payload[:len(e.Payload):len(e.Payload)], 0))
	expectRejected(t, got, err, "parse revocation record: unexpected trailing bytes")
	got, err = OpenRuling(e, NetworkID{1})
	expectRejected(t, got, err, "parse revocation record: invalid signature")
	e, err = nw.root.Seal(DomainNomination, network, nw.fullRuling().Payload())
	noError(t, err)
	got, err = OpenRuling(e, network)
	expectRejected(t, got, err, "parse revocation record: invalid signature")
}

// Seal and OpenRuling both reject each invalid field, and ParseRuling rejects a malformed encoding.
func TestRevocationRecordRefusesInvalidFields(t *testing.T) {
	nw := newNetwork(t, "home")
	nonPrintableError := func(name, reason string) string {
		return fmt.Sprintf("name %q or reason %q contains non-printable characters", name, reason)
	}
	for _, c := range []struct {
		change func(*Ruling)
		want   string
	}{
		{func(r *Ruling) { r.Token = TokenID{} }, "the subject must be exactly one node or one token"},
		{func(r *Ruling) { r.Version = 0 }, "version must be at least 1"},
		{func(r *Ruling) { r.Until = -1 }, "timestamp is before 1970"},
		{func(r *Ruling) { r.Joins = -1 }, "timestamp is before 1970"},
		{func(r *Ruling) { r.Mode = 3 }, `mode "mode(3)" is not valid for the record's subject`},
		{func(r *Ruling) { r.Node, r.Token = ID{1}, TokenID{} }, `mode "client" is not valid for the record's subject`},
		{func(r *Ruling) { r.Name = strings.Repeat("n", 64) }, "name (64 bytes) or reason (18 bytes) is too long (maximum 63 bytes each)"},
		{func(r *Ruling) { r.Reason = strings.Repeat("r", 64) }, "name (3 bytes) or reason (64 bytes) is too long (maximum 63 bytes each)"},
		{func(r *Ruling) { r.Name = "\x1b[2J" }, nonPrintableError("\x1b[2J", "leaked, été 2026")},
		{func(r *Ruling) { r.Reason = "a\nb" }, nonPrintableError("web", "a\nb")},
		{func(r *Ruling) { r.Reason = "\u202eevil" }, nonPrintableError("web", "\u202eevil")},
		{func(r *Ruling) { r.Name, r.Reason = "\xc3", "\xa9" }, nonPrintableError("\xc3", "\xa9")}, // together they are é
		{func(r *Ruling) { r.Until = 1 }, "a record that exempts members must not expire"},
	} {
		// Before the change, the record is about a client-mode token, is named "web" and exempts two chains.
		r := nw.fullRuling()
		c.change(&r)
		e, err := r.Seal(nw.root, nw.genesis.Network())
		expectRejected(t, e, err, "sign revocation record: "+c.want)
		// Sign the payload directly, which bypasses the validation in Ruling.Seal.
		e, err = nw.root.Seal(DomainRuling, nw.genesis.Network(), r.Payload())
		noError(t, err)
		got, err := OpenRuling(e, nw.genesis.Network())
		expectRejected(t, got, err, "parse revocation record: "+c.want)
	}

	// The encoding cannot represent these two defects, so only Check can find them.
	r := nw.fullRuling()
	r.Kept = make([]ChainPin, 256)
	expectRejected(t, nil, r.Check(), "too many members to keep: 256 (maximum 255)")
	r.Kept, r.Node = nil, ID{1}
	expectRejected(t, nil, r.Check(), "the subject must be exactly one node or one token")

	good := nw.fullRuling().Payload() // format version, 8 bytes of Version, subject length, 8 bytes of token ID, Out flag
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
		got, err := ParseRuling(c.payload)
		expectRejected(t, got, err, "parse revocation record: "+c.want)
	}
}

// A parsed record must not change when the caller reuses the input buffer.
func TestRevocationRecordDoesNotAliasInput(t *testing.T) {
	nw := newNetwork(t, "home")
	payload := nw.fullRuling().Payload()
	got, err := ParseRuling(payload)
	noError(t, err)
	clear(payload)
	if !bytes.Equal(got.Payload(), nw.fullRuling().Payload()) {
		t.Error("the parsed record changed with its input buffer")
	}
}

// A signer's next record has a higher version, even if its clock went back.
func TestNextRevocationVersionIncreases(t *testing.T) {
	r := Ruling{Version: uint64(testTime.UnixMilli())}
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
	if got := (Ruling{}).Next(time.Unix(-1, 0)); got != 1 {
		t.Errorf("first version with a clock before 1970 = %d, want 1", got)
	}
}

// KeepsExpiry is encoded as one more entry in the kept list, so older nodes accept the record.
func TestKeepsExpiryEncoding(t *testing.T) {
	r := Ruling{Token: TokenID{1}, Out: true, Version: 1, Kept: make([]ChainPin, MaxKept-1), KeepsExpiry: true}
	withMarker := Ruling{Token: r.Token, Out: true, Version: 1, Kept: append(make([]ChainPin, MaxKept-1), ChainPin([]byte("g2g/keeps-expiry")))}
	got, err := ParseRuling(r.Payload())
	if err != nil || !reflect.DeepEqual(got, r) || !reflect.DeepEqual(r.Payload(), withMarker.Payload()) {
		t.Errorf("ParseRuling: got error %v and %+v, want the original record, with KeepsExpiry encoded as a kept entry",
			err, got)
	}
	r.Kept = withMarker.Kept
	if r.Check() == nil {
		t.Error("Check accepted MaxKept entries, which leaves no space for the KeepsExpiry marker")
	}
}
