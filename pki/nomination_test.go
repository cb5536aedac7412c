package pki

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"
)

// nomination returns a nomination by the root with every field set.
func (nw testNetwork) nomination(t testing.TB) Nomination {
	t.Helper()
	return Nomination{
		Network: nw.genesis.Network(), Nominator: nw.root.Key(), TokenKey: namedIdentity(t, "token").Key(), Mode: Server, MayNominate: true,
		NotBefore: testTime.Unix(), NotAfter: testTime.Unix() + 1800, Uses: 3, For: namedIdentity(t, "joiner").ID(), Label: "für café", Version: 5, RevokedAt: testTime.Unix() + 60,
		Used: 2, Users: []TokenUse{{namedIdentity(t, "a").ID(), testTime.Unix() + 1}, {namedIdentity(t, "b").ID(), testTime.Unix() + 2}},
	}
}

// A nomination survives Sign and OpenNomination with typical, minimal and maximal field values.
func TestNominationRoundTrip(t *testing.T) {
	nw := newNetwork(t, "home")
	for _, n := range []Nomination{
		nw.nomination(t),
		{Network: nw.genesis.Network(), Nominator: nw.root.Key(), Mode: Client, NotAfter: 1, Uses: 1},
		{
			Network: nw.genesis.Network(), Nominator: nw.root.Key(), Mode: Client, NotAfter: int64(MaxTokenLife / time.Second), Uses: MaxUses, Used: MaxUses,
			Label: strings.Repeat("x", MaxLabel), Version: math.MaxUint64, RevokedAt: math.MaxInt64, Users: make([]TokenUse, MaxUsers),
		},
	} {
		e, err := n.Sign(nw.root)
		noError(t, err)
		got, err := OpenNomination(e, nw.genesis.Network())
		noError(t, err)
		if !reflect.DeepEqual(got, n) || !bytes.Equal(got.payload(), e.Payload) || got.TokenID() != n.TokenKey.TokenID(n.Nominator.ID().Pin()) {
			t.Errorf("opened as\n%v, want\n%v", got, n)
		}
	}
}

// Check, Sign and OpenNomination all reject each invalid field.
func TestNominationFields(t *testing.T) {
	nw := newNetwork(t, "home")
	const maxTTL = 30 * 24 * 3600
	for _, c := range []struct {
		want   string
		change func(*Nomination)
	}{
		{"unknown mode(0)", func(n *Nomination) { n.Mode = 0 }},
		{"unknown mode(3)", func(n *Nomination) { n.Mode = 3 }},
		{"a client-mode member may not nominate", func(n *Nomination) { n.Mode = Client }},
		{"invalid number of uses 0: must be between 1 and 10000", func(n *Nomination) { n.Uses = 0 }},
		{"invalid number of uses 10001: must be between 1 and 10000", func(n *Nomination) { n.Uses = 10_001 }},
		{"invalid TTL of 0 seconds: must be between 1 and 2592000 seconds", func(n *Nomination) { n.NotAfter = n.NotBefore }},
		{"invalid TTL of -1 seconds: must be between 1 and 2592000 seconds", func(n *Nomination) { n.NotAfter = n.NotBefore - 1 }},
		{"invalid TTL of 2592001 seconds: must be between 1 and 2592000 seconds", func(n *Nomination) { n.NotAfter = n.NotBefore + maxTTL + 1 }},
		{"invalid TTL of 2 seconds: must be between 1 and 2592000 seconds", func(n *Nomination) { n.NotBefore, n.NotAfter = -1, 1 }},
		{"invalid TTL of -1 seconds: must be between 1 and 2592000 seconds", func(n *Nomination) { n.NotBefore, n.NotAfter = math.MinInt64, math.MaxInt64 }},
		{"label is too long: 64 bytes (maximum 63)", func(n *Nomination) { n.Label = strings.Repeat("x", 64) }},
		{`label "a\nb" contains non-printable characters`, func(n *Nomination) { n.Label = "a\nb" }},
		{`label "\x1b[2J" contains non-printable characters`, func(n *Nomination) { n.Label = "\x1b[2J" }},
		{`label "\x7f" contains non-printable characters`, func(n *Nomination) { n.Label = "\x7f" }},
		{`label "\u009b2J" contains non-printable characters`, func(n *Nomination) { n.Label = "\u009b2J" }},
		{`label "a\u202eb" contains non-printable characters`, func(n *Nomination) { n.Label = "a\u202eb" }},
		{`label "a\u2028b" contains non-printable characters`, func(n *Nomination) { n.Label = "a\u2028b" }},
		{`label "\xff" contains non-printable characters`, func(n *Nomination) { n.Label = "\xff" }},
		{"label \"\ufffd\" contains non-printable characters", func(n *Nomination) { n.Label = "\ufffd" }},
		{"inconsistent use counts: 2 recorded, 1 used, 3 allowed", func(n *Nomination) { n.Used = 1 }},
		{"inconsistent use counts: 2 recorded, 4 used, 3 allowed", func(n *Nomination) { n.Used = 4 }},
		{"inconsistent use counts: 17 recorded, 17 used, 20 allowed", func(n *Nomination) { n.Uses, n.Used, n.Users = 20, 17, make([]TokenUse, 17) }},
		{"revocation time is before 1970", func(n *Nomination) { n.RevokedAt = -1 }},
	} {
		// Before the change, the nomination is in server mode, may nominate, and has recorded 2 of its 3 uses.
		n := nw.nomination(t)
		c.change(&n)
		expectRejected(t, nil, n.Check(), c.want)
		e, err := n.Sign(nw.root)
		expectRejected(t, e, err, "sign nomination: "+c.want)
		if len(n.Users) > MaxUsers || !n.Mode.Valid() {
			continue // the parser reports these with different messages
		}
		// Sign the payload directly, which bypasses the validation in Nomination.Sign.
		e, err = nw.root.Sign(DomainNomination, n.Network, n.payload())
		noError(t, err)
		got, err := OpenNomination(e, n.Network)
		expectRejected(t, got, err, "parse nomination: "+c.want)
	}

	// A TTL of exactly 30 days is valid.
	longestLived := nw.nomination(t)
	longestLived.NotAfter = longestLived.NotBefore + maxTTL
	noError(t, longestLived.Check())
}

// Only the nominator can sign a nomination, and OpenNomination rejects wrong signatures and malformed payloads.
func TestNominationRefusesWrongSignerAndMalformedPayload(t *testing.T) {
	nw, away := newNetwork(t, "home"), newNetwork(t, "away")
	n, other := nw.nomination(t), namedIdentity(t, "other")
	network := n.Network
	e, err := n.Sign(other)
	expectRejected(t, e, err, "sign nomination: the signing key does not belong to the nominator")
	sign := func(i *Identity, d Domain, network NetworkID, payload []byte) Envelope {
		e, err := i.Sign(d, network, payload)
		noError(t, err)
		return e
	}
	foreign := n
	foreign.Network = away.genesis.Network()
	payload := n.payload()
	withByte := func(i int, v byte) []byte {
		b := bytes.Clone(payload)
		b[i] = v
		return b
	}
	labelOffset := 1 + 3*32 + 2 + 8 + 8 + 4 + 32 // of the label's length byte
	countOffset := len(payload) - 2*40 - 1       // of the number of recorded uses, which take 40 bytes each
	for _, c := range []struct {
		e    Envelope
		want string
	}{
		{sign(other, DomainNomination, network, payload), "invalid signature: the signing key or network does not match the record"},
		{sign(nw.root, DomainNomination, network, foreign.payload()), "invalid signature: the signing key or network does not match the record"},
		{sign(nw.root, DomainNomination, away.genesis.Network(), payload), "invalid signature"},
		{sign(nw.root, DomainMemberRecord, network, payload), "invalid signature"},
		{Envelope{Key: nw.root.Key(), Payload: make([]byte, MaxPayload+1)}, "payload is too large: 6145 bytes (maximum 6144)"},
		{sign(nw.root, DomainNomination, network, nil), "truncated input: 0 bytes left, need 1"},
		// Byte 0 is the version, byte 97 is the mode and byte 98 is the MayNominate flag.
		{sign(nw.root, DomainNomination, network, withByte(0, 2)), "unsupported version 2, expected 1"},
		{sign(nw.root, DomainNomination, network, withByte(97, 0)), "mode 0 is unknown"},
		{sign(nw.root, DomainNomination, network, withByte(98, 2)), "flag 2 is neither 0 nor 1"},
		{sign(nw.root, DomainNomination, network, withByte(labelOffset, 255)), "truncated input: 111 bytes left, need 255"},
		{sign(nw.root, DomainNomination, network, withByte(countOffset, 17)), "too many recorded token uses: 17 (maximum 16)"},
		{sign(nw.root, DomainNomination, network, withByte(countOffset, 3)), "truncated input: 0 bytes left, need 32"},
		{sign(nw.root, DomainNomination, network, withByte(countOffset, 1)), "unexpected trailing bytes"},
		{sign(nw.root, DomainNomination, network, append(bytes.Clone(payload), 0)), "unexpected trailing bytes"},
	} {
		got, err := OpenNomination(c.e, network)
		expectRejected(t, got, err, "parse nomination: "+c.want)
		if strings.Contains(c.want, ErrSignature.Error()) != errors.Is(err, ErrSignature) {
			t.Errorf("errors.Is(%q, ErrSeal) is %t", err, errors.Is(err, ErrSignature))
		}
	}
}

// WithUse and Revoked increase the version and leave the original unchanged. Only the latest MaxUsers uses are listed.
func TestNominationWithUseAndRevoked(t *testing.T) {
	n := newNetwork(t, "home").nomination(t) // has version 5 and 2 uses
	n.Uses, n.RevokedAt = 100, 0
	before := n.payload()
	used := n
	for i := range 20 {
		used = used.WithUse(ID{byte(i)}, testTime.Add(time.Duration(i)*time.Second))
		noError(t, used.Check())
	}
	// Users holds the last 16 joiners, whose IDs are 4 to 19.
	if used.Used != 22 || used.Version != 25 || len(used.Users) != MaxUsers ||
		used.Users[MaxUsers-1] != (TokenUse{ID{19}, testTime.Unix() + 19}) || used.Users[0].Joiner != (ID{4}) {
		t.Errorf("after 20 more uses: got %v, want 22 uses, version 25 and the latest MaxUsers joiners", used)
	}
	revoked := n.Revoked(testTime)
	if revoked.RevokedAt != testTime.Unix() || revoked.Version != 6 || revoked.Check() != nil {
		t.Errorf("after Revoked: got %v, want a valid nomination with version 6 and the revocation time", revoked)
	}
	// With spare capacity in Users, an append without a copy would share the backing array.
	n.Users = append(make([]TokenUse, 0, 8), n.Users...)
	a, b := n.WithUse(ID{1}, testTime), n.WithUse(ID{2}, testTime)
	if a.Users[2].Joiner != (ID{1}) || b.Users[2].Joiner != (ID{2}) || !bytes.Equal(n.payload(), before) {
		t.Error("WithUse modified the original nomination or another copy")
	}
}
