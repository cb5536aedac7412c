package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A natNetwork has public nodes, and edges whose advertised addresses lead nowhere.
type natNetwork struct {
	*testNetwork
	silent  bool              // whether those addresses drop connections instead of refusing them
	changes []func(*testNode) // applied to every node
	public  []*testNode
	edges   []*testNode
	others  []*testNode
	frozen  map[*testNode]*atomic.Bool // while set, the node's connections drop its writes
}

// runNATNetwork starts the given numbers of public nodes and edges, and runs f once the edges have their relays. All nodes
// serve test.Echo. The caller can set the fields silent and changes of n.
func runNATNetwork(t *testing.T, n natNetwork, public, edges int, f func(*natNetwork)) {
	t.Helper()
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n.testNetwork, n.frozen = nw, map[*testNode]*atomic.Bool{}
		n.public = []*testNode{nw.startFounder(n.configure)}
		for i := 1; i < public; i++ {
			n.public = append(n.public, nw.joinServer(i, n.public[0], n.configure))
		}
		for range edges {
			n.addEdge()
		}
		n.settle(min(public, gossip.MaxRelays))
		defer n.close()
		f(&n)
	})
}

// all returns the running nodes.
func (n *natNetwork) all() []*testNode {
	return slices.DeleteFunc(slices.Concat(n.public, n.edges, n.others), func(tn *testNode) bool { return tn.Node == nil })
}

func (n *natNetwork) close() {
	for _, frozen := range n.frozen {
		frozen.Store(false)
	}
	stopAll(n.all())
	n.advance(2 * time.Minute) // for the connections whose close was dropped
}

// configure makes a node serve test.Echo, and puts its connections under the control of n.frozen.
func (n *natNetwork) configure(tn *testNode) {
	withEcho(tn)
	frozen, dial, bind := new(atomic.Bool), tn.dial, tn.bind
	n.frozen[tn] = frozen
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if n.silent && strings.HasPrefix(address, "192.168.") {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return vanishing{conn, frozen}, nil
	}
	tn.bind = func(address string) (net.Listener, error) {
		l, err := bind(address)
		return vanishingListener{l, frozen}, err
	}
	for _, change := range n.changes {
		change(tn)
	}
}

type vanishingListener struct {
	net.Listener
	dropping *atomic.Bool
}

func (l vanishingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return vanishing{conn, l.dropping}, nil
}

// hide configures a node as an edge, with an advertised address that leads nowhere.
func (n *natNetwork) hide(tn *testNode) {
	n.configure(tn)
	tn.cfg.Gossip.Advertise = []string{fmt.Sprintf("192.168.%d.2:7401", len(n.edges))}
}

// addEdge joins a new edge.
func (n *natNetwork) addEdge(changes ...func(*testNode)) *testNode {
	n.t.Helper()
	a := n.joinServer(100+len(n.edges), n.public[0], func(tn *testNode) {
		n.hide(tn)
		for _, change := range changes {
			change(tn)
		}
	})
	n.edges = append(n.edges, a)
	return a
}

// settle waits until each edge has the given number of relays, and every node can reach every other.
func (n *natNetwork) settle(relays int) {
	n.t.Helper()
	n.waitFor(30*time.Second, "the edges have their relays", func() bool {
		n.advance(200 * time.Millisecond)
		return !slices.ContainsFunc(n.edges, func(tn *testNode) bool { return len(tn.relayNames()) != relays })
	})
	n.advance(3 * time.Second)
	nodes := slices.Concat(n.public, n.edges)
	n.waitForAlivePeers(10*time.Second, nodes, len(nodes)-1)
}

// relayNames returns the sorted names of the relays that the node uses.
func (tn *testNode) relayNames() (names []string) {
	for _, r := range tn.gossipSnapshot().Relay.Relays {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names
}

// relayBetween returns the relay of the latest connection from one node to another, or nil.
func (n *natNetwork) relayBetween(from, to *testNode) *testNode {
	via := from.adminSnapshot().Dials[to.ID()].Via
	if i := slices.IndexFunc(n.all(), func(tn *testNode) bool { return tn.Info().Gossip == via }); i >= 0 {
		return n.all()[i]
	}
	return nil
}

// expectNoAlarm fails if any running node has reported an edge with one of the kinds of event.
func (n *natNetwork) expectNoAlarm(kinds ...gossip.Kind) {
	n.t.Helper()
	for _, a := range n.all() {
		for _, e := range a.parts.Events.Ring.Since(24*time.Hour, time.Now()) {
			if slices.Contains(kinds, e.Kind) && slices.ContainsFunc(n.edges, func(edge *testNode) bool { return edge.name == e.Name }) {
				n.t.Errorf("%s reported %s as %s: %s", a.name, e.Name, e.Kind, e.Detail)
			}
		}
	}
}

// awaitRelayEvent waits until the node has a relay event that contains text. With a limit of 0, it must have one already.
func (tn *testNode) awaitRelayEvent(limit time.Duration, text string) {
	tn.nw.t.Helper()
	tn.nw.waitFor(limit, tn.name+" reports: "+text, func() bool {
		return slices.ContainsFunc(tn.eventDetails(gossip.KindRelay), func(s string) bool { return strings.Contains(s, text) })
	})
}

// changeRelay reloads the node with changed relay settings.
func (tn *testNode) changeRelay(change func(*config.Relay)) {
	change(&tn.cfg.Relay)
	tn.reload(tn.cfg)
}

// Calls, queries, tags, balanced clients and replication all work between members that only a relay connects, and no node
// reports a problem.
func TestEverythingWorksThroughARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{silent: true}, 1, 2, func(n *natNetwork) {
		pub, a, b := n.public[0], n.edges[0], n.edges[1]
		laptop := n.joinClient(50, pub, n.configure)
		n.others = append(n.others, laptop)
		n.waitFor(5*time.Second, "the client knows all providers", func() bool { return len(laptop.Serving("test.Echo")) == 3 })
		for _, from := range []*testNode{pub, a, laptop} {
			if err := callEcho(from.dialPeer(b.name), 0); err != nil || n.relayBetween(from, b) != pub {
				t.Errorf("call from %s to %s: got %v, want success through the relay", from.name, b.name, err)
			}
			if r, err := from.Query(n.t.Context(), node.Query{}); err != nil || len(r.Answers) < 3 {
				t.Errorf("query from %s: got %d answers and %v, want at least 3", from.name, len(r.Answers), err)
			}
		}
		if err := b.SetTags(n.t.Context(), map[string]string{"role": "db"}); err != nil {
			n.t.Fatal(err)
		}
		n.advance(3 * time.Second)
		conn := a.newClient("test.Echo?role=db")
		if err := callEcho(conn, 0); err != nil {
			t.Errorf("a call of the service: %v", err)
		}
		_ = conn.Close()
		a.loadSamples(1, 300, 0)
		n.waitForSamples(time.Minute, []*testNode{pub, a, b}, 300)
		n.waitFor(time.Minute, "the origin learns through the relay that its samples have replicated", func() bool {
			return a.gossipSnapshot().DataSync == gossip.SyncSame && a.peer(b.ID()).DataSync == gossip.SyncSame
		})
		for _, node := range n.all() {
			if kinds, ready := node.diagnosis(); len(kinds) > 0 || !ready {
				t.Errorf("%s has the findings %v, want none", node.name, kinds)
			}
		}
		if failures := a.adminSnapshot().Dials[b.ID()].Failures; len(failures) != 1 || failures[0].Address != b.cfg.Gossip.Advertise[0] {
			t.Errorf("got the failed dials %v, want only the advertised address", failures)
		}
		n.expectNoAlarm(gossip.KindDead)
	})
}

// Nodes can join with the token of a member that is reachable only through a relay. Each token is issued right after that
// member has joined or restarted, before it has found its relay.
func TestTokenOfARelayedMember(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{silent: true}, 1, 0, func(n *natNetwork) {
		nominator := n.addEdge()
		n.edges = append(n.edges, n.joinServer(101, nominator, n.hide))
		n.settle(1)
		nominator.stop()
		nominator.start()
		n.edges = append(n.edges, n.joinServer(102, nominator, n.hide))
		n.settle(1)
	})
}

// If all members are reachable, each offers to relay but uses no relay, and asks only twice to be dialed back.
func TestReachableNetworkUsesNoRelay(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 5, 0, func(n *natNetwork) {
		before := n.public[0].parts.Self.MemberRecord()
		n.advance(90 * time.Second)
		for _, a := range n.all() {
			if s := a.gossipSnapshot(); s.Relay.Needed || s.Relay.Pending || len(a.eventDetails(gossip.KindRelay)) > 0 || !s.MemberRecord.OffersRelay {
				t.Errorf("%s has the relay state %+v and events %q, want it to offer a relay and need none",
					a.name, s.Relay, a.eventDetails(gossip.KindRelay))
			}
			for _, m := range a.parts.Self.Member().Registry.Traffic().Methods {
				if strings.HasSuffix(m.Method, "/Reach") && m.Asked.Count != 2 {
					t.Errorf("%s asked %d times to be dialed, want 2", a.name, m.Asked.Count)
				}
			}
		}
		if n.public[0].parts.Self.MemberRecord() != before {
			t.Error("the member record changed")
		}
	})
}

// One of two relays fails in various ways. Calls move to the other, and no edge is declared dead, although the edges' own
// addresses refuse connections, which for any other peer is a sign of its death.
func TestRelayFailureKillsNoEdge(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	for _, c := range []struct {
		name   string
		fail   func(n *natNetwork, relay *testNode)
		outage time.Duration // how long calls may fail; 0 if the relay drains its calls
	}{
		{"killed", func(_ *natNetwork, relay *testNode) { relay.kill() }, 2 * time.Second},
		{"frozen", func(n *natNetwork, relay *testNode) { n.frozen[relay].Store(true) }, 10 * time.Second},
		{"stopped", func(_ *natNetwork, relay *testNode) { relay.stop() }, 0},
		{"withdrawn", func(_ *natNetwork, relay *testNode) { relay.changeRelay(func(c *config.Relay) { c.Offer = false }) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			runNATNetwork(t, natNetwork{}, 2, 3, func(n *natNetwork) {
				conn := n.edges[0].dialPeer(n.edges[1].name)
				if err := callEcho(conn, 0); err != nil {
					n.t.Fatal(err)
				}
				inFlight := make(chan error, 1)
				go func() { inFlight <- callEcho(conn, 3*time.Second) }()
				n.advance(time.Second)
				failed := n.relayBetween(n.edges[0], n.edges[1])
				c.fail(n, failed)
				n.advance(c.outage)
				for range 100 {
					if err := callEcho(conn, 200*time.Millisecond); err != nil {
						n.t.Fatal(err)
					}
				}
				if err := <-inFlight; (err == nil) != (c.outage == 0) {
					t.Errorf("the call in flight ended with %v, want success: %t", err, c.outage == 0)
				}
				for _, edge := range n.edges {
					if names := edge.relayNames(); len(names) != 1 || names[0] == failed.name {
						t.Errorf("%s has the relays %v, want only the remaining one", edge.name, names)
					}
					edge.awaitRelayEvent(0, "lost relay "+failed.name)
				}
				if n.frozen[failed].Load() { // it receives nothing, so its own verdicts do not count
					failed.kill()
				}
				n.expectNoAlarm(gossip.KindDead)
			})
		})
	}
}

// An edge is not declared dead while its only relay is down, because its outgoing connection to another public node still
// carries its heartbeats. It can be called again once the relay returns.
func TestEdgeOutlivesItsOnlyRelay(t *testing.T) {
	testenv.Long(t)
	onlyFounder := func(tn *testNode) { tn.cfg.Relay.Offer = tn.name == "n0" }
	runNATNetwork(t, natNetwork{changes: []func(*testNode){onlyFounder}}, 1, 0, func(n *natNetwork) {
		n.public = append(n.public, n.joinServer(1, n.public[0], n.configure), n.joinServer(2, n.public[0], n.configure))
		a, b := n.addEdge(), n.addEdge()
		n.settle(1)
		n.advance(20 * time.Second)
		n.public[0].kill()
		a.awaitRelayEvent(time.Minute, "this node has no relay")
		n.advance(2 * time.Minute)
		n.expectNoAlarm(gossip.KindDead)
		n.public[0].start()
		n.settle(1)
		if err := callEcho(a.dialPeer(b.name), 0); err != nil {
			t.Error(err)
		}
	})
}

// Every node sees a killed edge as dead within 10 s, and its relay drops it.
func TestKilledEdgeIsFound(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{silent: true}, 2, 2, func(n *natNetwork) {
		victim, id := n.edges[0], n.edges[0].ID()
		n.advance(20 * time.Second)
		victim.kill()
		took := n.waitFor(10*time.Second, "all nodes see the edge as dead", func() bool {
			return !slices.ContainsFunc(n.all(), func(tn *testNode) bool { return tn.peer(id).State != view.Dead })
		})
		t.Logf("dead everywhere after %s", took)
		if edges := n.public[0].adminSnapshot().Relaying.Edges; slices.Contains(edges, id) {
			t.Errorf("the relay still has the edges %v", edges)
		}
	})
}

// When an edge's advertised address starts to work, new calls go there directly, and a relayed stream stays open. When the
// address stops working, the edge returns to its relay.
func TestReturnToADirectPath(t *testing.T) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
		a, b := n.edges[0], n.edges[1]
		streamEnded := a.openStream(b)

		// Forward the advertised address to the edge.
		closePort := runLoadBalancer(n.t, n.testNetwork, b.cfg.Gossip.Advertise[0], []string{b.Info().Gossip})
		b.awaitRelayEvent(2*time.Minute, "peers can connect directly again")
		n.advance(2 * time.Second)
		if err := callEcho(a.dialPeer(b.name), 0); err != nil || n.relayBetween(a, b) != nil || len(streamEnded) > 0 {
			t.Errorf("the call failed with %v or was relayed, or the stream ended", err)
		}

		// Remove the forwarding, and break the direct connections.
		go closePort()
		n.advance(time.Second)
		b.parts.Self.Member().Registry.CloseAll()
		n.waitFor(20*time.Second, "the edge has its relay again", func() bool { return len(b.relayNames()) == 1 })
		n.advance(5 * time.Second)
		if err := callEcho(a.dialPeer(b.name), 0); err != nil {
			t.Error(err)
		}
	})
}

// A relay in relay.use is kept even once the node is reachable, although callers then prefer the direct path. An unknown
// name in the list is reported, and "none" releases the relay.
// The preference for the direct path also limits the harm of a member that falsely reports that it cannot reach the node.
func TestNamedRelays(t *testing.T) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 3, 0, func(n *natNetwork) {
		caller := n.public[0]
		edge := n.addEdge(func(tn *testNode) { tn.cfg.Relay.Use = []string{n.public[2].ID().String(), "nobody"} })
		n.settle(1)
		if s := edge.gossipSnapshot().Relay; s.Relays[0].Name != "n2" || s.Error != "nobody in relay.use is not a live member" {
			t.Errorf("got relay state %+v, want n2 and an error about the unknown name", s)
		}
		streamEnded := caller.openStream(edge)

		// Forward the advertised address to the edge.
		closePort := runLoadBalancer(n.t, n.testNetwork, edge.cfg.Gossip.Advertise[0], []string{edge.Info().Gossip})
		n.waitFor(network.DirectEvery+time.Minute, "the caller connects directly", func() bool {
			return callEcho(caller.dialPeer(edge.name), 5*time.Second) == nil && n.relayBetween(caller, edge) == nil
		})
		n.advance(time.Minute)
		if len(streamEnded) > 0 || len(edge.relayNames()) != 1 {
			t.Errorf("the stream has ended, or the relays are %v", edge.relayNames())
		}
		edge.changeRelay(func(c *config.Relay) { c.Use = []string{config.RelayNone} })
		n.advance(time.Second)
		if len(edge.parts.Self.MemberRecord().Relays) > 0 || len(n.public[2].adminSnapshot().Relaying.Edges) > 0 {
			t.Error("the relay is still in use")
		}
		go closePort()
	})
}

// No relayed call or stream fails in five minutes with certificates of one minute, and an edge keeps its two relays
// throughout.
func TestRelayedCallsSurviveRotations(t *testing.T) {
	testenv.Long(t)
	shortLife := func(tn *testNode) { tn.cfg.Leaf.Life = time.Minute }
	runNATNetwork(t, natNetwork{silent: true, changes: []func(*testNode){shortLife}}, 2, 2, func(n *natNetwork) {
		l := &load{t: t, done: make(chan struct{})}
		for _, from := range n.all() {
			for _, to := range n.edges {
				if from != to {
					conn := from.dialPeer(to.name)
					l.callers.Go(func() { l.call(from.name, to.name, conn) })
					l.callers.Go(func() { l.stream(from.name, to.name, conn) })
				}
			}
		}
		n.advance(5 * time.Minute)
		close(l.done)
		l.callers.Wait()
		if events := n.edges[0].eventDetails(gossip.KindRelay); l.calls.Load() < 5000 || len(events) != 2 {
			t.Errorf("got %d calls and the relay events %q, want at least 5000 calls and 2 events", l.calls.Load(), events)
		}
		n.expectNoAlarm(gossip.KindLate, gossip.KindDead)
	})
}

// When a relay is evicted, the streams through it end, and calls move to the other relay.
func TestEvictedRelayIsDropped(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 3, 0, func(n *natNetwork) {
		useTwoRelays := func(tn *testNode) { tn.cfg.Relay.Use = []string{"n1", "n2"} }
		a, b := n.addEdge(useTwoRelays), n.addEdge(useTwoRelays)
		n.settle(2)
		streamEnded := a.openStream(b)
		evicted := n.relayBetween(a, b)
		n.public[0].evictAndWait(evicted, a, b)
		n.waitFor(time.Second, "the stream through the relay ends", func() bool { return len(streamEnded) > 0 })
		if err := callEcho(a.dialPeer(b.name), 0); err != nil || slices.Contains(b.relayNames(), evicted.name) {
			t.Errorf("after the relay's eviction: got %v and the relays %v, want a successful call and no evicted relay",
				err, b.relayNames())
		}
	})
}

// Two edges join with a standing token of two minutes, and only the second renews it. The relay drops the first edge and
// its streams when its membership expires, and keeps those of the second.
func TestRelayedMemberByStandingToken(t *testing.T) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		pub := n.public[0]
		latestToken := new(atomic.Pointer[string])
		latestToken.Store(new(pub.newStandingToken(2 * time.Minute)))
		renewing := func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Renew = func() (string, error) { return *latestToken.Load(), nil } }
		}
		n.edges = n.joinManyWithToken(100, 1, *latestToken.Load(), pub, n.hide)
		n.edges = append(n.edges, n.joinManyWithToken(101, 1, *latestToken.Load(), pub, n.hide, renewing)...)
		n.settle(1)
		// These callers never learn that a membership has ended, so only the relay can close their connections.
		expiringEnded := n.rawCall(n.admittedAttacker("10.9.0.1", pub, pki.Client), pub, n.edges[0])
		renewedEnded := n.rawCall(n.admittedAttacker("10.9.0.2", pub, pki.Client), pub, n.edges[1])
		latestToken.Store(new(pub.newStandingToken(time.Hour)))
		n.advance(10 * time.Minute)
		if edges := pub.adminSnapshot().Relaying.Edges; len(expiringEnded) == 0 || len(renewedEnded) > 0 || !slices.Equal(edges, []pki.ID{n.edges[1].ID()}) {
			t.Errorf("ended streams: %d to the expired edge and %d to the renewed one, want 1 and 0; the edges are %v",
				len(expiringEnded), len(renewedEnded), edges)
		}
	})
}

// filtered is a connection through a firewall that drops some pickups.
type filtered struct {
	net.Conn
	drops func(relay.Opening) bool
}

func (c filtered) Write(b []byte) (int, error) {
	if o, _ := relay.ReadOpening(bytes.NewReader(b)); o.Ticket != nil && c.drops(o) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// dropPickups configures a node to drop each of its pickups for which drops returns true. A pickup is the connection with
// which an edge collects a caller from its relay.
func dropPickups(drops func(relay.Opening) bool) func(*testNode) {
	return func(tn *testNode) {
		dial := tn.dial
		tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			return filtered{conn, drops}, err
		}
	}
}

// An edge picks up connections in plain text by default, and over TLS if it is behind a proxy or a firewall drops plain
// pickups. Pickups over TLS admit neither non-members nor unknown tickets.
// The outer session grants nothing, because caller and edge authenticate each other inside it.
// The edge does not verify the relay, so the ticket is not hidden from an attacker on the path.
func TestPickupOverTLS(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		pub := n.public[0]
		proxy := n.connectProxy(0)
		defer proxy.stop()
		// expect configures an edge to check the form of its pickups, without dropping any.
		expect := func(overTLS bool) func(*testNode) {
			return dropPickups(func(o relay.Opening) bool {
				if o.TLS != overTLS {
					t.Errorf("a pickup has TLS %t, want %t", o.TLS, overTLS)
				}
				return false
			})
		}
		n.addEdge(expect(false))
		n.addEdge(behindProxy, expect(true))
		firewalled := n.addEdge(dropPickups(func(o relay.Opening) bool { return !o.TLS }))
		n.settle(1)
		for _, from := range n.all() {
			for _, to := range n.edges {
				if from != to {
					testutil.NoError(n.t, callEcho(from.dialPeer(to.name), 0))
				}
			}
		}
		outsider := n.unauthenticatedAttacker("10.9.0.1", pub)
		_, err := transport.Ping(n.t.Context(), outsider.through(pub.Info().Gossip, firewalled.ID()))
		n.expectCode("a non-member's call", err, codes.PermissionDenied)
		conn := testutil.Must(outsider.host.Dial(n.t.Context(), pub.Info().Gossip))
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, err = tls.Client(conn, &tls.Config{ServerName: relay.Ticket{1}.ServerName(), NextProtos: []string{"h2"}, InsecureSkipVerify: true}).Read(make([]byte, 1))
		if !errors.Is(err, io.EOF) {
			t.Errorf("a pickup with an unknown ticket: got %v, want EOF", err)
		}
	})
}

// An edge whose pickups are all dropped reports that, does not advertise the relay, and is not ready.
func TestRelayThatDoesNotWorkIsNotAdvertised(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 0, func(n *natNetwork) {
		edge := n.addEdge(dropPickups(func(relay.Opening) bool { return true }))
		edge.awaitRelayEvent(time.Minute, "this node has no relay: n0: a test connection through it failed")
		n.advance(time.Minute)
		if _, ready := edge.diagnosis(); ready || len(edge.parts.Self.MemberRecord().Relays) > 0 {
			t.Errorf("the node is ready, or advertises %v", edge.parts.Self.MemberRecord().Relays)
		}
	})
}

// Relay support adds at most 10 B/s to the idle traffic of a reachable node, which tests its addresses once in the ten
// minutes that are measured.
func TestIdleCostOfRelaySupport(t *testing.T) {
	testenv.Long(t)
	traffic := func(change func(*testNode)) (bytes float64) {
		runNATNetwork(t, natNetwork{changes: []func(*testNode){change}}, 3, 0, func(n *natNetwork) {
			written := func() (sum float64) {
				for _, a := range n.all() {
					traffic := a.parts.Self.Member().Registry.Traffic()
					sum += float64(traffic.Handshake.Written + traffic.Socket.Written)
				}
				return sum
			}
			n.advance(time.Minute)
			before := written()
			n.advance(10 * time.Minute)
			bytes = written() - before
		})
		return bytes
	}
	with := traffic(func(*testNode) {})
	without := traffic(func(tn *testNode) { tn.cfg.Relay = config.Relay{} })
	added := (with - without) / 3 / (10 * time.Minute).Seconds()
	t.Logf("idle traffic rises by %.1f B/s", added)
	if added > 10 {
		t.Errorf("relay support adds %.1f B/s to the idle traffic of a node, want at most 10", added)
	}
}

// The members of one site reach each other, so only the one peer outside the site can report that it cannot call them.
// They then use that peer as their relay, also after it has been down for two minutes.
func TestSiteLearnsThatAPeerCannotCallIt(t *testing.T) {
	testenv.Long(t)
	runNATNetwork(t, natNetwork{}, 5, 0, func(n *natNetwork) {
		outside := n.public[0]
		n.public, n.edges = n.public[:1], n.public[1:]
		n.advance(time.Minute)

		// From its next start on, the outside peer's dials to the site hang.
		outside.kill()
		for _, a := range n.edges {
			host, _, _ := net.SplitHostPort(a.Info().Gossip)
			outside.silentAt(host)
		}
		for _, outage := range []time.Duration{0, 2 * time.Minute} {
			n.advance(outage)
			outside.start()
			took := n.waitFor(2*time.Minute, "all can be called from outside", func() bool {
				n.advance(time.Second)
				return !slices.ContainsFunc(n.edges, func(tn *testNode) bool { return !slices.Equal(tn.relayNames(), []string{"n0"}) })
			})
			t.Logf("relayed after %s", took)
			n.advance(2 * time.Second)
			for _, a := range n.edges {
				if err := callEcho(outside.dialPeer(a.name), 0); err != nil {
					t.Error(err)
				}
			}
			outside.stop()
		}
	})
}

// The only relay restarts. It cannot dial any of its peers, so they must find it again, and calls work within 20 s. A
// relayed stream does not delay its stop.
func TestOnlyRelayRestarts(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{silent: true}, 1, 2, func(n *natNetwork) {
		pub := n.public[0]
		laptop := n.joinClient(50, n.public[0], n.configure)
		n.others = append(n.others, laptop)
		for _, outage := range []time.Duration{time.Second, 20 * time.Second} {
			n.advance(10 * time.Second)
			laptop.openStream(n.edges[1])
			began := time.Now()
			pub.stop()
			if time.Since(began) > time.Second {
				t.Errorf("an open stream delayed the restart by %s", time.Since(began))
			}
			n.advance(outage)
			pub.start()
			took := n.waitFor(20*time.Second, "calls work again", func() bool {
				n.advance(200 * time.Millisecond)
				return !slices.ContainsFunc([]*testNode{laptop, n.edges[0]}, func(tn *testNode) bool { return callEcho(tn.dialPeer(n.edges[1].name), 0) != nil })
			})
			t.Logf("%s after an outage of %s", took, outage)
		}
	})
}

// An edge that stops using relays loses its relayed streams at once. A relay that stops offering drains the streams of its
// other edges for stop.timeout.
func TestOptingOutClosesConnections(t *testing.T) {
	testenv.Medium(t)
	runNATNetwork(t, natNetwork{}, 1, 3, func(n *natNetwork) {
		pub, caller := n.public[0], n.edges[0]
		optedOutEnded := caller.openStream(n.edges[1])
		drainingEnded := caller.openStream(n.edges[2])
		n.edges[1].changeRelay(func(c *config.Relay) { c.Use = nil })
		pub.changeRelay(func(c *config.Relay) { c.Offer = false })
		n.advance(time.Second)
		if len(optedOutEnded) == 0 || callEcho(pub.dialPeer(n.edges[1].name), 0) == nil {
			t.Error("the node without relays can still be called")
		}
		n.advance(pub.cfg.Stop.Timeout - 2*time.Second)
		if len(drainingEnded) > 0 {
			t.Error("the relay did not wait for the stream")
		}
		n.advance(3 * core.HookPeriod)
		if len(drainingEnded) == 0 {
			t.Error("the relay still carries the stream")
		}
	})
}

// A restarted edge reports a finding until it has a relay again.
func TestRestartedEdgeIsHealthyOnceItCanBeCalled(t *testing.T) {
	runNATNetwork(t, natNetwork{silent: true}, 1, 2, func(n *natNetwork) {
		edge := n.edges[0]
		edge.stop()
		edge.start()
		n.waitFor(10*time.Second, "the edge is healthy", func() bool { return len(edge.findings()) == 0 })
		if len(edge.parts.Self.MemberRecord().Relays) == 0 {
			t.Error("the edge reports healthy before it has a relay")
		}
	})
}
