package integration

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// gossipMethods returns the full names of the Gossip service's unary methods.
func gossipMethods() (names []string) {
	for _, m := range gossippb.Gossip_ServiceDesc.Methods {
		names = append(names, "/"+gossippb.Gossip_ServiceDesc.ServiceName+"/"+m.MethodName)
	}
	return names
}

// expectDenied calls a method with an empty message. It checks that the victim denies it for the given reason and
// closes the connection.
func (a *attacker) expectDenied(victim *testNode, method, reason string) {
	a.nw.t.Helper()
	err := a.to(victim).Invoke(context.Background(), method, &emptypb.Empty{}, &emptypb.Empty{})
	if status.Code(err) != codes.PermissionDenied || status.Convert(err).Message() != "refused "+method+": "+reason {
		a.nw.t.Errorf("got  %v\nwant %s", err, reason)
	}
	a.nw.advance(time.Second) // until the victim has closed the connection
	// With the highest epoch, CloseBelow counts every connection to the victim that is still open.
	if n := a.registry.CloseBelow(victim.ID(), math.MaxUint64); n > 0 {
		a.nw.t.Errorf("%d connections are still open after %s", n, method)
	}
}

// A non-member calls the Gossip port with every kind of certificate that it can make. Every method refuses it.
func TestGossipPortRefusesNonMembers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.settle()
		foreigner := nw.foreignFounder(founder)
		foreigner.genesis = founder.genesis() // so that the attacker's side of the handshake accepts the victim
		memberChain := n1.parts.Self.Member().Chain()
		check := expectUnchanged(founder, n1)
		for _, c := range []struct {
			what        string
			who         *attacker
			certificate func(a *attacker) // replaces the attacker's certificate; optional
			reason      string
		}{
			{"without a network", nw.unauthenticatedAttacker("10.0.9.1", founder), withoutNetwork, "its leaf is for another network"},
			{"without a chain", nw.unauthenticatedAttacker("10.0.9.2", founder), nil,
				"parse chain: truncated input: 0 bytes left, need 1"},
			{"of another network", nw.foreignFounder(founder), nil, "its leaf is for another network"},
			{"with a chain of another network", foreigner, withChain(foreigner.chain), "verify chain: link 1: belongs to network"},
			{"with a member's chain", nw.unauthenticatedAttacker("10.0.9.3", founder), withChain(memberChain),
				"the chain is " + n1.ID().Short() + "'s"},
		} {
			if c.certificate != nil {
				c.certificate(c.who)
			}
			c.who.genesis = founder.genesis()
			if strings.HasPrefix(c.reason, "verify chain") {
				c.reason += " " + chainNetwork(c.who) + ", expected " + founder.genesis().Network().String()
			}
			for _, method := range gossipMethods() {
				t.Log(c.what, method)
				c.who.expectDenied(founder, method, "not a member of this network: "+c.reason)
			}
		}
		check()
		stopAll([]*testNode{founder, n1})
	})
}

// chainNetwork returns the ID of the network that the attacker's chain belongs to.
func chainNetwork(a *attacker) string { return a.chain.Links()[0].Network.String() }

// A client-mode member is refused what only server-mode members may do. It cannot push gossip, sync nominations,
// approve joins or send hints, even within an exchange.
func TestClientModeMemberIsHeldToItsMode(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.settle()
		client := nw.admittedAttacker("10.0.9.1", founder, pki.Client)
		check := expectUnchanged(founder, n1)
		for _, rule := range transport.Table() {
			if !rule.Client && !rule.Anonymous {
				client.expectDenied(founder, rule.Method, "not allowed in client mode")
			}
		}
		// A client may call Exchange, but may not send hints about other members in it.
		hint := wire.Encode(gossip.ExchangeRequest{Hints: []gossip.Hint{{ID: n1.ID(), Incarnation: 1 << 40, Sequence: 1}}})
		_, err := client.gossip(founder).Exchange(context.Background(), hint.(*gossippb.ExchangeRequest))
		expectErrorContains(t, err, "read exchange: a client-mode member hints at nobody")
		// The Registration port does not serve Gossip methods either.
		conn, _, err := transport.DialRegistration(context.Background(), client.host.Dial, founder.Info().Register,
			client.genesis.Network().Pin())
		if err != nil {
			t.Fatal(err)
		}
		err = conn.Invoke(context.Background(), gossippb.Gossip_Join_FullMethodName, &emptypb.Empty{}, &emptypb.Empty{})
		if status.Code(err) != codes.PermissionDenied && status.Code(err) != codes.Unimplemented {
			t.Errorf("Join at the Registration port: got %v, want PermissionDenied or Unimplemented", err)
		}
		_ = conn.Close()
		check()
		stopAll([]*testNode{founder, n1})
	})
}

// A certificate's key is stolen, and its owner then raises its minimum epoch. A node that learns of this refuses the
// certificate, and closes connections that are already open.
func TestRevokedEpochIsRefused(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.settle()
		thief := nw.unauthenticatedAttacker("10.0.9.1", founder)
		thief.certificate.Store(n1.parts.Self.Certificate()) // certificate and key, as if read from the node's memory
		if _, err := thief.gossip(founder).Exchange(context.Background(), &gossippb.ExchangeRequest{}); err != nil {
			t.Fatalf("before the revocation: %v", err)
		}

		// Raise the owner's minimum epoch above that of the stolen certificate, by editing its data directory.
		n1.stop()
		dir, err := store.Open(n1.dir)
		if err != nil {
			t.Fatal(err)
		}
		saved, err := dir.Load()
		if err != nil {
			t.Fatal(err)
		}
		saved.Own.MinEpoch = saved.Own.Epoch + 1
		saved.Own.Epoch++
		if err := dir.Save(gossip.Save{Own: &saved.Own}); err != nil {
			t.Fatal(err)
		}
		_ = dir.Close()
		n1.start()
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		nw.waitFor(100*time.Millisecond, "the thief's open connection is closed", func() bool {
			return len(thief.registry.Chains()) == 0
		})
		_, err = thief.gossip(founder).Exchange(context.Background(), &gossippb.ExchangeRequest{})
		expectErrorContains(t, err, "is revoked, ")
		stopAll([]*testNode{founder, n1})
	})
}

// forge returns a certificate with the key and extensions of an existing one, and a different validity period. If
// tamper is not nil, it modifies the identity extension.
func (a *attacker) forge(original *pki.Certificate, notBefore, notAfter time.Time, tamper func(extension []byte)) *pki.Certificate {
	a.nw.t.Helper()
	old, err := x509.ParseCertificate(original.TLS.Certificate[0])
	if err != nil {
		a.nw.t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: old.Subject, NotBefore: notBefore, NotAfter: notAfter, KeyUsage: old.KeyUsage,
		ExtKeyUsage: old.ExtKeyUsage, BasicConstraintsValid: true,
	}
	const identityOID, chainOID = "2.25.1793266418.1", "2.25.1793266418.2"
	for _, e := range old.Extensions {
		if e.Id.String() == identityOID || e.Id.String() == chainOID {
			value := append([]byte(nil), e.Value...)
			if tamper != nil && e.Id.String() == identityOID {
				tamper(value)
			}
			template.ExtraExtensions = append(template.ExtraExtensions, pkix.Extension{Id: e.Id, Value: value})
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, old.PublicKey, original.TLS.PrivateKey)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return &pki.Certificate{TLS: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: original.TLS.PrivateKey}}
}

// The handshake rejects a member's certificate that has expired, has been re-dated by a thief of its key, has an
// invalid identity signature, or is not signed by its own key. This holds whether a caller or an acceptor presents it.
func TestForgedCertificatesAreRejected(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newToken(node.NominateRequest{})
		nw.settle()
		joiner := nw.startUnjoined(2)
		thief := nw.unauthenticatedAttacker("10.0.9.1", f)
		expired, err := pki.MintCertificate(rand.Reader, n1.parts.Self.Identity, f.genesis().Network(), n1.parts.Self.Member().Chain(), 1, time.Now().Add(-48*time.Hour), 24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		now, live := time.Now(), n1.parts.Self.Certificate()
		flipSignature := func(b []byte) { b[len(b)-1] ^= 1 }
		raiseEpoch := func(b []byte) { b[1+32+32+7]++ } // the last byte of the epoch in the identity extension
		check := expectUnchanged(f, n1, joiner)
		for _, c := range []struct {
			what, reason string
			certificate  *pki.Certificate
		}{
			{"expired", "invalid certificate: expired at ", expired},
			{"re-dated", "invalid certificate: identity extension: invalid signature: key, validity period, epoch or chain differs from what was signed",
				thief.forge(expired, now.Add(-time.Hour), now.Add(time.Hour), nil)},
			{"with a corrupt identity signature", "identity extension: invalid signature", thief.forge(live, now.Add(-time.Hour), now.Add(time.Hour), flipSignature)},
			{"of a newer epoch", "identity extension: invalid signature", thief.forge(expired, now.Add(-49*time.Hour), now.Add(time.Hour), raiseEpoch)},
			{"not signed by its own key", "the certificate is not signed by its own key", unsigned(live)},
		} {
			thief.certificate.Store(c.certificate)
			for _, method := range gossipMethods() {
				err := thief.to(f).Invoke(context.Background(), method, &emptypb.Empty{}, &emptypb.Empty{})
				if status.Code(err) != codes.Unavailable {
					t.Errorf("%s, %s: got %v, want Unavailable", c.what, method, err)
				}
			}
			fake := &fakeAcceptor{welcome: thief.honestWelcome}
			_, err := joiner.Join(context.Background(), token, thief.serve(fake))
			expectErrorContains(t, err, c.reason)
			fake.expectOnlyHellos(t, 0)
			thief.pool.Keep(func(id pki.ID) bool { return id != f.ID() }) // so that the next case dials with its own certificate
		}
		check()
		thief.certificate.Store(live)
		if _, err := thief.gossip(f).Exchange(context.Background(), &gossippb.ExchangeRequest{}); err != nil {
			t.Errorf("with the unmodified certificate: %v", err)
		}
		stopAll([]*testNode{f, n1, joiner})
	})
}

// unsigned returns a copy of a certificate with a corrupt self-signature, which the TLS stack does not check.
func unsigned(cert *pki.Certificate) *pki.Certificate {
	der := append([]byte(nil), cert.TLS.Certificate[0]...)
	der[len(der)-1] ^= 1
	return &pki.Certificate{TLS: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: cert.TLS.PrivateKey}}
}
