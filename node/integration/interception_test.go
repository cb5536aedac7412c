package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// An interceptor records the plaintext that a joiner sends through an attacker, which terminates the joiner's TLS and
// opens its own connection to the real acceptor.
type interceptor struct {
	mu  sync.Mutex
	saw bytes.Buffer // what the joiner sent, in the clear
}

func (r *interceptor) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.saw.Write(b)
}

// sent reports whether the joiner's plaintext contains what.
func (r *interceptor) sent(what []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.saw.Bytes(), what)
}

// relayTo starts intercepting connections to acceptor with the attacker's certificate, until the test ends. It also
// returns the address that joiners must dial.
func (a *attacker) relayTo(acceptor string) (*interceptor, string) {
	a.nw.t.Helper()
	l, err := a.host.Listen(":0")
	if err != nil {
		a.nw.t.Fatal(err)
	}
	r := &interceptor{}
	var carriers sync.WaitGroup
	carriers.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			carriers.Go(func() { a.carry(in, acceptor, r) })
		}
	})
	a.nw.t.Cleanup(func() {
		_ = l.Close()
		carriers.Wait()
	})
	return r, l.Addr().String()
}

// carry copies between a joiner's connection and the acceptor, and records the joiner's plaintext in r.
func (a *attacker) carry(in net.Conn, acceptor string, r *interceptor) {
	unverified := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, InsecureSkipVerify: true}
	out, err := a.host.Dial(context.Background(), acceptor)
	if err != nil {
		_ = in.Close()
		return
	}
	ours := unverified.Clone()
	ours.Certificates = []tls.Certificate{a.Certificate().TLS}
	joiner, upstream := tls.Server(in, ours), tls.Client(out, unverified)
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(io.MultiWriter(upstream, r), joiner); _ = upstream.Close() })
	both.Go(func() { _, _ = io.Copy(joiner, upstream); _ = joiner.Close() })
	both.Wait()
}

// An attacker between joiner and acceptor terminates TLS with its own certificate, first as a member and then as a
// non-member whose certificate names the network. The joiner sees that the certificate does not match the member
// record, and sends nothing but a hello.
func TestRelayThatTerminatesTLS(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		token := founder.newToken(node.NominateRequest{})
		member, outsider := nw.admittedAttacker("10.0.9.1", founder, pki.Server), nw.unauthenticatedAttacker("10.0.9.2", founder)
		joiner := nw.startUnjoined(1)
		for _, c := range []struct {
			who    *attacker
			reason string
		}{
			{member, fmt.Sprintf("register: refused: the remote node sent the member record of %s, but its certificate belongs to %s", founder.ID().Short(), member.ID().Short())},
			{outsider, "register: refused: cannot verify the remote node's membership: not a member of this network: parse chain: truncated input: 0 bytes left, need 1"},
		} {
			recorded, at := c.who.relayTo(founder.Info().Register)
			joiner.expectJoinRefused(token, at, c.reason, founder)
			hello, _ := proto.Marshal(&gossippb.RegisterHello{ProtocolMin: wire.ProtocolVersion, ProtocolMax: wire.ProtocolVersion})
			if !recorded.sent(hello) {
				t.Error("the relay did not even see the hello")
			}
			tokenKey, joinerKey := token.Key(), joiner.parts.Self.Identity.Key()
			for what, secret := range map[string][]byte{"token's key": tokenKey[:], "joiner's key": joinerKey[:],
				"joiner's name": []byte(joiner.name)} {
				if recorded.sent(secret) {
					t.Errorf("the relay saw the %s", what)
				}
			}
		}
		if _, err := joiner.Join(context.Background(), token, ""); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{founder, joiner})
	})
}

// A member acts as an acceptor, and replays the joiner's claim elsewhere, unchanged and with another member record. Both
// signatures of a claim are bound to the connection that it was made for. Every replay is therefore refused, and the
// joiner can still use its token.
func TestReplayedRegistration(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		token := founder.newToken(node.NominateRequest{})
		nw.settle()
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		accomplice := nw.unauthenticatedAttacker("10.0.9.2", founder)
		var captured *gossippb.RegisterClaim
		fake := &fakeAcceptor{welcome: mallory.honestWelcome}
		fake.decide = func(c *gossippb.RegisterClaim, _ *gossippb.RegisterWelcome, _ [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error) {
			captured = c
			return nil, errors.New("nothing comes back")
		}
		joiner := nw.startUnjoined(2)
		check := expectUnchanged(founder, n1, joiner)
		if _, err := joiner.Join(context.Background(), token, mallory.serve(fake)); err == nil {
			t.Error("joined at a fake acceptor")
		}
		altered := proto.Clone(captured).(*gossippb.RegisterClaim)
		altered.Contact = wire.Envelope(accomplice.memberRecord().Envelope)
		for what, claim := range map[string]*gossippb.RegisterClaim{"unchanged": captured, "with another member record": altered} {
			for _, at := range []*testNode{founder, n1} {
				err := accomplice.register(at.Info().Register).sendClaim(claim)
				if err == nil || !strings.HasSuffix(err.Error(), pki.ErrUniform) {
					t.Errorf("%s, at %s: got %v, want the uniform refusal", what, at.name, err)
				}
			}
		}
		nw.expectClaimRefused(mallory, founder, captured, "the token's seal does not fit this connection")
		check()
		if _, err := joiner.Join(context.Background(), token, n1.Info().Register); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{founder, n1, joiner})
	})
}

// expectClaimRefused submits a captured claim to the nominator, without its connection's binding, and checks the
// refusal.
func (nw *testNetwork) expectClaimRefused(a *attacker, nominator *testNode, c *gossippb.RegisterClaim, refusal string) {
	nw.t.Helper()
	resp, err := a.gossip(nominator).Claim(context.Background(), &gossippb.ClaimRequest{
		TokenKey: c.GetTokenKey(), Mode: c.GetMode(), Contact: c.GetContact(), TokenSeal: c.GetTokenSeal(), IdentitySeal: c.GetIdentitySeal(),
		Exporter: make([]byte, pki.ExporterSize), Nonce: make([]byte, pki.NonceSize),
	})
	if err != nil || resp.GetRefusal() != refusal || len(resp.GetChain()) > 0 || resp.GetProven() {
		nw.t.Errorf("Claim = %v, %v; want only the refusal %q", resp, err, refusal)
	}
}

// An attacker sends an acceptor's own member record back to it, in a claim and in a ready message. Neither is accepted.
func TestReflectedRegistration(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		token := founder.newToken(node.NominateRequest{})
		mallory := nw.unauthenticatedAttacker("10.0.9.1", founder)
		check := expectUnchanged(founder)
		r := mallory.register(founder.Info().Register)
		claim := r.claim(mallory, token, mallory.memberRecord())
		claim.Contact = r.welcome.GetContact()
		expectErrorContains(t, r.sendClaim(claim), "InvalidArgument desc = read claim: read member record of "+founder.ID().Short()+": a joining node must not already have an admission chain")
		r = mallory.register(founder.Info().Register)
		_, err := r.ask(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Ready{Ready: &gossippb.RegisterReady{Contact: r.welcome.GetContact()}}})
		expectErrorContains(t, err, "InvalidArgument desc = register: the claim follows the hello")
		check()
		stopAll([]*testNode{founder})
	})
}

// A malicious acceptor opens a registration at a real one, passes that nonce to the joiner, and forwards the joiner's
// claim. The claim is refused, because its signatures name another connection and another acceptor.
func TestForwardedClaimIsRefused(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		token := founder.newToken(node.NominateRequest{})
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		var toReal registration
		fake := &fakeAcceptor{welcome: func() *gossippb.RegisterWelcome {
			toReal = mallory.register(founder.Info().Register)
			welcome := mallory.honestWelcome()
			welcome.Nonce = toReal.welcome.GetNonce()
			return welcome
		}}
		fake.decide = func(c *gossippb.RegisterClaim, _ *gossippb.RegisterWelcome, _ [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error) {
			return nil, toReal.sendClaim(c)
		}
		joiner := nw.startUnjoined(1)
		joiner.expectJoinRefused(token, mallory.serve(fake), pki.ErrUniform, founder)
		stopAll([]*testNode{founder, joiner})
	})
}
