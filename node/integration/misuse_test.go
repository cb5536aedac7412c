package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Only a token's nominator counts its uses, so no other node may admit with it. A malicious member sends a claim for the
// founder's token to n1, which knows the nomination from gossip, and asks n1 to decide. n1 refuses, both for the unchanged
// token and for one that is altered to name n1 as its nominator.
func TestOnlyTheNominatorDecides(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newToken(node.NominateRequest{})
		nw.settle() // the nomination is synced
		mallory := nw.admittedAttacker("10.0.9.1", f, pki.Server)
		joiner := nw.unauthenticatedAttacker("10.0.9.2", f)
		record := joiner.memberRecord()
		altered := token
		altered.Nominator = n1.ID().Pin()
		for _, c := range []struct {
			token  pki.Token
			reason string
		}{
			{token, "the token's seal does not fit this connection"},
			{altered, "no nomination of this node stands behind the token"},
		} {
			// Build the claim that mallory would forward as an acceptor, with an arbitrary TLS exporter value and nonce.
			binding := wire.Bind(f.genesis().Network(), mallory.ID(), [pki.ExporterSize]byte{1}, [pki.NonceSize]byte{2}, c.token.ID(), record)
			tokenSignature, identitySignature, err := c.token.Claim(joiner.identity, binding)
			if err != nil {
				t.Fatal(err)
			}
			claim := pki.Claim{Binding: binding, TokenKey: token.Key(), JoinerKey: joiner.identity.Key(), TokenSignature: tokenSignature, IdentitySignature: identitySignature}
			resp, err := mallory.gossip(n1).Claim(context.Background(), wire.EncodeClaim(claim, record))
			if err != nil {
				t.Fatal(err)
			}
			if len(resp.GetChain()) > 0 || resp.GetRefusal() != c.reason || resp.GetProven() {
				t.Errorf("Claim at a node that is not the nominator: got %v, want only the refusal %q", resp, c.reason)
			}
		}
		if used := n1.nomination(token.ID()).Used; used != 0 {
			t.Errorf("the token has %d uses, want 0", used)
		}
		mallory.pool.Close()
		nw.advance(time.Second) // the close arrives
		stopAll([]*testNode{f, n1})
	})
}

// An admitted joiner sends another member's record in its ready message, to make the acceptor dial that member as if it
// had just joined. The acceptor refuses. It neither dials nor gossips that record, so only the joiner's own join fails.
func TestReadyMustComeFromTheAdmittedNode(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newToken(node.NominateRequest{})
		mallory := nw.unauthenticatedAttacker("10.0.9.1", f)
		r := mallory.register(f.Info().Register)
		if err := r.sendClaim(r.claim(mallory, token, mallory.memberRecord())); err != nil {
			t.Fatalf("an honest claim: %v", err)
		}
		otherRecord := n1.parts.Self.MemberRecord()
		_, err := r.ask(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Ready{
			Ready: &gossippb.RegisterReady{Contact: wire.Envelope(otherRecord.Envelope)},
		}})
		if err == nil || !strings.Contains(err.Error(), "register: another node is ready than was admitted") {
			t.Errorf("ready with another member's record: got %v, want a refusal", err)
		}
		nw.advance(time.Second)
		stopAll([]*testNode{f, n1})
	})
}
