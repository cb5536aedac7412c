package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// admissions returns the node's listing of the members that match peer, or of all members if peer is empty.
func (tn *testNode) admissions(peer string) members.Admissions {
	return testutil.Must(tn.parts.Evictor.Admissions(context.Background(), peer))
}

// A laptop is switched off and forgotten, and its servers crash. It can still be listed by name,
// evicted and reinstated, but only by an ancestor. A node that joins later learns of it from others.
func TestAbsentMember(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		nodes := nw.startServers(2)
		root, sibling := nodes[0], nodes[1]
		laptop := testutil.Must(nw.joinWithToken(2, root.newToken(node.NominateRequest{Mode: pki.Client}).Reveal(), root))
		id := laptop.ID()
		nw.advance(5 * time.Second)
		laptop.kill()
		nw.advance(11 * time.Minute) // longer than a dead peer stays in the view
		for _, tn := range nodes {
			tn.kill()
			tn.start()
		}
		nodes = append(nodes, nw.joinServer(3, root))
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		for _, tn := range nodes {
			got := tn.admissions(laptop.name)
			if len(got.Members) != 1 || got.Members[0].ID != id || got.Members[0].State != access.Absent ||
				got.Gap != "" || len(got.Incomplete) > 0 {
				t.Errorf("%s lists %+v, want only the absent laptop and no gaps", tn.name, got)
			}
		}

		// Only the root, which admitted the laptop, may evict and reinstate it.
		for _, tn := range nodes[1:] {
			if err := tn.Evict(ctx, id, ""); !errors.Is(err, gossip.ErrNotAbove) || !strings.Contains(err.Error(), "run this on n0") {
				t.Errorf("evicting at %s: got %v, want ErrNotAbove with advice to run it on n0", tn.name, err)
			}
		}
		testutil.NoError(t, root.Evict(ctx, id, ""))
		laptop.start()
		nw.advance(time.Second)
		laptop.expectRefusedBy("evicted by", nodes...)
		laptop.stop()
		testutil.NoError(t, root.Vouch(ctx, id))
		laptop.start()
		nw.waitFor(time.Minute, "the sibling sees the laptop alive", func() bool {
			return peerStates([]*testNode{sibling}, laptop)[0] == view.Alive
		})
		stopAll(append(nodes, laptop))
	})
}

// A directory of an earlier release has no record of admissions. The node fills it from its claims
// and from the members that it refuses, and says that it may be incomplete.
func TestAdmissionsAfterAnUpgrade(t *testing.T) {
	testenv.Medium(t)
	// The file of admissions is either missing ("") or damaged.
	for _, content := range []string{"", "g2g admissions 1\ndamaged"} {
		runNetwork(t, time.Millisecond, func(nw *testNetwork) {
			ctx := context.Background()
			nodes := nw.startServers(2)
			root, claimed := nodes[0], nodes[1]
			standingToken := root.newStandingToken(time.Hour)
			pod := nw.joinManyWithToken(2, 1, standingToken, root)[0]
			claimedID, podID := claimed.ID(), pod.ID()
			stopAll([]*testNode{pod, claimed, root})
			file := filepath.Join(root.dir, store.AdmissionsFile)
			testutil.NoError(t, os.Remove(file))
			if content != "" {
				testutil.NoError(t, os.WriteFile(file, []byte(content), 0o600))
			}
			for range 2 { // it still says so after the next restart
				root.start()
				got := root.admissions("")
				if !slices.ContainsFunc(got.Members, func(m access.Member) bool { return m.ID == claimedID }) ||
					len(got.Incomplete) != 1 || !strings.Contains(got.Incomplete[0], "this node") {
					t.Errorf("got %+v, want the claimed member and a note that this node's list is incomplete", got)
				}
				root.stop()
			}
			log := testutil.Must(os.Create(filepath.Join(t.TempDir(), "log")))
			defer log.Close()
			root.editOptions = func(o *instance.Options) { o.Log = slog.New(slog.NewTextHandler(log, nil)) }
			root.start()

			// The pod joined with a standing token, so it left no claim, and the root no longer knows it.
			if err := root.Evict(ctx, podID, ""); !errors.Is(err, gossip.ErrNotAbove) {
				t.Errorf("evicting an unknown ID: got %v, want ErrNotAbove", err)
			}
			revoke := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Token: parsed(t, standingToken).ID().String(),
				KeepOthers: true}}
			testutil.NoError(t, root.Evict(ctx, claimedID, ""))
			if logged := testutil.Must(os.ReadFile(log.Name())); !strings.Contains(string(logged), "may be missing") {
				t.Errorf("Evict did not log its warnings: %s", logged)
			}

			// The root reaches no peer, so revoking the token needs Force.
			if _, err := root.parts.Evictor.ApplyRevocation(ctx, revoke); !errors.Is(err, node.ErrUnreachable) {
				t.Errorf("revoking on an isolated node: got %v, want ErrUnreachable", err)
			}
			revoke.Force = true
			if result := testutil.Must(root.parts.Evictor.ApplyRevocation(ctx, revoke)); len(result.Warnings) != 2 {
				t.Errorf("forced revocation: got warnings %q, want 2", result.Warnings)
			}
			if testutil.Must(root.parts.Evictor.Audit(ctx, true)).Gap == "" {
				t.Error("an isolated node claims to have verified its records")
			}

			// The root learns of the pod by refusing it, and can then vouch for it.
			pod.start()
			nw.waitFor(time.Minute, "the pod is refused", func() bool { return pod.gossipSnapshot().Evicted != "" })
			testutil.NoError(t, root.Vouch(ctx, podID))
			nw.waitForAlivePeers(time.Minute, []*testNode{root, pod}, 1)
			stopAll([]*testNode{root, pod})
		})
	}
}

// A node that has learned of its eviction admits nobody, because no member would accept them. Nor can it deliver an
// eviction by the founder key.
func TestEvictedIssuerAdmitsNobody(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		token := nodes[1].newToken(node.NominateRequest{})
		nodes[0].evictAndWait(nodes[1], nodes[0])
		nw.waitFor(time.Minute, "the node learns of its eviction", func() bool { return nodes[1].gossipSnapshot().Evicted != "" })
		late, err := nw.joinWithToken(2, token.Reveal(), nodes[1])
		if !errors.Is(err, node.ErrRefused) {
			t.Errorf("joining at the evicted node: got %v, want ErrRefused", err)
		}
		byFounderKey := members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: nodes[0].ID(), Founder: true}}
		for _, byFounderKey.Vouch = range []bool{false, true} {
			if _, err := nodes[1].parts.Evictor.ApplyRevocation(context.Background(), byFounderKey); !errors.Is(err, gossip.ErrNotAbove) {
				t.Errorf("with the founder key, vouch %t: got %v, want ErrNotAbove", byFounderKey.Vouch, err)
			}
		}
		stopAll(append(nodes, late))
	})
}

// Evicting a member with the founder key takes several records if that member has evicted others. A client that submits
// only the main record must be refused, or it would reinstate the nodes that the member had evicted.
func TestFounderKeyMustSignAllRecords(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		root := nw.startFounder()
		target := nw.joinServer(1, root)
		child := nw.joinServer(2, target)
		stolen := nw.joinServer(3, child)
		nodes := []*testNode{root, target, child, stolen}
		nw.waitForAlivePeers(time.Minute, nodes, 3)
		target.evictAndWait(stolen, root)
		rule := root.parts.Evictor.ApplyRevocation
		plan := testutil.Must(rule(ctx, members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: target.ID(), KeepOthers: true,
			Founder: true}}))
		var signed [][]byte
		for _, r := range plan.Revocations {
			signed = append(signed, testutil.Must(r.Sign(root.founderKey(), plan.Network)).AppendBinary(nil))
		}
		if _, err := rule(ctx, members.RevocationRequest{Signed: signed[1:]}); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("submitting only part of the plan: got %v, want ErrNotAbove", err)
		}
		testutil.Must(rule(ctx, members.RevocationRequest{Signed: signed}))
		nw.advance(time.Second)
		stolen.expectRefusedBy("evicted by the founder key", root, child)
		stopAll(nodes)
	})
}

// Revoking a token keeps the members that joined with it. A node that is restored from a backup must first fetch its own
// later records, or it would keep a member that it evicted after the backup.
func TestRestoredNodeKeepsNoEvictedMember(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		nodes := nw.startServers(3)
		root, informed, stale := nodes[0], nodes[1], nodes[2]
		standingToken := root.newStandingToken(time.Hour)
		tokenID := parsed(t, standingToken).ID().String()
		pod := nw.joinManyWithToken(3, 1, standingToken, root)[0]
		nw.waitForAlivePeers(time.Minute, append(nodes, pod), 3)
		stopAll([]*testNode{pod, stale, root})

		// After the backup, the root evicts the token with its pod. Only the informed node is running to learn of that.
		backup := copyDataDir(t, root.dir)
		root.start()
		testutil.Must(root.parts.Evictor.ApplyRevocation(ctx, members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Token: tokenID}}))
		nw.advance(time.Minute)
		root.stop()

		// The restored root revokes the token. For three seconds, it reaches only the stale node.
		root.dir = backup
		informed.offline.Store(true)
		time.AfterFunc(3*time.Second, func() { informed.offline.Store(false) })
		stale.start()
		root.start()
		testutil.Must(root.Revoke(ctx, tokenID))
		nw.advance(time.Minute)
		pod.start()
		pod.expectRefusedBy("was evicted", nodes...)
		stopAll(append(nodes, pod))
	})
}

// An evicted identity makes one call with a chain from another branch, and does not gossip. Its former issuer has no
// authority over the new chain, so a second eviction there must fail instead of reporting success.
func TestRejoinedCallerIsNoticed(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		issuer := nw.joinServer(1, root)
		pod := nw.joinServer(2, issuer)
		identity := pod.parts.Self.Identity
		nw.waitForAlivePeers(time.Minute, []*testNode{root, issuer, pod}, 2)
		issuer.evictAndWait(pod, root, issuer)
		pod.stop()

		// The evicted identity admits itself with a standing token of the root, and calls the root.
		chain := testutil.Must(parsed(t, root.newStandingToken(time.Hour)).Admit(root.genesis(), identity.Key(), time.Now()))
		cert := testutil.Must(pki.MintCertificate(rand.Reader, identity, root.genesis().Network(), chain, 1<<40, time.Now(), time.Hour))
		caller := thief{root.parts.Self, cert}
		pool := transport.NewPool(transport.PoolConfig{Source: caller, Registry: transport.NewRegistry(), Dial: pod.host.Dial})
		defer pool.Close()
		testutil.NoError(t, caller.call(root, pool))
		if err := issuer.Evict(context.Background(), identity.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
			t.Errorf("evicting it again: got %v, want ErrNotAbove", err)
		}
		stopAll([]*testNode{root, issuer})
	})
}
