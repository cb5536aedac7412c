package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// loseState moves a stopped node's identity to an empty data directory.
func (a *actor) loseState() {
	key := testutil.Must(os.ReadFile(filepath.Join(a.dir, store.IdentityFile)))
	a.dir = a.w.t.TempDir()
	testutil.NoError(a.w.t, os.WriteFile(filepath.Join(a.dir, store.IdentityFile), key, 0o600))
}

// A provider that joins after an eviction has never seen the evicted chain. Its list refuses the ID all
// the same, also after the evictor has retired, and an entry that allows the ID again ends with the next
// eviction.
func TestListsRefuseAnIDThatTheyNeverSaw(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		root := w.founder()
		ops, other := w.joiner(1, root), w.joiner(2, root)
		laptop := testutil.Must(w.pod(3, ops.token(gossip.NominateRequest{Mode: pki.Client}).Reveal(), ops))
		w.pass(5 * time.Second)
		id := laptop.ID()
		laptop.halt()
		testutil.NoError(t, ops.Evict(ctx, id, "stolen"))
		w.pass(15 * time.Minute)
		db := w.joinerWith(4, root, withEcho)
		rejoin := func(issuer *actor) {
			laptop.loseState()
			laptop.start()
			testutil.NoError(t, laptop.joins(issuer.token(gossip.NominateRequest{}).Reveal(), issuer))
		}
		expect := func(what string, want codes.Code) {
			w.pass(10 * time.Second)
			w.expectCode(what, shout(laptop.program(db.name), 0), want)
		}
		rejoin(other)
		testutil.NoError(t, db.SetAllow("test.Echo", Allow(id.String())))
		expect("after it joined again", codes.PermissionDenied)
		if !slices.ContainsFunc(root.notices(gossip.KindDenied), func(s string) bool { return strings.Contains(s, "has joined again") }) {
			t.Error("a node without lists does not warn")
		}
		testutil.NoError(t, root.Evict(ctx, ops.ID(), "retired"))
		ops.halt()
		db.halt()
		db.start()
		testutil.NoError(t, db.SetAllow("test.Echo", Allow(id.String())))
		expect("after its evictor retired", codes.PermissionDenied)

		at := time.UnixMilli(db.admissions(id.String()).Members[0].EvictedAt)
		testutil.NoError(t, db.SetAllow("test.Echo", Allow(id.String()+"@"+at.Format(time.RFC3339Nano))))
		expect("once allowed again", codes.OK)
		testutil.NoError(t, other.Evict(ctx, id, "stolen again"))
		laptop.halt()
		rejoin(root)
		expect("after the next eviction", codes.PermissionDenied)
		testutil.NoError(t, root.Vouch(ctx, id))
		testutil.NoError(t, db.SetAllow("test.Echo", Allow(id.String())))
		expect("after a vouch", codes.OK)
		haltAll([]*actor{root, other, db, laptop})
	})
}

// A node that joins after a rename finds the former name through the others, and so does a node that has
// restarted. Later renames do not push it out.
func TestFormerNamesAreFound(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(2)
		root, thief := nodes[0], nodes[1]
		for _, letter := range "abcdefghijkl" {
			thief.cfg.Name = "build-" + string(letter)
			thief.reload(thief.cfg)
			w.pass(2 * time.Second)
		}
		root.halt()
		root.start()
		decoy := w.joinerWith(2, root, func(a *actor) { a.cfg.Name = thief.name })
		nodes = append(nodes, decoy)
		w.allAlive(time.Minute, nodes, 2)
		for _, a := range nodes {
			got := a.admissions(thief.name).Members
			if len(got) != 2 || got[0].Name != "build-l" || !slices.Contains(got[0].Former(), thief.name) || got[1].ID != decoy.ID() {
				t.Errorf("%s finds %+v", a.cfg.Name, got)
			}
		}
		haltAll(nodes)
	})
}

// The servers of a client-mode member get no eviction of themselves, so they cannot pass it on.
func TestClientLearnsThatItsServersAreEvicted(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		root := w.founder()
		servers := []*actor{w.joiner(1, root)}
		servers = append(servers, w.joiner(2, servers[0]), w.joiner(3, servers[0]))
		w.allAlive(time.Minute, append([]*actor{root}, servers...), 3)
		token := root.token(gossip.NominateRequest{Mode: pki.Client, Standing: true, Life: time.Hour}).Reveal()
		root.halt()
		client := testutil.Must(w.pod(4, token, servers[0]))
		w.allAlive(time.Minute, []*actor{client}, 3)
		w.pass(10 * time.Second)
		root.start()
		w.allAlive(time.Minute, []*actor{client}, 4)
		testutil.NoError(t, root.Evict(context.Background(), servers[0].ID(), ""))
		w.until(2*time.Minute, "the client has the evictions", func() bool { return client.self.Trust().Rulings.Names(servers[0].ID()) })
		haltAll(append(servers, root, client))
	})
}

// An evicted node that is cut off evicts its kept child. The vouch for it cannot list that, so it must
// not deliver it.
func TestVouchDiscardsWhatWasSignedMeanwhile(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		root := w.founder()
		b := w.joiner(1, root)
		child, earlier := w.joiner(2, b), w.joiner(3, b)
		w.allAlive(time.Minute, []*actor{root, b, child, earlier}, 3)
		b.evicts(earlier, root, child)
		b.cut.Store(true)
		w.pass(time.Minute)
		testutil.Must(adminBackend{root.Node}.Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: b.ID(), KeepOthers: true}}))
		w.pass(time.Second)
		testutil.NoError(t, b.Evict(ctx, child.ID(), ""))
		testutil.NoError(t, b.Vouch(ctx, earlier.ID()))
		w.pass(time.Second)
		testutil.NoError(t, root.Vouch(ctx, b.ID()))
		b.cut.Store(false)
		w.allAlive(5*time.Minute, []*actor{root, b, child}, 2)
		w.pass(time.Minute)
		if !b.self.Trust().Rulings.Names(earlier.ID()) || len(child.notices(gossip.KindEvicted)) != 2 {
			t.Errorf("the child saw %q", child.notices(gossip.KindEvicted))
		}
		wantText(t, "its warning", strings.Join(b.notices(gossip.KindVouched), "\n"), "discarded the record about "+child.name)
		b.evicts(child, root)
		haltAll([]*actor{root, b, child, earlier})
	})
}

// What peers report without proof neither gets an ID refused, nor takes the place of its real former names.
func TestUnprovenAdmissionsChangeNothing(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		ctx := context.Background()
		nodes := w.network(3)
		root, rogue, victim := nodes[0], nodes[1], nodes[2]
		forged := testutil.Must(rogue.self.Member().Chain().Admit(
			rogue.self.Identity, victim.self.Identity.Key(), pki.Nomination{Mode: pki.Server}, time.Now()))
		eviction := testutil.Must(pki.Ruling{Node: victim.ID(), Out: true, Version: 1}.Seal(rogue.self.Identity, rogue.self.Member().Genesis.Network()))
		testutil.NoError(t, root.loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
			m.RecordAdmissions(now, []admissions.Record{{Chain: forged}, {Chain: victim.self.Member().Chain(), Former: []string{"fake"}}})
		}))
		testutil.NoError(t, rogue.loop.Do(ctx, func(now time.Time, m *gossip.Machine) { _ = m.Rule(now, eviction) }))
		w.until(time.Minute, "the record arrives", func() bool { return root.self.Trust().Rulings.Names(victim.ID()) })
		testutil.NoError(t, root.self.Authorize(Allow(victim.ID().String()), victim.self.Member().Chain()))
		if got := root.admissions("fake").Members; len(got) > 0 {
			t.Errorf("%+v", got)
		}
		haltAll(nodes)
	})
}
