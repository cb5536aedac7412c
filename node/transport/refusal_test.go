package transport

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

// learnEviction makes n treat the peer as evicted by the founder key.
func (n *node) learnEviction(peer *node) {
	eviction := pki.Ruling{Sealer: n.world.founder.Key(), Node: peer.ID(), Out: true, Version: 1}
	n.trust.Store(&pki.Trust{Genesis: n.world.genesis, Rulings: pki.NewRulings([]pki.Ruling{eviction})})
}

func TestEvictionIsRecognisedByDetailOrByMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		server, evicted := w.root.gossip(gossipServer{}), w.member("10.0.0.2", pki.Server)
		server.learnEviction(evicted)
		sent := status.Convert(join(evicted.to(server)))
		if sent.Code() != codes.PermissionDenied || !strings.Contains(sent.Message(), "not a member of this network: evicted by") {
			t.Errorf("a released node would not recognise %v", sent)
		}
		reworded := sent.Proto()
		reworded.Message = "reworded"
		for _, err := range []error{status.ErrorProto(reworded), status.Error(sent.Code(), sent.Message())} {
			if why, rejected := Rejected(err); !rejected || why != "evicted by the founder key" {
				t.Errorf("Rejected(%v) = %q, %v", err, why, rejected)
			}
		}
		err := join(w.node("10.0.0.3").to(server))
		if _, rejected := Rejected(err); err == nil || rejected {
			t.Errorf("a node that never joined got %v; rejected: %v", err, rejected)
		}
	})
}

func TestCallErrorsKeepTheHandshakeError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		evicted := w.member("10.0.0.2", pki.Server).gossip(gossipServer{})
		expired := w.member("10.0.0.3", pki.Server).gossip(gossipServer{})
		expired.mint(2, 10*time.Minute)
		w.root.learnEviction(evicted)
		time.Sleep(30 * time.Minute)
		for peer, want := range map[*node]error{evicted: pki.ErrStranger, expired: pki.ErrValidity} {
			call := join(w.root.to(peer))
			err := w.root.pool.WithHandshakeError(peer.ID(), call)
			if !errors.Is(err, want) || err.Error() != call.Error() || !Unreached(err) {
				t.Errorf("got %v, want the call's error wrapping %q", err, want)
			}
			if _, rejected := Rejected(err); rejected {
				t.Errorf("rejecting a peer counts as being evicted: %v", err)
			}
		}

		expired.mint(3, time.Hour)
		time.Sleep(2 * backoffMax)
		if err := join(w.root.to(expired)); err != nil {
			t.Fatal(err)
		}
		if err := w.root.pool.WithHandshakeError(expired.ID(), ErrBusy); errors.Is(err, pki.ErrValidity) {
			t.Error("a handshake error outlived the next successful handshake")
		}
	})
}
