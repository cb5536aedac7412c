package integration

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// loseState moves a stopped node's identity to an empty data directory.
func (tn *testNode) loseState() {
	key := testutil.Must(os.ReadFile(filepath.Join(tn.dir, store.IdentityFile)))
	tn.dir = tn.nw.t.TempDir()
	testutil.NoError(tn.nw.t, os.WriteFile(filepath.Join(tn.dir, store.IdentityFile), key, 0o600))
}

// A provider that joins after an eviction has never seen the evicted member's chain. When that identity joins again, the
// provider's allow list still refuses its ID, even after the evictor has retired. An entry of the form ID@TIME allows the
// ID again, until its next eviction. A vouch makes the plain ID valid again.
func TestListsRefuseAnIDThatTheyNeverSaw(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		root := nw.startFounder()
		ops := nw.joinServer(1, root)
		other := nw.joinServer(2, root)
		laptop := testutil.Must(nw.joinWithToken(3, ops.newToken(node.NominateRequest{Mode: pki.Client}).Reveal(), ops))
		nw.advance(5 * time.Second)
		id := laptop.ID()
		laptop.stop()
		testutil.NoError(t, ops.Evict(ctx, id, "stolen"))
		nw.advance(15 * time.Minute)

		// The provider joins long after the eviction.
		db := nw.joinServer(4, root, withEcho)
		// rejoin admits the laptop's identity again, from an empty data directory.
		rejoin := func(issuer *testNode) {
			laptop.loseState()
			laptop.start()
			testutil.NoError(t, laptop.joinVia(issuer.newToken(node.NominateRequest{}).Reveal(), issuer))
		}
		// expect lets the latest change spread, and checks the status of the laptop's call to the provider.
		expect := func(what string, want codes.Code) {
			nw.advance(10 * time.Second)
			nw.expectCode(what, callEcho(laptop.dialPeer(db.name), 0), want)
		}
		rejoin(other)
		testutil.NoError(t, db.SetAllow("test.Echo", node.Allow(id.String())))
		expect("after it joined again", codes.PermissionDenied)
		if !slices.ContainsFunc(root.eventDetails(gossip.KindDenied), func(s string) bool { return strings.Contains(s, "has joined again") }) {
			t.Error("a node without lists does not warn")
		}
		testutil.NoError(t, root.Evict(ctx, ops.ID(), "retired"))
		ops.stop()
		db.stop()
		db.start()
		testutil.NoError(t, db.SetAllow("test.Echo", node.Allow(id.String())))
		expect("after its evictor retired", codes.PermissionDenied)

		evictedAt := time.UnixMilli(db.admissions(id.String()).Members[0].EvictedAt)
		testutil.NoError(t, db.SetAllow("test.Echo", node.Allow(id.String()+"@"+evictedAt.Format(time.RFC3339Nano))))
		expect("once allowed again", codes.OK)
		testutil.NoError(t, other.Evict(ctx, id, "stolen again"))
		laptop.stop()
		rejoin(root)
		expect("after the next eviction", codes.PermissionDenied)
		testutil.NoError(t, root.Vouch(ctx, id))
		testutil.NoError(t, db.SetAllow("test.Echo", node.Allow(id.String())))
		expect("after a vouch", codes.OK)
		stopAll([]*testNode{root, other, db, laptop})
	})
}

// A member renames itself twelve times, and a decoy takes its first name. Every node still finds the member under that
// name, including one that has restarted and one that joined after the renames. Commands can then refuse the name as
// ambiguous, so a thief cannot divert an eviction to the decoy.
func TestFormerNamesAreFound(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		root, renamed := nodes[0], nodes[1]
		for _, letter := range "abcdefghijkl" {
			renamed.cfg.Name = "build-" + string(letter)
			renamed.reload(renamed.cfg)
			nw.advance(2 * time.Second)
		}
		root.stop()
		root.start()
		decoy := nw.joinServer(2, root, func(tn *testNode) { tn.cfg.Name = renamed.name })
		nodes = append(nodes, decoy)
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		for _, a := range nodes {
			got := a.admissions(renamed.name).Members // renamed.name is still the first name
			if len(got) != 2 || got[0].Name != "build-l" || !slices.Contains(got[0].Former(), renamed.name) || got[1].ID != decoy.ID() {
				t.Errorf("%s finds %+v, want the renamed node by its former name, and then the decoy", a.cfg.Name, got)
			}
		}
		stopAll(nodes)
	})
}

// All servers that a client-mode member is connected to are evicted. They do not receive their own eviction, so they
// cannot pass it on, but the client still learns of it. It does so by also asking servers that it does not use.
func TestClientLearnsThatItsServersAreEvicted(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		servers := []*testNode{nw.joinServer(1, root)}
		servers = append(servers, nw.joinServer(2, servers[0]), nw.joinServer(3, servers[0]))
		nw.waitForAlivePeers(time.Minute, append([]*testNode{root}, servers...), 3)
		token := root.newToken(node.NominateRequest{Mode: pki.Client, Standing: true, Life: time.Hour}).Reveal()

		// The client joins while the root is down, so that it connects only to the other servers.
		root.stop()
		client := testutil.Must(nw.joinWithToken(4, token, servers[0]))
		nw.waitForAlivePeers(time.Minute, []*testNode{client}, 3)
		nw.advance(10 * time.Second)
		root.start()
		nw.waitForAlivePeers(time.Minute, []*testNode{client}, 4)
		// Evicting the first server also evicts the other two, which joined through it.
		testutil.NoError(t, root.Evict(context.Background(), servers[0].ID(), ""))
		nw.waitFor(2*time.Minute, "the client has the evictions", func() bool { return client.parts.Self.Trust().Revocations.Names(servers[0].ID()) })
		stopAll(append(servers, root, client))
	})
}

// A member is evicted while it is cut off, and its child is kept. Still unaware, the member evicts that child and vouches
// for a node that it had evicted earlier. The vouch for the member cannot list these two records, so they are discarded
// when it returns.
func TestVouchDiscardsRecordsSignedWhileEvicted(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		root := nw.startFounder()
		parent := nw.joinServer(1, root)
		child, evictedEarlier := nw.joinServer(2, parent), nw.joinServer(3, parent)
		nw.waitForAlivePeers(time.Minute, []*testNode{root, parent, child, evictedEarlier}, 3)
		parent.evictAndWait(evictedEarlier, root, child)

		// The root evicts the parent while it is cut off, and keeps its descendants.
		parent.offline.Store(true)
		nw.advance(time.Minute)
		testutil.Must(root.parts.Evictor.ApplyRevocation(ctx, members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: parent.ID(), KeepOthers: true}}))
		nw.advance(time.Second)

		// The parent signs the two records.
		expectUnconfirmed(t, parent.Evict(ctx, child.ID(), ""))
		testutil.NoError(t, parent.Vouch(ctx, evictedEarlier.ID()))
		nw.advance(time.Second)

		// The root reinstates the parent, which then reconnects.
		testutil.NoError(t, root.Vouch(ctx, parent.ID()))
		parent.offline.Store(false)
		nw.waitForAlivePeers(5*time.Minute, []*testNode{root, parent, child}, 2)
		nw.advance(time.Minute)
		if !parent.parts.Self.Trust().Revocations.Names(evictedEarlier.ID()) || len(child.eventDetails(gossip.KindEvicted)) != 2 {
			t.Errorf("want the earlier eviction to stand and no new one; the child saw the evictions %q",
				child.eventDetails(gossip.KindEvicted))
		}
		expectContains(t, "its warning", strings.Join(parent.eventDetails(gossip.KindVouched), "\n"), "discarded the record about "+child.name)

		// Now that it is reinstated, its evictions count again.
		parent.evictAndWait(child, root)
		stopAll([]*testNode{root, parent, child, evictedEarlier})
	})
}

// Admission records that peers report without proof neither get an ID refused nor replace its real former names.
func TestUnprovenAdmissionsChangeNothing(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		nodes := nw.startServers(3)
		root, rogue, victim := nodes[0], nodes[1], nodes[2]

		// The rogue forges a chain that makes the victim its descendant, and signs an eviction of the victim.
		forged := testutil.Must(rogue.parts.Self.Member().Chain().Admit(
			rogue.parts.Self.Identity, victim.parts.Self.Identity.Key(), pki.Nomination{Mode: pki.Server}, time.Now()))
		eviction := testutil.Must(pki.Revocation{Node: victim.ID(), Out: true, Version: 1}.Sign(rogue.parts.Self.Identity, rogue.parts.Self.Member().Genesis.Network()))

		// The root receives the forged chain and a false former name, as if a peer had reported them.
		testutil.NoError(t, root.parts.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
			m.RecordAdmissions(now, []records.Admission{{Chain: forged}, {Chain: victim.parts.Self.Member().Chain(), Former: []string{"fake"}}})
		}))
		testutil.NoError(t, rogue.parts.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { _ = m.ApplyRevocation(now, eviction) }))
		nw.waitFor(time.Minute, "the record arrives", func() bool { return root.parts.Self.Trust().Revocations.Names(victim.ID()) })

		// An allow list still accepts the victim's ID.
		testutil.NoError(t, root.parts.Self.Authorize(node.Allow(victim.ID().String()), victim.parts.Self.Member().Chain()))
		if got := root.admissions("fake").Members; len(got) > 0 {
			t.Errorf("a search for the unproven name found %+v, want nothing", got)
		}
		stopAll(nodes)
	})
}
