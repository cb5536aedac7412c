package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

func registerHealth(r grpc.ServiceRegistrar) { healthpb.RegisterHealthServer(r, health.NewServer()) }

// Every method that takes an allow list rejects the zero value, and accepts an empty list.
func TestAbsentListIsInvalid(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, n := nw.t, nw.startFounder(withEcho)
		defer testutil.Must(n.Listen("db", node.Allow())).Close()
		closing := func(conn *grpc.ClientConn, err error) error {
			if err != nil {
				return err
			}
			return conn.Close()
		}

		for name, call := range map[string]func(node.AllowList) error{
			"Listen":                 func(l node.AllowList) error { _, err := n.Listen("cache", l); return err },
			"SetAllow of a service":  func(l node.AllowList) error { return n.SetAllow("test.Echo", l) },
			"SetAllow of a listener": func(l node.AllowList) error { return n.SetAllow("db", l) },
			"NewClientAllowing":      func(l node.AllowList) error { return closing(n.NewClientAllowing("g2g:///test.Echo", l)) },
			"Providers":              func(l node.AllowList) error { _, err := n.Providers(t.Context(), "test.Echo", l); return err },
			"DialOptions":            func(l node.AllowList) error { _, err := n.DialOptions(l); return err },
			"HandleQuery":            func(l node.AllowList) error { return n.HandleQuery("a", l, emptyAnswer) },
			"AuthorizeQuery":         func(l node.AllowList) error { return n.AuthorizeQuery(t.Context(), l) },
			"AuthorizeBroadcast":     func(l node.AllowList) error { return n.AuthorizeBroadcast(node.Event{}, l) },
			"SetQueryHandlers": func(l node.AllowList) error {
				return n.SetQueryHandlers(map[string]node.AllowList{"b": l}, emptyAnswer)
			},
		} {
			if err := call(node.AllowList{}); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("%s with the zero list: got %v, want ErrInvalid", name, err)
			}
			if err := call(node.Allow()); errors.Is(err, node.ErrInvalid) {
				t.Errorf("%s with an empty list: got %v, want it to be valid", name, err)
			}
		}
		if err := n.HandleSignedQuery("c", emptyAnswer); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("HandleSignedQuery without IDs: got %v, want ErrInvalid", err)
		}
	})
}

// Start fails unless every service has a list, whichever option has registered it.
func TestServiceWithoutListFailsStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const service = "grpc.health.v1.Health"
		type lists = map[string]node.AllowList
		for name, opt := range map[string]node.Options{
			"no lists":             {Services: registerHealth},
			"GRPCServer":           {GRPCServer: func(s *grpc.Server) { registerHealth(s) }},
			"a zero list":          {Services: registerHealth, Allow: lists{service: {}, "*": node.Allow("*")}},
			"a zero default":       {Services: registerHealth, Allow: lists{"*": {}}},
			"a misspelled service": {Services: registerHealth, Allow: lists{"grpc.Health": node.Allow(), "*": node.Allow("*")}},
			"one of two services": {
				Services: new(echoService).register, GRPCServer: func(s *grpc.Server) { registerHealth(s) }, Allow: lists{service: node.Allow()},
			},
		} {
			if err := nw.newNode(0).startWith(nw.t.Context(), opt); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid", name, err)
			} else {
				expectErrorContains(t, err, "allow list")
			}
		}
	})
}

// The key "*" covers only the services without an entry of their own.
func TestDefaultListOfServices(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		caller := nw.startFounder()
		server := nw.joinServer(1, caller, withEcho, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) {
				o.GRPCServer = func(s *grpc.Server) { registerHealth(s) }
				o.Allow = map[string]node.AllowList{"*": node.Allow("*"), "grpc.health.v1.Health": node.Allow()}
			}
		})
		nw.settle()

		conn := caller.dialPeer(server.name)
		testutil.NoError(nw.t, callEcho(conn, 0))
		_, err := healthpb.NewHealthClient(conn).Check(nw.t.Context(), &healthpb.HealthCheckRequest{})
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("a service with its own empty list: got %v, want PermissionDenied", err)
		}
	})
}

// The options of DialOptions enforce their list, and include the caller's own.
func TestDialOptions(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		caller := nw.startFounder()
		server := nw.joinServer(1, caller, withEcho)
		nw.settle()

		for list, want := range map[node.AllowList]codes.Code{
			node.Allow(server.ID().String()): codes.OK, node.Allow("role:db"): codes.Unavailable, node.Allow(): codes.Unavailable,
		} {
			intercepted := false
			own := grpc.WithChainUnaryInterceptor(
				func(ctx context.Context, method string, in, out any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
					intercepted = true
					return invoke(ctx, method, in, out, cc, opts...)
				})
			conn := testutil.Must(grpc.NewClient("g2g:///test.Echo", testutil.Must(caller.DialOptions(list, own))...))
			if err := callEcho(conn, 0); status.Code(err) != want || !intercepted {
				t.Errorf("list %q: got %v, intercepted: %t; want %s through the interceptor", list.Entries(), err, intercepted, want)
			}
			testutil.NoError(nw.t, conn.Close())
		}
	})
}

// A handler whose list names a role runs once for each signed query of a holder, and for no other query.
func TestQueryHandlerWithRole(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		relay, ops, web := nodes[0], nodes[1], nodes[2]
		relay.assignRoles(ops.ID(), "ops")
		testutil.NoError(nw.t, web.HandleQuery("restart", node.Allow("role:ops"), whoAsks))
		nw.settle()

		genuine := ops.signed("restart", time.Now())
		unsigned := func(r engine.Request) engine.Request { r.Proof = nil; return r }
		expectContains(t, "an unsigned copy", relay.relayQuery(unsigned(genuine), web), "not signed")
		expectContains(t, "the genuine query", relay.relayQuery(genuine, web), ops.ID().String())
		nw.advance(time.Minute)
		expectContains(t, "a replay", relay.relayQuery(genuine, web), "received before")
		expectContains(t, "a member without the role", relay.relayQuery(relay.signed("restart", time.Now()), web), "not in the allow list")
	})
}
