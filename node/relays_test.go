package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/driver"
	"github.com/g2g-net/g2g/node/internal/subsystem/relaying"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A natWorld has public nodes, and edges whose advertised addresses lead nowhere.
type natWorld struct {
	*world
	silent  bool // whether those addresses drop connections instead of refusing them
	changes []func(*actor)
	public  []*actor
	edges   []*actor
	others  []*actor
	frozen  map[*actor]*atomic.Bool
}

// inNAT runs f once the edges have their relays. All nodes serve test.Echo.
func inNAT(t *testing.T, n natWorld, public, edges int, f func(*natWorld)) {
	t.Helper()
	inWorld(t, 5*time.Millisecond, func(w *world) {
		n.world, n.frozen = w, map[*actor]*atomic.Bool{}
		n.public = []*actor{w.founder(n.configure)}
		for i := 1; i < public; i++ {
			n.public = append(n.public, w.joinerWith(i, n.public[0], n.configure))
		}
		for range edges {
			n.addEdge()
		}
		n.settle(min(public, gossip.MaxRelays))
		defer n.close()
		f(&n)
	})
}

func (n *natWorld) all() []*actor {
	return slices.DeleteFunc(slices.Concat(n.public, n.edges, n.others), func(a *actor) bool { return a.Node == nil })
}

func (n *natWorld) close() {
	for _, frozen := range n.frozen {
		frozen.Store(false)
	}
	haltAll(n.all())
	n.pass(2 * time.Minute) // for the connections whose close was dropped
}

func (n *natWorld) configure(a *actor) {
	withEcho(a)
	frozen, dial, bind := new(atomic.Bool), a.dial, a.bind
	n.frozen[a] = frozen
	a.dial = func(ctx context.Context, address string) (net.Conn, error) {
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
	a.bind = func(address string) (net.Listener, error) {
		l, err := bind(address)
		return vanishingListener{l, frozen}, err
	}
	for _, change := range n.changes {
		change(a)
	}
}

type vanishingListener struct {
	net.Listener
	hushed *atomic.Bool
}

func (l vanishingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return vanishing{conn, l.hushed}, nil
}

func (n *natWorld) hide(a *actor) {
	n.configure(a)
	a.cfg.Gossip.Advertise = []string{fmt.Sprintf("192.168.%d.2:7401", len(n.edges))}
}

func (n *natWorld) addEdge(changes ...func(*actor)) *actor {
	n.t.Helper()
	a := n.joinerWith(100+len(n.edges), n.public[0], func(a *actor) {
		n.hide(a)
		for _, change := range changes {
			change(a)
		}
	})
	n.edges = append(n.edges, a)
	return a
}

// settle waits until each edge has the given number of relays, and every node can reach every other.
func (n *natWorld) settle(relays int) {
	n.t.Helper()
	n.until(30*time.Second, "the edges have their relays", func() bool {
		n.pass(200 * time.Millisecond)
		return !slices.ContainsFunc(n.edges, func(a *actor) bool { return len(a.relayNames()) != relays })
	})
	n.pass(3 * time.Second)
	nodes := slices.Concat(n.public, n.edges)
	n.allAlive(10*time.Second, nodes, len(nodes)-1)
}

func (a *actor) relayNames() (names []string) {
	for _, r := range a.snapshot().Relay.Relays {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names
}

func (a *actor) fullPicture() admin.Picture {
	a.w.t.Helper()
	p, err := a.Picture(context.Background())
	if err != nil {
		a.w.t.Fatal(err)
	}
	return p
}

// relayBetween returns the relay of the latest connection from one node to another, or nil.
func (n *natWorld) relayBetween(from, to *actor) *actor {
	via := from.fullPicture().Dials[to.ID()].Via
	if i := slices.IndexFunc(n.all(), func(a *actor) bool { return a.Info().Gossip == via }); i >= 0 {
		return n.all()[i]
	}
	return nil
}

// expectNoAlarm fails if any running node has reported an edge with one of the kinds of event.
func (n *natWorld) expectNoAlarm(kinds ...gossip.Kind) {
	n.t.Helper()
	for _, a := range n.all() {
		for _, e := range a.events.Ring.Since(24*time.Hour, time.Now()) {
			if slices.Contains(kinds, e.Kind) && slices.ContainsFunc(n.edges, func(edge *actor) bool { return edge.name == e.Name }) {
				n.t.Errorf("%s reported %s as %s: %s", a.name, e.Name, e.Kind, e.Detail)
			}
		}
	}
}

func (a *actor) awaitRelayEvent(limit time.Duration, text string) {
	a.w.t.Helper()
	a.w.until(limit, a.name+" reports: "+text, func() bool {
		return slices.ContainsFunc(a.notices(gossip.KindRelay), func(s string) bool { return strings.Contains(s, text) })
	})
}

func (a *actor) changeRelay(change func(*config.Relay)) {
	change(&a.cfg.Relay)
	a.reload(a.cfg)
}

func TestEverythingWorksThroughARelay(t *testing.T) {
	inNAT(t, natWorld{silent: true}, 1, 2, func(n *natWorld) {
		pub, a, b := n.public[0], n.edges[0], n.edges[1]
		laptop := n.client(50, pub, n.configure)
		n.others = append(n.others, laptop)
		n.until(5*time.Second, "the client knows all providers", func() bool { return len(laptop.Serving("test.Echo")) == 3 })
		for _, from := range []*actor{pub, a, laptop} {
			if err := shout(from.program(b.name), 0); err != nil || n.relayBetween(from, b) != pub {
				t.Errorf("%s calls %s: %v", from.name, b.name, err)
			}
			if r, err := from.Query(n.t.Context(), Query{RequireAll: true}); err != nil || len(r.Answers) < 3 {
				t.Errorf("a query of %s has %d answers: %v", from.name, len(r.Answers), err)
			}
		}
		if err := b.SetTags(n.t.Context(), map[string]string{"role": "db"}); err != nil {
			n.t.Fatal(err)
		}
		n.pass(3 * time.Second)
		conn := a.newClient("test.Echo?role=db")
		if err := shout(conn, 0); err != nil {
			t.Errorf("a call of the service: %v", err)
		}
		_ = conn.Close()
		a.load(1, 300, 0)
		n.allHave(time.Minute, []*actor{pub, a, b}, 300)
		for _, node := range n.all() {
			if kinds, ready := node.diagnosis(); len(kinds) > 0 || !ready {
				t.Errorf("%s has the findings %v", node.name, kinds)
			}
		}
		if failures := a.fullPicture().Dials[b.ID()].Failures; len(failures) != 1 || failures[0].Address != b.cfg.Gossip.Advertise[0] {
			t.Errorf("the failed dials are %v", failures)
		}
		n.expectNoAlarm(gossip.KindDead)
	})
}

// The token is made at once, before the new member has found its relay.
func TestTokenOfARelayedMember(t *testing.T) {
	inNAT(t, natWorld{silent: true}, 1, 0, func(n *natWorld) {
		nominator := n.addEdge()
		n.edges = append(n.edges, n.joinerWith(101, nominator, n.hide))
		n.settle(1)
		nominator.halt()
		nominator.start()
		n.edges = append(n.edges, n.joinerWith(102, nominator, n.hide))
		n.settle(1)
	})
}

func TestReachableNetworkUsesNoRelay(t *testing.T) {
	inNAT(t, natWorld{}, 5, 0, func(n *natWorld) {
		before := n.public[0].self.Contact()
		n.pass(90 * time.Second)
		for _, a := range n.all() {
			if s := a.snapshot(); s.Relay.Needed || s.Relay.Pending || len(a.notices(gossip.KindRelay)) > 0 || !s.Contact.OffersRelay {
				t.Errorf("%s: %+v, events %q", a.name, s.Relay, a.notices(gossip.KindRelay))
			}
			for _, m := range a.self.Member().Registry.Traffic().Methods {
				if strings.HasSuffix(m.Method, "/Reach") && m.Asked.Count != 2 {
					t.Errorf("%s asked %d times to be dialed, want 2", a.name, m.Asked.Count)
				}
			}
		}
		if n.public[0].self.Contact() != before {
			t.Error("the member record changed")
		}
	})
}

// The edges' own addresses refuse connections, which for any other peer is a sign of its death.
func TestRelayFailureKillsNoEdge(t *testing.T) {
	parallel(t)
	for _, c := range []struct {
		name   string
		fail   func(n *natWorld, relay *actor)
		outage time.Duration
	}{
		{"killed", func(_ *natWorld, relay *actor) { relay.kill() }, 2 * time.Second},
		{"frozen", func(n *natWorld, relay *actor) { n.frozen[relay].Store(true) }, 10 * time.Second},
		{"stopped", func(_ *natWorld, relay *actor) { relay.halt() }, 0},
		{"withdrawn", func(_ *natWorld, relay *actor) { relay.changeRelay(func(c *config.Relay) { c.Offer = false }) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			inNAT(t, natWorld{}, 2, 3, func(n *natWorld) {
				conn := n.edges[0].program(n.edges[1].name)
				if err := shout(conn, 0); err != nil {
					n.t.Fatal(err)
				}
				running := make(chan error, 1)
				go func() { running <- shout(conn, 3*time.Second) }()
				n.pass(time.Second)
				failed := n.relayBetween(n.edges[0], n.edges[1])
				c.fail(n, failed)
				n.pass(c.outage)
				for range 100 {
					if err := shout(conn, 200*time.Millisecond); err != nil {
						n.t.Fatal(err)
					}
				}
				if err := <-running; (err == nil) != (c.outage == 0) {
					t.Errorf("the call in flight ended with %v", err)
				}
				for _, edge := range n.edges {
					if names := edge.relayNames(); len(names) != 1 || names[0] == failed.name {
						t.Errorf("%s has the relays %v", edge.name, names)
					}
					edge.awaitRelayEvent(0, "lost relay "+failed.name)
				}
				if n.frozen[failed].Load() { // it hears nothing, so its own verdicts do not count
					failed.kill()
				}
				n.expectNoAlarm(gossip.KindDead)
			})
		})
	}
}

// With its only relay gone, an edge still has a direct peer that carries its heartbeats.
func TestEdgeOutlivesItsOnlyRelay(t *testing.T) {
	testenv.Long(t)
	onlyFounder := func(a *actor) { a.cfg.Relay.Offer = a.name == "n0" }
	inNAT(t, natWorld{changes: []func(*actor){onlyFounder}}, 1, 0, func(n *natWorld) {
		n.public = append(n.public, n.joinerWith(1, n.public[0], n.configure), n.joinerWith(2, n.public[0], n.configure))
		a, b := n.addEdge(), n.addEdge()
		n.settle(1)
		n.pass(20 * time.Second)
		n.public[0].kill()
		a.awaitRelayEvent(time.Minute, "this node has no relay")
		n.pass(2 * time.Minute)
		n.expectNoAlarm(gossip.KindDead)
		n.public[0].start()
		n.settle(1)
		if err := shout(a.program(b.name), 0); err != nil {
			t.Error(err)
		}
	})
}

func TestKilledEdgeIsFound(t *testing.T) {
	inNAT(t, natWorld{silent: true}, 2, 2, func(n *natWorld) {
		victim, id := n.edges[0], n.edges[0].ID()
		n.pass(20 * time.Second)
		victim.kill()
		took := n.until(10*time.Second, "all find the edge dead", func() bool {
			return !slices.ContainsFunc(n.all(), func(a *actor) bool { return a.peer(id).State != view.Dead })
		})
		t.Logf("dead everywhere after %s", took)
		if edges := n.public[0].fullPicture().Relaying.Edges; slices.Contains(edges, id) {
			t.Errorf("the relay still has the edges %v", edges)
		}
	})
}

func TestReturnToADirectPath(t *testing.T) {
	testenv.Long(t)
	inNAT(t, natWorld{}, 1, 2, func(n *natWorld) {
		a, b := n.edges[0], n.edges[1]
		stream := a.talk(b)
		closePort := balance(n.t, n.world, b.cfg.Gossip.Advertise[0], []string{b.Info().Gossip})
		b.awaitRelayEvent(2*time.Minute, "peers can connect directly again")
		n.pass(2 * time.Second)
		if err := shout(a.program(b.name), 0); err != nil || n.relayBetween(a, b) != nil || len(stream) > 0 {
			t.Errorf("the call failed with %v or was relayed, or the stream ended", err)
		}
		go closePort()
		n.pass(time.Second)
		b.self.Member().Registry.CloseAll()
		n.until(20*time.Second, "the edge has its relay again", func() bool { return len(b.relayNames()) == 1 })
		n.pass(5 * time.Second)
		if err := shout(a.program(b.name), 0); err != nil {
			t.Error(err)
		}
	})
}

// A named relay is used even if the node is reachable, but callers prefer a direct path.
func TestNamedRelays(t *testing.T) {
	testenv.Long(t)
	inNAT(t, natWorld{}, 3, 0, func(n *natWorld) {
		caller := n.public[0]
		edge := n.addEdge(func(a *actor) { a.cfg.Relay.Use = []string{n.public[2].ID().String(), "nobody"} })
		n.settle(1)
		if s := edge.snapshot().Relay; s.Relays[0].Name != "n2" || s.Error != "nobody in relay.use is not a live member" {
			t.Errorf("%+v", s)
		}
		stream := caller.talk(edge)
		closePort := balance(n.t, n.world, edge.cfg.Gossip.Advertise[0], []string{edge.Info().Gossip})
		n.until(relaying.DirectEvery+time.Minute, "the caller connects directly", func() bool {
			return shout(caller.program(edge.name), 5*time.Second) == nil && n.relayBetween(caller, edge) == nil
		})
		if n.pass(time.Minute); len(stream) > 0 || len(edge.relayNames()) != 1 {
			t.Errorf("the stream has ended, or the relays are %v", edge.relayNames())
		}
		edge.changeRelay(func(c *config.Relay) { c.Use = []string{config.RelayNone} })
		if n.pass(time.Second); len(edge.self.Contact().Relays) > 0 || len(n.public[2].fullPicture().Relaying.Edges) > 0 {
			t.Error("the relay is still in use")
		}
		go closePort()
	})
}

func TestRelayedCallsSurviveRotations(t *testing.T) {
	testenv.Long(t)
	shortLife := func(a *actor) { a.cfg.Leaf.Life = time.Minute }
	inNAT(t, natWorld{silent: true, changes: []func(*actor){shortLife}}, 2, 2, func(n *natWorld) {
		l := &load{t: t, done: make(chan struct{})}
		for _, from := range n.all() {
			for _, to := range n.edges {
				if from != to {
					conn := from.program(to.name)
					l.callers.Go(func() { l.call(from.name, to.name, conn) })
					l.callers.Go(func() { l.stream(from.name, to.name, conn) })
				}
			}
		}
		n.pass(5 * time.Minute)
		close(l.done)
		l.callers.Wait()
		if events := n.edges[0].notices(gossip.KindRelay); l.calls.Load() < 5000 || len(events) != 2 {
			t.Errorf("%d calls, events %q", l.calls.Load(), events)
		}
		n.expectNoAlarm(gossip.KindLate, gossip.KindDead)
	})
}

func TestEvictedRelayIsDropped(t *testing.T) {
	inNAT(t, natWorld{}, 3, 0, func(n *natWorld) {
		use := func(a *actor) { a.cfg.Relay.Use = []string{"n1", "n2"} }
		a, b := n.addEdge(use), n.addEdge(use)
		n.settle(2)
		stream := a.talk(b)
		evicted := n.relayBetween(a, b)
		n.public[0].evicts(evicted, a, b)
		n.until(time.Second, "the stream through the relay ends", func() bool { return len(stream) > 0 })
		if err := shout(a.program(b.name), 0); err != nil || slices.Contains(b.relayNames(), evicted.name) {
			t.Errorf("%v, relays %v", err, b.relayNames())
		}
	})
}

func TestRelayedMemberByStandingToken(t *testing.T) {
	testenv.Long(t)
	inNAT(t, natWorld{}, 1, 0, func(n *natWorld) {
		pub, next := n.public[0], new(atomic.Pointer[string])
		next.Store(new(pub.standing(2 * time.Minute)))
		renewing := func(a *actor) {
			a.options = func(o *Options) { o.Renew = func() (string, error) { return *next.Load(), nil } }
		}
		n.edges = n.pods(100, 1, *next.Load(), pub, n.hide)
		n.edges = append(n.edges, n.pods(101, 1, *next.Load(), pub, n.hide, renewing)...)
		n.settle(1)
		// These callers never learn that a membership has ended, so only the relay can close their connections.
		expiring, renewed := n.rawCall(n.member("10.9.0.1", pub, pki.Client), pub, n.edges[0]), n.rawCall(n.member("10.9.0.2", pub, pki.Client), pub, n.edges[1])
		next.Store(new(pub.standing(time.Hour)))
		n.pass(10 * time.Minute)
		if edges := pub.fullPicture().Relaying.Edges; len(expiring) == 0 || len(renewed) > 0 || !slices.Equal(edges, []pki.ID{n.edges[1].ID()}) {
			t.Errorf("%d and %d streams have ended, and the edges are %v", len(expiring), len(renewed), edges)
		}
	})
}

// tlsOnly is a connection through a firewall that drops whatever does not start like TLS.
type tlsOnly struct{ net.Conn }

func (c tlsOnly) Write(b []byte) (int, error) {
	if strings.HasPrefix(string(b), "g2g-relay") {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestRelayThatDoesNotWorkIsNotAdvertised(t *testing.T) {
	inNAT(t, natWorld{}, 1, 0, func(n *natWorld) {
		edge := n.addEdge(func(a *actor) {
			dial := a.dial
			a.dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				return tlsOnly{conn}, err
			}
		})
		edge.awaitRelayEvent(time.Minute, "this node has no relay: n0: a test connection through it failed")
		n.pass(time.Minute)
		if _, ready := edge.diagnosis(); ready || len(edge.self.Contact().Relays) > 0 {
			t.Errorf("the node is ready, or advertises %v", edge.self.Contact().Relays)
		}
	})
}

// Three nodes have the least traffic to compare with. Each tests its addresses once in the window.
func TestIdleCostOfRelaySupport(t *testing.T) {
	testenv.Long(t)
	traffic := func(change func(*actor)) (bytes float64) {
		inNAT(t, natWorld{changes: []func(*actor){change}}, 3, 0, func(n *natWorld) {
			written := func() (sum float64) {
				for _, a := range n.all() {
					traffic := a.self.Member().Registry.Traffic()
					sum += float64(traffic.Handshake.Written + traffic.Socket.Written)
				}
				return sum
			}
			n.pass(time.Minute)
			before := written()
			n.pass(10 * time.Minute)
			bytes = written() - before
		})
		return bytes
	}
	with, without := traffic(func(*actor) {}), traffic(func(a *actor) { a.cfg.Relay = config.Relay{} })
	if t.Logf("idle traffic rises by %.1f%%", 100*(with/without-1)); with > 1.05*without {
		t.Error("that is more than 5%")
	}
}

// Members of one site reach each other, so only the peer outside can tell them that they need it.
func TestSiteLearnsThatAPeerCannotCallIt(t *testing.T) {
	testenv.Long(t)
	inNAT(t, natWorld{}, 5, 0, func(n *natWorld) {
		outside := n.public[0]
		n.public, n.edges = n.public[:1], n.public[1:]
		n.pass(time.Minute)
		outside.kill()
		for _, a := range n.edges {
			host, _, _ := net.SplitHostPort(a.Info().Gossip)
			outside.silentAt(host)
		}
		for _, outage := range []time.Duration{0, 2 * time.Minute} {
			n.pass(outage)
			outside.start()
			took := n.until(2*time.Minute, "all can be called from outside", func() bool {
				n.pass(time.Second)
				return !slices.ContainsFunc(n.edges, func(a *actor) bool { return !slices.Equal(a.relayNames(), []string{"n0"}) })
			})
			t.Logf("relayed after %s", took)
			n.pass(2 * time.Second)
			for _, a := range n.edges {
				if err := shout(outside.program(a.name), 0); err != nil {
					t.Error(err)
				}
			}
			outside.halt()
		}
	})
}

// A relay that has restarted cannot call anybody, so the others must find it.
func TestOnlyRelayRestarts(t *testing.T) {
	inNAT(t, natWorld{silent: true}, 1, 2, func(n *natWorld) {
		pub, laptop := n.public[0], n.client(50, n.public[0], n.configure)
		n.others = append(n.others, laptop)
		for _, outage := range []time.Duration{time.Second, 20 * time.Second} {
			n.pass(10 * time.Second)
			pub.halt()
			n.pass(outage)
			pub.start()
			took := n.until(20*time.Second, "calls work again", func() bool {
				n.pass(200 * time.Millisecond)
				return !slices.ContainsFunc([]*actor{laptop, n.edges[0]}, func(a *actor) bool { return shout(a.program(n.edges[1].name), 0) != nil })
			})
			t.Logf("%s after an outage of %s", took, outage)
		}
	})
}

func TestOptingOutClosesConnections(t *testing.T) {
	inNAT(t, natWorld{}, 1, 3, func(n *natWorld) {
		pub, caller := n.public[0], n.edges[0]
		shut, open := caller.talk(n.edges[1]), caller.talk(n.edges[2])
		n.edges[1].changeRelay(func(c *config.Relay) { c.Use = nil })
		pub.changeRelay(func(c *config.Relay) { c.Offer = false })
		if n.pass(time.Second); len(shut) == 0 || shout(pub.program(n.edges[1].name), 0) == nil {
			t.Error("the node without relays can still be called")
		}
		if n.pass(pub.cfg.Stop.Timeout - 2*time.Second); len(open) > 0 {
			t.Error("the relay did not wait for the stream")
		}
		if n.pass(3 * driver.Period); len(open) == 0 {
			t.Error("the relay still carries the stream")
		}
	})
}

func TestRestartedEdgeIsHealthyOnceItCanBeCalled(t *testing.T) {
	inNAT(t, natWorld{silent: true}, 1, 2, func(n *natWorld) {
		edge := n.edges[0]
		edge.halt()
		edge.start()
		n.until(10*time.Second, "the edge is healthy", func() bool { return len(edge.findings()) == 0 })
		if len(edge.self.Contact().Relays) == 0 {
			t.Error("it has no relay yet")
		}
	})
}
