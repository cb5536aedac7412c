package wire

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

var now = time.Unix(1_800_000_000, 0)

// testNetwork holds the keys and records of a founder, a server-mode member, a client-mode member and a
// node that has yet to join.
type testNetwork struct {
	genesis                         pki.Genesis
	founder, server, client, joiner *pki.Identity
	serverChain, clientChain        pki.Chain
	gate                            *Gate
	serverRecord, clientRecord      view.MemberRecord // unsigned, so that a test can edit them
	joinerRecord                    view.MemberRecord
	token                           pki.Token
	nomination                      pki.Nomination
	exporter, nonce                 [32]byte
}

// seededIdentity derives an identity from seed.
func seededIdentity(seed byte) *pki.Identity {
	return testutil.IdentityFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
}

// newNetwork returns the same network on every call.
func newNetwork() *testNetwork {
	nw := &testNetwork{founder: seededIdentity(1), server: seededIdentity(2), client: seededIdentity(3), joiner: seededIdentity(4)}
	nw.genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), nw.founder, "home", now))
	nw.serverChain = testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, nw.server.Key(), now))
	nw.token = testutil.Must(pki.NewToken(bytes.NewReader(make([]byte, 16)), pki.Client, now.Add(time.Hour), nw.genesis.Network(), nw.server.ID(), []string{"10.0.0.1:7402"}))
	nw.nomination = pki.Nomination{
		Network: nw.genesis.Network(), Nominator: nw.server.Key(), TokenKey: nw.token.Key(), Mode: pki.Client,
		NotBefore: now.Unix(), NotAfter: now.Add(time.Hour).Unix(), Uses: 1, Version: 1,
	}
	nw.clientChain = testutil.Must(nw.serverChain.Admit(nw.server, nw.client.Key(), nw.nomination, now))
	nw.gate = NewGate(nw.genesis)
	nw.serverRecord = newMemberRecord("oak", pki.Server, nw.serverChain)
	nw.serverRecord.Addresses = []string{"10.0.0.1:7401", "[2001:db8::1]:7401", "oak.example.org:7401"}
	nw.serverRecord.Seeds = []string{"seeds.example.org:7401"}
	nw.serverRecord.Serves = []string{"grpc.health.v1.Health", "pkg.Search"}
	nw.clientRecord = newMemberRecord("leaf", pki.Client, nw.clientChain)
	nw.joinerRecord = newMemberRecord("new", pki.Client, pki.Chain{})
	nw.exporter, nw.nonce = [32]byte{1}, [32]byte{2}
	return nw
}

// newMemberRecord returns an unsigned member record without addresses that expires 72 hours after now. The low 16 bits of
// its sequence, which its heartbeats carry, are 2.
func newMemberRecord(name string, mode pki.Mode, chain pki.Chain) view.MemberRecord {
	return view.MemberRecord{
		Name: name, Mode: mode, Sequence: 0x1_0002, NotAfter: now.Add(72 * time.Hour).Unix(), Epoch: 7, MinEpoch: 5, Incarnation: 3,
		Anchor: view.Link{9}, Period: time.Second, Chain: chain,
	}
}

// sign signs a member record, or panics if it is invalid.
func (nw *testNetwork) sign(i *pki.Identity, c view.MemberRecord) *view.MemberRecord {
	return testutil.Must(SignMemberRecord(i, nw.genesis.Network(), c))
}

// signedServerRecord returns the signed record of the server-mode member, whose name is oak.
func (nw *testNetwork) signedServerRecord() *view.MemberRecord {
	return nw.sign(nw.server, nw.serverRecord)
}

// signPayload signs arbitrary bytes as a member record.
func (nw *testNetwork) signPayload(i *pki.Identity, payload []byte) *gossippb.Envelope {
	return Envelope(testutil.Must(i.Sign(pki.DomainMemberRecord, nw.genesis.Network(), payload)))
}

// editedServerRecord applies change to the server's record and signs it, bypassing the validation in
// SignMemberRecord.
func (nw *testNetwork) editedServerRecord(change func(*gossippb.Contact)) *gossippb.Envelope {
	pb := memberRecordPayload(nw.genesis.Network(), nw.signedServerRecord())
	change(pb)
	return nw.signPayload(nw.server, testutil.Must(proto.Marshal(pb)))
}

// binding returns the binding of a registration at the server by the owner of c.
func (nw *testNetwork) binding(c *view.MemberRecord) pki.Binding {
	return Bind(nw.genesis.Network(), nw.server.ID(), nw.exporter, nw.nonce, nw.token.ID(), c)
}

// validClaim returns the joiner's claim to the token, and the joiner's signed record.
func (nw *testNetwork) validClaim() (pki.Claim, *view.MemberRecord) {
	record := nw.sign(nw.joiner, nw.joinerRecord)
	b := nw.binding(record)
	tokenSignature, identitySignature, err := nw.token.Claim(nw.joiner, b)
	if err != nil {
		panic(err)
	}
	return pki.Claim{
		Binding: b, Nominator: nw.token.Nominator, TokenKey: nw.token.Key(), JoinerKey: nw.joiner.Key(),
		TokenSignature: tokenSignature, IdentitySignature: identitySignature,
	}, record
}

// chainOfDepth returns a chain of the given depth and the identity of its last member. The identities
// derive from seed.
func (nw *testNetwork) chainOfDepth(depth int, seed byte) (pki.Chain, *pki.Identity) {
	chain, nominator := nw.serverChain, nw.server
	n := nw.nomination
	n.Mode, n.MayNominate = pki.Server, true
	for d := 2; d <= depth; d++ {
		joiner := seededIdentity(seed + byte(d))
		chain = testutil.Must(chain.Admit(nominator, joiner.Key(), n, now))
		nominator = joiner
	}
	return chain, nominator
}

// largestRecord returns a member record whose payload has exactly pki.MaxPayload bytes.
func (nw *testNetwork) largestRecord(seed byte) *view.MemberRecord {
	chain, owner := nw.chainOfDepth(pki.MaxDepth, seed)
	c := newMemberRecord("a", pki.Server, chain)
	c.Sequence, c.Epoch, c.Incarnation = 1<<63, 1<<63, 1<<63
	for i := range view.MaxAddresses {
		c.Addresses = append(c.Addresses, fmt.Sprintf("%s%02d.example.org:7401", bytes.Repeat([]byte{'x'}, 40), i))
	}
	// Add seed addresses of 59 characters while they fit, and fill the rest with a shorter one.
	for i := 0; ; i++ {
		next := slices.Concat(c.Seeds, []string{fmt.Sprintf("%s%02d.example.org:7401", bytes.Repeat([]byte{'y'}, 40), i)})
		if remaining := pki.MaxPayload - payloadSize(nw, &c); remaining < 62 {
			// A seed address takes two bytes more than its characters, for its tag and length.
			c.Seeds = append(c.Seeds, string(bytes.Repeat([]byte{'z'}, remaining-2-len(":1")))+":1")
			break
		}
		c.Seeds = next
	}
	signed := nw.sign(owner, c)
	if len(signed.Envelope.Payload) != pki.MaxPayload {
		panic(fmt.Sprintf("largest member record has %d bytes, want %d", len(signed.Envelope.Payload), pki.MaxPayload))
	}
	return signed
}

func payloadSize(nw *testNetwork, c *view.MemberRecord) int {
	return proto.Size(memberRecordPayload(nw.genesis.Network(), c))
}

// expectError fails the test unless err has exactly the message want.
func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want %q", want)
	}
	if got := normalizeSpaces(err.Error()); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// normalizeSpaces replaces the non-breaking spaces that protobuf puts in the error messages of some
// builds.
func normalizeSpaces(s string) string {
	return string(bytes.ReplaceAll([]byte(s), []byte("\u00a0"), []byte(" ")))
}

func keyBytes(k pki.Key) []byte { return k[:] }

// roundTrip marshals and unmarshals m.
func roundTrip[M proto.Message](t testing.TB, m M) M {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	out := m.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(b, out); err != nil {
		t.Fatal(err)
	}
	return out.(M)
}
