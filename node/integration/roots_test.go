package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// Every member reports a new root once. Neither a restart nor a later join repeats the report.
func TestNewRootIsReported(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		expectReports := func(want int, nodes ...*testNode) {
			nw.settle()
			for _, tn := range nodes {
				got := slices.DeleteFunc(tn.eventDetails(gossip.KindRoles), func(s string) bool { return !strings.Contains(s, "as a root") })
				if len(got) != want {
					nw.t.Errorf("%s reported %q, want %d reports", tn.name, got, want)
				}
			}
		}
		old := nw.startServers(3)
		old = append(old, nw.joinClient(3, old[0]))
		root := nw.joinRoot(4, old[0].founderKey(), old[1])
		child := nw.joinServer(5, root)
		expectReports(1, old...)
		for _, tn := range []*testNode{root, old[2]} {
			tn.stop()
			tn.start()
		}

		// Events do not survive a restart, so the restarted nodes have no report, and neither do the new members.
		expectReports(0, root, child, old[2], nw.joinServer(6, old[0]))
		expectReports(1, old[0], old[1])
	})
}

// A second root can evict its own descendants, but neither root can evict the other or the other's descendants.
func TestRootCoversOnlyItsBranch(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		old := nw.startServers(2)
		root := nw.joinRoot(2, old[0].founderKey(), old[1])
		child := nw.joinServer(3, root)
		nw.settle()
		// In each pair, the first node tries to evict the second.
		for _, pair := range [][2]*testNode{{root, old[0]}, {root, old[1]}, {old[0], root}, {old[0], child}} {
			if pair[0].Evict(context.Background(), pair[1].ID(), "") == nil {
				nw.t.Errorf("%s evicted %s", pair[0].name, pair[1].name)
			}
		}
		root.evictAndWait(child, old...)
	})
}

// A new root plans its first eviction only after it has fetched the existing records.
func TestNewRootCatchesUpBeforeItSigns(t *testing.T) {
	runNetwork(t, 50*time.Millisecond, func(nw *testNetwork) {
		old := nw.startServers(3)
		old[0].evictAndWait(old[2], old[1])
		root := nw.joinRoot(3, old[0].founderKey(), old[1])
		if root.parts.Self.RolesSynchronized() {
			nw.t.Error("the root relies on its empty tables")
		}
		// The result does not matter, only that the root has fetched the earlier eviction before it decides.
		_ = root.Evict(context.Background(), old[1].ID(), "")
		if !root.hasRevocation(old[2].ID()) {
			nw.t.Error("the root planned an eviction without the existing records")
		}
	})
}

// JoinRoot refuses the chain of another root, and a chain that admits the joiner with a token.
func TestJoinRootRefusesOtherChains(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		joiner := nw.startUnjoined(1)
		token := f.newToken(node.NominateRequest{Standing: true})
		defer expectUnchanged(f, joiner)()
		for _, chain := range []pki.Chain{f.parts.Self.Member().Chain(), testutil.Must(token.Admit(f.genesis(), joiner.parts.Self.Identity.Key(), time.Now()))} {
			_, _, err := joiner.parts.Enroller.JoinRoot(context.Background(), f.Info().Register, chain.Bytes())
			expectErrorContains(nw.t, err, "does not admit this node as a root")
		}
	})
}

// A data directory that has been a member cannot join as a root. Otherwise, an evicted member could return under its old
// ID, beyond the reach of the node that evicted it.
func TestFormerMemberCannotBecomeARoot(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		former := nw.joinServer(1, f)
		former.stop()
		testutil.Must(host.LeaveNetwork(former.dir))
		former.start()
		_, _, err := former.parts.Enroller.JoinRoot(context.Background(), f.Info().Register, former.rootChain(f.founderKey(), f.genesis()).Bytes())
		expectErrorContains(nw.t, err, "a root needs a new data directory")
	})
}

// Every machine that an evicted member knew has been replaced. The member still learns of its eviction, from a node that
// it reaches through a seed address.
func TestSeedReportsAnEviction(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		first := nw.startFounder()
		laptop := nw.joinServer(1, first)
		id := laptop.ID()
		laptop.stop()
		testutil.NoError(t, first.Evict(nw.t.Context(), id, "stolen"))
		next := nw.joinRoot(2, first.founderKey(), first)
		nw.advance(5 * time.Second)
		first.stop()
		laptop.cfg.Seeds = []string{next.Info().Gossip}
		laptop.start()
		nw.waitFor(time.Minute, "the laptop reports its eviction", func() bool { return laptop.gossipSnapshot().Evicted != "" })
	})
}

// Members return after 60 days, when every machine that they knew has been replaced. Only one replacement has an address
// that they know. They find the network through it, and learn of an eviction that they missed.
func TestReturningMembersFindARebuiltMachine(t *testing.T) {
	testenv.Medium(t)
	for _, modes := range [][]pki.Mode{{pki.Server}, {pki.Client}, {pki.Server, pki.Server}} {
		t.Run(fmt.Sprint(len(modes), " in mode ", modes[0]), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				first := nw.startFounder()
				db := nw.joinServer(1, first)
				dbAddress := db.Info().Gossip
				var away []*testNode
				for i, mode := range modes {
					away = append(away, nw.joinAs(mode, 2+i, first))
				}
				nw.advance(20 * time.Second)
				stopAll(away)
				newRoot := nw.joinRoot(9, first.founderKey(), first)
				evictedID := db.ID()
				first.evictAndWait(db, newRoot)
				stopAll([]*testNode{first, db, newRoot})
				nw.advance(60 * 24 * time.Hour)
				newRoot.start()
				// A new identity takes over the address of the evicted machine.
				nw.joinServer(1, newRoot, func(tn *testNode) { tn.cfg.Gossip.Listen = dbAddress })
				for _, tn := range away { // if there are two, they find each other first
					tn.start()
				}
				nw.waitFor(5*time.Minute, "the member learns of the eviction", func() bool { return away[0].parts.Self.Trust().Revocations.Names(evictedID) })
			})
		})
	}
}
