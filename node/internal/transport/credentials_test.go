package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// plainCertificate returns an ordinary self-signed ECDSA certificate without g2g's extensions.
func plainCertificate(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// withBrokenSignature returns the certificate with a bit of its self-signature flipped.
func withBrokenSignature(cert *pki.Certificate) tls.Certificate {
	der := slices.Clone(cert.TLS.Certificate[0])
	der[len(der)-1] ^= 1
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: cert.TLS.PrivateKey}
}

// faultyConfigs returns TLS configurations for n that both ends must refuse, keyed by the expected error.
func faultyConfigs(t *testing.T, n *testNode) map[string]*tls.Config {
	t.Helper()
	valid := n.Certificate().TLS
	twoCertificates := tls.Certificate{Certificate: [][]byte{valid.Certificate[0], valid.Certificate[0]}, PrivateKey: valid.PrivateKey}
	// Issue an expired certificate, and then give n a valid one again.
	n.issueCertificate(1, -10*time.Minute)
	expired := n.Certificate().TLS
	n.issueCertificate(1, time.Hour)
	tls12 := insecureTLSConfig(valid)
	tls12.MaxVersion = tls.VersionTLS12
	noALPN := insecureTLSConfig(valid)
	noALPN.NextProtos = nil
	return map[string]*tls.Config{
		"peer presented 2 certificates, expected exactly one":     insecureTLSConfig(twoCertificates),
		"invalid certificate: expired at ":                        insecureTLSConfig(expired),
		"unsupported key type *ecdsa.PublicKey, expected Ed25519": insecureTLSConfig(plainCertificate(t)),
		"the certificate is not signed by its own key":            insecureTLSConfig(withBrokenSignature(n.Certificate())),
		"version": tls12,
		`negotiated application protocol "", expected "h2"`: noALPN,
	}
}

// runHandshake runs both ends of a handshake over a new connection and returns their errors.
func (nw *testNetwork) runHandshake(server, client func(conn *tlsEnd) error) (serverErr, clientErr error) {
	c, s := nw.connPair()
	done := make(chan error, 1)
	go func() { done <- server(&tlsEnd{s}) }()
	clientErr = client(&tlsEnd{c})
	if clientErr != nil {
		_ = c.Close()
	}
	return <-done, clientErr
}

// The server rejects each faulty client configuration with a specific error, and keeps no connection.
func TestServerRefusesInvalidHandshakes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		configs := faultyConfigs(t, n)
		configs["client didn't provide a certificate"] = insecureTLSConfig()
		for want, config := range configs {
			err, _ := nw.runHandshake(nw.root.server(portGossip), plainClient(config))
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %q", err, want)
			}
		}
		// The registration port requests no certificate, so only the faults in the protocol apply to it.
		for _, want := range []string{`negotiated application protocol "", expected "h2"`, "version"} {
			if err, _ := nw.runHandshake(nw.root.server(portRegistration), plainClient(configs[want])); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("registration: error %v, want %q", err, want)
			}
		}
		if counts := nw.root.registry.Counts(); counts.Inbound != 0 || counts.Peers != 0 {
			t.Errorf("got %+v after the refused handshakes, want no connections", counts)
		}
	})
}

// Both a member's client and a joining node's client reject each faulty server configuration with a specific error.
func TestClientRefusesInvalidHandshakes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		for want, config := range faultyConfigs(t, n) {
			for name, client := range map[string]func(*tlsEnd) error{
				"gossip":       nw.root.client(n.ID()),
				"registration": joiner(nw.genesis.Network().Pin()),
			} {
				_, err := nw.runHandshake(plainServer(config), client)
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: error %v, want %q", name, err, want)
				}
			}
		}
	})
}

// The client accepts only the expected server-mode member, and shows its own certificate to nobody else.
func TestClientAcceptsOnlyExpectedMember(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		member, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		client, nonMember := nw.newMember("10.0.0.4", pki.Client), nw.newNonMember("10.0.0.5")
		foreign := nw.foreignNetwork().newMember("10.0.0.6", pki.Server)
		revoked := nw.newMember("10.0.0.7", pki.Server)
		nw.root.revokeCertificates(revoked.ID(), 2)
		for _, c := range []struct {
			expected pki.ID    // the node that the client dials
			found    *testNode // the node that answers
			want     string    // the error; empty for success
		}{
			{member.ID(), member, ""},
			{member.ID(), other, "expected node " + member.ID().String() + ", found " + other.ID().String()},
			{client.ID(), client, "node " + client.ID().String() + ": the peer is in client mode, but only server-mode members accept connections"},
			{nonMember.ID(), nonMember, "node " + nonMember.ID().String() + ": not a member of this network: its leaf is for another network"},
			{foreign.ID(), foreign, "node " + foreign.ID().String() + ": not a member of this network: its leaf is for another network"},
			{revoked.ID(), revoked, "node " + revoked.ID().String() + ": not a member of this network: leaf epoch 1 is revoked, 2 is the lowest accepted"},
		} {
			var sentCertificate bool
			config := insecureTLSConfig(c.found.Certificate().TLS)
			config.VerifyConnection = func(s tls.ConnectionState) error {
				sentCertificate = len(s.PeerCertificates) > 0
				return nil
			}
			_, err := nw.runHandshake(plainServer(config), nw.root.client(c.expected))
			if (err == nil) != (c.want == "") || err != nil && err.Error() != c.want {
				t.Errorf("error %v, want %q", err, c.want)
			}
			if sentCertificate != (c.want == "") {
				t.Errorf("the client sent its certificate = %t with error %v, want it sent only on success", sentCertificate, err)
			}
		}
	})
}

// A revocation that is published during a handshake still makes it fail.
func TestClientVerifiesAgainAfterHandshake(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		serverConfig := insecureTLSConfig(n.Certificate().TLS)
		open := &connection{}
		creds := nw.root.credentialsTo(n.ID())
		c, s := nw.connPair()
		go func() { _ = plainServer(serverConfig)(&tlsEnd{s}) }()
		open.raw = hook(c)
		clientConfig := creds.config(open)
		verifyConnection := clientConfig.VerifyConnection
		// Revoke the server's certificate just after it has passed verification. CloseBelow misses the connection,
		// because that is not registered yet.
		clientConfig.VerifyConnection = func(s tls.ConnectionState) error {
			err := verifyConnection(s)
			nw.root.revokeCertificates(n.ID(), 2)
			nw.root.registry.CloseBelow(n.ID(), 2)
			return err
		}
		err := creds.runHandshake(context.Background(), &carrier{Conn: tls.Client(open.raw, clientConfig), entry: open})
		if err == nil || !strings.Contains(err.Error(), "leaf epoch 1 is revoked") {
			t.Errorf("got error %v, want a revoked epoch", err)
		}
	})
}

// Neither port issues session tickets, clients cache none, and a resumed session would be rejected. Every handshake
// therefore exchanges new keys, and recorded traffic cannot be used to resume a session.
func TestSessionsAreNotResumed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		for _, port := range []portKind{portGossip, portRegistration} {
			cache := new(ticketCounter)
			config := insecureTLSConfig(n.Certificate().TLS)
			config.ClientSessionCache = cache
			config.ServerName = "g2g"
			serverErr, clientErr := nw.runHandshake(nw.root.server(port), func(end *tlsEnd) error {
				conn := tls.Client(end.Conn, config)
				if err := conn.Handshake(); err != nil {
					return err
				}
				_ = conn.SetReadDeadline(time.Now().Add(time.Second))
				_, _ = conn.Read(make([]byte, 1)) // tickets come after the handshake
				return nil
			})
			if serverErr != nil || clientErr != nil || cache.tickets != 0 {
				t.Errorf("port %d issued %d session tickets (server error %v, client error %v), want 0",
					port, cache.tickets, serverErr, clientErr)
			}
		}
		if tlsConfig().ClientSessionCache != nil {
			t.Error("the client configuration has a session cache")
		}
		err := checkState(tls.ConnectionState{DidResume: true, Version: tls.VersionTLS13, NegotiatedProtocol: "h2"})
		if err == nil || err.Error() != "TLS session resumption is not allowed" {
			t.Errorf("checkState of a resumed session = %v, want a refusal", err)
		}
	})
}

// ticketCounter is a TLS session cache that only counts the tickets that it receives.
type ticketCounter struct{ tickets int }

func (*ticketCounter) Get(string) (*tls.ClientSessionState, bool) { return nil, false }
func (c *ticketCounter) Put(_ string, s *tls.ClientSessionState)  { c.tickets++ }

// A node that has no certificate fails its handshakes with a clear error, both as a server and as a client.
func TestHandshakeFailsWithoutCertificate(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.certificate.Store(nil)
		if err, _ := nw.runHandshake(nw.root.server(portGossip), plainClient(insecureTLSConfig(n.Certificate().TLS))); err == nil || err.Error() != "this node has no certificate" {
			t.Errorf("server handshake: got %v, want a missing certificate error", err)
		}
		if _, err := nw.runHandshake(plainServer(insecureTLSConfig(n.Certificate().TLS)), nw.root.client(n.ID())); err == nil || err.Error() != "this node has no certificate" {
			t.Errorf("client handshake: got %v, want a missing certificate error", err)
		}
	})
}

// A joining node stays anonymous during the handshake, even if it has a certificate.
func TestRegistrationPortRequestsNoCertificate(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		requested := false
		config := insecureTLSConfig()
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			requested = true
			return &n.Certificate().TLS, nil
		}
		serverErr, clientErr := nw.runHandshake(nw.root.server(portRegistration), plainClient(config))
		if serverErr != nil || clientErr != nil || requested {
			t.Errorf("got certificate requested = %t, server error %v, client error %v; want false and no errors",
				requested, serverErr, clientErr)
		}
	})
}
