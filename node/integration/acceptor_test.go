package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// fakeAcceptor is a Registration server whose responses the test controls. It records the requests that it receives.
type fakeAcceptor struct {
	gossippb.UnimplementedRegistrationServer
	welcome func() *gossippb.RegisterWelcome
	// decide responds to a claim. If it is nil, every claim is refused.
	decide func(c *gossippb.RegisterClaim, welcome *gossippb.RegisterWelcome, exporter [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error)

	mu   sync.Mutex
	seen []*gossippb.RegisterRequest
}

// Register answers a hello with the welcome, and a claim with the result of decide.
func (f *fakeAcceptor) Register(s gossippb.Registration_RegisterServer) error {
	welcome := f.welcome()
	for {
		req, err := s.Recv()
		if err != nil {
			return err
		}
		f.mu.Lock()
		f.seen = append(f.seen, req)
		f.mu.Unlock()
		resp := &gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Welcome{Welcome: welcome}}
		if req.GetClaim() != nil {
			if f.decide == nil {
				return status.Error(codes.PermissionDenied, "the fake acceptor is content with the claim")
			}
			exporter, err := transport.Exporter(s.Context())
			if err != nil {
				return err
			}
			admitted, err := f.decide(req.GetClaim(), welcome, exporter)
			if err != nil {
				return err
			}
			resp.Step = &gossippb.RegisterResponse_Admitted{Admitted: admitted}
		}
		if err := s.Send(resp); err != nil {
			return err
		}
	}
}

// expectOnlyHellos checks that the acceptor has received exactly n requests, and that all of them were hellos.
func (f *fakeAcceptor) expectOnlyHellos(t *testing.T, n int) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, req := range f.seen {
		if req.GetHello() == nil {
			t.Errorf("the fake acceptor received %v, want only hellos", req)
		}
	}
	if len(f.seen) != n {
		t.Errorf("the fake acceptor received %d requests, want %d", len(f.seen), n)
	}
}

// honestWelcome returns the welcome that an honest acceptor with the attacker's genesis and chain would send.
func (a *attacker) honestWelcome() *gossippb.RegisterWelcome {
	return a.welcomeWith(wire.Envelope(a.memberRecord().Envelope))
}

// welcomeWith returns a welcome that carries the given member record.
func (a *attacker) welcomeWith(record *gossippb.Envelope) *gossippb.RegisterWelcome {
	nonce := make([]byte, pki.NonceSize)
	_, _ = rand.Read(nonce)
	return &gossippb.RegisterWelcome{
		Protocol: wire.ProtocolVersion, Genesis: a.genesis.Bytes(), Contact: record, Nonce: nonce, TimeMs: time.Now().UnixMilli(),
	}
}

// An attacker that is not a server-mode member of the token's network waits for joiners, at an address that it has
// taken over or slipped into a token. The joiner detects this before it has sent anything but a hello. A joiner that
// has the founder key has signed nothing with it by then.
func TestJoinerRejectsFakeAcceptor(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		token := founder.newToken(node.NominateRequest{})
		nw.settle()
		memberRecord := wire.Envelope(n1.parts.Self.MemberRecord().Envelope) // public: any Registration port hands it out
		foreigner := nw.foreignFounder(founder)
		outsider := nw.unauthenticatedAttacker("10.0.9.2", founder)
		client := nw.admittedAttacker("10.0.9.3", founder, pki.Client)
		server := nw.admittedAttacker("10.0.9.4", founder, pki.Server)
		joiner := nw.startUnjoined(2)
		rootAdmission := joiner.rootChain(founder.founderKey(), founder.genesis())
		for _, c := range []struct {
			what        string
			who         *attacker
			certificate func(a *attacker) // replaces the attacker's certificate; optional
			welcome     func(a *attacker) *gossippb.RegisterWelcome
			hellos      int // that Join sends: 0 if it already rejects the TLS handshake
			reason      string
		}{
			{"without a network", outsider, withoutNetwork, (*attacker).honestWelcome, 0, "is a member of another network"},
			{"of another network", foreigner, nil, (*attacker).honestWelcome, 0, "is a member of another network"},
			{"of another network, with a certificate for this one", foreigner, withNetworkOf(founder, foreigner),
				(*attacker).honestWelcome, 1,
				"register: refused: read welcome: the remote node and the token belong to different networks"},
			{"with a chain of another network", outsider, withChain(foreigner.chain), (*attacker).honestWelcome, 1,
				"read welcome: read member record of"},
			{"with a chain of another network, and a member's record", outsider, withChain(foreigner.chain),
				sendingRecord(memberRecord), 1,
				"register: refused: cannot verify the remote node's membership: not a member of this network: verify chain: link 1: belongs to network"},
			{"without a chain", outsider, nil, (*attacker).honestWelcome, 1, "missing admission chain"},
			{"without a chain, with a member's record", outsider, nil, sendingRecord(memberRecord), 1,
				"register: refused: cannot verify the remote node's membership: not a member of this network: parse chain: truncated input: 0 bytes left, need 1"},
			{"with a member's chain", outsider, withChain(n1.parts.Self.Member().Chain()), sendingRecord(memberRecord), 1,
				"register: refused: cannot verify the remote node's membership: not a member of this network: the chain is " + n1.ID().Short() + "'s"},
			{"in client mode", client, nil, (*attacker).honestWelcome, 1, "register: refused: read welcome: the remote node is in client mode and cannot admit nodes"},
			{"in client mode, with a member's record", client, nil, sendingRecord(memberRecord), 1, "register: refused: the remote node is in client mode and cannot admit nodes"},
			{"with another member's record", server, nil, sendingRecord(memberRecord), 1,
				"register: refused: the remote node sent the member record of " + n1.ID().Short() + ", but its certificate belongs to " + server.ID().Short()},
			{"with a forged member record", server, nil, sendingRecord(forged(memberRecord)), 1, "register: refused: read welcome: read member record: invalid signature"},
			{"with no welcome", server, nil, func(*attacker) *gossippb.RegisterWelcome { return nil }, 1, "read welcome: the remote node chose protocol version 0"},
		} {
			t.Log(c.what)
			if c.certificate != nil {
				c.certificate(c.who)
			}
			fake := &fakeAcceptor{welcome: func() *gossippb.RegisterWelcome { return c.welcome(c.who) }}
			at := c.who.serve(fake)
			check := expectUnchanged(founder, n1, joiner)
			_, err := joiner.Join(context.Background(), token, at)
			if !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), c.reason) {
				t.Errorf("%s: Join: got %v, want ErrRefused with %q", c.what, err, c.reason)
			}
			check()
			fake.expectOnlyHellos(t, c.hellos)

			// The fake acceptor can neither get the founder key to sign nor see a chain that the key has signed.
			if _, found, _ := joiner.parts.Enroller.JoinRoot(context.Background(), at, nil); found.Founder == founder.genesis().Founder {
				t.Errorf("%s: the fake passed as a server of the founder key's network", c.what)
			}
			if _, _, err := joiner.parts.Enroller.JoinRoot(context.Background(), at, rootAdmission.Bytes()); !errors.Is(err, node.ErrRefused) {
				t.Errorf("%s: JoinRoot: got %v, want ErrRefused", c.what, err)
			}
			check()
			fake.expectOnlyHellos(t, c.hellos+2) // one more for each JoinRoot
			c.who.mint(1, time.Hour)             // restore its honest certificate for the next case
		}
		if _, err := joiner.Join(context.Background(), token, ""); err != nil {
			t.Errorf("joining at the real nominator: %v", err)
		}
		stopAll([]*testNode{founder, n1, joiner})
	})
}

// foreignFounder returns an attacker that has founded another network, which the test network's nodes do not know.
func (nw *testNetwork) foreignFounder(of *testNode) *attacker {
	nw.t.Helper()
	a := nw.unauthenticatedAttacker("10.0.9.9", of)
	founderKey, err := pki.NewIdentity(rand.Reader)
	if err == nil {
		a.genesis, err = pki.Found(rand.Reader, founderKey, "other", time.Now())
	}
	if err == nil {
		a.chain, err = pki.AdmitRoot(founderKey, a.genesis, a.identity.Key(), time.Now())
	}
	if err != nil {
		nw.t.Fatal(err)
	}
	a.mint(1, time.Hour)
	return a
}

// mintFor gives the attacker a certificate that names the given network and chain. Anyone can put any values there.
func (a *attacker) mintFor(network pki.NetworkID, chain pki.Chain) {
	cert, err := pki.MintCertificate(rand.Reader, a.identity, network, chain, 1, time.Now(), time.Hour)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	a.certificate.Store(cert)
}

// withoutNetwork gives the attacker a certificate that names no network and has no chain.
func withoutNetwork(a *attacker) { a.mintFor(pki.NetworkID{}, pki.Chain{}) }

// withChain returns a function that puts chain into an attacker's certificate.
func withChain(chain pki.Chain) func(*attacker) {
	return func(a *attacker) { a.mintFor(a.genesis.Network(), chain) }
}

// withNetworkOf returns a function that gives a a certificate with a's own chain, but with the network ID of victim.
func withNetworkOf(victim *testNode, a *attacker) func(*attacker) {
	return func(*attacker) { a.mintFor(victim.genesis().Network(), a.chain) }
}

// sendingRecord returns a function that builds an attacker's welcome with the given member record.
func sendingRecord(record *gossippb.Envelope) func(*attacker) *gossippb.RegisterWelcome {
	return func(a *attacker) *gossippb.RegisterWelcome { return a.welcomeWith(record) }
}

// forged returns a copy of e with one bit of its signature flipped.
func forged(e *gossippb.Envelope) *gossippb.Envelope {
	signature := append([]byte(nil), e.GetSeal()...)
	signature[0] ^= 1
	return &gossippb.Envelope{Key: e.GetKey(), Payload: e.GetPayload(), Seal: signature}
}
