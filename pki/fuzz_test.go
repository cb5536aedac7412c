package pki

import (
	"bytes"
	"crypto/x509/pkix"
	"reflect"
	"testing"
	"unicode/utf8"
)

// rejected reports whether err is not nil. In that case it fails the test unless value is zero.
func rejected(t *testing.T, value any, err error) bool {
	t.Helper()
	if err != nil && !reflect.ValueOf(value).IsZero() {
		t.Errorf("got error %v with value %v, want the zero value", err, value)
	}
	return err != nil
}

// Any text that is accepted as a node ID, network ID, mode or address survives a round trip unchanged.
func FuzzID(f *testing.F) {
	id := namedIdentity(f, "a").ID()
	for _, s := range []string{id.String(), NetworkID(id).String(), "server", "client", "192.0.2.1:7402", "[2001:db8::1]:80", "a.example:1", "g2gn1_", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if id, err := ParseID(s); !rejected(t, id, err) && id.String() != s {
			t.Errorf("%q prints as %s", s, id)
		}
		if network, err := ParseNetworkID(s); !rejected(t, network, err) && network.String() != s {
			t.Errorf("%q prints as %s", s, network)
		}
		if mode, err := ParseMode(s); !rejected(t, mode, err) && mode.String() != s {
			t.Errorf("%q prints as %s", s, mode)
		}
		if CheckAddress(s) == nil {
			var w writer
			w.address(s)
			r := reader{b: w}
			if got := r.address(); got != s || r.done() != nil {
				t.Errorf("%q reads back as %q, %v", s, got, r.err)
			}
		}
	})
}

// Any token that parses has the same text form again, and a mode and addresses that NewToken accepts.
func FuzzToken(f *testing.F) {
	nw := newNetwork(f, "home")
	for _, token := range []Token{nw.token(f, Server), nw.token(f, Client, "192.0.2.1:7402"), nw.token(f, Server, "a.example:1", "[2001:db8::1]:80"), nw.standing(f, 0, Server), nw.standing(f, 1, Client)} {
		f.Add(token.Reveal(), body(f, token))
	}
	f.Fuzz(func(t *testing.T, s string, body []byte) {
		// Random text rarely has a valid checksum, so also try body with each prefix and a correct checksum.
		for _, s := range []string{s, tokenText("g2gs1_", body), tokenText("g2gc1_", body), tokenText("g2gs2_", body), tokenText("g2gc2_", body)} {
			token, err := ParseToken(s)
			if rejected(t, token, err) {
				continue
			}
			if token.Reveal() != s {
				t.Errorf("%q prints as %q", s, token.Reveal())
			}
			if _, err := NewToken(seededRandom(""), token.Mode, testTime, NetworkID{}, ID{}, token.Addresses); err != nil {
				t.Errorf("ParseToken accepted %q, but NewToken rejects its fields: %v", s, err)
			}
		}
	})
}

// Any envelope that parses encodes to the same bytes, and verifying it does not panic.
func FuzzEnvelope(f *testing.F) {
	e, err := namedIdentity(f, "a").Sign(DomainMemberRecord, NetworkID{1}, []byte("payload"))
	noError(f, err)
	f.Add(e.AppendBinary(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := ParseEnvelope(b)
		if rejected(t, e, err) {
			return
		}
		if !bytes.Equal(e.AppendBinary(nil), b) {
			t.Errorf("%x encodes as %x", b, e.AppendBinary(nil))
		}
		_ = e.Verify(DomainMemberRecord, NetworkID{1})
	})
}

// Any genesis record that parses encodes to the same bytes and has a founder key and a valid name.
func FuzzGenesis(f *testing.F) {
	nw := newNetwork(f, "home")
	f.Add(nw.genesis.Bytes(), nw.genesis.envelope.Payload)
	f.Add([]byte{}, []byte{1})
	f.Fuzz(func(t *testing.T, b, payload []byte) {
		inputs := [][]byte{b}
		// Also try payload with a valid signature, so that the fuzzer gets past the signature check.
		if e, err := nw.founder.Sign(DomainGenesis, NetworkID{}, payload); err == nil {
			inputs = append(inputs, e.AppendBinary(nil))
		}
		for _, b := range inputs {
			g, err := ParseGenesis(b)
			if rejected(t, g, err) {
				continue
			}
			if !bytes.Equal(g.Bytes(), b) || g.IsZero() || CheckName(g.Name) != nil {
				t.Errorf("%x parses as %v", b, g)
			}
		}
	})
}

// Any chain that parses or verifies encodes to the same bytes.
func FuzzChain(f *testing.F) {
	nw := newNetwork(f, "home")
	for _, depth := range []int{1, 2, MaxDepth} {
		chain, _ := nw.chainOfDepth(f, depth)
		f.Add(chain.Bytes())
	}
	f.Add(nw.pod(f, 1, Client).Bytes())
	f.Add(nw.standing(f, 0, Server).chain.Bytes())
	f.Add([]byte{0})
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		links, err := parseLinks(b)
		if !rejected(t, links, err) && !bytes.Equal(encodeChain(links...), b) {
			t.Errorf("%x encodes as %x", b, encodeChain(links...))
		}
		chain, err := VerifyChain(b, nw.genesis)
		if !rejected(t, chain, err) && !bytes.Equal(chain.Bytes(), b) {
			t.Errorf("%x verifies as %x", b, chain.Bytes())
		}
	})
}

// Any correctly signed payload that opens as a nomination is valid and encodes to the same bytes.
func FuzzNomination(f *testing.F) {
	nw := newNetwork(f, "home")
	network := nw.genesis.Network()
	f.Add(nw.nomination(f).payload())
	f.Add(Nomination{Network: network, Nominator: nw.root.Key(), Mode: Client, NotAfter: 1, Uses: 1}.payload())
	f.Fuzz(func(t *testing.T, payload []byte) {
		e, err := nw.root.Sign(DomainNomination, network, payload)
		if err != nil {
			return
		}
		n, err := OpenNomination(e, network)
		if rejected(t, n, err) {
			return
		}
		if !bytes.Equal(n.payload(), payload) || n.Check() != nil {
			t.Errorf("%x opens as %v", payload, n)
		}
	})
}

// Any correctly signed payload that opens as a revocation record is valid and encodes to the same bytes. Checking a chain
// against the record does not panic.
func FuzzRevocation(f *testing.F) {
	nw := newNetwork(f, "home")
	network := nw.genesis.Network()
	f.Add(nw.fullRevocation().Payload())
	f.Add(evict(nw.founder.Key(), nw.rootChain).Payload())
	marked := nw.fullRevocation()
	marked.Kept = []ChainPin{{1}, expiryMarker, confinedMarker(marked.Version), {2}, confinedMarker(marked.Version), expiryMarker}
	f.Add(marked.Payload()) // each marker twice
	f.Fuzz(func(t *testing.T, payload []byte) {
		e, err := nw.root.Sign(DomainRevocation, network, payload)
		if err != nil {
			return
		}
		r, err := OpenRevocation(e, network)
		if rejected(t, r, err) {
			return
		}
		if !bytes.Equal(r.Payload(), payload) || r.Check() != nil || r.Signer != nw.root.Key() || !utf8.ValidString(r.Name) || !utf8.ValidString(r.Reason) {
			t.Errorf("%x opens as %+v", payload, r)
		}
		_, _ = NewRevocations([]Revocation{r}).Judge(nw.rootChain)
	})
}

// Any correctly signed payload that opens as a broadcast has its signer as the sender and encodes to the same bytes.
func FuzzBroadcast(f *testing.F) {
	nw := newNetwork(f, "home")
	network := nw.genesis.Network()
	for _, b := range []Broadcast{{Number: 1, Name: "x"}, {Number: 1 << 63, Name: "deploy", Payload: []byte("v2")}} {
		e, err := b.Sign(nw.root, network)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(e.Payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		e, err := nw.root.Sign(DomainBroadcast, network, payload)
		if err != nil {
			return
		}
		b, err := OpenBroadcast(e, network)
		if rejected(t, b, err) {
			return
		}
		again, err := b.Sign(nw.root, network)
		if err != nil || !bytes.Equal(again.Payload, payload) || b.Sender != nw.root.Key() {
			t.Errorf("%x opens as %+v, %v", payload, b, err)
		}
	})
}

// No modification of a certificate, or of its identity and chain extensions, is accepted. The fuzzed extensions are put
// into a correctly self-signed certificate, so that the fuzzer gets past the certificate's own signature check.
func FuzzCertificate(f *testing.F) {
	nw := newNetwork(f, "home")
	cert := nw.certificate(f, "leaf")
	stolen := draftOf(f, cert)
	f.Add(cert.TLS.Certificate[0], stolen.extensions[0].Value, stolen.extensions[1].Value)
	f.Add([]byte{}, []byte{1}, []byte{})
	f.Fuzz(func(t *testing.T, der, identityExt, chain []byte) {
		claims, err := VerifyCertificate(testTime, [][]byte{der})
		if !rejected(t, claims, err) && (claims.Hash != cert.Claims.Hash || !reflect.DeepEqual(claims, cert.Claims)) {
			t.Errorf("modified certificate %x was accepted with claims %+v", der, claims)
		}
		if len(identityExt)+len(chain) > MaxCertificate {
			return
		}
		d := stolen
		d.extensions = []pkix.Extension{{Id: oidIdentity, Value: identityExt}, {Id: oidChain, Value: chain}}
		claims, err = VerifyCertificate(testTime, [][]byte{d.der(t)})
		if !rejected(t, claims, err) && (!bytes.Equal(identityExt, stolen.extensions[0].Value) || !bytes.Equal(chain, stolen.extensions[1].Value)) {
			t.Errorf("modified identity extension %x and chain %x were accepted with claims %+v", identityExt, chain, claims)
		}
	})
}
