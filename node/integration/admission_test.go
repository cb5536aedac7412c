package integration

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// relayClaim passes a joiner's claim to the nominator, as an honest acceptor does.
func (a *attacker) relayClaim(nominator *testNode, c *gossippb.RegisterClaim, welcome *gossippb.RegisterWelcome, exporter [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error) {
	resp, err := a.gossip(nominator).Claim(context.Background(), &gossippb.ClaimRequest{
		TokenKey: c.GetTokenKey(), Mode: c.GetMode(), Contact: c.GetContact(), TokenSeal: c.GetTokenSeal(), IdentitySeal: c.GetIdentitySeal(),
		Exporter: exporter[:], Nonce: welcome.GetNonce(),
	})
	if err != nil || resp.GetRefusal() != "" {
		return nil, status.Error(codes.PermissionDenied, resp.GetRefusal())
	}
	return &gossippb.RegisterAdmitted{Chain: resp.GetChain()}, nil
}

// A malicious server-mode member acts as the acceptor. It returns an admission that the token's nominator did not sign,
// or one for another node, mode or network. The joiner trusts only the nominator's signature, so it does not join, and
// its token stays valid.
func TestAcceptorAnswersWithAFalseAdmission(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		token := founder.newToken(node.NominateRequest{})
		nw.settle()
		mallory, foreigner := nw.admittedAttacker("10.0.9.1", founder, pki.Server), nw.foreignFounder(founder)
		joiner := nw.startUnjoined(2)
		founderIdentity, founderChain := nw.root(founder)
		asServer := pki.Nomination{Mode: pki.Server, MayNominate: true}
		// admit returns an encoded chain in which nominator, whose own chain is by, admits subject.
		admit := func(nominator *pki.Identity, by pki.Chain, subject pki.Key, n pki.Nomination) []byte {
			t.Helper()
			chain, err := by.Admit(nominator, subject, n, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			return chain.Bytes()
		}
		joinerKey := joiner.parts.Self.Identity.Key()
		corrupt := admit(founderIdentity, founderChain, joinerKey, asServer)
		corrupt[len(corrupt)-1] ^= 1
		for _, c := range []struct {
			what, reason string
			chain        []byte
		}{
			{"signed by the acceptor", "the admission was signed by " + mallory.ID().Short() + ", which did not issue the token", admit(mallory.identity, mallory.chain, joinerKey, asServer)},
			{"the acceptor's own", "the admission chain belongs to another node (" + mallory.ID().Short() + ")", mallory.chain.Bytes()},
			{"another member's", "the admission chain belongs to another node (" + n1.ID().Short() + ")", n1.parts.Self.Member().Chain().Bytes()},
			{"in another mode", "the admission chain grants client mode, but server mode was requested",
				admit(founderIdentity, founderChain, joinerKey, pki.Nomination{Mode: pki.Client})},
			{"with a corrupt signature", "verify chain: link 2: invalid signature", corrupt},
			{"of another network", "verify chain: link 1: belongs to network " + foreigner.genesis.Network().String() + ", expected " + founder.genesis().Network().String(),
				admit(foreigner.identity, foreigner.chain, joinerKey, asServer)},
			{"none", "parse chain: truncated input: 0 bytes left, need 1", nil},
		} {
			fake := &fakeAcceptor{welcome: mallory.honestWelcome}
			fake.decide = func(*gossippb.RegisterClaim, *gossippb.RegisterWelcome, [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error) {
				return &gossippb.RegisterAdmitted{Chain: c.chain}, nil
			}
			t.Log(c.what)
			joiner.expectJoinRefused(token, mallory.serve(fake), "register: refused: read admission: "+c.reason, founder, n1)
		}
		if _, err := joiner.Join(context.Background(), token, ""); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{founder, n1, joiner})
	})
}

// An acceptor gets the nominator's decision, and then withholds the admission or corrupts the rest of its response. The
// token's use belongs to the joiner, which joins elsewhere with the same token and is counted once. The withheld
// admission is useless to anyone else.
func TestAcceptorWithholdsTheAdmission(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		token := founder.newToken(node.NominateRequest{})
		nw.settle()
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		joiner := nw.startUnjoined(2)
		var withheld atomic.Pointer[gossippb.RegisterAdmitted]
		// The acceptor responds with an error, with an invalid observed address, and with a forged member record.
		for _, answer := range []func() (*gossippb.RegisterAdmitted, error){
			func() (*gossippb.RegisterAdmitted, error) { return nil, errors.New("it goes away") },
			func() (*gossippb.RegisterAdmitted, error) {
				return &gossippb.RegisterAdmitted{Chain: withheld.Load().GetChain(), ObservedAddress: "not an address"}, nil
			},
			func() (*gossippb.RegisterAdmitted, error) {
				record := forged(wire.Envelope(n1.parts.Self.MemberRecord().Envelope))
				return &gossippb.RegisterAdmitted{Chain: withheld.Load().GetChain(), Contacts: []*gossippb.Envelope{record}}, nil
			},
		} {
			fake := &fakeAcceptor{welcome: mallory.honestWelcome}
			fake.decide = func(c *gossippb.RegisterClaim, welcome *gossippb.RegisterWelcome, exporter [pki.ExporterSize]byte) (*gossippb.RegisterAdmitted, error) {
				admitted, err := mallory.relayClaim(founder, c, welcome, exporter)
				withheld.Store(admitted)
				if err != nil {
					return nil, err
				}
				return answer()
			}
			check := expectUnchanged(joiner)
			if _, err := joiner.Join(context.Background(), token, mallory.serve(fake)); err == nil || withheld.Load() == nil {
				t.Errorf("Join: got %v, want an error, after the nominator has admitted the joiner", err)
			}
			check()
		}
		// Another node can use neither the token nor the withheld admission.
		thief := nw.startUnjoined(3)
		nw.settle()
		thief.expectJoinRefused(token, "", "the token is used up: 1 of 1, last by "+joiner.ID().String(), founder, n1)
		outsider := nw.unauthenticatedAttacker("10.0.9.2", founder)
		stolen, err := pki.VerifyChain(withheld.Load().GetChain(), founder.genesis())
		if err != nil {
			t.Fatal(err)
		}
		withChain(stolen)(outsider)
		_, err = outsider.gossip(founder).Join(context.Background(), &gossippb.JoinRequest{})
		expectErrorContains(t, err, "not a member of this network: the chain is "+joiner.ID().Short()+"'s")

		// The joiner can still join, and all its attempts count as one use.
		if _, err := joiner.Join(context.Background(), token, n1.Info().Register); err != nil {
			t.Error(err)
		}
		if n := founder.nomination(token.ID()); n.Used != 1 || n.Version != 2 {
			t.Errorf("nomination: got %d uses and version %d, want 1 and 2", n.Used, n.Version)
		}
		stopAll([]*testNode{founder, n1, joiner, thief})
	})
}

// The first two addresses of a token accept connections and never respond. The joiner times out on each and moves on to
// the next.
// Each such address delays the join by a few seconds.
func TestJoinerSkipsUnresponsiveAddresses(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		// The first address never answers the TLS handshake, and the second never answers the hello.
		noHandshake, err := nw.net.Host("10.0.9.1").Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		defer noHandshake.Close()
		mallory := nw.admittedAttacker("10.0.9.2", founder, pki.Server)
		noWelcome := mallory.serve(&silentAcceptor{})
		token := founder.newToken(node.NominateRequest{Addresses: []string{noHandshake.Addr().String(), noWelcome,
			founder.Info().Register}})
		joiner := nw.startUnjoined(1)
		began := time.Now()
		if _, err := joiner.Join(context.Background(), token, ""); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 30*time.Second {
			t.Errorf("Join took %s, want at most 30s", took)
		}
		stopAll([]*testNode{founder, joiner})
	})
}

// silentAcceptor accepts a registration stream and never responds.
type silentAcceptor struct {
	gossippb.UnimplementedRegistrationServer
}

func (silentAcceptor) Register(s grpc.BidiStreamingServer[gossippb.RegisterRequest, gossippb.RegisterResponse]) error {
	<-s.Context().Done()
	return s.Context().Err()
}

// A joiner that exceeds the registration rate limit waits and retries by itself.
func TestJoinRetriesWhenRateLimited(t *testing.T) {
	runNetwork(t, 0, func(nw *testNetwork) {
		founder := nw.startFounder()
		joiner := nw.newNode(1)
		joiner.start()
		token := founder.newToken(node.NominateRequest{})
		// Another client at the joiner's IP address uses up the burst of that address.
		neighbor := nw.unauthenticatedAttacker("10.0.0.2", founder)
		for range transport.RegistrationBurst {
			neighbor.register(founder.Info().Register)
		}
		began := time.Now()
		if _, err := joiner.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		if time.Since(began) < members.CrowdedPause/2 {
			t.Error("Join returned too soon to have been rate limited")
		}
		stopAll([]*testNode{founder, joiner})
	})
}
