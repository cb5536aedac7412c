package wire

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A claim travels unchanged from the joiner through the acceptor to the nominator, where it is still valid.
func TestClaimRoundTrip(t *testing.T) {
	nw := newNetwork()
	claim, record := nw.validClaim()
	// The acceptor reads the joiner's claim.
	r, err := nw.gate.RegisterClaim(now, roundTrip(t, EncodeRegisterClaim(claim, record, nw.token)), nw.exporter, nw.nonce, nw.server.ID())
	if err != nil {
		t.Fatal(err)
	}
	want := Registration{Claim: claim, MemberRecord: record, Addresses: nw.token.Addresses}
	if !reflect.DeepEqual(r, want) {
		t.Errorf("\ngot  %+v\nwant %+v", r, want)
	}

	// The acceptor forwards the claim, and the nominator reads and verifies it.
	got, joiner, err := nw.gate.Claim(now, roundTrip(t, EncodeClaim(r.Claim, r.MemberRecord)), nw.server.ID(), nw.token.Nominator)
	if err != nil || !reflect.DeepEqual(got, claim) || !reflect.DeepEqual(joiner, record) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, claim)
	}
	if err := got.Verify(); err != nil {
		t.Error(err)
	}
	if err := nw.nomination.Judge(now, got); err != nil {
		t.Error(err)
	}
}

// Changing any field of a claim in transit invalidates one of its two signatures.
func TestTamperedClaimFailsVerification(t *testing.T) {
	nw := newNetwork()
	claim, record := nw.validClaim()
	// Three valid member records that the claim's signatures do not cover.
	newerRecord := nw.joinerRecord
	newerRecord.Sequence++
	newer := nw.sign(nw.joiner, newerRecord)
	serverModeRecord := nw.joinerRecord
	serverModeRecord.Mode = pki.Server
	asServer := nw.sign(nw.joiner, serverModeRecord)
	impostor := nw.sign(nw.client, nw.joinerRecord)
	for name, c := range map[string]struct {
		change   func(*gossippb.ClaimRequest)
		acceptor pki.ID
	}{
		"exporter":      {func(c *gossippb.ClaimRequest) { c.Exporter[0]++ }, nw.server.ID()},
		"nonce":         {func(c *gossippb.ClaimRequest) { c.Nonce[0]++ }, nw.server.ID()},
		"acceptor":      {func(*gossippb.ClaimRequest) {}, nw.client.ID()},
		"token":         {func(c *gossippb.ClaimRequest) { c.TokenKey = keyBytes(nw.client.Key()) }, nw.server.ID()},
		"member record": {func(c *gossippb.ClaimRequest) { c.Contact = Envelope(newer.Envelope) }, nw.server.ID()},
		"joiner":        {func(c *gossippb.ClaimRequest) { c.Contact = Envelope(impostor.Envelope) }, nw.server.ID()},
		"mode": {func(c *gossippb.ClaimRequest) {
			c.Contact, c.Mode = Envelope(asServer.Envelope), gossippb.Mode_MODE_SERVER
		}, nw.server.ID()},
		"swapped signatures": {func(c *gossippb.ClaimRequest) { c.TokenSeal, c.IdentitySeal = c.IdentitySeal, c.TokenSeal }, nw.server.ID()},
	} {
		t.Run(name, func(t *testing.T) {
			pb := roundTrip(t, EncodeClaim(claim, record))
			c.change(pb)
			// The gate accepts the claim, because it is well-formed. Only Verify checks the signatures.
			got, _, err := nw.gate.Claim(now, pb, c.acceptor, nw.token.Nominator)
			if err != nil {
				t.Fatal(err)
			}
			var refusal *pki.Refusal
			if err := got.Verify(); !errors.As(err, &refusal) {
				t.Errorf("Verify = %v, want a *pki.Refusal", err)
			}
		})
	}
}

// The nominator's gate refuses a forwarded claim with any one malformed field, and returns zero values.
func TestClaimRefusals(t *testing.T) {
	nw := newNetwork()
	claim, record := nw.validClaim()
	for name, c := range map[string]struct {
		change func(*gossippb.ClaimRequest)
		want   string
	}{
		"exporter":        {func(c *gossippb.ClaimRequest) { c.Exporter = nil }, "read claim: TLS exporter value is 0 bytes long, expected 32"},
		"nonce":           {func(c *gossippb.ClaimRequest) { c.Nonce = make([]byte, 33) }, "read claim: nonce is 33 bytes long, expected 32"},
		"token":           {func(c *gossippb.ClaimRequest) { c.TokenKey = nil }, "read claim: token: public key is 0 bytes long, expected 32"},
		"token signature": {func(c *gossippb.ClaimRequest) { c.TokenSeal = nil }, "read claim: signatures are 0 and 64 bytes long, expected 64 each"},
		"identity":        {func(c *gossippb.ClaimRequest) { c.IdentitySeal = make([]byte, 65) }, "read claim: signatures are 64 and 65 bytes long, expected 64 each"},
		"mode":            {func(c *gossippb.ClaimRequest) { c.Mode = 0 }, "read claim: unknown mode 0"},
		"two modes":       {func(c *gossippb.ClaimRequest) { c.Mode = gossippb.Mode_MODE_SERVER }, "read claim: the node requested server mode, but its member record specifies client mode"},
		"member record":   {func(c *gossippb.ClaimRequest) { c.Contact = nil }, "read claim: read member record: missing envelope"},
		"member":          {func(c *gossippb.ClaimRequest) { c.Contact = Envelope(nw.signedServerRecord().Envelope) }, "read claim: read member record of " + nw.server.ID().Short() + ": a joining node must not already have an admission chain"},
	} {
		t.Run(name, func(t *testing.T) {
			pb := roundTrip(t, EncodeClaim(claim, record))
			c.change(pb)
			got, joiner, err := nw.gate.Claim(now, pb, nw.server.ID(), nw.token.Nominator)
			expectError(t, err, c.want)
			if !reflect.DeepEqual(got, pki.Claim{}) || joiner != nil {
				t.Errorf("got %+v, %+v along with the error, want zero values", got, joiner)
			}
		})
	}
}

// The acceptor's gate refuses a joiner's claim with any one malformed field, and returns the zero value.
func TestRegisterClaimRefusals(t *testing.T) {
	nw := newNetwork()
	claim, record := nw.validClaim()
	for name, c := range map[string]struct {
		change func(*gossippb.RegisterClaim)
		want   string
	}{
		"pin":       {func(c *gossippb.RegisterClaim) { c.Nominator = make([]byte, 32) }, "read claim: nominator pin is 32 bytes long, expected 16"},
		"addresses": {func(c *gossippb.RegisterClaim) { c.NominatorAddresses = make([]string, 9) }, "read claim: 9 nominator addresses exceed the limit of 8"},
		"address":   {func(c *gossippb.RegisterClaim) { c.NominatorAddresses = []string{"x:0"} }, `read claim: nominator addresses: address "x:0": port "0" must be a number from 1 to 65535 without leading zeros`},
		"token":     {func(c *gossippb.RegisterClaim) { c.TokenKey = nil }, "read claim: token: public key is 0 bytes long, expected 32"},
	} {
		t.Run(name, func(t *testing.T) {
			pb := roundTrip(t, EncodeRegisterClaim(claim, record, nw.token))
			c.change(pb)
			got, err := nw.gate.RegisterClaim(now, pb, nw.exporter, nw.nonce, nw.server.ID())
			expectError(t, err, c.want)
			if !reflect.DeepEqual(got, Registration{}) {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// welcome returns the server's valid welcome message. The server's clock is 7 ms ahead of now.
func (nw *testNetwork) welcome() *gossippb.RegisterWelcome {
	return &gossippb.RegisterWelcome{
		Protocol: 1, Genesis: nw.genesis.Bytes(), Contact: Envelope(nw.signedServerRecord().Envelope), Nonce: nw.nonce[:], TimeMs: now.UnixMilli() + 7,
	}
}

// ParseWelcome returns the genesis record, member record, nonce and time of a valid welcome message.
func TestWelcome(t *testing.T) {
	nw := newNetwork()
	got, err := ParseWelcome(now, roundTrip(t, nw.welcome()), nw.token.Network)
	want := Welcome{Genesis: nw.genesis, MemberRecord: nw.signedServerRecord(), Nonce: nw.nonce, Time: now.Add(7 * time.Millisecond)}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
}

// The joiner refuses a welcome message that is malformed, or that is not from a server-mode member of the token's network.
func TestWelcomeRefusals(t *testing.T) {
	nw, other := newNetwork(), newOtherNetwork()
	for name, c := range map[string]struct {
		change func(*gossippb.RegisterWelcome)
		want   string
	}{
		"protocol": {func(m *gossippb.RegisterWelcome) { m.Protocol = 2 }, "read welcome: the remote node chose protocol version 2, but this node uses version 1"},
		"nonce":    {func(m *gossippb.RegisterWelcome) { m.Nonce = nil }, "read welcome: nonce is 0 bytes long, expected 32"},
		"genesis":  {func(m *gossippb.RegisterWelcome) { m.Genesis[40]++ }, "read welcome: parse genesis: invalid signature"},
		"network": {func(m *gossippb.RegisterWelcome) {
			m.Genesis, m.Contact = other.genesis.Bytes(), Envelope(other.signedServerRecord().Envelope)
		}, "read welcome: the remote node and the token belong to different networks"},
		"member record": {func(m *gossippb.RegisterWelcome) { m.Contact = Envelope(other.signedServerRecord().Envelope) }, "read welcome: read member record: invalid signature"},
		"client": {func(m *gossippb.RegisterWelcome) {
			m.Contact = Envelope(nw.sign(nw.client, nw.clientRecord).Envelope)
		}, "read welcome: the remote node is in client mode and cannot admit nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			pb := roundTrip(t, nw.welcome())
			c.change(pb)
			got, err := ParseWelcome(now, pb, nw.token.Network)
			expectError(t, err, c.want)
			if !reflect.DeepEqual(got, Welcome{}) {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// CheckHello accepts a joiner only if its range of protocol versions includes version 1.
func TestHello(t *testing.T) {
	if err := CheckHello(&gossippb.RegisterHello{ProtocolMin: 1, ProtocolMax: 4}); err != nil {
		t.Error(err)
	}
	expectError(t, CheckHello(&gossippb.RegisterHello{ProtocolMin: 2, ProtocolMax: 4}), "read hello: the joiner speaks protocol 2 to 4, this node 1")
	expectError(t, CheckHello(nil), "read hello: the joiner speaks protocol 0 to 0, this node 1")
}

// The joiner accepts an admission only if the chain is valid, admits the joiner in the token's mode, and is signed by the
// token's nominator.
func TestAdmitted(t *testing.T) {
	nw := newNetwork()
	chain := testutil.Must(nw.serverChain.Admit(nw.server, nw.joiner.Key(), nw.nomination, now))
	// This chain grants server mode, but the token is for a client.
	byFounder := testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, nw.joiner.Key(), now))
	good := &gossippb.RegisterAdmitted{Chain: chain.Bytes(), ObservedAddress: "2001:db8::9", Contacts: []*gossippb.Envelope{Envelope(nw.signedServerRecord().Envelope)}}
	got, err := nw.gate.Admitted(now, roundTrip(t, good), nw.joiner.Key(), pki.Client, nw.token.Nominator)
	if err != nil || got.Chain.Subject() != nw.joiner.Key() || got.Observed != "2001:db8::9" || len(got.MemberRecords) != 1 {
		t.Fatalf("Admitted = %+v, %v; want the joiner's chain, the observed address and one record", got, err)
	}
	for name, c := range map[string]struct {
		change func(*gossippb.RegisterAdmitted)
		want   string
	}{
		"no chain":   {func(m *gossippb.RegisterAdmitted) { m.Chain = nil }, "read admission: parse chain: truncated input: 0 bytes left, need 1"},
		"broken":     {func(m *gossippb.RegisterAdmitted) { m.Chain[len(m.Chain)-1]++ }, "read admission: verify chain: link 2: invalid signature"},
		"other's":    {func(m *gossippb.RegisterAdmitted) { m.Chain = nw.clientChain.Bytes() }, "read admission: the admission chain belongs to another node (" + nw.client.ID().Short() + ")"},
		"other mode": {func(m *gossippb.RegisterAdmitted) { m.Chain = byFounder.Bytes() }, "read admission: the admission chain grants server mode, but client mode was requested"},
		"observed":   {func(m *gossippb.RegisterAdmitted) { m.ObservedAddress = "x" }, `read admission: observed address "x" is not a canonical IP address`},
		"contacts":   {func(m *gossippb.RegisterAdmitted) { m.Contacts = make([]*gossippb.Envelope, 9) }, "read admission: too many member records: 9 (maximum 8)"},
	} {
		t.Run(name, func(t *testing.T) {
			pb := roundTrip(t, good)
			c.change(pb)
			got, err := nw.gate.Admitted(now, pb, nw.joiner.Key(), pki.Client, nw.token.Nominator)
			expectError(t, err, c.want)
			if !reflect.DeepEqual(got, Admitted{}) {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}

	// The chain is valid, but the token names another nominator.
	_, err = nw.gate.Admitted(now, good, nw.joiner.Key(), pki.Client, nw.client.ID().Pin())
	expectError(t, err, "read admission: the admission was signed by "+nw.server.ID().Short()+", which did not issue the token")
}

// The acceptor reads the nominator's response as either a valid chain for the joiner or a printable refusal, and rejects
// anything else.
func TestDecision(t *testing.T) {
	nw := newNetwork()
	claim, _ := nw.validClaim()
	chain := testutil.Must(nw.serverChain.Admit(nw.server, nw.joiner.Key(), nw.nomination, now))
	got, refusal, err := nw.gate.Decision(&gossippb.ClaimResponse{Chain: chain.Bytes()}, claim, nw.server.ID())
	if err != nil || refusal != nil || got.Subject() != nw.joiner.Key() {
		t.Errorf("Decision = %v, %v, %v; want the joiner's chain", got, refusal, err)
	}
	got, refusal, err = nw.gate.Decision(&gossippb.ClaimResponse{Refusal: "the token expired 3m ago", Proven: true}, claim, nw.server.ID())
	if err != nil || !got.IsZero() || *refusal != (pki.Refusal{Reason: "the token expired 3m ago", Proven: true}) {
		t.Errorf("Decision = %v, %v, %v; want only the proven refusal", got, refusal, err)
	}
	for name, c := range map[string]struct {
		pb   *gossippb.ClaimResponse
		want string
	}{
		"nothing":    {&gossippb.ClaimResponse{}, "read nominator's response: refusal is 0 bytes long, expected 1 to 512"},
		"long":       {&gossippb.ClaimResponse{Refusal: strings.Repeat("x", 513)}, "read nominator's response: refusal is 513 bytes long, expected 1 to 512"},
		"escape":     {&gossippb.ClaimResponse{Refusal: "a\x1b[2J"}, `read nominator's response: refusal "a\x1b[2J" contains non-printable characters`},
		"direction":  {&gossippb.ClaimResponse{Refusal: "a\u202eb"}, `read nominator's response: refusal "a\u202eb" contains non-printable characters`},
		"other's":    {&gossippb.ClaimResponse{Chain: nw.clientChain.Bytes()}, "read nominator's response: the admission chain belongs to another node (" + nw.client.ID().Short() + ")"},
		"other mode": {&gossippb.ClaimResponse{Chain: testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, nw.joiner.Key(), now)).Bytes()}, "read nominator's response: the admission chain grants server mode, but client mode was requested"},
	} {
		t.Run(name, func(t *testing.T) {
			got, refusal, err := nw.gate.Decision(c.pb, claim, nw.server.ID())
			expectError(t, err, c.want)
			if !got.IsZero() || refusal != nil {
				t.Errorf("got %v, %v along with the error, want zero values", got, refusal)
			}
		})
	}

	// The chain is valid, but was not signed by the node that was asked as the nominator.
	_, _, err = nw.gate.Decision(&gossippb.ClaimResponse{Chain: chain.Bytes()}, claim, nw.client.ID())
	expectError(t, err, "read nominator's response: the admission was signed by "+nw.server.ID().Short()+", which did not issue the token")
}

// ParseDone returns the dial-back error, which is empty on success, and rejects one with non-printable characters.
func TestDone(t *testing.T) {
	for in, want := range map[string]string{"": "", "dial 10.0.0.1:7401: refused": "dial 10.0.0.1:7401: refused"} {
		if got, err := ParseDone(&gossippb.RegisterDone{DialBackError: in}); got != want || err != nil {
			t.Errorf("ParseDone(%q) = %q, %v; want %q", in, got, err, want)
		}
	}
	got, err := ParseDone(&gossippb.RegisterDone{DialBackError: "a\nb"})
	expectError(t, err, `read registration result: dial-back error "a\nb" contains non-printable characters`)
	if got != "" {
		t.Errorf("got %q along with the error, want the zero value", got)
	}
}

// Both messages that carry a claim implement claimer, which the compiler checks. Their getters also work on nil messages.
func TestBothClaimMessagesImplementClaimer(t *testing.T) {
	for _, m := range []claimer{(*gossippb.ClaimRequest)(nil), (*gossippb.RegisterClaim)(nil)} {
		if m.GetContact() != nil || proto.Size(m.(proto.Message)) != 0 {
			t.Errorf("a nil %T is not empty", m)
		}
	}
}
