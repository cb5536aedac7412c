package pki

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

// A genesis record survives a round trip through Bytes and ParseGenesis.
func TestGenesisParses(t *testing.T) {
	nw := newNetwork(t, "home")
	got, err := ParseGenesis(nw.genesis.Bytes())
	noError(t, err)
	if got.Network() != nw.genesis.Network() || got.Founder != nw.founder.Key() || got.Name != "home" || got.CreatedAt != testTime.Unix() || got.IsZero() {
		t.Errorf("ParseGenesis returned %v, want %v", got, nw.genesis)
	}
	if !bytes.Equal(got.Bytes(), nw.genesis.Bytes()) {
		t.Error("the parsed genesis encodes to different bytes")
	}
	if !(Genesis{}).IsZero() {
		t.Error("IsZero = false for the zero Genesis")
	}
}

// The network ID depends on every field of the genesis.
func TestNetworkIDCoversEveryGenesisField(t *testing.T) {
	founder := namedIdentity(t, "founder")
	seen := map[NetworkID]string{}
	for what, found := range map[string]func() (Genesis, error){
		"baseline":        func() (Genesis, error) { return Found(seededRandom("a"), founder, "name", testTime) },
		"another nonce":   func() (Genesis, error) { return Found(seededRandom("b"), founder, "name", testTime) },
		"another founder": func() (Genesis, error) { return Found(seededRandom("a"), namedIdentity(t, "other"), "name", testTime) },
		"another name":    func() (Genesis, error) { return Found(seededRandom("a"), founder, "name2", testTime) },
		"another time":    func() (Genesis, error) { return Found(seededRandom("a"), founder, "name", testTime.Add(time.Second)) },
	} {
		genesis, err := found()
		noError(t, err)
		if other, ok := seen[genesis.Network()]; ok {
			t.Errorf("%s and %s have the same network ID", what, other)
		}
		seen[genesis.Network()] = what
	}
}

// Found fails for an invalid name, and if the source of randomness runs out.
func TestFoundRefuses(t *testing.T) {
	founder := namedIdentity(t, "founder")
	g, err := Found(seededRandom("a"), founder, "Name", testTime)
	expectRejected(t, g, err, `create network: name "Name": must contain only lowercase letters, digits, hyphens and dots`)
	g, err = Found(strings.NewReader("short"), founder, "name", testTime)
	expectRejected(t, g, err, "create network: unexpected EOF")
}

// ParseGenesis rejects a record that is malformed, has an invalid name, or is not signed by its own founder key for the
// genesis domain and the zero network ID.
func TestParseGenesisRefuses(t *testing.T) {
	founder := namedIdentity(t, "founder")
	foreignPayload := newNetwork(t, "home").genesis.envelope.Payload // names another founder key
	payload := func(version byte, key Key, name string) []byte {
		w := writer{version}
		w.raw(key[:])
		w.time(testTime.Unix())
		w.raw(make([]byte, 16)) // the nonce
		w.short([]byte(name))
		return w
	}
	sign := func(network NetworkID, d Domain, payload []byte) []byte {
		e, err := founder.Sign(d, network, payload)
		noError(t, err)
		return e.AppendBinary(nil)
	}
	valid := sign(NetworkID{}, DomainGenesis, payload(1, founder.Key(), "name"))
	if _, err := ParseGenesis(valid); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "parse genesis: parse envelope: truncated input: 0 bytes left, need 32"},
		{append(valid[:len(valid):len(valid)], 0), "parse genesis: parse envelope: unexpected trailing bytes"},
		{flipBit(valid, 8*40), "parse genesis: invalid signature"}, // byte 40 is in the payload
		{sign(NetworkID{1}, DomainGenesis, payload(1, founder.Key(), "name")), "parse genesis: invalid signature"},
		{sign(NetworkID{}, DomainMemberRecord, payload(1, founder.Key(), "name")), "parse genesis: invalid signature"},
		{sign(NetworkID{}, DomainGenesis, nil), "parse genesis: truncated input: 0 bytes left, need 1"},
		{sign(NetworkID{}, DomainGenesis, payload(2, founder.Key(), "name")), "parse genesis: unsupported version 2, expected 1"},
		{sign(NetworkID{}, DomainGenesis, payload(1, founder.Key(), "name")[:60]), "parse genesis: truncated input: 2 bytes left, need 4"},
		{sign(NetworkID{}, DomainGenesis, append(payload(1, founder.Key(), "name"), 0)), "parse genesis: unexpected trailing bytes"},
		{sign(NetworkID{}, DomainGenesis, foreignPayload), "parse genesis: invalid signature: not signed by the founder key"},
		{sign(NetworkID{}, DomainGenesis, payload(1, founder.Key(), "")), `parse genesis: name "": must be 1 to 63 characters long`},
		{sign(NetworkID{}, DomainGenesis, payload(1, founder.Key(), "a\x1b[2J")), `parse genesis: name "a\x1b[2J": must contain only lowercase letters, digits, hyphens and dots`},
	} {
		got, err := ParseGenesis(c.b)
		expectRejected(t, got, err, c.want)
	}
}

// The all-zero key has small order. Without the weak-key check, anyone could forge a genesis for it, which IsZero would then
// mistake for a missing genesis.
func TestGenesisWithZeroKeyIsRefused(t *testing.T) {
	// A forgery exists only for some payloads, so vary the creation time until one is found.
	for createdAt := range 100 {
		payload := writer{genesisVersion}
		payload.raw(make([]byte, 32)) // the founder key
		payload.time(int64(createdAt))
		payload.raw(make([]byte, 16)) // the nonce
		payload.short([]byte("name"))
		signature := forgeSignature(Key{}, signedMessage(DomainGenesis, NetworkID{}, payload))
		if signature == nil {
			continue
		}
		got, err := ParseGenesis(Envelope{Payload: payload, Signature: signature}.AppendBinary(nil))
		expectRejected(t, got, err, "parse genesis: invalid signature")
		return
	}
	t.Error("test setup: could not forge a signature for any of the payloads")
}

// CheckName accepts 1 to 63 lowercase letters, digits, hyphens and dots. Its errors quote at most 80 characters.
func TestNames(t *testing.T) {
	for _, name := range []string{"a", "0", "a-b.c", strings.Repeat("a", 63)} {
		if err := CheckName(name); err != nil {
			t.Error(err)
		}
	}
	for name, want := range map[string]string{
		"":                       `name "": must be 1 to 63 characters long`,
		strings.Repeat("a", 64):  `name "` + strings.Repeat("a", 64) + `": must be 1 to 63 characters long`,
		strings.Repeat("a", 999): `name "` + strings.Repeat("a", 80) + `": must be 1 to 63 characters long`,
		"A":                      `name "A": must contain only lowercase letters, digits, hyphens and dots`,
		"a_b":                    `name "a_b": must contain only lowercase letters, digits, hyphens and dots`,
		"a b":                    `name "a b": must contain only lowercase letters, digits, hyphens and dots`,
		"é":                      `name "é": must contain only lowercase letters, digits, hyphens and dots`,
		"a/b":                    `name "a/b": must contain only lowercase letters, digits, hyphens and dots`,
	} {
		expectRejected(t, nil, CheckName(name), want)
	}
}
