package transport

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// of returns the counts of one method.
func (t Traffic) of(method string) MethodTraffic {
	for _, m := range t.Methods {
		if m.Method == method {
			return m
		}
	}
	return MethodTraffic{}
}

// Both ends count the same calls, handshakes and bytes.
func TestTrafficIsCounted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		for range 3 {
			expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		}
		settle()
		caller, responder := n.registry.Traffic(), nw.root.registry.Traffic()
		method := gossippb.Gossip_Join_FullMethodName
		if asked, answered := caller.of(method).Asked, responder.of(method).Answered; asked.Count != 3 || answered.Count != 3 ||
			asked.Sent != answered.Received || asked.Received != answered.Sent {
			t.Errorf("got %+v at the caller and %+v at the responder, want 3 calls each and matching bytes", asked, answered)
		}
		if caller.Dialled != 1 || responder.Accepted != 1 || caller.Accepted+responder.Dialled+caller.Failed+responder.Failed != 0 {
			t.Errorf("got caller %+v and responder %+v, want one dialed and one accepted connection", caller, responder)
		}
		for what, pair := range map[string][2]Flow{
			"handshake": {caller.Handshake, responder.Handshake},
			"socket":    {caller.Socket, responder.Socket},
		} {
			if a, b := pair[0], pair[1]; a.Written == 0 || a.Read == 0 || a.Reads == 0 || a.Writes == 0 || b.Read == 0 {
				t.Errorf("%s traffic: got %+v and %+v, want non-zero counters", what, a, b)
			}
		}
		sent := caller.Handshake.Written + caller.Socket.Written
		received := responder.Handshake.Read + responder.Socket.Read
		if sent != received {
			t.Errorf("%d bytes were written, %d read", sent, received)
		}
		conn, err := n.pool.Conn(nw.root.ID(), []string{nw.root.address})
		expectStatus(t, err, codes.OK, "")
		// Any method that is not g2g's own counts under Programs, even if the call fails.
		_ = callMethod(conn, "/other.Service/Method")
		if n.registry.Traffic().of(Programs).Asked.Count != 1 {
			t.Error("an application call was not counted")
		}
	})
}

// Traffic.Failed counts each handshake in which the client finds a different node than it expects.
func TestFailedHandshakesAreCounted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		other.address = nw.root.address
		_ = callJoin(n.gossipClient(other))
		if got := n.registry.Traffic(); got.Failed == 0 || got.Failed != got.Dialled {
			t.Errorf("%d of %d dials failed, want all and at least one", got.Failed, got.Dialled)
		}
	})
}

// For a remembered certificate, only the validity period and the TLS state are checked again. Any other certificate is
// verified in full.
func TestVerifiedCertificatesAreCached(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		r := nw.root.registry
		r.remember(n.Certificate().Claims)
		stateWith := func(raw []byte) tls.ConnectionState {
			return tls.ConnectionState{Version: tls.VersionTLS13, NegotiatedProtocol: http2Protocol, PeerCertificates: []*x509.Certificate{{Raw: raw}}}
		}
		raw := n.Certificate().TLS.Certificate[0]
		if claims, err := r.verifyCert(stateWith(raw)); err != nil || claims.ID != n.ID() {
			t.Errorf("remembered certificate: got %v, %v; want %v", claims.ID, err, n.ID())
		}
		changed := append([]byte(nil), raw...)
		changed[len(changed)-1]++
		if claims, err := r.verifyCert(stateWith(changed)); err == nil {
			t.Errorf("a modified certificate was accepted as %v", claims.ID)
		}
		resumed := stateWith(raw)
		resumed.DidResume = true
		if _, err := r.verifyCert(resumed); err == nil {
			t.Error("a resumed session was accepted")
		}
		advance(time.Until(n.Certificate().Claims.NotAfter.Add(2 * pki.Tolerance)))
		if claims, err := r.verifyCert(stateWith(raw)); err == nil || claims.ID == n.ID() {
			t.Errorf("expired certificate: got %v, %v; want an error and no claims", claims.ID, err)
		}
		old := n.Certificate().Claims
		n.issueCertificate(9, time.Hour)
		r.remember(n.Certificate().Claims)
		if _, ok := r.owners[old.Hash]; ok || len(r.owners) != r.certs.Len() {
			t.Errorf("after rotation: got %d hashes for %d certificates, want the old hash removed", len(r.owners), r.certs.Len())
		}
	})
}
