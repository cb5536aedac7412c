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
	b := Binding{Network: nw.genesis.Network(), Acceptor: nw.root.ID(), Joiner: joiner.ID(), Token: token.ID(), Mode: Server, RecordHash: sha256.Sum256([]byte("contact"))}
	_, _ = seededRandom("exporter").Read(b.Exporter[:])
	_, _ = seededRandom("nonce").Read(b.Nonce[:])
	c := Claim{Binding: b, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: joiner.Key()}
	c.TokenSignature, c.IdentitySignature, err = token.Claim(joiner, b)
	noError(t, err)
	return c, token, joiner
}

// The reasons with which Claim.Verify refuses a claim.
const (
	badTokenReason    = "the token's seal does not fit this connection"
	badIdentityReason = "the identity's seal does not fit this connection"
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
		if kind := reflect.ValueOf(b).Field(i).Kind(); kind != reflect.Array { // only Mode is not an array
			changed := b
			reflect.ValueOf(&changed).Elem().Field(i).SetUint(uint64(Client))
			out[name] = changed
			continue
		}
		for j := range reflect.ValueOf(b).Field(i).Len() {
			changed := b
			element := reflect.ValueOf(&changed).Elem().Field(i).Index(j)
			element.SetUint(element.Uint() ^ 0x40)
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
	mutations := mutatedBindings(good.Binding)
	// Binding has six fields of 32 bytes, a token ID of 8 bytes and a mode.
	if len(mutations) != 6*32+8+1 {
		t.Fatalf("got %d mutated bindings, want one for each byte of Binding", len(mutations))
	}
	for what, b := range mutations {
		t.Run(what, func(t *testing.T) {
			c := good
			c.Binding = b
			expectRefusal(t, c.Verify(), badTokenReason, false)
			// An attacker with one of the two keys can redo that signature, but the other one must still fail.
			tokenSignature, identitySignature, err := token.Claim(joiner, b)
			noError(t, err)
			c.IdentitySignature = identitySignature
			expectRefusal(t, c.Verify(), badTokenReason, false)
			c.TokenSignature, c.IdentitySignature = tokenSignature, good.IdentitySignature
			// A changed token ID no longer matches the token key, so Verify would fail before the identity signature.
			if b.Token == good.Binding.Token {
				expectRefusal(t, c.Verify(), badIdentityReason, true)
			}
		})
	}
}

// Verify refuses a claim with a wrong key or signature. The last argument of expectRefusal is the expected Proven field,
// which is true only if the token's signature is valid.
func TestClaimRefusals(t *testing.T) {
	nw := newNetwork(t, "home")
	good, token, joiner := nw.claim(t)
	// The valid binding is signed again, once by another identity and once by another token.
	thief := namedIdentity(t, "thief")
	_, thiefSignature, err := token.Claim(thief, good.Binding)
	noError(t, err)
	otherToken, err := NewToken(seededRandom("other"), Server, testTime, nw.genesis.Network(), nw.root.ID(), nil)
	noError(t, err)
	otherTokenSignature, _, err := otherToken.Claim(joiner, good.Binding)
	noError(t, err)
	verifyWith := func(change func(*Claim)) error { c := good; change(&c); return c.Verify() }

	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenKey = otherToken.Key() }), badTokenReason, false)
	// The token ID depends on the nominator.
	expectRefusal(t, verifyWith(func(c *Claim) { c.Nominator = thief.ID().Pin() }), badTokenReason, false)
	// The binding names the original token.
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenKey, c.TokenSignature = otherToken.Key(), otherTokenSignature }), badTokenReason, false)
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenSignature = otherTokenSignature }), badTokenReason, false)
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenSignature = nil }), badTokenReason, false)
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenSignature = c.IdentitySignature }), badTokenReason, false)
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenSignature = malleateSignature(c.TokenSignature) }), badTokenReason, false)
	expectRefusal(t, verifyWith(func(c *Claim) { c.JoinerKey = thief.Key() }), badIdentityReason, true)
	// The binding names the original joiner.
	expectRefusal(t, verifyWith(func(c *Claim) { c.JoinerKey, c.IdentitySignature = thief.Key(), thiefSignature }), badIdentityReason, true)
	expectRefusal(t, verifyWith(func(c *Claim) { c.IdentitySignature = thiefSignature }), badIdentityReason, true)
	expectRefusal(t, verifyWith(func(c *Claim) { c.IdentitySignature = nil }), badIdentityReason, true)
	expectRefusal(t, verifyWith(func(c *Claim) { c.IdentitySignature = c.TokenSignature }), badIdentityReason, true)
	expectRefusal(t, verifyWith(func(c *Claim) { c.TokenSignature, c.IdentitySignature = c.IdentitySignature, c.TokenSignature }), badTokenReason, false)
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
	// The same fields, with the leading role "joiner" and its length byte replaced by the role "acceptor".
	var acceptorFields writer
	acceptorFields.short([]byte("acceptor"))
	acceptorFields.raw(good.Binding.fields()[1+len("joiner"):])
	acceptorTranscript := sha256.Sum256(acceptorFields)
	network := nw.genesis.Network()
	for what, message := range map[string]struct {
		network NetworkID
		payload []byte
	}{
		"as acceptor":            {network, acceptorTranscript[:]},
		"IDs swapped":            {network, swapped.transcript()},
		"in another network":     {away.genesis.Network(), transcript},
		"in no network":          {NetworkID{}, transcript},
		"the fields, not hashed": {network, good.Binding.fields()},
		"another hash":           {network, make([]byte, 32)},
	} {
		// Replace each of the claim's two signatures in turn with one over the wrong message.
		c := good
		var err error
		c.TokenSignature, err = signWith(token.identity().signer, DomainRegisterToken, message.network, message.payload)
		noError(t, err)
		if err := c.Verify(); err == nil || err.Error() != badTokenReason {
			t.Errorf("%s: token signature: got error %v, want %q", what, err, badTokenReason)
		}
		c = good
		c.IdentitySignature, err = signWith(joiner.signer, DomainRegisterIdentity, message.network, message.payload)
		noError(t, err)
		if err := c.Verify(); err == nil || err.Error() != badIdentityReason {
			t.Errorf("%s: identity signature: got error %v, want %q", what, err, badIdentityReason)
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
	claim, token, joiner := nw.claim(t)
	// The token is valid for 30 minutes from testTime, and can be used twice.
	good := Nomination{
		Network: nw.genesis.Network(), Nominator: nw.root.Key(), TokenKey: token.Key(), Mode: Server, NotBefore: testTime.Unix(), NotAfter: testTime.Unix() + 1800, Uses: 2,
	}
	other, last := namedIdentity(t, "other").ID(), namedIdentity(t, "last").ID()
	for _, c := range []struct {
		want   string        // the reason for the refusal; empty if the claim is accepted
		at     time.Duration // when the claim is checked, relative to testTime
		change func(*Nomination)
	}{
		{"", 0, func(*Nomination) {}},
		{"", -5 * time.Minute, func(*Nomination) {}},                   // early by exactly Tolerance
		{"", 1799*time.Second + time.Second - 1, func(*Nomination) {}}, // the last nanosecond before the expiry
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
		// If the token is also expired and used up, the revocation is the reason that is reported.
		{"the token was revoked 0s ago", 0, func(n *Nomination) { n.RevokedAt, n.NotAfter, n.Used = testTime.Unix(), testTime.Unix()-1, 2 }},
	} {
		n := good
		c.change(&n)
		err := n.Judge(testTime.Add(c.at), claim)
		if c.want != "" {
			expectRefusal(t, err, c.want, true)
		} else if err != nil {
			t.Errorf("Judge at offset %s: got error %v, want none", c.at, err)
		}
	}
}

// Span omits trailing zero units, and clamps values that a time.Duration cannot hold.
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
