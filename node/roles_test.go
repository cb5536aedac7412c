package node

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

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

func roleSet(names ...string) pki.Roles { return testutil.Must(pki.NewRoles(names...)) }

// grants replaces the roles of a member, and gives the grant time to spread.
func (a *actor) grants(to pki.ID, roles ...string) {
	a.w.t.Helper()
	g := Grant{Peer: to, Roles: roleSet(roles...)}
	if to == a.ID() {
		g.MayGrant = roleSet(pki.AnyRole) // it is the first member
	}
	testutil.NoError(a.w.t, a.SetRoles(context.Background(), g))
	a.w.pass(time.Second)
}

func (a *actor) roleToken(role string, life time.Duration) pki.Token {
	return a.token(gossip.NominateRequest{Standing: true, Life: life, Roles: roleSet(role)})
}

// allowing applies change, and then restricts every route and forward to the given entries.
func allowing(change func(*actor), entries ...string) func(*actor) {
	return func(a *actor) {
		change(a)
		for _, rules := range [][]config.Passage{a.cfg.Routes, a.cfg.Forwards} {
			for i := range rules {
				rules[i].Allow = Allow(entries...)
			}
		}
	}
}

// advice tests the path of the node's only forward, and returns the verdict with its advice.
func (a *actor) advice() string {
	a.w.t.Helper()
	_, forwards, err := a.Node.services.Check(context.Background(), backendName)
	testutil.NoError(a.w.t, err)
	c := (*forwards[0].Checks)[0]
	return c.String() + "; " + c.RolesCommand
}

func (a *actor) awaitsRoles() bool {
	f := health.Blocking(admin.Findings(a.fullPicture()))
	return f.GetKind() == string(health.Synchronizing)
}

func TestOnlyAGrantGivesARole(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		b := w.backend()
		defer b.close()
		root := w.founder(allowing(routing(b), "role:web", "role:ops"))
		caller := w.joinerWith(1, root, func(a *actor) { forwarding(a); a.cfg.Name = "web" })
		other := w.joiner(2, root)
		defer haltAll([]*actor{caller, other, root})
		testutil.NoError(t, caller.SetTags(w.t.Context(), map[string]string{"role": "web"}))
		root.grants(other.ID(), "web")
		root.grants(caller.ID(), "cache")
		forward := w.plain(caller.Info().Forwards[0])
		defer forward.Close()
		claims := metadata.AppendToOutgoingContext(w.t.Context(), proxy.PeerRoles, "web", inflight.Grants, string(other.self.OwnGrants()))
		for _, conn := range []grpc.ClientConnInterface{forward, caller.program(root.name)} {
			_, err := ask(claims, conn, say, "hello")
			w.expectCode("a call with claims", err, codes.PermissionDenied)
			wantText(t, "the denial", fmt.Sprint(err), "which accepts role:web or role:ops")
		}
		wantText(t, "the advice", caller.advice(), "g2g roles set "+caller.ID().String()+" cache web")
		if got := b.all(); len(got) > 0 {
			t.Errorf("the backend got %q", got)
		}

		root.grants(caller.ID(), "cache", "ops")
		for _, conn := range []grpc.ClientConnInterface{forward, caller.program(root.name)} {
			testutil.Must(ask(claims, conn, say, "hello"))
			if md := b.last(); !slices.Equal(md[proxy.PeerRoles], []string{"cache,ops"}) || md[inflight.Grants] != nil {
				t.Errorf("the backend got %q", md)
			}
		}
		peers := testutil.Must(other.Peers(w.t.Context()))
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == caller.ID() }); peers[i].Roles != roleSet("cache", "ops") || caller.Info().Roles != peers[i].Roles {
			t.Errorf("the roles are %q at a peer, and %q at the node itself", peers[i].Roles, caller.Info().Roles)
		}
	})
}

func TestProviderWithoutTheRoleReceivesNothing(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		genuine, fake := w.backend(), w.backend()
		defer genuine.close()
		defer fake.close()
		root := w.founder()
		impostor, db := w.joinerWith(1, root, routing(fake)), w.joinerWith(2, root, routing(genuine))
		caller := w.joinerWith(3, root, allowing(forwarding, "role:db"))
		defer haltAll([]*actor{caller, impostor, root})
		root.grants(db.ID(), "db")
		w.until(10*time.Second, "both are known", func() bool { return len(caller.Serving(backendName)) == 2 })
		forward := w.plain(caller.Info().Forwards[0])
		program := testutil.Must(caller.NewClientAllowing("g2g:///"+backendName, Allow("role:db")))
		named := testutil.Must(caller.DialAllowing(w.t.Context(), db.name, Allow("role:db")))
		misled := testutil.Must(caller.DialAllowing(w.t.Context(), impostor.name, Allow("role:db")))
		refusals := map[*grpc.ClientConn]codes.Code{forward: codes.PermissionDenied, program: codes.Unavailable, named: codes.Unavailable}
		defer func() { _ = errors.Join(forward.Close(), program.Close(), named.Close(), misled.Close()) }()
		w.expectCall(misled, codes.Unavailable)
		streams := map[chat]codes.Code{}
		for conn, code := range refusals {
			for range 8 {
				w.expectCall(conn, codes.OK)
			}
			s := w.chat(conn)
			streams[s] = code
			testutil.NoError(t, s.ping())
		}
		expectRefusals := func(conns ...*grpc.ClientConn) {
			t.Helper()
			for _, conn := range conns {
				_, err := ask(w.t.Context(), conn, say, "secret")
				w.expectCode("without a provider that has the role", err, refusals[conn])
				wantText(t, "the refusal", fmt.Sprint(err), "which accepts role:db")
			}
		}

		root.grants(db.ID())
		for s, code := range streams {
			w.expectCode("a stream after the removal", s.ping(), code)
		}
		expectRefusals(forward, program, named)
		root.grants(db.ID(), "db")
		for conn := range refusals {
			w.expectCall(conn, codes.OK)
		}
		db.halt()
		w.pass(time.Second)
		expectRefusals(forward, program, named)
		wantText(t, "the advice", caller.advice(), "which accepts role:db; g2g roles set "+impostor.ID().String()+" db")
		if got := fake.all(); len(got) > 0 || slices.Contains(genuine.all(), "secret") || impostor.serviceStats().Calls > 0 {
			t.Errorf("the impostor got %q, and the other %q", got, genuine.all())
		}
		if _, err := caller.NewClientAllowing("g2g:///"+backendName, Allow("db")); !errors.Is(err, ErrInvalid) {
			t.Errorf("an invalid list: %v", err)
		}
	})
}

func TestRemovalEndsStreamsAndTunnels(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		b, host := w.backend(), w.net.Host("127.0.0.1")
		defer b.close()
		l := testutil.Must(host.Listen("127.0.0.1:0"))
		defer l.Close()
		root := w.founder()
		db := w.joinerWith(1, root, allowing(func(a *actor) {
			routing(b)(a)
			a.cfg.Routes = append(a.cfg.Routes, config.Passage{Service: "pg", Address: l.Addr().String(), Protocol: config.ProtocolTCP, ProxyProtocol: true})
		}, "role:web"))
		web := w.joinerWith(2, root, allowing(func(a *actor) {
			forwarding(a)
			a.cfg.Forwards = append(a.cfg.Forwards, config.Passage{Service: "pg", Address: "127.0.0.1:0", Protocol: config.ProtocolTCP})
		}, "role:db"))
		defer haltAll([]*actor{web, db, root})
		forward := w.plain(web.Info().Forwards[0])
		defer forward.Close()
		for _, loser := range []*actor{web, db} {
			root.grants(web.ID(), "web")
			root.grants(db.ID(), "db")
			stream, client := w.chat(forward), testutil.Must(host.Dial(w.t.Context(), web.Info().Forwards[1]))
			server, header := testutil.Must(l.Accept()), make([]byte, 512)
			if n, _ := server.Read(header); !strings.HasSuffix(string(header[:n]), "\xE2\x00\x03web") {
				t.Errorf("the PROXY header is %q", header[:n])
			}
			root.grants(root.ID(), "unrelated-"+loser.name)
			testutil.NoError(t, stream.ping())

			root.grants(loser.ID())
			w.expectCode("the stream", stream.ping(), codes.PermissionDenied)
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

// hangingTo makes an actor's connections to one peer hang, so that it waits for that peer's grants.
func (a *actor) hangingTo(address string) {
	dial := a.dial
	a.dial = func(ctx context.Context, to string) (net.Conn, error) {
		if to == address {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, to)
	}
}

func TestRolesWaitForSynchronization(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		b := w.backend()
		defer b.close()
		root := w.founder()
		db, web := w.joinerWith(1, root, allowing(routing(b), "role:web")), w.joinerWith(2, root, allowing(forwarding, "role:db"))
		plain := w.joiner(3, root)
		root.grants(db.ID(), "db")
		root.grants(web.ID(), "web")
		w.pass(time.Minute)
		silent := root.Info().Gossip
		root.halt()
		restart := func(a *actor) {
			a.halt()
			a.hangingTo(silent)
			a.start()
		}

		restart(db)
		w.pass(3 * time.Second)
		forward := w.plain(web.Info().Forwards[0])
		var trailer metadata.MD
		_, err := ask(w.t.Context(), web.program(db.name), say, "early", grpc.Trailer(&trailer))
		w.expectCode("a call before the provider has synchronized", err, codes.Unavailable)
		if stats := db.serviceStats(); !db.awaitsRoles() || trailer[inflight.Unsent] == nil || stats.Denied > 0 || len(db.notices(gossip.KindDenied)) > 0 {
			t.Errorf("unready: %t, trailer: %v, %+v", db.awaitsRoles(), trailer, stats)
		}
		wantText(t, "the test", web.advice(), "unreachable (n1): test.Backend: the node has just started")
		testutil.NoError(t, db.AwaitRoles(w.t.Context()))
		w.expectCall(forward, codes.OK)
		_ = forward.Close()

		restart(web)
		forward = w.plain(web.Info().Forwards[0])
		unready := web.awaitsRoles()
		if _, err := ask(w.t.Context(), forward, say, "first"); err != nil || !unready || web.awaitsRoles() || db.awaitsRoles() {
			t.Errorf("the first call of a forward: %v; it was unready: %t", err, unready)
		}
		_ = forward.Close()

		restart(plain)
		if plain.self.RolesSynchronized() || plain.awaitsRoles() || plain.self.CurrentRoles(web.self.Member().Chain()) != (pki.Roles{}) {
			t.Error("a node without roles in its lists must be ready, and must not report stored roles yet")
		}
		sent := Event{Broadcast: "deploy", sender: new(web.self.Member().Chain())}
		testutil.NoError(t, plain.AuthorizeBroadcast(sent, Allow("role:web")))
		restart(plain)
		go func() { _ = plain.Leave(w.t.Context()) }()
		if err := plain.AuthorizeBroadcast(sent, Allow("role:web")); !errors.Is(err, ErrStopped) {
			t.Errorf("a handler that waits while the node stops: %v", err)
		}
		haltAll([]*actor{plain, web, db})
	})
}

func TestHandlersCheckTheRolesOfTheSender(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		nodes := w.network(4)
		defer haltAll(nodes)
		root, ops, guest, web := nodes[0], nodes[1], nodes[2], nodes[3]
		root.grants(ops.ID(), "ops")
		root.grants(guest.ID(), "guest")
		var h fanout.Handler = func(ctx context.Context, _ []byte) ([]byte, error) {
			sender, _ := SenderFrom(ctx)
			hop, _ := CallerFrom(ctx)
			return fmt.Append(nil, sender.Roles, " through ", hop.Roles), nil
		}
		testutil.NoError(t, web.SetQueryHandlers(map[string]AllowList{"restart": Allow("role:ops")}, h))
		wantText(t, "from ops", guest.relays(ops.signed("restart", time.Now()), web), "ops through guest")
		wantText(t, "through ops", ops.relays(guest.signed("restart", time.Now()), web), "not in the allow list, which accepts role:ops")
		queued := Event{Broadcast: "deploy", sender: new(ops.self.Member().Chain())}
		testutil.NoError(t, web.AuthorizeBroadcast(queued, Allow("role:ops")))
		root.grants(ops.ID())
		wantText(t, "after the removal", fmt.Sprint(web.AuthorizeBroadcast(queued, Allow("role:ops"))), "not in the allow list")
	})
}

// The provider can pull grants from no one, and was cut off while they were pushed.
func TestCallerPresentsItsGrants(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		var deaf atomic.Bool
		var heard Caller
		var leaked bool
		root := w.founder()
		db := w.joinerWith(1, root, func(a *actor) {
			dial := a.dial
			a.dial = func(ctx context.Context, to string) (net.Conn, error) {
				if deaf.Load() {
					return nil, net.ErrClosed
				}
				return dial(ctx, to)
			}
			a.services = (&echo{heard: func(c Caller) { heard = c }}).register
			a.options = func(o *Options) {
				o.Allow = map[string]AllowList{"test.Echo": Allow("role:web")}
				o.UnaryInterceptors = append(o.UnaryInterceptors, func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
					leaked = leaked || metadata.ValueFromIncomingContext(ctx, inflight.Grants) != nil
					return next(ctx, in)
				})
			}
		})
		callers := []*actor{w.joiner(2, root), w.client(3, root)}
		w.pass(10 * time.Second)
		conns := []grpc.ClientConnInterface{callers[0].program(db.name), callers[1].program(db.name)}
		balanced := callers[1].newClient("test.Echo")
		defer balanced.Close()
		deaf.Store(true)
		db.partitioned.Store(true)
		db.self.Member().Registry.CloseAll()
		for _, a := range callers {
			root.grants(a.ID(), "web")
		}
		w.pass(20 * time.Second)
		db.partitioned.Store(false)
		for i, a := range callers {
			if !db.self.RolesOf(a.self.Member().Chain()).IsZero() {
				t.Fatal("the provider has the grant already")
			}
			if err := shout(conns[i], 0); err != nil || heard.Roles != roleSet("web") || leaked {
				t.Errorf("the first call of %s: %v, with the roles %q; the handler saw the grants: %t", a.name, err, heard.Roles, leaked)
			}
		}

		db.partitioned.Store(true)
		root.grants(callers[1].ID(), "ops", "web")
		w.pass(20 * time.Second)
		db.partitioned.Store(false)
		w.until(time.Minute, "a balanced call", func() bool { return shout(balanced, 0) == nil })
		if !heard.Roles.Has("ops") {
			t.Errorf("a balanced call has the roles %q", heard.Roles)
		}

		deaf.Store(false)
		w.pass(time.Minute)
		replayed := metadata.AppendToOutgoingContext(w.t.Context(), inflight.Grants, string(callers[0].self.OwnGrants()))
		root.grants(callers[0].ID())
		w.expectCode("an older grant", conns[0].Invoke(replayed, echoUnary, text(""), text("")), codes.PermissionDenied)
		garbage := metadata.AppendToOutgoingContext(w.t.Context(), inflight.Grants, "\xff\xff\x01")
		w.expectCode("garbage", conns[0].Invoke(garbage, echoUnary, text(""), text("")), codes.PermissionDenied)
		haltAll(append(callers, db, root))
	})
}

func TestStreamOutlivesTokensAndSuspicion(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		b, root := w.backend(), w.founder()
		defer b.close()
		var stalled atomic.Bool
		pod := func(i int, role string, change func(*actor)) (*actor, *atomic.Pointer[pki.Token]) {
			mounted := new(atomic.Pointer[pki.Token])
			mounted.Store(new(root.roleToken(role, time.Hour)))
			return w.pods(i, 1, mounted.Load().Reveal(), root, change, func(a *actor) {
				a.options = func(o *Options) {
					o.Renew = func() (string, error) { return mounted.Load().Reveal(), nil }
					o.Stalled = func() bool { return role == "db" && stalled.Load() }
				}
			})[0], mounted
		}
		db, dbToken := pod(1, "db", allowing(routing(b), "role:web"))
		web, webToken := pod(2, "web", allowing(forwarding, "role:db"))
		defer haltAll([]*actor{web, db, root})
		forward := w.plain(web.Info().Forwards[0])
		defer forward.Close()
		stream, oldChain, oldToken := w.chat(forward), db.self.Member().Chain(), dbToken.Load().ID()
		testutil.NoError(t, stream.ping())

		dbToken.Store(new(root.roleToken("db", 2*time.Hour)))
		webToken.Store(new(root.roleToken("web", 2*time.Hour)))
		w.until(time.Minute, "both pods use the new tokens", func() bool {
			w.pass(time.Second)
			w.expectCall(forward, codes.OK)
			theirs, _ := web.self.ChainOf(db.ID()).StandingToken()
			own, _ := web.self.Member().Chain().StandingToken()
			return theirs == dbToken.Load().ID() && own == webToken.Load().ID()
		})
		root.grants(root.ID(), "unrelated")
		testutil.NoError(t, stream.ping())

		stalled.Store(true)
		w.until(time.Minute, "the provider is late", func() bool { return len(web.Serving(backendName)) == 0 })
		web.Node.services.Recheck()
		if err := stream.ping(); status.Code(err) == codes.PermissionDenied { // it may have been declared dead by now
			t.Error(err)
		}
		stalled.Store(false)
		w.pass(time.Minute)

		// The member record has the role, but the chain in the handshake loses it.
		newLeaf, heard := db.self.Leaf(), len(b.all())
		network := db.self.Member().Genesis.Network()
		db.self.SetLeaf(testutil.Must(pki.MintLeaf(rand.Reader, db.self.Identity, network, oldChain, newLeaf.Claims.Epoch, time.Now(), time.Hour)))
		db.self.Member().Registry.CloseAll()
		testutil.NoError(t, root.SetRoles(w.t.Context(), Grant{Token: oldToken.String()}))
		w.pass(time.Second)
		_, err := ask(w.t.Context(), forward, say, "secret")
		if wantText(t, "a call", fmt.Sprint(err), "does not accept the admission chain"); len(b.all()) != heard {
			t.Errorf("the backend got %q", b.all()[heard:])
		}
		db.self.SetLeaf(newLeaf)
		w.pass(10 * time.Second)
		w.expectCall(forward, codes.OK)
	})
}

func TestRolesThroughARelay(t *testing.T) {
	inNAT(t, natWorld{}, 1, 2, func(n *natWorld) {
		root, caller, provider := n.public[0], n.edges[0], n.edges[1]
		testutil.NoError(t, provider.SetAllow("test.Echo", Allow("role:web")))
		root.grants(root.ID(), "db", "web") // the roles of the relay do not count
		conn := testutil.Must(caller.DialAllowing(n.t.Context(), provider.name, Allow("role:db")))
		defer conn.Close()
		n.expectCode("to a provider without its role", shout(conn, 0), codes.Unavailable)
		root.grants(provider.ID(), "db")
		n.expectCode("from a caller without its role", shout(conn, 0), codes.PermissionDenied)
		root.grants(caller.ID(), "web")
		n.expectCode("with both roles", shout(conn, 0), codes.OK)
	})
}

// Grants add one hash to each exchange. Three nodes have the least traffic to compare with.
func TestIdleCostOfGrants(t *testing.T) {
	testenv.Long(t)
	traffic := func(roles ...string) (bytes float64) {
		inWorld(t, 5*time.Millisecond, func(w *world) {
			nodes := w.network(3)
			defer haltAll(nodes)
			written := func() (sum float64) {
				for _, a := range nodes {
					traffic := a.self.Member().Registry.Traffic()
					sum += float64(traffic.Handshake.Written + traffic.Socket.Written)
				}
				return sum
			}
			for _, role := range roles {
				testutil.NoError(t, nodes[0].SetRoles(w.t.Context(), Grant{Peer: nodes[1].ID(), Roles: roleSet(role)}))
			}
			w.pass(time.Minute)
			before := written()
			w.pass(3 * time.Minute)
			bytes = written() - before
		})
		return bytes
	}
	with, without := traffic("web"), traffic()
	if t.Logf("idle traffic rises by %.1f%%", 100*(with/without-1)); with > 1.05*without {
		t.Error("want less than 5%")
	}
}
