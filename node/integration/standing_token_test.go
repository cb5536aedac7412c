package integration

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// Thirty generations of pods join with one standing token. Each generation replaces all members but one, and the
// token's issuer is gone after the first. All pods become members, and their chains do not get deeper.
func TestStandingTokenNeedsNoNominator(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		token := f.newStandingToken(90 * 24 * time.Hour)
		alive := append([]*testNode{f}, nw.joinManyWithToken(1, 2, token, f)...)
		generations := 30
		if testenv.Race {
			generations = 5
		}
		for generation := range generations {
			nw.waitForAlivePeers(time.Minute, alive, 2)
			survivor := alive[2]
			for _, a := range alive[:2] {
				if generation%2 == 0 {
					a.kill()
				} else {
					a.stop()
				}
			}
			alive = append([]*testNode{survivor}, nw.joinManyWithToken(3+2*generation, 2, token, survivor)...)
			for _, a := range alive {
				if depth := a.parts.Self.Member().Chain().Depth(); depth > 3 {
					t.Fatalf("generation %d: the chain of %s has depth %d, want at most 3", generation, a.name, depth)
				}
			}
		}
		nw.waitForAlivePeers(time.Minute, alive, 2)
		stopAll(alive)
	})
}

// A leaked standing token is revoked. No member admits anyone with it afterward, but the nodes that already used it
// stay members. Evicting the token evicts them too.
func TestRevokedTokenKeepsItsMembers(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := f.newStandingToken(3 * time.Minute)
		id := parsed(t, token).ID()
		pods := nw.joinManyWithToken(2, 2, token, n1)
		nodes := append([]*testNode{f, n1}, pods...)
		nw.waitForAlivePeers(time.Minute, nodes, 3)
		if _, err := f.Revoke(context.Background(), id.String()); err != nil {
			t.Fatal(err)
		}
		nw.advance(2 * time.Second)
		late := nw.startUnjoined(9)
		for _, at := range nodes {
			if err := late.joinVia(token, at); !errors.Is(err, node.ErrRefused) {
				t.Errorf("joining at %s with the revoked token: got %v, want ErrRefused", at.name, err)
			}
		}
		nw.advance(time.Minute)
		if waited := nw.waitForAlivePeers(time.Second, nodes, 3); waited > 0 {
			t.Errorf("the revoked token's members were not alive for %s", waited)
		}
		pods[0].stop()
		pods[0].start()
		nw.waitForAlivePeers(20*time.Second, nodes, 3)

		// Evict the token.
		if _, err := f.parts.Evictor.ApplyRevocation(context.Background(), members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Token: id.String()}}); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(2*time.Second, "the token's members are evicted", func() bool {
			return allInState(peerStates(nodes[:2], pods[0]), view.Evicted) && allInState(peerStates(nodes[:2], pods[1]), view.Evicted)
		})
		pods[0].expectRefusedBy("its token "+id.String()+" was evicted by "+f.ID().Short(), f, n1)
		stopAll(append(nodes, late))
	})
}

// Revoking a token keeps its members, running or not, but no longer than the token would have.
func TestRevocationDoesNotExtendMemberships(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		token := f.newStandingToken(time.Minute)
		pods := nw.joinManyWithToken(1, 2, token, f)
		nw.waitForAlivePeers(time.Minute, append(pods, f), 2)

		// One pod is down during the revocation, and the restarted founder no longer has it in its view.
		pods[0].stop()
		f.stop()
		f.start()
		nw.waitForAlivePeers(time.Minute, []*testNode{f}, 1)
		testutil.Must(f.Revoke(context.Background(), parsed(t, token).ID().String()))
		pods[0].start()
		nw.waitForAlivePeers(time.Minute, append(pods, f), 2)
		testutil.NoError(t, pods[0].Broadcast(context.Background(), "deploy", nil))
		nw.advance(82*time.Second + pki.Tolerance) // just past the expiry
		if f.checkSender(f.broadcasts()[0]) == nil {
			t.Error("a queued broadcast of an expired member would still run")
		}
		for _, pod := range pods {
			pod.expectRefusedBy("its membership ended at ", f)
		}
		stopAll(append(pods, f))
	})
}

// A pod switches to a different standing token even if it expires sooner, both while the pod runs and when it starts. If
// the new token is unusable, the pod keeps the old one and logs the reason once.
func TestTokenIsReplaced(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		f := nw.startFounder()
		var mounted atomic.Pointer[string] // the token that Options.Renew returns
		log := testutil.Must(os.Create(filepath.Join(t.TempDir(), "log")))
		defer log.Close()
		options := func(o *instance.Options) {
			o.Renew = func() (string, error) { return *mounted.Load(), nil }
			o.Log = slog.New(slog.NewTextHandler(log, nil))
		}
		mounted.Store(new(f.newStandingToken(90 * 24 * time.Hour)))
		pod := nw.joinManyWithToken(1, 1, *mounted.Load(), f, func(tn *testNode) { tn.editOptions = options })[0]
		uses := func(text string) bool {
			id, _ := pod.parts.Self.Member().Chain().StandingToken()
			return id == parsed(t, text).ID()
		}
		revoked, shorter := f.newStandingToken(time.Hour), f.newStandingToken(24*time.Hour)
		testutil.Must(f.Revoke(ctx, parsed(t, revoked).ID().String()))
		mounted.Store(&shorter)
		nw.waitFor(20*time.Second, "the running pod switches", func() bool { return uses(shorter) })
		expired := f.newStandingToken(time.Minute)
		nw.advance(time.Minute)
		for why, text := range map[string]string{
			"members would reject this node": revoked,
			"the token expired":              expired,
			"grants client mode":             f.newToken(node.NominateRequest{Mode: pki.Client, Standing: true}).Reveal(),
			"only to a standing token":       f.newToken(node.NominateRequest{}).Reveal(),
			"parse token":                    "nonsense",
		} {
			mounted.Store(&text)
			nw.advance(time.Minute)
			logged := string(testutil.Must(os.ReadFile(log.Name())))
			if n := strings.Count(logged, why); n != 1 || !uses(shorter) {
				t.Errorf("%q was logged %d times, want once, and the token unchanged:\n%s", why, n, logged)
			}
		}

		// A pod whose token is evicted recovers with a new token.
		evict := gossip.RevocationRequest{Token: parsed(t, shorter).ID().String()}
		testutil.Must(f.parts.Evictor.ApplyRevocation(ctx, members.RevocationRequest{RevocationRequest: evict}))
		nw.waitFor(time.Minute, "the pod learns of its eviction", func() bool { return pod.gossipSnapshot().Evicted != "" })
		mounted.Store(new(f.newStandingToken(2 * time.Hour)))
		nw.waitFor(time.Minute, "the pod of an evicted token recovers", func() bool {
			return seesAlive(f, pod) && seesAlive(pod, f) && pod.gossipSnapshot().Evicted == ""
		})

		// Options.Token replaces the token at the start.
		pod.stop()
		pod.editOptions = nil
		shortest := f.newStandingToken(time.Hour)
		testutil.NoError(t, pod.startWith(ctx, node.Options{Token: shortest}))
		if !uses(shortest) {
			t.Error("the token at the start was ignored")
		}
		testutil.NoError(t, pod.Close())
		f.stop()
	})
}

func parsed(t *testing.T, text string) pki.Token {
	t.Helper()
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// A pod whose token is not renewed loses its membership and its open streams, and the expired token admits no new pod.
// A pod whose token is renewed keeps its identity and its streams.
func TestMembershipByAStandingTokenEnds(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		oldToken := f.newStandingToken(3 * time.Minute)
		var mounted atomic.Pointer[string]
		mounted.Store(&oldToken)
		expiring := nw.joinManyWithToken(1, 1, oldToken, f)[0]
		renewed := nw.joinManyWithToken(2, 1, oldToken, f, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Renew = func() (string, error) { return *mounted.Load(), nil } }
		})[0]
		nodes := []*testNode{f, expiring, renewed}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		expiringStream, renewedStream := expiring.openStream(f), renewed.openStream(f)
		id := renewed.ID()

		// One pod gets a new token before the first one expires.
		nw.advance(2 * time.Minute)
		newToken := f.newStandingToken(time.Hour)
		mounted.Store(&newToken)
		nw.advance(90 * time.Second)
		if _, until := renewed.membershipPeriod(); until < time.Now().Add(time.Hour).Unix() {
			t.Errorf("the membership still ends at %s", time.Unix(until, 0))
		}
		late, err := nw.joinWithToken(3, oldToken, f)
		if !errors.Is(err, node.ErrRefused) {
			t.Errorf("joining with the expired token: got %v, want ErrRefused", err)
		}
		if len(renewedStream) > 0 {
			t.Errorf("the renewal ended a stream: %v", <-renewedStream)
		}
		nw.waitForAlivePeers(time.Second, nodes, 2)

		// The other pod's membership ends, once the tolerance for clock differences has passed.
		nw.advance(7 * time.Minute)
		if len(expiringStream) == 0 || !allInState(peerStates([]*testNode{f, renewed}, expiring), view.Evicted) {
			t.Errorf("after its membership has ended, peers see the pod as %v; want evicted, with its stream closed",
				peerStates([]*testNode{f, renewed}, expiring))
		}
		expiring.expectRefusedBy("its membership ended at ", f, renewed)
		if err := expiring.Membership(); !errors.Is(err, node.ErrRefused) || renewed.Membership() != nil {
			t.Errorf("Membership after its end: got %v, want ErrRefused; after a renewal: got %v, want nil",
				err, renewed.Membership())
		}
		if renewed.ID() != id || !seesAlive(f, renewed) || !seesAlive(renewed, f) {
			t.Error("the renewed pod has changed its ID or is not alive")
		}
		if err := late.joinVia(newToken, renewed); err != nil {
			t.Errorf("joining with the newer token: %v", err)
		}

		// The expired pod returns with the new token.
		id = expiring.ID()
		expiring.stop()
		if err := expiring.startWith(context.Background(), node.Options{Token: newToken}); err != nil {
			t.Fatal(err)
		}
		testutil.NoError(t, expiring.Membership())
		nw.waitForAlivePeers(20*time.Second, append(nodes, late), 3)
		if expiring.ID() != id {
			t.Error("the pod changed its ID when it restarted with the newer token")
		}
		if err := expiring.Close(); err != nil {
			t.Error(err)
		}
		stopAll([]*testNode{f, renewed, late})
	})
}

// Members that join with a client-mode standing token open no port, and can call servers.
func TestStandingTokenForClients(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f)
		text := f.newToken(node.NominateRequest{Mode: pki.Client, Life: time.Hour, Standing: true}).Reveal()
		clients := nw.joinManyWithToken(2, 2, text, n1)
		nw.settle()
		for _, a := range clients {
			if a.Info().Gossip != "" || callEcho(a.dialPeer("n0"), 0) != nil {
				t.Errorf("%s listens at %q or cannot call the founder; want no port and a successful call", a.name, a.Info().Gossip)
			}
		}
		nw.waitFor(10*time.Second, "the founder lists both", func() bool { return seesAlive(f, clients...) })
		stopAll(append(clients, f, n1))
	})
}

// membershipPeriod returns the start and end of the node's membership, in Unix seconds.
func (tn *testNode) membershipPeriod() (from, until int64) {
	s := tn.gossipSnapshot()
	return s.MemberFrom, s.MemberUntil
}

// A standing token cannot be limited to a number of uses or to one node. Nominate refuses both, because ignoring either
// would admit more nodes than the caller intended.
func TestStandingTokenRejectsRestrictions(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		for _, req := range []node.NominateRequest{{Standing: true, Uses: 3}, {Standing: true, For: f.ID()}} {
			if _, _, err := f.Nominate(context.Background(), req); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("Nominate(%+v) = %v, want ErrInvalid", req, err)
			}
		}
		f.stop()
	})
}
