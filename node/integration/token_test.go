package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// claimAt registers at an address up to the decision on its claim, and never sends the ready message.
func (a *attacker) claimAt(at string, token pki.Token, record *view.MemberRecord) error {
	a.nw.t.Helper()
	r := a.register(at)
	return r.sendClaim(r.claim(a, token, record))
}

// A thief presents a single-use token that has been used, at its nominator and at other members. The refusal names the
// node that used it, which is how a rightful joiner would learn of a theft.
func TestTokenUsedTwice(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newToken(node.NominateRequest{})
		rightful, thief := nw.startUnjoined(2), nw.startUnjoined(3)
		if _, err := rightful.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		nw.settle()
		reason := fmt.Sprintf("the token is used up: 1 of 1, last by %s", rightful.ID())
		thief.expectJoinRefused(token, "", reason, f, n1, rightful)
		thief.expectJoinRefused(token, n1.Info().Register, reason, f, n1, rightful)
		thief.expectJoinRefused(token, rightful.Info().Register, reason, f, n1, rightful)
		stopAll([]*testNode{f, n1, rightful, thief})
	})
}

// A joiner repeats its claim, as after a crash between its admission and its own save. It is admitted again and counted
// once, at the nominator and at another acceptor, even after the token has expired or been revoked.
func TestTokenUsedAgainByTheSameNode(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newToken(node.NominateRequest{Life: time.Minute})
		joiner := nw.unauthenticatedAttacker("10.0.9.1", f)
		claimAt := func(at *testNode) {
			t.Helper()
			if err := joiner.claimAt(at.Info().Register, token, joiner.memberRecord()); err != nil {
				t.Errorf("claim at %s: %v", at.name, err)
			}
		}
		claimAt(f)
		nw.settle()
		checkUnchanged := expectUnchanged(f, n1)
		claimAt(f)
		claimAt(n1)
		checkUnchanged()
		if n := f.nomination(token.ID()); n.Used != 1 || len(n.Users) != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("got nomination %+v, want one use, by the joiner", n)
		}
		nw.advance(2 * time.Minute) // the token expires
		claimAt(f)
		if _, err := f.Revoke(context.Background(), token.ID().String()); err != nil {
			t.Fatal(err)
		}
		claimAt(n1)
		if n := len(f.savedClaims()); n != 2 { // including n1's own
			t.Errorf("got %d saved claims, want 2", n)
		}
		stopAll([]*testNode{f, n1})
	})
}

// Two joiners use a single-use token at the same moment, at two acceptors that are not its nominator. Exactly one is
// admitted.
func TestTokenUsedAtOnceAtTwoAcceptors(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		for round := range 4 {
			token := f.newToken(node.NominateRequest{})
			nw.settle()
			winner, loser := nw.startUnjoined(10+2*round), nw.startUnjoined(11+2*round)
			errs := make(chan error)
			join := func(a, at *testNode) {
				_, err := a.Join(context.Background(), token, at.Info().Register)
				errs <- err
			}
			go join(winner, n1)
			go join(loser, n2)
			firstErr, secondErr := <-errs, <-errs
			if loser.Info().Member { // either joiner can win
				winner, loser = loser, winner
			}
			err := errors.Join(firstErr, secondErr)
			reason := fmt.Sprintf("the token is used up: 1 of 1, last by %s", winner.ID())
			if (firstErr == nil) == (secondErr == nil) || !errors.Is(err, node.ErrRefused) || !strings.HasSuffix(err.Error(), reason) {
				t.Errorf("round %d: the joins returned %v and %v, want one success and one refusal", round, firstErr, secondErr)
			}
			if n := f.nomination(token.ID()); n.Used != 1 || n.Version != 2 || !winner.isMemberOnDisk() || loser.isMemberOnDisk() {
				t.Errorf("round %d: got %d uses and version %d, want 1 and 2, with only the winner saved as a member",
					round, n.Used, n.Version)
			}
			winner.stop()
			loser.stop()
		}
		stopAll([]*testNode{f, n1, n2})
	})
}

// A token is refused if it has expired, is revoked, has an altered mode or is meant for another node. Its holder has
// proved possession, and so gets the exact reason, at the nominator and at another member.
func TestTokenRefusals(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		thief := nw.startUnjoined(2)
		rightful := nw.unauthenticatedAttacker("10.0.9.1", f).ID()
		expired := f.newToken(node.NominateRequest{Life: time.Minute})
		revoked := f.newToken(node.NominateRequest{})
		client := f.newToken(node.NominateRequest{Mode: pki.Client})
		server := f.newToken(node.NominateRequest{})
		forOtherNode := f.newToken(node.NominateRequest{For: rightful})
		client.Mode, server.Mode = pki.Server, pki.Client // a holder can alter its copy of a token
		nw.advance(2 * time.Minute)
		if _, err := f.Revoke(context.Background(), revoked.ID().String()); err != nil {
			t.Fatal(err)
		}
		nw.settle()
		for _, c := range []struct {
			token  pki.Token
			reason string
		}{
			{expired, "the token expired 1m5s ago"},
			{revoked, "the token was revoked 5s ago"},
			{client, "the token admits in client mode, server mode was asked for"},
			{server, "the token admits in server mode, client mode was asked for"},
			{forOtherNode, fmt.Sprintf("the token is for node %s, not for %s", rightful, thief.ID())},
		} {
			thief.expectJoinRefused(c.token, "", c.reason, f, n1)
			thief.expectJoinRefused(c.token, n1.Info().Register, c.reason, f, n1)
		}
		stopAll([]*testNode{f, n1, thief})
	})
}

// With a token of another network, the joiner itself rejects the acceptor. If the token is altered to name this
// network, no member knows it, and the joiner gets the uniform refusal.
func TestTokenOfAnotherNetwork(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		other := nw.newNode(100)
		if _, err := host.Found(other.dir, other.cfg, "other"); err != nil {
			t.Fatal(err)
		}
		other.start()
		thief := nw.startUnjoined(2)
		token := other.newToken(node.NominateRequest{})
		thief.expectJoinRefused(token, f.Info().Register, fmt.Sprintf("at %s: register: node %s is a member of another network", f.Info().Register, f.ID()), f, other)

		// Alter the token to name this network, and then also to name the acceptor as its nominator.
		token.Network = f.genesis().Network().Pin()
		thief.expectJoinRefused(token, f.Info().Register, pki.ErrUniform, f, other)
		token.Nominator = f.ID().Pin()
		thief.expectJoinRefused(token, f.Info().Register, pki.ErrUniform, f, other)
		stopAll([]*testNode{f, other, thief})
	})
}

// An unauthenticated client probes for tokens, nominators and nominations. Whatever it names, it gets the same refusal,
// until a signature proves that it holds the token.
func TestRefusalsAreUniformBeforeTheProof(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		real := f.newToken(node.NominateRequest{})
		nw.settle()
		check := expectUnchanged(f, n1)
		mallory := nw.unauthenticatedAttacker("10.0.9.1", f)
		guess := func(nominator pki.ID) pki.Token {
			token, err := pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour), f.genesis().Network(), nominator, nil)
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		record := mallory.memberRecord()
		for _, at := range []*testNode{f, n1} {
			for what, claim := range map[string]func(r registration) error{
				"a token of the acceptor":           func(r registration) error { return r.sendClaim(r.claim(mallory, guess(at.ID()), record)) },
				"a token of another member":         func(r registration) error { return r.sendClaim(r.claim(mallory, guess(f.ID()), record)) },
				"a token of an unknown node":        func(r registration) error { return r.sendClaim(r.claim(mallory, guess(mallory.ID()), record)) },
				"a real token with a bad signature": func(r registration) error { return r.sendClaim(corruptTokenSignature(r.claim(mallory, real, record))) },
				"a real token, a false token key": func(r registration) error {
					c := r.claim(mallory, guess(f.ID()), record)
					key := real.Key()
					c.TokenKey = key[:]
					return r.sendClaim(c)
				},
			} {
				err := claim(mallory.register(at.Info().Register))
				if err == nil || !strings.HasSuffix(err.Error(), "code = PermissionDenied desc = "+pki.ErrUniform) {
					t.Errorf("%s, at %s: got %v, want the uniform refusal", what, at.name, err)
				}
				nw.advance(time.Second) // the rate is limited
			}
		}
		check()
		stopAll([]*testNode{f, n1})
	})
}

// corruptTokenSignature flips a bit of the token's signature, and leaves the identity's intact.
func corruptTokenSignature(c *gossippb.RegisterClaim) *gossippb.RegisterClaim {
	c.TokenSeal[0] ^= 1
	return c
}

// A thief of a valid token becomes exactly one new member, with the token's mode, nominator and restrictions. The
// rightful joiner's refusal names the thief.
func TestStolenTokenMakesOneNewMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token, err := pki.ParseToken(f.newToken(node.NominateRequest{NoNominate: true}).Reveal())
		if err != nil {
			t.Fatal(err)
		}
		thief, rightful := nw.startUnjoined(2), nw.startUnjoined(3)
		joined, err := thief.Join(context.Background(), token, n1.Info().Register)
		if err != nil || joined.Nominator != f.ID() || joined.Mode != pki.Server {
			t.Fatalf("Join = %+v, %v; want server mode with the founder as nominator", joined, err)
		}
		nw.settle()
		if p := f.peer(thief.ID()); p == nil || p.Chain.Depth() != 2 || p.Chain.Links()[1].Token != token.ID() || p.Chain.MayNominate() {
			t.Errorf("the founder lists the thief as %+v, want a chain with the token and no right to nominate", p)
		}
		if _, _, err := thief.Nominate(context.Background(), node.NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1}); !errors.Is(err, node.ErrRefused) {
			t.Errorf("Nominate on the thief: got %v, want ErrRefused", err)
		}
		rightful.expectJoinRefused(token, "", "the token is used up: 1 of 1, last by "+thief.ID().String(), f, n1, thief)
		stopAll([]*testNode{f, n1, thief, rightful})
	})
}
