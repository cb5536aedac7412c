package gossip

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// Clients that join through one member spread over the servers. Exactly the servers that a client uses list it, and
// none declares it dead, in whatever order its concurrent calls arrive.
func TestClientsSpreadOverServers(t *testing.T) {
	t.Parallel()
	const servers, clients = 40, 24
	nw := newLargeNetwork(t, 4, servers)
	nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(1+r.IntN(50)) * time.Millisecond }
	for range clients {
		nw.add(pki.Client)
	}
	nw.advance(time.Minute)

	for _, client := range nw.nodes[servers:] {
		listing := lists.Map(nw.listing(client), (*testNode).ID)
		slices.SortFunc(listing, pki.ID.Compare)
		if !slices.Equal(listing, client.active.ids) || len(listing) != ClientServers {
			t.Errorf("%s has %d servers and is listed by %d, want the same %d", client.name, len(client.active.ids), len(listing), ClientServers)
		}
		if slices.ContainsFunc(client.active.links, func(l link) bool { return !l.drawn }) {
			t.Errorf("%s still has a server that it did not draw", client.name)
		}
		if slices.ContainsFunc(nw.nodes, func(tn *testNode) bool { return tn.declaredDead(client.ID()) }) {
			t.Errorf("%s was declared dead", client.name)
		}
	}

	// The mean is under 2, and the acceptor would have 9.
	onAcceptor := lists.Count(nw.nodes[servers:], func(client *testNode) bool { return client.Active(nw.nodes[0].ID()) })
	if onAcceptor > 5 {
		t.Errorf("the acceptor serves %d of %d clients, want at most 5", onAcceptor, clients)
	}
}

// A client keeps its servers if it can reach no others.
func TestClientKeepsServersThatItCannotReplace(t *testing.T) {
	t.Parallel()
	nw := newLargeNetwork(t, 5, 25)
	client := nw.add(pki.Client)
	nw.advance(time.Second)
	first := slices.Clone(client.active.ids)
	nw.partitioned = func(a, b *testNode) bool { return a == client && !slices.Contains(first, b.identity.ID()) }

	nw.advance(30 * time.Second)
	if !slices.Equal(client.active.ids, first) {
		t.Errorf("the client changed its %d servers, and has %d", len(first), len(client.active.ids))
	}
}

// A server cannot have itself dropped from a view as a client can.
func TestOnlyClientsPart(t *testing.T) {
	nw, a, b := convergedPair(t)
	a.Receive(nw.now, b.ID(), JoinRequest{MemberRecord: b.MemberRecord(), Parted: true})
	if !running(a.view.Get(b.ID())) {
		t.Error("the server is not listed as running")
	}
}

// A client of a large network dials a seed address once, because every dial would make that member one of its servers.
func TestSettledClientDialsASeedOnce(t *testing.T) {
	nw, root, _ := convergedPair(t)
	client := nw.addNode("client", root, pki.Client)
	client.step(func() { client.Introduce(nw.now, root.ID(), root.Introduction(client.ID())) })
	nw.advance(time.Second)
	client.fillView()

	seed := SeedAddress{Address: "seed:7401"}
	for _, want := range []int{1, 0} {
		client.dialSeedAddress(latest(nw.now, seed.next), &seed)
		if got := len(client.Effects().Visits); got != want {
			t.Errorf("got %d dials, want %d", got, want)
		}
		seed.pending = false
	}
}

// restartInPlace replaces the node's machine as g2g restart does, so that no call to it fails.
func (tn *testNode) restartInPlace() {
	reach := tn.Reach()
	tn.step(func() { tn.Suspend(tn.nw.now) })
	tn.disk.Reach = reach
	tn.start()
	tn.disk.Reach = nil
}

// Whichever nodes restart in place, exactly its servers list a client, and none declares it dead.
func TestClientStaysListedAcrossRestarts(t *testing.T) {
	t.Parallel()
	for seed, servers := range []int{4, 10, 10, 30} { // the last network is larger than the view
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			nw := newLargeNetwork(t, uint64(seed), servers)
			client := nw.add(pki.Client)
			nw.advance(time.Minute)

			for range 6 {
				restarting := lists.Filter(append(nw.listing(client), client), func(*testNode) bool { return nw.random.IntN(2) == 0 })
				for _, tn := range restarting {
					tn.restartInPlace()
					nw.advance(time.Duration(nw.random.IntN(2000)) * time.Millisecond)
				}
				nw.advance(40 * time.Second) // longer than a server waits for a client's call

				listing := lists.Map(nw.listing(client), (*testNode).ID)
				slices.SortFunc(listing, pki.ID.Compare)
				if !slices.Equal(listing, client.active.ids) || len(listing) < ClientServers {
					t.Fatalf("the client has %d servers and is listed by %d, want the same, and at least %d",
						len(client.active.ids), len(listing), ClientServers)
				}
				if slices.ContainsFunc(nw.nodes, func(tn *testNode) bool { return tn.declaredDead(client.ID()) }) {
					t.Fatal("the client was declared dead")
				}
			}
		})
	}
}

// No server notices the restart of a client, even if that is repeated before the client has made a call.
func TestRestartedClientKeepsItsServers(t *testing.T) {
	nw := newLargeNetwork(t, 1, 10)
	client := nw.add(pki.Client)
	nw.advance(time.Minute)
	before := slices.Clone(client.active.ids)
	for _, tn := range nw.nodes {
		tn.events = nil
	}

	client.restartInPlace()
	client.restartInPlace()
	nw.advance(time.Minute)
	if !slices.Equal(client.active.ids, before) {
		t.Errorf("got the servers %v, want %v as before", client.active.ids, before)
	}
	for _, tn := range nw.nodes {
		if about := lists.Filter(tn.events, func(n Event) bool { return n.Peer == client.ID() }); len(about) > 0 {
			t.Errorf("%s emitted %+v, want no event about the client", tn.name, about)
		}
	}
}

// A server that never lists a client, as when it has too many, gets a limited number of joins from it.
func TestRejoinsAreLimited(t *testing.T) {
	nw := newLargeNetwork(t, 1, 1)
	client := nw.add(pki.Client)
	nw.advance(10 * time.Second)
	nw.onResponse = func(_, _ *testNode, _, resp Message) Message {
		if exchange, ok := resp.(ExchangeResponse); ok {
			exchange.Passive = true
			return exchange
		}
		return resp
	}

	client.countRequests(time.Minute)
	if got, limit := client.sent["JoinRequest"], int(time.Minute/rejoinSpacing); got == 0 || got > limit {
		t.Errorf("got %d joins in a minute, want 1 to %d", got, limit)
	}
}
