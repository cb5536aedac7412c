package integration

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// providers returns the node's list of the providers of a service.
func (tn *testNode) providers(service string, allow ...string) node.ProviderList {
	tn.nw.t.Helper()
	list, err := tn.Providers(context.Background(), service, node.Allow(allow...))
	testutil.NoError(tn.nw.t, err)
	return list
}

// expectProviders checks that list holds exactly the given nodes, sorted by ID.
func expectProviders(t *testing.T, what string, list node.ProviderList, want ...*testNode) {
	t.Helper()
	ids := lists.Map(want, func(tn *testNode) node.ID { return tn.ID() })
	slices.SortFunc(ids, node.ID.Compare)
	if got := lists.Map(list.Peers, func(p node.Peer) node.ID { return p.ID }); !slices.Equal(got, ids) {
		t.Errorf("%s: got %v, want %v", what, got, ids)
	}
}

func TestProvidersListsAllowedServers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t := nw.t
		root := nw.startFounder(withEcho)
		db := nw.joinServer(1, root, withEcho, func(tn *testNode) { tn.cfg.Tags = []string{"zone=eu"} })
		impostor := nw.joinServer(2, root, withEcho, func(tn *testNode) { tn.cfg.Tags = []string{"role=db"} })
		idle := nw.joinServer(3, root)
		client := nw.joinClient(4, root, withEcho)
		defer testutil.Must(idle.Listen("80", node.Allow("*"))).Close()
		root.assignRoles(db.ID(), "db")
		root.assignRoles(idle.ID(), "db")
		nw.advance(10 * time.Second)

		for _, tn := range []*testNode{root, db, client} {
			expectProviders(t, tn.name+" for everyone", tn.providers("test.Echo", "*"), root, db, impostor)
			expectProviders(t, tn.name+" for a role", tn.providers("test.Echo", "role:db"), db)
			expectProviders(t, tn.name+" for an ID", tn.providers("test.Echo", root.ID().String()), root)
			expectProviders(t, tn.name+" for no one", tn.providers("test.Echo"))
			expectProviders(t, tn.name+" with a tag", tn.providers("test.Echo?zone=eu", "*"), db)
			expectProviders(t, tn.name+" for a listener", tn.providers("80", "*"), idle)
			if !tn.providers("test.Echo", "*").Complete {
				t.Errorf("the list of %s is not complete", tn.name)
			}
		}

		for _, service := range []string{"", "*", "g2g:///test.Echo", "two words"} {
			if _, err := root.Providers(t.Context(), service, node.Allow("*")); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("the service %q: got %v, want ErrInvalid", service, err)
			}
		}
		stopAll([]*testNode{client, idle, impostor, db, root})
	})
}

// New measurements, certificates and heartbeat chains change no list.
func TestProvidersChangeOnlyWithTheirEntries(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder(withEcho)
		other := nw.joinServer(1, root, withEcho)
		nw.advance(10 * time.Second)
		before := root.providers("test.Echo", "*")

		bystander := nw.joinServer(2, root)
		testutil.Must(other.Rotate(nw.t.Context(), true))
		nw.advance(2 * time.Hour)
		after := root.providers("test.Echo", "*")
		if base.IsClosed(before.Changed) || after.Changed != before.Changed || &after.Peers[0] != &before.Peers[0] {
			nw.t.Errorf("the list has changed from %+v to %+v, want the same cached one", before, after)
		}
		stopAll([]*testNode{bystander, other, root})
	})
}

func TestProvidersEndWithTheMembership(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t := nw.t
		root := nw.startFounder(withEcho)
		evicted := nw.joinServer(1, root, withEcho)
		nw.advance(10 * time.Second)
		own := evicted.providers("other.Service", "*")
		root.evictAndWait(evicted, root)
		nw.waitFor(time.Minute, "the evicted node's list ends", func() bool { return base.IsClosed(own.Changed) })
		if _, err := evicted.Providers(t.Context(), "other.Service", node.Allow("*")); !errors.Is(err, node.ErrRefused) {
			t.Errorf("on an evicted node: got %v, want ErrRefused", err)
		}

		last := root.providers("test.Echo", "*")
		expectProviders(t, "after the eviction", last, root)
		stopAll([]*testNode{evicted, root})
		synctest.Wait()
		if !base.IsClosed(last.Changed) {
			t.Error("the list of a stopped node has not ended")
		}
	})
}

// A node that waits for its last calls hears of no more changes, so it must not claim to know every provider.
func TestListsOfAStoppingNodeAreNotComplete(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		stopping := nw.joinServer(1, root, withEcho)
		nw.advance(10 * time.Second)
		var call sync.WaitGroup
		call.Go(func() { _ = callEcho(root.dialPeer("n1"), 5*time.Second) })
		nw.advance(time.Second)

		before := stopping.providers("test.Echo", "*")
		stopping.cancel()
		nw.advance(time.Second)
		if !before.Complete || !base.IsClosed(before.Changed) {
			nw.t.Errorf("the earlier list: Complete is %t, and Changed is closed: %t; want both", before.Complete, base.IsClosed(before.Changed))
		}
		_, membersComplete, err := stopping.Members(nw.t.Context())
		if err != nil || membersComplete || stopping.providers("test.Echo", "*").Complete {
			nw.t.Errorf("a list is complete during the stop, or Members failed: %v", err)
		}
		call.Wait()
		stopAll([]*testNode{stopping, root})
	})
}

// A node that was down while a role moved does not list the former holder, even at its first call.
func TestProvidersWaitForMissedGrants(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		former, present := nw.joinServer(1, root, withEcho), nw.joinServer(2, root, withEcho)
		observer := nw.joinServer(3, root)
		root.assignRoles(former.ID(), "db")
		nw.settle()
		observer.stop()
		root.assignRoles(former.ID())
		root.assignRoles(present.ID(), "db")

		observer.start()
		list := observer.providers("test.Echo", "role:db")
		if !observer.parts.Self.RolesSynchronized() {
			nw.t.Error("Providers returned before the node had caught up")
		}
		for !list.Complete {
			<-list.Changed
			list = observer.providers("test.Echo", "role:db")
		}
		expectProviders(nw.t, "the first complete list", list, present)
		stopAll([]*testNode{observer, present, former, root})
	})
}

// In a network larger than the view, every node finds the providers, and says that there may be more.
func TestProvidersBeyondTheView(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const viewSize, size, providerCount = 18, 36, 12
		smallView := func(tn *testNode) { tn.cfg.View.Size = viewSize }
		nodes := []*testNode{nw.startFounder(smallView)}
		for i := 1; i < size; i++ {
			configure := []func(*testNode){smallView}
			if i >= size-providerCount {
				configure = append(configure, withEcho)
			}
			nodes = append(nodes, nw.joinServer(i, nodes[0], configure...))
		}
		nw.advance(10 * time.Second)

		observer := nodes[1]
		if list := observer.providers("test.Echo", "*"); len(list.Peers) == 0 || list.Complete {
			nw.t.Errorf("the first list has %d providers, and Complete is %t; want some, and false", len(list.Peers), list.Complete)
		}
		nw.waitFor(5*time.Minute, "all providers are found", func() bool {
			return len(observer.providers("test.Echo", "*").Peers) == providerCount
		})

		gone := nodes[size-1]
		gone.kill()
		nw.waitFor(time.Minute, "the dead provider is dropped", func() bool {
			return len(observer.providers("test.Echo", "*").Peers) == providerCount-1
		})
		stopAll(nodes)
	})
}
