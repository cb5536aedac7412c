package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

func roleSet(names ...string) pki.Roles { return testutil.Must(pki.NewRoles(names...)) }

// assignRoles replaces the roles of a member, and gives the grant time to spread.
func (tn *testNode) assignRoles(to pki.ID, roles ...string) {
	tn.nw.t.Helper()
	g := node.Grant{Peer: to, Roles: roleSet(roles...)}
	if to == tn.ID() {
		g.MayGrant = roleSet(pki.AnyRole) // only the founder assigns its own roles, and it must keep the right to grant any
	}
	testutil.NoError(tn.nw.t, tn.SetRoles(context.Background(), g))
	tn.nw.advance(time.Second)
}

// roleToken returns a standing token that grants one role.
func (tn *testNode) roleToken(role string, life time.Duration) pki.Token {
	return tn.newToken(node.NominateRequest{Standing: true, Life: life, Roles: roleSet(role)})
}

// allowing applies change, and then restricts every route and forward to the given entries.
func allowing(change func(*testNode), entries ...string) func(*testNode) {
	return func(tn *testNode) {
		change(tn)
		for _, rules := range [][]config.Rule{tn.cfg.Routes, tn.cfg.Forwards} {
			for i := range rules {
				rules[i].Allow = node.Allow(entries...)
			}
		}
	}
}

// advice tests the path of the node's only forward, and returns the verdict with its advice.
func (tn *testNode) advice() string {
	tn.nw.t.Helper()
	_, forwards, err := tn.parts.Services.Check(context.Background(), backendName)
	testutil.NoError(tn.nw.t, err)
	c := (*forwards[0].Checks)[0]
	return c.String() + "; " + c.RolesCommand
}

// awaitsRoles reports whether the node is unready because it has not synchronized its grants.
func (tn *testNode) awaitsRoles() bool {
	f := health.Blocking(admin.Findings(tn.adminSnapshot()))
	return f.GetKind() == string(health.Synchronizing)
}

// A caller does not get the role "web" from its name, a tag, its own metadata or another member's grants. Only a grant for
// the caller itself admits it, and the backend sees only the granted roles.
func TestOnlyAGrantGivesARole(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		root := nw.startFounder(allowing(routing(b), "role:web", "role:ops"))
		caller := nw.joinServer(1, root, func(tn *testNode) { forwarding(tn); tn.cfg.Name = "web" })
		other := nw.joinServer(2, root)
		defer stopAll([]*testNode{caller, other, root})
		testutil.NoError(t, caller.SetTags(nw.t.Context(), map[string]string{"role": "web"}))
		root.assignRoles(other.ID(), "web")
		root.assignRoles(caller.ID(), "cache")
		forward := nw.dialForward(caller.Info().Forwards[0])
		defer forward.Close()
		forgedCtx := metadata.AppendToOutgoingContext(nw.t.Context(), proxy.PeerRoles, "web", inflight.Grants, string(other.parts.Self.OwnGrants()))
		for _, conn := range []grpc.ClientConnInterface{forward, caller.dialPeer(root.name)} {
			_, err := ask(forgedCtx, conn, say, "hello")
			nw.expectCode("a call with claims", err, codes.PermissionDenied)
			expectContains(t, "the denial", fmt.Sprint(err), "which accepts role:web or role:ops")
		}
		expectContains(t, "the advice", caller.advice(), "g2g roles set "+caller.ID().String()+" cache web")
		if got := b.all(); len(got) > 0 {
			t.Errorf("the backend got %q, want no calls", got)
		}

		root.assignRoles(caller.ID(), "cache", "ops")
		for _, conn := range []grpc.ClientConnInterface{forward, caller.dialPeer(root.name)} {
			testutil.Must(ask(forgedCtx, conn, say, "hello"))
			if md := b.last(); !slices.Equal(md[proxy.PeerRoles], []string{"cache,ops"}) || md[inflight.Grants] != nil {
				t.Errorf("the backend got the metadata %q, want the granted roles and no grants", md)
			}
		}
		peers := testutil.Must(other.Peers(nw.t.Context()))
		if i := slices.IndexFunc(peers, func(p node.Peer) bool { return p.ID == caller.ID() }); peers[i].Roles != roleSet("cache", "ops") || caller.Info().Roles != peers[i].Roles {
			t.Errorf("the roles are %q at a peer and %q at the node itself, want cache and ops",
				peers[i].Roles, caller.Info().Roles)
		}
	})
}

// A forward, a balanced client and a dial by name all require the role "db" of their provider. They never call an impostor
// that serves the same service, even while the real provider has lost the role or is down.
func TestProviderWithoutTheRoleReceivesNothing(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		genuine, fake := nw.backend(), nw.backend()
		defer genuine.close()
		defer fake.close()
		root := nw.startFounder()
		impostor := nw.joinServer(1, root, routing(fake))
		db := nw.joinServer(2, root, routing(genuine))
		caller := nw.joinServer(3, root, allowing(forwarding, "role:db"))
		defer stopAll([]*testNode{caller, impostor, root})
		root.assignRoles(db.ID(), "db")
		nw.waitFor(10*time.Second, "both are known", func() bool { return len(caller.Serving(backendName)) == 2 })
		forward := nw.dialForward(caller.Info().Forwards[0])
		program := testutil.Must(caller.NewClientAllowing("g2g:///"+backendName, node.Allow("role:db")))
		// The code with which each connection fails when no provider has the role.
		refusals := map[*grpc.ClientConn]codes.Code{forward: codes.PermissionDenied, program: codes.Unavailable}
		defer func() { _ = errors.Join(forward.Close(), program.Close()) }()
		streams := map[chat]codes.Code{}
		for conn, code := range refusals {
			for range 8 {
				nw.expectCall(conn, codes.OK)
			}
			s := nw.chat(conn)
			streams[s] = code
			testutil.NoError(t, s.ping())
		}
		expectRefusals := func(conns ...*grpc.ClientConn) {
			t.Helper()
			for _, conn := range conns {
				_, err := ask(nw.t.Context(), conn, say, "secret")
				nw.expectCode("without a provider that has the role", err, refusals[conn])
				expectContains(t, "the refusal", fmt.Sprint(err), "which accepts role:db")
			}
		}

		root.assignRoles(db.ID()) // removes the role
		for s, code := range streams {
			nw.expectCode("a stream after the removal", s.ping(), code)
		}
		expectRefusals(forward, program)
		root.assignRoles(db.ID(), "db")
		for conn := range refusals {
			nw.expectCall(conn, codes.OK)
		}
		db.stop()
		nw.advance(time.Second)
		expectRefusals(forward, program)
		expectContains(t, "the advice", caller.advice(), "which accepts role:db; g2g roles set "+impostor.ID().String()+" db")
		if got := fake.all(); len(got) > 0 || slices.Contains(genuine.all(), "secret") || impostor.serviceStats().Calls > 0 {
			t.Errorf("the impostor got %q and the real provider %q, want no call to a provider without the role",
				got, genuine.all())
		}
		if _, err := caller.NewClientAllowing("g2g:///"+backendName, node.Allow("db")); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("NewClientAllowing with an invalid list: got %v, want ErrInvalid", err)
		}
	})
}

// When the caller or the provider loses its role, the gRPC stream and the TCP tunnel between them end. A change of another
// member's roles ends nothing.
func TestRemovalEndsStreamsAndTunnels(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		host := nw.net.Host("127.0.0.1")
		defer b.close()
		l := testutil.Must(host.Listen("127.0.0.1:0"))
		defer l.Close()
		root := nw.startFounder()
		db := nw.joinServer(1, root, allowing(func(tn *testNode) {
			routing(b)(tn)
			tn.cfg.Routes = append(tn.cfg.Routes, config.Rule{Service: "pg", Address: l.Addr().String(), Protocol: config.ProtocolTCP, ProxyProtocol: true, Allow: config.Allow("*")})
		}, "role:web"))
		web := nw.joinServer(2, root, allowing(func(tn *testNode) {
			forwarding(tn)
			tn.cfg.Forwards = append(tn.cfg.Forwards, config.Rule{Service: "pg", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP, Allow: config.Allow("*")})
		}, "role:db"))
		defer stopAll([]*testNode{web, db, root})
		forward := nw.dialForward(web.Info().Forwards[0])
		defer forward.Close()
		for _, loser := range []*testNode{web, db} {
			root.assignRoles(web.ID(), "web")
			root.assignRoles(db.ID(), "db")
			stream := nw.chat(forward)
			client := testutil.Must(host.Dial(nw.t.Context(), web.Info().Forwards[1]))
			server := testutil.Must(l.Accept())
			header := make([]byte, 512)
			// The PROXY header ends with the roles: the type 0xE2, the length 3 and the value.
			if n, _ := server.Read(header); !strings.HasSuffix(string(header[:n]), "\xE2\x00\x03web") {
				t.Errorf("got the PROXY header %q, want it to end with the caller's role", header[:n])
			}
			root.assignRoles(root.ID(), "unrelated-"+loser.name)
			testutil.NoError(t, stream.ping())

			root.assignRoles(loser.ID()) // removes the role
			nw.expectCode("the stream", stream.ping(), codes.PermissionDenied)
			for _, end := range []net.Conn{client, server} {
				_ = end.SetReadDeadline(time.Now().Add(time.Second))
				if _, err := io.ReadAll(end); errors.Is(err, context.DeadlineExceeded) || strings.Contains(fmt.Sprint(err), "timeout") {
					t.Errorf("the tunnel is still open after %s has lost its role", loser.name)
				}
				_ = end.Close()
			}
		}
	})
}

// hangingTo makes the node's dials of one address hang. After a start, the node then waits for the grants of the peer at
// that address.
func (tn *testNode) hangingTo(address string) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, to string) (net.Conn, error) {
		if to == address {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, to)
	}
}

// A restarted node cannot trust its stored roles until it has fetched the grants that it missed. Meanwhile, a node whose
// allow lists name roles is unready, and calls wait instead of being denied. A node without such lists is ready at once.
func TestRolesWaitForSynchronization(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		defer b.close()
		root := nw.startFounder()
		db := nw.joinServer(1, root, allowing(routing(b), "role:web"))
		web := nw.joinServer(2, root, allowing(forwarding, "role:db"))
		plain := nw.joinServer(3, root)
		root.assignRoles(db.ID(), "db")
		root.assignRoles(web.ID(), "web")
		nw.advance(time.Minute)
		rootAddress := root.Info().Gossip
		root.stop()
		// restart makes the node's dials of the stopped root hang, which prolongs its synchronization.
		restart := func(tn *testNode) {
			tn.stop()
			tn.hangingTo(rootAddress)
			tn.start()
		}

		// The provider restarts.
		restart(db)
		nw.advance(3 * time.Second)
		forward := nw.dialForward(web.Info().Forwards[0])
		var trailer metadata.MD
		_, err := ask(nw.t.Context(), web.dialPeer(db.name), say, "early", grpc.Trailer(&trailer))
		nw.expectCode("a call before the provider has synchronized", err, codes.Unavailable)
		if stats := db.serviceStats(); !db.awaitsRoles() || trailer[inflight.Unsent] == nil || stats.Denied > 0 || len(db.eventDetails(gossip.KindDenied)) > 0 {
			t.Errorf("want an unready provider that marks the call unsent, not denied; got unready: %t, trailer: %v, stats: %+v",
				db.awaitsRoles(), trailer, stats)
		}
		expectContains(t, "the test", web.advice(), "unreachable (n1): test.Backend: the node has just started")
		if _, err := ask(nw.t.Context(), forward, say, "patient"); err != nil || db.awaitsRoles() {
			t.Errorf("a call that has no other provider must wait: %v", err)
		}
		testutil.NoError(t, db.AwaitRoles(nw.t.Context()))
		_ = forward.Close()

		// The caller restarts.
		restart(web)
		forward = nw.dialForward(web.Info().Forwards[0])
		unready := web.awaitsRoles()
		if _, err := ask(nw.t.Context(), forward, say, "first"); err != nil || !unready || web.awaitsRoles() || db.awaitsRoles() {
			t.Errorf("the first call of a forward: %v; it was unready: %t", err, unready)
		}
		_ = forward.Close()

		// A node without allow lists restarts. AuthorizeBroadcast still waits for the grants, or until the node stops.
		restart(plain)
		if plain.parts.Self.RolesSynchronized() || plain.awaitsRoles() || plain.parts.Self.CurrentRoles(web.parts.Self.Member().Chain()) != (pki.Roles{}) {
			t.Error("a node without roles in its lists must be ready, and must not report stored roles yet")
		}
		sent := plain.broadcastEventFrom(web)
		testutil.NoError(t, plain.AuthorizeBroadcast(sent, node.Allow("role:web")))
		restart(plain)
		go func() { _ = plain.parts.Leave(nw.t.Context()) }()
		if err := plain.AuthorizeBroadcast(sent, node.Allow("role:web")); !errors.Is(err, node.ErrStopped) {
			t.Errorf("AuthorizeBroadcast while the node stops: got %v, want ErrStopped", err)
		}
		stopAll([]*testNode{plain, web, db})
	})
}

// A handler's allow list applies to the current roles of the member that started a query or broadcast, not to those of the
// member that passed it on.
func TestHandlersCheckTheRolesOfTheSender(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		root, ops, guest, web := nodes[0], nodes[1], nodes[2], nodes[3]
		root.assignRoles(ops.ID(), "ops")
		root.assignRoles(guest.ID(), "guest")
		var reportRoles node.QueryHandler = func(ctx context.Context, _ []byte) ([]byte, error) {
			sender, _ := node.SenderFrom(ctx)
			hop, _ := node.CallerFrom(ctx)
			return fmt.Append(nil, sender.Roles, " through ", hop.Roles), nil
		}
		testutil.NoError(t, web.SetQueryHandlers(map[string]node.AllowList{"restart": node.Allow("role:ops")}, reportRoles))
		expectContains(t, "from ops", guest.relayQuery(ops.signed("restart", time.Now()), web), "ops through guest")
		expectContains(t, "through ops", ops.relayQuery(guest.signed("restart", time.Now()), web), "not in the allow list, which accepts role:ops")
		queued := web.broadcastEventFrom(ops)
		testutil.NoError(t, web.AuthorizeBroadcast(queued, node.Allow("role:ops")))
		root.assignRoles(ops.ID())
		expectContains(t, "after the removal", fmt.Sprint(web.AuthorizeBroadcast(queued, node.Allow("role:ops"))), "not in the allow list")
	})
}

// A provider is cut off while its callers get their roles, and cannot dial anyone to fetch the grants. Calls still
// succeed, because they carry the caller's grants, which the handler does not see. Outdated or malformed grants admit
// nobody.
func TestCallerPresentsItsGrants(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var dialsFail atomic.Bool
		var seen node.Caller
		var leaked bool
		root := nw.startFounder()
		db := nw.joinServer(1, root, func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, to string) (net.Conn, error) {
				if dialsFail.Load() {
					return nil, net.ErrClosed
				}
				return dial(ctx, to)
			}
			tn.services = (&echoService{onCaller: func(c node.Caller) { seen = c }}).register
			tn.editOptions = func(o *instance.Options) {
				o.Allow = map[string]node.AllowList{"test.Echo": node.Allow("role:web")}
				o.UnaryInterceptors = append(o.UnaryInterceptors, func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
					leaked = leaked || metadata.ValueFromIncomingContext(ctx, inflight.Grants) != nil
					return next(ctx, in)
				})
			}
		})
		callers := []*testNode{nw.joinServer(2, root), nw.joinClient(3, root)}
		nw.advance(10 * time.Second)
		conns := []grpc.ClientConnInterface{callers[0].dialPeer(db.name), callers[1].dialPeer(db.name)}
		balanced := callers[1].newClient("test.Echo")
		defer balanced.Close()

		// The callers get their roles while the provider is cut off.
		dialsFail.Store(true)
		db.partitioned.Store(true)
		db.parts.Self.Member().Registry.CloseAll()
		for _, a := range callers {
			root.assignRoles(a.ID(), "web")
		}
		nw.advance(20 * time.Second)
		db.partitioned.Store(false)
		for i, a := range callers {
			if !db.parts.Self.RolesOf(a.parts.Self.Member().Chain()).IsZero() {
				t.Fatal("the provider has the grant already")
			}
			if err := callEcho(conns[i], 0); err != nil || seen.Roles != roleSet("web") || leaked {
				t.Errorf("the first call of %s: %v, with the roles %q; the handler saw the grants: %t",
					a.name, err, seen.Roles, leaked)
			}
		}

		// A balanced client presents its grants too.
		db.partitioned.Store(true)
		root.assignRoles(callers[1].ID(), "ops", "web")
		nw.advance(20 * time.Second)
		db.partitioned.Store(false)
		nw.waitFor(time.Minute, "a balanced call", func() bool { return callEcho(balanced, 0) == nil })
		if !seen.Roles.Has("ops") {
			t.Errorf("a balanced call has the roles %q, want ops among them", seen.Roles)
		}

		// The provider is connected again, and learns that the first caller has lost its role.
		dialsFail.Store(false)
		nw.advance(time.Minute)
		replayed := metadata.AppendToOutgoingContext(nw.t.Context(), inflight.Grants, string(callers[0].parts.Self.OwnGrants()))
		root.assignRoles(callers[0].ID())
		nw.expectCode("an older grant", conns[0].Invoke(replayed, echoUnary, text(""), text("")), codes.PermissionDenied)
		garbage := metadata.AppendToOutgoingContext(nw.t.Context(), inflight.Grants, "\xff\xff\x01")
		nw.expectCode("garbage", conns[0].Invoke(garbage, echoUnary, text(""), text("")), codes.PermissionDenied)
		stopAll(append(callers, db, root))
	})
}

// A stream that needs roles at both ends survives the renewal of both standing tokens, and is not denied while its
// provider is late. A provider gets no calls if the chain in its handshake lacks the role.
func TestStreamOutlivesTokensAndSuspicion(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		root := nw.startFounder()
		defer b.close()
		var stalled atomic.Bool
		// pod joins a node with a standing token for a role. Storing another token in the result renews it.
		pod := func(i int, role string, change func(*testNode)) (*testNode, *atomic.Pointer[pki.Token]) {
			mounted := new(atomic.Pointer[pki.Token])
			mounted.Store(new(root.roleToken(role, time.Hour)))
			return nw.joinManyWithToken(i, 1, mounted.Load().Reveal(), root, change, func(tn *testNode) {
				tn.editOptions = func(o *instance.Options) {
					o.Renew = func() (string, error) { return mounted.Load().Reveal(), nil }
					o.Stalled = func() bool { return role == "db" && stalled.Load() }
				}
			})[0], mounted
		}
		db, dbToken := pod(1, "db", allowing(routing(b), "role:web"))
		web, webToken := pod(2, "web", allowing(forwarding, "role:db"))
		defer stopAll([]*testNode{web, db, root})
		forward := nw.dialForward(web.Info().Forwards[0])
		defer forward.Close()
		stream := nw.chat(forward)
		oldChain := db.parts.Self.Member().Chain()
		oldToken := dbToken.Load().ID()
		testutil.NoError(t, stream.ping())

		// Both pods renew their tokens.
		dbToken.Store(new(root.roleToken("db", 2*time.Hour)))
		webToken.Store(new(root.roleToken("web", 2*time.Hour)))
		nw.waitFor(time.Minute, "both pods use the new tokens", func() bool {
			nw.advance(time.Second)
			nw.expectCall(forward, codes.OK)
			theirs, _ := web.parts.Self.ChainOf(db.ID()).StandingToken()
			own, _ := web.parts.Self.Member().Chain().StandingToken()
			return theirs == dbToken.Load().ID() && own == webToken.Load().ID()
		})
		root.assignRoles(root.ID(), "unrelated")
		testutil.NoError(t, stream.ping())

		// The provider stops its heartbeats.
		stalled.Store(true)
		nw.waitFor(time.Minute, "the provider is late", func() bool { return len(web.Serving(backendName)) == 0 })
		web.parts.Services.Recheck()
		if err := stream.ping(); status.Code(err) == codes.PermissionDenied { // it may have been declared dead by now
			t.Errorf("a late provider's stream was denied: %v", err)
		}
		stalled.Store(false)
		nw.advance(time.Minute)

		// The provider presents a certificate with its old chain, whose token then loses the role. The chain
		// in its member record still has the role.
		newCertificate := db.parts.Self.Certificate()
		before := len(b.all())
		network := db.parts.Self.Member().Genesis.Network()
		db.parts.Self.SetCertificate(testutil.Must(pki.MintCertificate(rand.Reader, db.parts.Self.Identity, network, oldChain, newCertificate.Claims.Epoch, time.Now(), time.Hour)))
		db.parts.Self.Member().Registry.CloseAll()
		testutil.NoError(t, root.SetRoles(nw.t.Context(), node.Grant{Token: oldToken.String()}))
		nw.advance(time.Second)
		_, err := ask(nw.t.Context(), forward, say, "secret")
		expectContains(t, "a call", fmt.Sprint(err), "does not accept the admission chain")
		if len(b.all()) != before {
			t.Errorf("the backend got %q, want no new calls", b.all()[before:])
		}
		db.parts.Self.SetCertificate(newCertificate)
		nw.advance(10 * time.Second)
		nw.expectCall(forward, codes.OK)
	})
}

// On a relayed connection, the allow lists check the roles of the two ends, and not those of the relay.
func TestRolesThroughARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
		root, caller, provider := n.public[0], n.edges[0], n.edges[1]
		testutil.NoError(t, provider.SetAllow("test.Echo", node.Allow("role:web")))
		testutil.NoError(t, provider.SetTags(n.t.Context(), map[string]string{"edge": "yes"})) // the relay serves it too
		root.assignRoles(root.ID(), "db", "web")                                               // the roles of the relay do not count
		conn := testutil.Must(caller.NewClientAllowing("g2g:///test.Echo?edge=yes", node.Allow("role:db")))
		defer conn.Close()
		n.expectCode("to a provider without its role", callEcho(conn, 0), codes.Unavailable)
		root.assignRoles(provider.ID(), "db")
		n.expectCode("from a caller without its role", callEcho(conn, 0), codes.PermissionDenied)
		root.assignRoles(caller.ID(), "web")
		n.expectCode("with both roles", callEcho(conn, 0), codes.OK)
	})
}

// Grants add one hash to each gossip exchange, which costs at most 5% of idle traffic. Three nodes are the worst case,
// because they have the least other traffic.
func TestIdleCostOfGrants(t *testing.T) {
	testenv.Long(t)
	traffic := func(roles ...string) (bytes float64) {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			nodes := nw.startServers(3)
			written := func() (sum float64) {
				for _, a := range nodes {
					traffic := a.parts.Self.Member().Registry.Traffic()
					sum += float64(traffic.Handshake.Written + traffic.Socket.Written)
				}
				return sum
			}
			for _, role := range roles {
				testutil.NoError(t, nodes[0].SetRoles(nw.t.Context(), node.Grant{Peer: nodes[1].ID(), Roles: roleSet(role)}))
			}
			nw.advance(3 * time.Minute) // until the network is idle
			before := written()
			nw.advance(3 * time.Minute)
			bytes = written() - before
		})
		return bytes
	}
	with := traffic("web")
	without := traffic()
	t.Logf("idle traffic rises by %.1f%%", 100*(with/without-1))
	if with > 1.05*without {
		t.Error("grants add more than 5% to idle traffic")
	}
}

// broadcastEventFrom returns the event that a broadcast named "deploy" from sender would cause on this node, without
// sending one.
func (tn *testNode) broadcastEventFrom(sender *testNode) node.Event {
	tn.nw.t.Helper()
	events := tn.Events(tn.nw.t.Context())
	tn.parts.Events.Emit(gossip.Event{Kind: gossip.KindBroadcast, Broadcast: "deploy", Sender: new(sender.parts.Self.Member().Chain())})
	for e := range events {
		if e.Kind == node.EventBroadcast {
			return e
		}
	}
	tn.nw.t.Fatalf("%s stopped before it delivered the event", tn.name)
	return node.Event{}
}
