package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

const upgradeAdvice = "upgrade that node to 0.8 first"

// asOldRelease makes a member record look like one of a release before 0.8.
func asOldRelease(c *view.MemberRecord) {
	c.Name = "old"
	c.Features &^= view.FeatureInspection
}

// joinWith introduces the attacker to a node with the given member record.
func (a *attacker) joinWith(tn *testNode, record *view.MemberRecord) error {
	_, err := transport.Ask(context.Background(), a.to(tn), wire.NewGate(a.genesis), gossip.JoinRequest{MemberRecord: record})
	return err
}

// oldReleaseFinding returns the detail of the node's finding about old members, or "".
func (tn *testNode) oldReleaseFinding() string {
	findings := admin.Findings(tn.adminSnapshot())
	if i := slices.IndexFunc(findings, func(f *adminpb.Finding) bool { return f.GetKind() == string(health.OldRelease) }); i >= 0 {
		return findings[i].GetDetail()
	}
	return ""
}

// A member that has presented an old record is refused and reported, until it returns with a current one.
func TestOldMemberIsRefusedUntilItsUpgrade(t *testing.T) {
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		runNetwork(t, time.Millisecond, func(nw *testNetwork) {
			root := nw.startFounder(withEcho)
			old := nw.admittedAttacker("10.9.0.1", root, mode)
			expectErrorContains(t, old.joinWith(root, old.memberRecord(asOldRelease)), upgradeAdvice)
			nw.settle()
			if got := root.oldReleaseFinding(); got != "old" {
				t.Errorf("%s mode: the finding names %q, want old", mode, got)
			}

			_, err := old.gossip(root).Exchange(context.Background(), &gossippb.ExchangeRequest{})
			expectErrorContains(t, err, upgradeAdvice)
			nw.settle()
			expectErrorContains(t, callEcho(old.to(root), 0), upgradeAdvice)
			nw.settle()

			// The upgraded node has a new certificate, which is accepted even before its member record arrives.
			old.mint(2, time.Hour)
			testutil.NoError(t, callEcho(old.to(root), 0))
			testutil.NoError(t, old.joinWith(root, old.memberRecord(func(c *view.MemberRecord) { c.Epoch = 2 })))
			if got := root.oldReleaseFinding(); got != "" {
				t.Errorf("%s mode: after the upgrade, the finding names %q, want none", mode, got)
			}
			root.stop()
		})
	}
}

func TestOldMemberGetsNoRelay(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder(func(tn *testNode) { tn.cfg.Relay.Offer = true })
		old := nw.admittedAttacker("10.9.0.1", root, pki.Server)
		stream := testutil.Must(old.gossip(root).Relay(nw.t.Context()))
		testutil.NoError(t, stream.Send(&gossippb.RelayRequest{Contact: wire.Envelope(old.memberRecord(asOldRelease).Envelope)}))
		_, err := stream.Recv()
		expectErrorContains(t, err, upgradeAdvice)
		root.stop()
	})
}

func TestRemovalsWarnOfOldMembers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		root := nodes[0]
		old := nw.admittedAttacker("10.9.0.1", root, pki.Server)
		expectErrorContains(t, old.joinWith(root, old.memberRecord(asOldRelease)), upgradeAdvice)

		namesOld := func(result members.RevocationResult) bool {
			return strings.Contains(strings.Join(result.Warnings, "\n"), "may not enforce the change: old;")
		}
		change := access.RoleRequest{Peer: nodes[1].ID(), Roles: testutil.Must(pki.NewRoles("web"))}
		if !namesOld(testutil.Must(root.parts.Evictor.SetRoles(context.Background(), members.RolesRequest{RoleRequest: change}))) {
			t.Error("a change of roles does not warn of the old member")
		}

		warns := func(target pki.ID) bool {
			req := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: target}}
			return namesOld(testutil.Must(root.parts.Evictor.ApplyRevocation(context.Background(), req)))
		}
		if !warns(nodes[1].ID()) {
			t.Error("the eviction of another member does not warn of the old one")
		}
		if warns(old.ID()) {
			t.Error("the eviction of the old member warns of that member")
		}
		if got := root.oldReleaseFinding(); got != "" {
			t.Errorf("after its eviction, the finding names %q, want none", got)
		}
		stopAll(nodes)
	})
}

// An old node claims a token, at its issuer or through an acceptor of 0.8.
func TestOldNodeCannotRegister(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		token := root.newToken(node.NominateRequest{})
		old := nw.unauthenticatedAttacker("10.9.0.1", root)
		record := old.memberRecord(asOldRelease)

		r := old.register(root.Info().Register)
		expectErrorContains(t, r.sendClaim(r.claim(old, token, record)), upgradeAdvice)

		acceptor := nw.admittedAttacker("10.9.0.2", root, pki.Server)
		binding := wire.Bind(old.genesis.Network(), acceptor.ID(), r.exporter, [pki.NonceSize]byte{1}, token.ID(), record)
		tokenSignature, identitySignature, err := token.Claim(old.identity, binding)
		testutil.NoError(t, err)
		claim := pki.Claim{
			Binding: binding, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: old.identity.Key(),
			TokenSignature: tokenSignature, IdentitySignature: identitySignature,
		}
		reg := wire.Registration{Claim: claim, MemberRecord: record}
		_, err = transport.AskClaim(context.Background(), acceptor.to(root), wire.NewGate(old.genesis), root.ID(), reg)
		expectErrorContains(t, err, upgradeAdvice)

		current, err := nw.joinWithToken(1, token.Reveal(), root)
		if err != nil {
			t.Errorf("the refused claims have used up the token: %v", err)
		}
		stopAll([]*testNode{current, root})
	})
}

// oldAcceptor welcomes a joining node with an old member record, and fails the test if it receives a claim.
type oldAcceptor struct {
	gossippb.UnimplementedRegistrationServer
	member *attacker
}

func (o oldAcceptor) Register(stream grpc.BidiStreamingServer[gossippb.RegisterRequest, gossippb.RegisterResponse]) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	welcome := &gossippb.RegisterWelcome{
		Protocol: wire.ProtocolVersion, Genesis: o.member.genesis.Bytes(), Contact: wire.Envelope(o.member.memberRecord(asOldRelease).Envelope),
		Nonce: make([]byte, pki.NonceSize), TimeMs: time.Now().UnixMilli(),
	}
	if err := stream.Send(&gossippb.RegisterResponse{Step: &gossippb.RegisterResponse_Welcome{Welcome: welcome}}); err != nil {
		return err
	}

	_, err := stream.Recv()
	if err == nil {
		o.member.nw.t.Error("the joining node sent its claim to the old acceptor")
	}
	return err
}

func TestNodeDoesNotJoinAtOldAcceptor(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		old := nw.admittedAttacker("10.9.0.1", root, pki.Server)
		address := old.serve(oldAcceptor{member: old})
		joiner := nw.startUnjoined(1)

		for _, standing := range []bool{false, true} {
			_, err := joiner.Join(context.Background(), root.newToken(node.NominateRequest{Standing: standing}), address)
			if !errors.Is(err, node.ErrRefused) || !errors.Is(err, reason.OldRelease) {
				t.Errorf("standing token: %t; got %v, want ErrRefused because of the old release", standing, err)
			}
		}
		stopAll([]*testNode{joiner, root})
	})
}
