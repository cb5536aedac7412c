package transport

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// learnEviction makes n treat the peer as evicted by the founder key.
func (n *testNode) learnEviction(peer *testNode) {
	eviction := pki.Revocation{Signer: n.nw.founder.Key(), Node: peer.ID(), Out: true, Version: 1}
	n.trust.Store(&pki.Trust{Genesis: n.nw.genesis, Revocations: pki.NewRevocations([]pki.Revocation{eviction})})
}

// Rejected recognizes an eviction by the status detail alone, and by the message alone, which is all that gRPC keeps
// of some errors of a handshake.
func TestEvictionIsRecognisedByDetailOrByMessage(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		server := nw.root.serveGossip(stubGossipServer{})
		evicted := nw.newMember("10.0.0.2", pki.Server)
		server.learnEviction(evicted)
		refusal := status.Convert(callJoin(evicted.gossipClient(server)))
		if refusal.Code() != codes.PermissionDenied ||
			!strings.Contains(refusal.Message(), "not a member of this network: evicted by") {
			t.Errorf("the message of %v does not identify an eviction", refusal)
		}
		reworded := refusal.Proto()
		reworded.Message = "reworded"
		// The first error has only the original detail, and the second only the original message.
		for _, err := range []error{status.ErrorProto(reworded), status.Error(refusal.Code(), refusal.Message())} {
			if why, rejected := Rejected(err); !rejected || why != "evicted by the founder key" {
				t.Errorf("Rejected(%v) = %q, %v; want the founder key's eviction and true", err, why, rejected)
			}
		}
		err := callJoin(nw.newNonMember("10.0.0.3").gossipClient(server))
		if _, rejected := Rejected(err); err == nil || rejected {
			t.Errorf("a node that never joined got %v with Rejected = %v, want an error that is not an eviction", err, rejected)
		}
	})
}

// WithHandshakeError makes a call's error wrap the reason why this node rejected the peer, without changing the error's
// text or code. It does so only until a handshake succeeds.
func TestCallErrorsKeepTheHandshakeError(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		evicted := nw.newMember("10.0.0.2", pki.Server).serveGossip(stubGossipServer{})
		expired := nw.newMember("10.0.0.3", pki.Server).serveGossip(stubGossipServer{})
		expired.issueCertificate(2, 10*time.Minute)
		nw.root.learnEviction(evicted)
		// The certificate with a life of 10 minutes expires, while the others stay valid.
		advance(30 * time.Minute)
		for peer, want := range map[*testNode]error{evicted: pki.ErrStranger, expired: pki.ErrValidity} {
			callErr := callJoin(nw.root.gossipClient(peer))
			err := nw.root.pool.WithHandshakeError(peer.ID(), callErr)
			if !errors.Is(err, want) || err.Error() != callErr.Error() || !Unreached(err) {
				t.Errorf("got %v, want the call's error wrapping %q", err, want)
			}
			if _, rejected := Rejected(err); rejected {
				t.Errorf("rejecting a peer counts as being evicted: %v", err)
			}
		}

		// The peer renews its certificate, and gRPC reconnects after its backoff.
		expired.issueCertificate(3, time.Hour)
		advance(2 * backoffMax)
		if err := callJoin(nw.root.gossipClient(expired)); err != nil {
			t.Fatal(err)
		}
		// ErrBusy stands for any later failure of a call.
		if err := nw.root.pool.WithHandshakeError(expired.ID(), ErrBusy); errors.Is(err, pki.ErrValidity) {
			t.Error("a handshake error outlived the next successful handshake")
		}
	})
}
