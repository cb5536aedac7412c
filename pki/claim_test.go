package pki

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"
)

// claim returns a valid claim, and the token and joiner that signed it.
func (nw testNetwork) claim(t testing.TB) (Claim, Token, *Identity) {
	t.Helper()
	joiner := namedIdentity(t, "joiner")
	token, err := NewToken(seededRandom("token"), Server, testTime.Add(time.Hour), nw.genesis.Network(), nw.root.ID(), nil)
	noError(t, err)
	b := Binding{Network: nw.genesis.Network(), Acceptor: nw.root.ID(), Joiner: joiner.ID(), Token: token.ID(), Mode: Server, Contact: sha256.Sum256([]byte("contact"))}
	_, _ = seededRandom("exporter").Read(b.Exporter[:])
	_, _ = seededRandom("nonce").Read(b.Nonce[:])
	c := Claim{Binding: b, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: joiner.Key()}
	c.TokenSeal, c.IdentitySeal, err = token.Claim(joiner, b)
	noError(t, err)
	return c, token, joiner
}

const (
	noToken    = "the token's seal does not fit this connection"
	noIdentity = "the identity's seal does not fit this connection"
)

// expectRefusal fails the test unless err is a *Refusal with the given Reason and Proven fields.
func expectRefusal(t *testing.T, err error, reason string, proven bool) {
	t.Helper()
	expectRejected(t, nil, err, reason)
	var r *Refusal
	if !errors.As(err, &r) || r.Proven != proven || r.Reason != reason {
		t.Errorf("got %#v, want a *Refusal with Reason %q and Proven %t", err, reason, proven)
	}
}

// mutatedBindings returns copies of b that each differ from it in one byte of an array field, or in the mode.
func mutatedBindings(b Binding) map[string]Binding {
	out := map[string]Binding{}
	for i := range reflect.TypeFor[Binding]().NumField() {
		name := reflect.TypeFor[Binding]().Field(i).Name
		if kind := reflect.ValueOf(b).Field(i).Kind(); kind != reflect.Array {
			changed := b
			reflect.ValueOf(&changed).Elem().Field(i).SetUint(uint64(Client))
			out[name] = changed
			continue
		}
		for j := range reflect.ValueOf(b).Field(i).Len() {
			changed := b
			at := reflect.ValueOf(&changed).Elem().Field(i).Index(j)
			at.SetUint(at.Uint() ^ 0x40)
			out[fmt.Sprint(name, " byte ", j)] = changed
		}
	}
	return out
}

// Both signatures of a claim cover every byte of its binding.
func TestClaimBindsEverything(t *testing.T) {
	nw := newNetwork(t, "home")
	good, token, joiner := nw.claim(t)
	noError(t, good.Verify())
	all := mutatedBindings(good.Binding)
	// Binding has six fields of 32 bytes, a token ID of 8 bytes and a mode.
	if len(all) != 6*32+8+1 {
		t.Fatalf("got %d mutated bindings, want one for each byte of Binding", len(all))
	}
	for what, b := range all {
		t.Run(what, func(t *testing.T) {
			c := good
			c.Binding = b
			expectRefusal(t, c.Verify(), noToken, false)
			// An attacker with one of the two keys can redo that signature, but the other one must still fail.
			tokenSignature, identitySignature, err := token.Claim(joiner, b)
			noError(t, err)
			c.IdentitySeal = identitySignature
			expectRefusal(t, c.Verify(), noToken, false)
			c.TokenSeal, c.IdentitySeal = tokenSignature, good.IdentitySeal
			if b.Token == good.Binding.Token {
				expectRefusal(t, c.Verify(), noIdentity, true)
			}
		})
	}
}

func TestClaimRefusals(t *testing.T) {
	nw := newNetwork(t, "home")
	good, token, joiner := nw.claim(t)
	thief := namedIdentity(t, "thief")
	_, byThief, err := token.Claim(thief, good.Binding)
	noError(t, err)
	other, err := NewToken(seededRandom("other"), Server, testTime, nw.genesis.Network(), nw.root.ID(), nil)
	noError(t, err)
	byOther, _, err := other.Claim(joiner, good.Binding)
	noError(t, err)
	with := func(change func(*Claim)) error { c := good; change(&c); return c.Verify() }

	expectRefusal(t, with(func(c *Claim) { c.TokenKey = other.Key() }), noToken, false)
	expectRefusal(t, with(func(c *Claim) { c.Nominator = thief.ID().Pin() }), noToken, false)                 // another nominator under this one's ID
	expectRefusal(t, with(func(c *Claim) { c.TokenKey, c.TokenSeal = other.Key(), byOther }), noToken, false) // another token under this one's ID
	expectRefusal(t, with(func(c *Claim) { c.TokenSeal = byOther }), noToken, false)
	expectRefusal(t, with(func(c *Claim) { c.TokenSeal = nil }), noToken, false)
	expectRefusal(t, with(func(c *Claim) { c.TokenSeal = c.IdentitySeal }), noToken, false)
	expectRefusal(t, with(func(c *Claim) { c.TokenSeal = malleateSignature(c.TokenSeal) }), noToken, false)
	expectRefusal(t, with(func(c *Claim) { c.JoinerKey = thief.Key() }), noIdentity, true)
	expectRefusal(t, with(func(c *Claim) { c.JoinerKey, c.IdentitySeal = thief.Key(), byThief }), noIdentity, true) // another joiner under this one's ID
	expectRefusal(t, with(func(c *Claim) { c.IdentitySeal = byThief }), noIdentity, true)
	expectRefusal(t, with(func(c *Claim) { c.IdentitySeal = nil }), noIdentity, true)
	expectRefusal(t, with(func(c *Claim) { c.IdentitySeal = c.TokenSeal }), noIdentity, true)
	expectRefusal(t, with(func(c *Claim) { c.TokenSeal, c.IdentitySeal = c.IdentitySeal, c.TokenSeal }), noToken, false)
	if r := (&Refusal{Reason: "why"}); r.Error() != "why" {
		t.Errorf("Refusal.Error() = %q, want the reason", r)
	}
}

// A signature by the right key must not verify as a claim if it was made for another role, for another network, or with the
// acceptor and joiner swapped.
func TestClaimIsNotReflected(t *testing.T) {
	nw, away := newNetwork(t, "home"), newNetwork(t, "away")
	good, token, joiner := nw.claim(t)
	transcript := good.Binding.transcript()
	swapped := good.Binding
	swapped.Acceptor, swapped.Joiner = swapped.Joiner, swapped.Acceptor
	var acceptor writer
	acceptor.short([]byte("acceptor"))
	acceptor.raw(good.Binding.fields()[1+len("joiner"):])
	asAcceptor := sha256.Sum256(acceptor)
	network := nw.genesis.Network()
	for what, m := range map[string]struct {
		network NetworkID
		payload []byte
	}{
		"as acceptor":            {network, asAcceptor[:]},
		"IDs swapped":            {network, swapped.transcript()},
		"in another network":     {away.genesis.Network(), transcript},
		"in no network":          {NetworkID{}, transcript},
		"the fields, not hashed": {network, good.Binding.fields()},
		"another hash":           {network, make([]byte, 32)},
	} {
		c := good
		var err error
		c.TokenSeal, err = signWith(token.identity().signer, DomainRegisterToken, m.network, m.payload)
		noError(t, err)
		if err := c.Verify(); err == nil || err.Error() != noToken {
			t.Errorf("%s: token signature: got error %v, want %q", what, err, noToken)
		}
		c = good
		c.IdentitySeal, err = signWith(joiner.signer, DomainRegisterIdentity, m.network, m.payload)
		noError(t, err)
		if err := c.Verify(); err == nil || err.Error() != noIdentity {
			t.Errorf("%s: identity signature: got error %v, want %q", what, err, noIdentity)
		}
	}
	if !bytes.Equal(transcript, good.Binding.transcript()) {
		t.Error("the transcript changed")
	}
}

// A nomination accepts a claim only if the token, network, mode and joiner match, and the token is valid at that time, not
// revoked and not used up.
func TestNominationChecksClaim(t *testing.T) {
	nw := newNetwork(t, "home")
	c, token, joiner := nw.claim(t)
	good := Nomination{
		Network: nw.genesis.Network(), Nominator: nw.root.Key(), TokenKey: token.Key(), Mode: Server, NotBefore: testTime.Unix(), NotAfter: testTime.Unix() + 1800, Uses: 2,
	}
	other, last := namedIdentity(t, "other").ID(), namedIdentity(t, "last").ID()
	for _, k := range []struct {
		want   string
		at     time.Duration
		change func(*Nomination)
	}{
		{"", 0, func(*Nomination) {}},
		{"", -5 * time.Minute, func(*Nomination) {}},
		{"", 1799*time.Second + time.Second - 1, func(*Nomination) {}},
		{"", 0, func(n *Nomination) { n.For = joiner.ID() }},
		{"", 0, func(n *Nomination) { n.Used = 1 }},
		{"the token belongs to another nomination", 0, func(n *Nomination) { n.TokenKey[0] ^= 1 }},
		{"the token belongs to another nomination", 0, func(n *Nomination) { n.Network[0] ^= 1 }},
		{"the token admits in client mode, server mode was asked for", 0, func(n *Nomination) { n.Mode = Client }},
		{fmt.Sprintf("the token is for node %s, not for %s", other, joiner.ID()), 0, func(n *Nomination) { n.For = other }},
		{"the token was revoked 3m ago", 3 * time.Minute, func(n *Nomination) { n.RevokedAt = testTime.Unix() }},
		{"the token is valid only in 5m1s: is a clock wrong?", -5*time.Minute - time.Second, func(*Nomination) {}},
		{"the token is valid only in 9m: is a clock wrong?", -9 * time.Minute, func(*Nomination) {}},
		{"the token expired 0s ago", 30 * time.Minute, func(*Nomination) {}},
		{"the token expired 2h5m ago", 155 * time.Minute, func(*Nomination) {}},
		{"the token is used up: 2 of 2, last by an unknown node", 0, func(n *Nomination) { n.Used = 2 }},
		{"the token is used up: 2 of 2, last by " + last.String(), 0, func(n *Nomination) { n.Used, n.Users = 2, []TokenUse{{other, 1}, {last, 2}} }},
		{"the token was revoked 0s ago", 0, func(n *Nomination) { n.RevokedAt, n.NotAfter, n.Used = testTime.Unix(), testTime.Unix()-1, 2 }},
	} {
		n := good
		k.change(&n)
		err := n.Judge(testTime.Add(k.at), c)
		if k.want != "" {
			expectRefusal(t, err, k.want, true)
		} else if err != nil {
			t.Errorf("Judge at offset %s: got error %v, want none", k.at, err)
		}
	}
}

func TestSpan(t *testing.T) {
	for seconds, want := range map[int64]string{
		0: "0s", 1: "1s", 59: "59s", 60: "1m", 61: "1m1s", 600: "10m", 3600: "1h", 3601: "1h0m1s", 3660: "1h1m", 7500: "2h5m", 36000: "10h", 36600: "10h10m", 360000: "100h",
		-60: "-1m", math.MaxInt64: "2562047h47m16s", math.MinInt64: "-2562047h47m16s",
	} {
		if got := Span(seconds); got != want {
			t.Errorf("%d s prints as %q, want %q", seconds, got, want)
		}
	}
}
