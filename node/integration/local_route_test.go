package integration

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// A localKind is one way for a forward to carry gRPC calls to the node's own route.
type localKind struct{ name, protocol, balance string }

// forEachLocalKind runs a subtest in a new network for each kind.
func forEachLocalKind(t *testing.T, f func(nw *testNetwork, kind localKind)) {
	t.Helper()
	for _, kind := range []localKind{
		{"grpc", config.ProtocolGRPC, ""}, {"tcp", config.ProtocolTCP, ""}, {"grpc-app", config.ProtocolGRPCApp, ""},
		{"whole connections", config.ProtocolGRPCApp, config.BalanceConnection},
	} {
		t.Run(kind.name, func(t *testing.T) { runNetwork(t, time.Millisecond, func(nw *testNetwork) { f(nw, kind) }) })
	}
}

// route configures a node with a route to the address.
func (k localKind) route(address string) func(*testNode) {
	return func(tn *testNode) {
		withRoute(backendName, k.protocol, address)(tn)
		withBalance(k.balance)(tn)
	}
}

// forward configures a node with a forward that includes its own route.
func (k localKind) forward(tags string) func(*testNode) {
	return func(tn *testNode) {
		withForward(backendName+tags, k.protocol)(tn)
		withBalance(k.balance)(tn)
		tn.cfg.Forwards[0].Local = k.protocol != config.ProtocolGRPCApp
	}
}

// callOnce makes one call over a new connection to the node's first forward.
func (tn *testNode) callOnce() error {
	conn := tn.nw.dialForward(tn.Info().Forwards[0])
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err := ask(ctx, conn, say, "hello")
	return err
}

// expectServedBy checks that several calls through the node's first forward all reach b.
func (tn *testNode) expectServedBy(when string, b *backend) {
	tn.nw.t.Helper()
	for range 3 {
		before := len(b.all())
		if err := tn.callOnce(); err != nil || len(b.all()) != before+1 {
			tn.nw.t.Fatalf("%s: the call did not reach the backend at %s: %v", when, b.at, err)
		}
	}
}

// awaitLocalRoute makes calls until one reaches b. A balancer first uses the providers to which it is connected.
func (tn *testNode) awaitLocalRoute(b *backend) {
	tn.nw.t.Helper()
	tn.nw.settle()
	before := len(b.all())
	tn.nw.waitFor(time.Minute, "a call reaches the local backend", func() bool { return tn.callOnce() == nil && len(b.all()) > before })
}

// openChat returns a working stream through the node's first forward, and its connection.
func (tn *testNode) openChat() (chat, *grpc.ClientConn) {
	tn.nw.t.Helper()
	conn := tn.nw.dialForward(tn.Info().Forwards[0])
	stream := tn.nw.chat(conn)
	tn.nw.expectCode("a stream", stream.ping(), codes.OK)
	return stream, conn
}

// A forward prefers the node's own route, and fails over to a peer while the local backend is down.
func TestLocalRouteFailsOver(t *testing.T) {
	testenv.Medium(t)
	forEachLocalKind(t, func(nw *testNetwork, kind localKind) {
		near, far := nw.backend(), nw.backend()
		defer far.close()
		own := nw.startFounder(kind.route(near.at), kind.forward(""))
		own.expectServedBy("without peers", near)
		if kind.protocol != config.ProtocolTCP && !slices.Equal(near.last()["g2g-peer-id"], []string{own.ID().String()}) {
			nw.t.Errorf("the backend got %v, want the node's own ID", near.last())
		}
		own.expectChecks(backendName, "")
		nw.joinServer(1, own, kind.route(far.at))
		nw.settle()
		own.expectServedBy("with a peer", near)

		// The balancer's pings on an idle stream must not make the loopback server hang up.
		stream, conn := own.openChat()
		nw.advance(3 * time.Minute)
		nw.expectCode("an idle stream", stream.ping(), codes.OK)
		_ = conn.Close()

		near.close()
		nw.advance(10 * time.Millisecond) // until the route has seen its connection end
		own.expectServedBy("while the local backend is down", far)
		nw.advance(15 * time.Second)
		near.open(nw, near.at)
		defer near.close()
		nw.advance(15 * time.Second)
		own.expectServedBy("after the local backend has recovered", near)
	})
}

// The node's own route obeys tags and both allow lists, and an evicted node cannot use it.
func TestLocalRouteIsNoShortcut(t *testing.T) {
	testenv.Medium(t)
	forEachLocalKind(t, func(nw *testNetwork, kind localKind) {
		near, far := nw.backend(), nw.backend()
		defer near.close()
		defer far.close()
		primary := func(tn *testNode) { tn.cfg.Tags = []string{"role=primary"} }
		peer := nw.startFounder(kind.route(far.at), primary)
		own := nw.joinServer(1, peer, kind.route(near.at), kind.forward("?role=primary"))
		nw.settle()
		own.expectServedBy("as a standby", far)
		primary(own)
		own.reload(own.cfg)
		peer.cfg.Tags = nil
		peer.reload(peer.cfg)
		nw.settle()
		own.expectServedBy("after the promotion", near)
		primary(peer)
		peer.reload(peer.cfg)

		peer.assignRoles(peer.ID(), "db")
		for _, rules := range []*[]config.Rule{&own.cfg.Routes, &own.cfg.Forwards} {
			peer.assignRoles(own.ID(), "db")
			*rules = slices.Clone(*rules)
			(*rules)[0].Allow = node.Allow("role:db")
			own.reload(own.cfg)
			own.awaitLocalRoute(near)
			own.expectServedBy("with the role", near)
			stream, conn := own.openChat()
			peer.assignRoles(own.ID(), "other")
			nw.settle()
			if stream.ping() == nil {
				nw.t.Error("a stream has outlasted the node's role")
			}
			_ = conn.Close()
			own.expectServedBy("without the role", far)
			own.changeRules(func(p *config.Rule) { p.Allow = node.Allow("*") })
		}

		peer.assignRoles(own.ID(), "db")
		own.awaitLocalRoute(near)
		stream, conn := own.openChat()
		defer conn.Close()
		served := len(near.all())
		peer.evictAndWait(own, peer)
		nw.advance(10 * time.Second)
		if stream.ping() == nil || own.callOnce() == nil || len(near.all()) != served {
			nw.t.Error("an evicted node still reaches its own route")
		}
	})
}

// Without the setting, a forward reaches only other members, and says what it would take to reach its own.
func TestOwnRouteNeedsTheSetting(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		own := nw.startFounder(withRoute(backendName, config.ProtocolGRPCApp, b.at), withForward(backendName, ""))
		program := own.newClient("grpc-app/" + backendName)
		defer program.Close()
		nw.advance(time.Minute)
		nw.expectCall(program, codes.Unavailable)
		own.changeRules(func(p *config.Rule) { p.Protocol = "" })
		expectErrorContains(t, own.callOnce(), "--local")
		_, forwards, _ := own.parts.Services.Check(context.Background(), backendName)
		if c := (*forwards[0].Checks)[0]; c.Cause != health.CauseNoProvider || c.Provider != own.ID().String() || len(b.all()) != 0 {
			t.Errorf("got the check %+v and %d calls, want no call and a check that names the node", c, len(b.all()))
		}
	})
}

// A route whose backend is another name of the node's own forward refuses the node's calls, and stops connecting.
// A loop through another program goes unnoticed, and runs until it reaches the limit on concurrent calls.
func TestLocalRouteRefusesALoop(t *testing.T) {
	forEachLocalKind(t, func(nw *testNetwork, kind localKind) {
		const alias, port = "alias.example:9100", "127.0.0.1:9100" // on the in-memory network
		var dials atomic.Int32
		own := nw.startFounder(kind.route(alias), kind.forward(""), func(tn *testNode) {
			tn.cfg.Forwards[0].Address = port
			tn.cfg.Routes[0].NoHealthCheck = true
			tn.dial = func(ctx context.Context, _ string) (net.Conn, error) {
				dials.Add(1)
				return tn.host.Dial(ctx, port)
			}
		})
		for range 3 {
			nw.expectCode("a call", own.callOnce(), codes.Unavailable)
		}
		calls := own.adminSnapshot().ServiceStats[0].Calls
		if dials.Load() > 3 || calls > 20 {
			nw.t.Errorf("three calls have led to %d connections and %d calls", dials.Load(), calls)
		}
		_, forwards, _ := own.parts.Services.Check(context.Background(), backendName)
		expectContains(nw.t, "the check", (*forwards[0].Checks)[0].Message, "would loop")
	})
}

// A program that stops together with its node can finish its calls to the node's own route.
func TestLocalRouteWhileStopping(t *testing.T) {
	forEachLocalKind(t, func(nw *testNetwork, kind localKind) {
		b := nw.backend()
		defer b.close()
		own := nw.startFounder(kind.route(b.at), kind.forward(""))
		conn := nw.dialForward(own.Info().Forwards[0])
		nw.expectCall(conn, codes.OK)
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			own.stop()
		}()
		nw.advance(time.Second)
		nw.expectCall(conn, codes.OK)
		_ = conn.Close()
		<-stopped
	})
}

// A Go service of the node is not one of its routes, so a test of the path must not pass because of it.
func TestLocalRouteExcludesGoServices(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		own := nw.startFounder(withEcho, withForward("test.Echo", ""), func(tn *testNode) { tn.cfg.Forwards[0].Local = true })
		own.expectChecks("test.Echo", health.CauseNoProvider)
	})
}
