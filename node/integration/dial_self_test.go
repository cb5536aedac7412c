package integration

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// dialSelf returns the node's connection to its own services.
func (tn *testNode) dialSelf() grpc.ClientConnInterface {
	tn.nw.t.Helper()
	return tn.dialPeer(tn.ID().String())
}

// expectEchoCode makes one call to test.Echo, and fails the test unless it ends with the wanted code.
func expectEchoCode(t *testing.T, conn grpc.ClientConnInterface, want codes.Code) {
	t.Helper()
	if err := callEcho(conn, 0); status.Code(err) != want {
		t.Errorf("call to test.Echo: got %v, want code %s", err, want)
	}
}

// openEchoStream opens a stream to test.Echo, and returns a function that makes one round trip on it.
func openEchoStream(t *testing.T, conn grpc.ClientConnInterface) (roundTrip func() error) {
	t.Helper()
	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
	testutil.NoError(t, err)

	roundTrip = func() error {
		_ = stream.SendMsg(durationpb.New(0)) // RecvMsg returns the stream's status
		return stream.RecvMsg(new(durationpb.Duration))
	}
	testutil.NoError(t, roundTrip())
	return roundTrip
}

// withEchoForRole configures a node to serve test.Echo to the role db.
func withEchoForRole(tn *testNode) {
	withEcho(tn)
	tn.editOptions = func(o *instance.Options) { o.Allow = map[string]node.AllowList{"test.Echo": node.Allow("role:db")} }
}

// withPatientEcho configures a node to serve test.Echo, and sets Options.Patient.
func withPatientEcho(tn *testNode) {
	withEcho(tn)
	tn.editOptions = func(o *instance.Options) { o.Patient = true }
}

// A node that is alone calls itself as soon as it has started. An idle connection to itself does not delay its stop.
func TestDialSelf(t *testing.T) {
	for name, configure := range map[string]func(*testNode){
		"default":     func(*testNode) {},
		"wildcard":    func(tn *testNode) { tn.cfg.Gossip.Listen = ":0" },
		"shared port": onePort,
		"patient":     withPatientEcho,
		"proxy": func(tn *testNode) { // nothing listens at the proxy's address
			tn.cfg.Outbound.Proxy = "http://" + proxyAddress
			tn.cfg.Gossip.Advertise = []string{"192.168.0.2:7401"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				a := nw.startFounder(withEcho, configure)
				for _, peer := range []string{"n0", "N0", a.ID().String(), a.ID().Short()} {
					expectEchoCode(nw.t, a.dialPeer(peer), codes.OK)
				}

				// The connection is closed when it has been idle, and opens again on demand.
				conn := a.dialSelf()
				nw.advance(5 * time.Minute)
				expectEchoCode(nw.t, conn, codes.OK)

				began := time.Now()
				a.stop()
				if took := time.Since(began); took > 500*time.Millisecond {
					nw.t.Errorf("the stop took %s, want at most 500ms", took)
				}
				expectEchoCode(nw.t, conn, codes.Unavailable)
			})
		})
	}
}

func TestDialSelfBehindARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{silent: true}, 1, 1, func(n *natNetwork) {
		edge := n.edges[0]
		n.public[0].kill() // so the call cannot go through the relay
		expectEchoCode(n.t, edge.dialSelf(), codes.OK)
	})
}

func TestDialSelfFailsInClientMode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		client := nw.joinClient(1, nw.startFounder())
		for _, peer := range []string{client.name, client.ID().String()} {
			if _, err := client.Dial(nw.t.Context(), peer); !errors.Is(err, node.ErrNoPort) {
				nw.t.Errorf("Dial(%q): got %v, want ErrNoPort", peer, err)
			}
		}
	})
}

// The node is a caller like any other to its interceptors, handlers and allow lists. Balanced clients do not call it.
func TestDialSelfPassesTheChecksOfThePort(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var caller atomic.Pointer[node.Caller]
		var intercepted atomic.Int32
		count := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			intercepted.Add(1)
			return next(ctx, request)
		}
		a := nw.startFounder(func(tn *testNode) {
			tn.services = (&echoService{onCaller: func(c node.Caller) { caller.Store(&c) }}).register
			tn.editOptions = func(o *instance.Options) { o.UnaryInterceptors = []grpc.UnaryServerInterceptor{count} }
		})
		a.assignRoles(a.ID(), "db")

		conn := a.dialSelf()
		testutil.NoError(nw.t, callEcho(conn, 0))
		if got := *caller.Load(); got.ID != a.ID() || got.Mode != pki.Server || !got.Roles.Has("db") {
			nw.t.Errorf("got the caller %+v, want the node itself with the role db", got)
		}
		if got := intercepted.Load(); got != 1 {
			nw.t.Errorf("the interceptor ran %d times, want once", got)
		}

		balanced := a.newClient("test.Echo")
		defer balanced.Close()
		expectEchoCode(nw.t, balanced, codes.Unavailable)

		roundTrip := openEchoStream(nw.t, conn)
		testutil.NoError(nw.t, a.SetAllow("test.Echo", node.Allow("role:web")))
		expectEchoCode(nw.t, conn, codes.PermissionDenied)
		if err := roundTrip(); status.Code(err) != codes.PermissionDenied {
			nw.t.Errorf("the open stream: got %v, want PermissionDenied", err)
		}
	})
}

// A call that needs a role waits while the node catches up on grants, also if no peer answers.
func TestDialSelfWithARoleRightAfterStart(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder(withEchoForRole)
		root.assignRoles(root.ID(), "db")
		restartAndCall := func(tn *testNode) {
			nw.t.Helper()
			tn.stop()
			tn.start()
			expectEchoCode(nw.t, tn.dialSelf(), codes.OK)
		}
		restartAndCall(root)

		db := nw.newNode(1)
		testutil.NoError(nw.t, db.startWith(nw.t.Context(), node.Options{
			Token:    root.roleToken("db", time.Hour).Reveal(),
			Services: new(echoService).register,
			Allow:    map[string]node.AllowList{"test.Echo": node.Allow("role:db")},
		}))
		expectEchoCode(nw.t, db.dialSelf(), codes.OK)

		withEchoForRole(db)
		restartAndCall(db)
		root.kill()
		restartAndCall(db)
	})
}

// Calls and streams outlast many certificates, and new calls work right after the old certificates are revoked.
func TestDialSelfAcrossRotations(t *testing.T) {
	for name, configure := range map[string]func(*testNode){"impatient": withEcho, "patient": withPatientEcho} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				a := nw.startFounder(configure, func(tn *testNode) { tn.cfg.Leaf.Life = time.Minute })
				conn := a.dialSelf()

				l := &load{t: nw.t, done: make(chan struct{})}
				l.callers.Go(func() { l.call(a.name, a.name, conn) })
				l.callers.Go(func() { l.stream(a.name, a.name, conn) })
				for range 4 {
					nw.advance(45 * time.Second)
					testutil.Must(a.Rotate(nw.t.Context(), false))
				}
				close(l.done)
				l.callers.Wait()

				for range 5 {
					rotated := testutil.Must(a.Rotate(nw.t.Context(), true))
					if rotated.Redialled != 0 {
						nw.t.Errorf("Rotate counted %d peers, want none", rotated.Redialled)
					}
					expectEchoCode(nw.t, conn, codes.OK)
				}
			})
		})
	}
}

// A stream to the node itself ends when its certificate is revoked, because anyone with a leaked key could have opened it.
func TestDialSelfStreamEndsWithItsCertificate(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder(withEcho)
		roundTrip := openEchoStream(nw.t, a.dialSelf())
		testutil.NoError(nw.t, roundTrip())

		testutil.Must(a.Rotate(nw.t.Context(), true))
		nw.advance(time.Second)
		if roundTrip() == nil {
			nw.t.Error("the stream carries data after its certificate was revoked")
		}
	})
}

// After a switch to another standing token, the node's calls to itself have only the roles of that token.
func TestDialSelfFollowsTheStandingToken(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		var mounted atomic.Pointer[pki.Token]
		mounted.Store(new(root.roleToken("db", time.Hour)))
		pod := nw.joinManyWithToken(1, 1, mounted.Load().Reveal(), root, withEcho, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) {
				o.Allow = map[string]node.AllowList{"test.Echo": node.Allow("role:db")}
				o.Renew = func() (string, error) { return mounted.Load().Reveal(), nil }
			}
		})[0]

		conn := pod.dialSelf()
		roundTrip := openEchoStream(nw.t, conn)
		nw.settle()

		mounted.Store(new(root.roleToken("web", 2*time.Hour)))
		nw.waitFor(time.Minute, "the pod uses the new token", func() bool {
			token, _ := pod.parts.Self.Member().Chain().StandingToken()
			return token == mounted.Load().ID()
		})
		nw.advance(time.Second)
		if err := roundTrip(); status.Code(err) != codes.PermissionDenied {
			nw.t.Errorf("the stream that needed the old role: got %v, want PermissionDenied", err)
		}
		expectEchoCode(nw.t, conn, codes.PermissionDenied)

		testutil.NoError(nw.t, pod.SetAllow("test.Echo", node.Allow("role:web")))
		expectEchoCode(nw.t, conn, codes.OK)
	})
}

// An eviction ends the node's calls to itself, although it learns only that its peers reject it.
func TestDialSelfFailsAfterAnEviction(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		a := nw.joinServer(1, root, withEcho)
		nw.settle()
		conn := a.dialSelf()
		roundTrip := openEchoStream(nw.t, conn)

		testutil.NoError(nw.t, root.Evict(nw.t.Context(), a.ID(), "retired"))
		nw.waitFor(time.Minute, "the node knows of its eviction", func() bool { return a.gossipSnapshot().Evicted != "" })
		nw.waitFor(10*time.Second, "the open stream ends", func() bool { return roundTrip() != nil })

		expectEchoCode(nw.t, conn, codes.PermissionDenied)
		_, err := conn.NewStream(nw.t.Context(), &grpc.StreamDesc{ServerStreams: true}, echoStream)
		if status.Code(err) != codes.PermissionDenied {
			nw.t.Errorf("a new stream: got %v, want PermissionDenied", err)
		}
		for _, peer := range []string{a.name, a.ID().String()} {
			if _, err := a.Dial(nw.t.Context(), peer); !errors.Is(err, node.ErrRefused) {
				nw.t.Errorf("Dial(%q): got %v, want ErrRefused", peer, err)
			}
		}
	})
}

// The node's calls to itself end with the standing token that admitted it.
func TestDialSelfFailsAfterTheMembershipExpires(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		pod := nw.joinManyWithToken(1, 1, root.newStandingToken(time.Minute), root, withEcho)[0]
		conn := pod.dialSelf()
		roundTrip := openEchoStream(nw.t, conn)

		nw.waitFor(time.Hour, "the open stream ends", func() bool {
			nw.advance(5 * time.Second)
			return roundTrip() != nil
		})
		expectEchoCode(nw.t, conn, codes.PermissionDenied)
		if _, err := pod.Dial(nw.t.Context(), pod.name); !errors.Is(err, node.ErrRefused) {
			nw.t.Errorf("Dial: got %v, want ErrRefused", err)
		}
	})
}

// A connection to itself is not a peer to the node, and no sign that its network works.
func TestDialSelfLeavesNoTrace(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder(withEcho)
		b := nw.joinServer(1, a)
		nw.advance(time.Minute)
		findingKinds := func() (kinds []string) {
			for _, f := range admin.Findings(a.adminSnapshot()) {
				kinds = append(kinds, f.GetKind())
			}
			return kinds
		}
		findingsBefore := findingKinds()
		began := time.Now()

		conn := a.dialSelf()
		for range 120 {
			testutil.NoError(nw.t, callEcho(conn, time.Second))
		}

		if peers := testutil.Must(a.Peers(nw.t.Context())); len(peers) != 1 || peers[0].ID != b.ID() {
			nw.t.Errorf("got the peers %+v, want only %s", peers, b.name)
		}
		if pooled := a.parts.Self.Member().Pool.Clients(); len(pooled) != 1 || pooled[0].ID != b.ID() {
			nw.t.Errorf("got the pooled connections %+v, want only that to %s", pooled, b.name)
		}
		if got := findingKinds(); !slices.Equal(got, findingsBefore) {
			nw.t.Errorf("got the findings %q, want %q", got, findingsBefore)
		}
		for _, e := range a.parts.Events.Ring.Since(time.Since(began), time.Now()) {
			nw.t.Errorf("unexpected event: %+v", e)
		}

		const silence = 10 * time.Second
		b.kill()
		testutil.NoError(nw.t, callEcho(conn, silence))
		if got := a.parts.Self.Member().Registry.SinceRead(pki.ID{}); got < silence {
			nw.t.Errorf("the node last heard from a peer %s ago, want at least %s", got, silence)
		}
	})
}
