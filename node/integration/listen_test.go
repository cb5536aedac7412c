package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// connect dials address, which must lead to l, and returns both ends of the new connection. It cancels the dial's context
// on return, which must not affect the connection.
func (tn *testNode) connect(address string, l net.Listener) (dialed, accepted net.Conn) {
	tn.nw.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	dialed, err := tn.DialContext(ctx, "tcp", address)
	testutil.NoError(tn.nw.t, err)
	return dialed, testutil.Must(l.Accept())
}

// expectDial checks that dialing address fails with want, and that the error contains text.
func (tn *testNode) expectDial(address string, want error, text string) {
	tn.nw.t.Helper()
	conn, err := tn.DialContext(context.Background(), "tcp", address)
	if !errors.Is(err, want) || conn != nil {
		tn.nw.t.Errorf("dial %s: got %v, want %v", address, err, want)
	}
	expectContains(tn.nw.t, "dial "+address, fmt.Sprint(err), text)
}

// expectExchange sends a byte each way between a and b, and stops the test if that fails.
func (nw *testNetwork) expectExchange(what string, a, b net.Conn) {
	nw.t.Helper()
	for _, ends := range [][2]net.Conn{{a, b}, {b, a}} {
		_, sent := ends[0].Write([]byte{1})
		_, received := ends[1].Read(make([]byte, 1))
		if err := errors.Join(sent, received); err != nil {
			nw.t.Fatalf("%s: %v", what, err)
		}
	}
}

// expectReset waits for each connection to break, and closes it.
func (nw *testNetwork) expectReset(what string, conns ...net.Conn) {
	nw.t.Helper()
	for _, c := range conns {
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
			nw.t.Errorf("%s: %s read %v, want a reset", what, c.LocalAddr(), err)
		}
		_ = c.Close()
	}
}

// Whatever either end writes before Close arrives, even if the reader is slow, sends data of its own,
// or the writer's node stops at once.
func TestCloseDeliversWrittenData(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		random := rand.New(rand.NewPCG(57, 1))
		l := testutil.Must(nodes[0].Listen("sink", node.Allow("*")))
		payload := make([]byte, 256<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(payload)
		// In the first 100 rounds, every fifth connection is from n0 to itself. In the last six, the writer's node
		// restarts. In odd rounds, the accepting end is the writer.
		for round := range 106 {
			writerNode := nodes[1]
			if round%5 == 0 && round < 100 {
				writerNode = nodes[0]
			}
			writer, reader := writerNode.connect(l.Addr().String(), l)
			if round%2 == 1 {
				writer, reader, writerNode = reader, writer, nodes[0]
			}
			pause := time.Duration(random.IntN(4)/3) * 3 * time.Second // 3 s in a quarter of the rounds, otherwise 0
			readerWrites := random.IntN(3) == 0
			var reading sync.WaitGroup
			reading.Go(func() {
				defer reader.Close()
				if readerWrites {
					_, _ = reader.Write([]byte("never read"))
				}
				nw.advance(pause)
				if got, err := io.ReadAll(reader); err != nil || !bytes.Equal(got, payload) {
					t.Errorf("round %d (pause %s, reader writes: %t): read %d bytes, %v; want all that was written",
						round, pause, readerWrites, len(got), err)
				}
			})
			testutil.Must(writer.Write(payload))
			testutil.NoError(t, writer.Close())
			if round >= 100 {
				writerNode.stop()
				writerNode.start()
				nw.waitForAlivePeers(time.Minute, nodes, 1)
				if writerNode == nodes[0] {
					l = testutil.Must(writerNode.Listen("sink", node.Allow("*")))
				}
			}
			reading.Wait()
		}
	})
}

// When the node at either end of a connection crashes, both ends read a reset, so that neither mistakes the data for
// complete.
func TestBrokenConnectionIsNotEOF(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		for i, victim := range nodes[1:] {
			from, to := nodes[0], victim
			if i == 1 { // the second victim is the dialer
				from, to = to, from
			}
			l := testutil.Must(to.Listen("pipe", node.Allow("*")))
			dialed, accepted := from.connect(to.name+":pipe", l)
			nw.expectExchange("before the crash", dialed, accepted)
			victim.kill()
			nw.expectReset("after the crash", dialed, accepted)
		}
	})
}

// HTTP requests and an open connection keep working while both nodes rotate their certificates. The handler sees the
// caller's current roles.
func TestHTTPThroughRotations(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		shortLivedCertificates := func(tn *testNode) { tn.cfg.Leaf.Life = time.Minute }
		server := nw.startFounder(shortLivedCertificates)
		client := nw.joinServer(1, server, shortLivedCertificates)
		server.assignRoles(client.ID(), "web")
		web := &http.Server{ConnContext: node.ConnContext, Handler: http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			caller, _ := node.CallerFrom(r.Context())
			fmt.Fprint(out, r.RemoteAddr, " ", caller.ID, " ", caller.Roles)
		})}
		defer web.Close()
		go func() { _ = web.Serve(testutil.Must(server.Listen("80", node.Allow("*")))) }()
		l := testutil.Must(server.Listen("pipe", node.Allow("*")))
		dialed, accepted := client.connect("n0:pipe", l)
		defer func() { _, _ = dialed.Close(), accepted.Close() }()
		transport := &http.Transport{DialContext: client.DialContext}
		roles := "web"
		defer transport.CloseIdleConnections()
		for i := range 400 {
			if i%20 == 0 { // the two nodes rotate in turn
				go func() { _, _ = []*testNode{server, client}[i/20%2].Rotate(nw.t.Context(), false) }()
			}
			if i == 201 { // this request reuses the connection of the previous one
				roles = "ops"
				server.assignRoles(client.ID(), roles)
			}
			request := testutil.Must(http.NewRequestWithContext(nw.t.Context(), http.MethodPost, "http://n0/", nil)) // never retried
			request.Close = i%3 == 0
			response, err := transport.RoundTrip(request)
			testutil.NoError(t, err)
			got := testutil.Must(io.ReadAll(response.Body))
			want := fmt.Sprintf("%[1]s:0 %[1]s %s", client.ID(), roles)
			_ = response.Body.Close()
			if string(got) != want {
				t.Fatalf("request %d: got %q, want %q", i, got, want)
			}
			nw.advance(400 * time.Millisecond)
		}
		nw.expectExchange("after its certificates expired", dialed, accepted)
	})
}

// A listener refuses callers outside its allow list. An open connection is reset when the list changes to exclude the
// caller, or when either end loses a required role or is evicted. Closing the listener leaves its connections open.
// Losing access still resets them.
func TestLosingAccessEndsConnections(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		root, server, client, other := nodes[0], nodes[1], nodes[2], nodes[3]
		l := testutil.Must(server.Listen("db", node.Allow(client.ID().String())))
		other.expectDial("n1:db", node.ErrRefused, "is not in the provider's allow list")
		other.expectDial("*:db", node.ErrRefused, "is not in the provider's allow list")
		server.expectDial("n1:db", node.ErrRefused, "is not in the provider's allow list")

		dialed, accepted := client.connect("n1:db", l)
		caller, ok := node.CallerOf(accepted)
		if want := (node.Addr{ID: server.ID(), Service: "db"}); dialed.RemoteAddr() != want || accepted.LocalAddr() != want ||
			accepted.RemoteAddr() != (node.Addr{ID: client.ID()}) || dialed.LocalAddr() != accepted.RemoteAddr() || !ok || caller.ID != client.ID() {
			t.Errorf("wrong addresses or caller: %s connected to %s, and the caller is %v",
				accepted.RemoteAddr(), dialed.RemoteAddr(), caller)
		}
		if _, ok := node.CallerOf(dialed); ok {
			t.Error("a dialed connection has a caller")
		}
		testutil.NoError(t, server.SetAllow("db", node.Allow("role:web")))
		_, err := dialed.Read(make([]byte, 1))
		expectContains(t, "the reason for the reset", fmt.Sprint(err), "which accepts role:web")
		nw.expectReset("after SetAllow", dialed, accepted)
		if err := server.SetAllow("db", node.AllowList{}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("SetAllow without a list: got %v, want ErrInvalid", err)
		}

		// The listener now allows role:web. assignRoles without a role removes all roles of a member.
		root.assignRoles(client.ID(), "web")
		root.assignRoles(other.ID(), "web")
		root.assignRoles(server.ID(), "db")
		dialed, accepted = client.connect("[role:db]:db", l)
		root.assignRoles(server.ID())
		nw.expectReset("after the provider lost its role", dialed, accepted)

		dialed, accepted = client.connect("*:db", l)
		evicted, fromEvicted := other.connect("n1:db", l)
		testutil.NoError(t, l.Close())
		nw.advance(time.Hour / 30)
		nw.expectExchange("after the listener was closed", dialed, accepted)
		root.assignRoles(client.ID())
		nw.expectReset("after the caller lost its role", dialed, accepted)
		testutil.NoError(t, root.Evict(nw.t.Context(), other.ID(), "stolen"))
		nw.expectReset("after the caller was evicted", evicted, fromEvicted)

		l = testutil.Must(server.Listen("db", node.Allow("*")))
		dialed, accepted = client.connect("n1:db", l)
		testutil.NoError(t, root.Evict(nw.t.Context(), server.ID(), "stolen"))
		nw.expectReset("after the provider was evicted", dialed, accepted)
		client.expectDial(l.Addr().String(), node.ErrUnreachable, "evicted")
	})
}

// A program that lags behind must not act on what a member sent before it lost access. Accept and Read therefore check
// the caller again, and withhold the data.
func TestUnreadDataOfARevokedCallerIsWithheld(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		root, unlisted, evicted, kept := nodes[0], nodes[1], nodes[2], nodes[3]
		l := testutil.Must(root.Listen("db", node.Allow("*")))
		var accepted []net.Conn
		// Each caller sends its name and closes. The program accepts the first two connections without reading them, and
		// the other three wait in the backlog.
		for i, caller := range []*testNode{unlisted, evicted, unlisted, evicted, kept} {
			conn := testutil.Must(caller.DialContext(nw.t.Context(), "tcp", "n0:db"))
			testutil.Must(io.WriteString(conn, caller.name))
			testutil.NoError(t, conn.Close())
			if i < 2 {
				accepted = append(accepted, testutil.Must(l.Accept()))
			}
		}
		nw.advance(5 * time.Second)
		testutil.NoError(t, root.SetAllow("db", node.Allow(kept.ID().String(), evicted.ID().String())))
		testutil.NoError(t, root.Evict(nw.t.Context(), evicted.ID(), "stolen"))
		for _, conn := range accepted {
			if got, err := io.ReadAll(conn); len(got) > 0 || !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("a revoked caller's connection: read %q, %v; want no data and a reset", got, err)
			}
		}
		if got, err := io.ReadAll(testutil.Must(l.Accept())); string(got) != kept.name || err != nil {
			t.Errorf("Accept: got a connection with %q, %v; want the allowed caller's", got, err)
		}
		nw.advance(30 * time.Second)
		evicted.expectDial("n0:db", node.ErrRefused, "evicted by")
		evicted.expectDial("n2:db", node.ErrRefused, "evicted by")
	})
}

// If a node stops while closed connections still hold data that their readers have not taken, Close reports how many, and
// the readers get a reset.
func TestCloseReportsUndeliveredData(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		// n0 has the dialing end of one connection and the accepting end of another. n1 reads from neither.
		dialed, reader1 := nodes[0].connect("n1:a", testutil.Must(nodes[1].Listen("a", node.Allow("*"))))
		reader2, accepted := nodes[1].connect("n0:a", testutil.Must(nodes[0].Listen("a", node.Allow("*"))))
		for _, writer := range []net.Conn{dialed, accepted} {
			_ = writer.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = writer.Write(make([]byte, 16<<20)) // more than the window
			testutil.NoError(t, writer.Close())
		}
		expectContains(t, "Close", fmt.Sprint(nodes[0].Close()), "before all data was delivered and confirmed; closed connections affected: 2")
		nw.expectReset("after the stop", reader1, reader2)
	})
}

// A dial never falls back to a provider other than the one it names. The only provider here is an evicted identity that
// has rejoined in another branch. Dials to its ID, to a role that it lacks, and to another member all fail.
func TestDialReachesOnlyWhomItNames(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		ops := nw.joinServer(1, root)
		stolen := nw.joinServer(2, ops)
		id := stolen.ID()
		stolen.stop()
		testutil.NoError(t, ops.Evict(nw.t.Context(), id, "stolen"))
		nw.advance(15 * time.Minute)
		stolen.loseState()
		stolen.start()
		testutil.NoError(t, stolen.joinVia(root.newToken(node.NominateRequest{}).Reveal(), root))
		testutil.Must(stolen.Listen("db", node.Allow("*")))
		nw.advance(10 * time.Second)
		root.expectDial(id.String()+":db", node.ErrRefused, "its ID is evicted")
		root.expectDial("role:db:db", node.ErrUnreachable, "no other member that matches provides db")
		root.expectDial(ops.ID().String()+":db", syscall.ECONNREFUSED, "")
	})
}

// A node with idle, unaccepted and half-finished connections stops within half a second and resets those that are open.
// Its listeners and dials then fail. The synctest bubble fails the test if a goroutine remains.
func TestIdleConnectionsDoNotDelayClose(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		var conns []net.Conn
		listeners := []net.Listener{testutil.Must(nodes[0].Listen("a", node.Allow("*"))), testutil.Must(nodes[1].Listen("a", node.Allow("*")))}
		for _, path := range [][2]int{{0, 0}, {0, 1}, {1, 0}} { // the indexes of the dialing and the listening node
			dialed, accepted := nodes[path[0]].connect(listeners[path[1]].Addr().String(), listeners[path[1]])
			nw.expectExchange("before the stop", dialed, accepted)
			conns = append(conns, dialed, accepted)
		}
		forgotten, closed := nodes[1].connect("n0:a", listeners[0])
		defer forgotten.Close()
		conns = append(conns, testutil.Must(nodes[1].DialContext(nw.t.Context(), "tcp", "n0:a"))) // never accepted
		testutil.NoError(t, closed.Close())
		nw.advance(2 * time.Second)
		stopped, began := nodes[0].Node, time.Now()
		nodes[0].stop()
		if took := time.Since(began); took > time.Second/2 {
			t.Errorf("the node took %s to stop, want at most 500ms", took)
		}
		nw.expectReset("after the stop", conns...)
		if _, err := listeners[0].Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept after the stop: got %v, want net.ErrClosed", err)
		}
		_, listenErr := stopped.Listen("b", node.Allow("*"))
		_, dialErr := stopped.DialContext(nw.t.Context(), "tcp", listeners[1].Addr().String())
		if !errors.Is(listenErr, node.ErrStopped) || !errors.Is(dialErr, node.ErrStopped) {
			t.Errorf("on a stopped node: Listen returned %v and DialContext %v, want ErrStopped from both", listenErr, dialErr)
		}
	})
}

// A stopping node waits for a connection that is still sending, so the reader gets all ten bytes.
func TestTransferFinishesBeforeClose(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		l := testutil.Must(nodes[0].Listen("a", node.Allow("*")))
		dialed, accepted := nodes[1].connect("n0:a", l)
		go func() {
			defer accepted.Close()
			for range 10 {
				_, _ = accepted.Write([]byte{1})
				nw.advance(time.Second / 2)
			}
		}()
		nodes[0].stop()
		if got, err := io.ReadAll(dialed); len(got) != 10 || err != nil {
			t.Errorf("read %d bytes, %v; want 10", len(got), err)
		}
		_ = dialed.Close()
	})
}

// What is still on its way through a slow relay arrives although the writer's node stops, also if the
// caller has finished writing, and if several connections share the link.
func TestCloseWaitsForASlowLink(t *testing.T) {
	testenv.Medium(t)
	slow := func(tn *testNode) { tn.cfg.Relay.Rate, tn.cfg.Stop.Timeout = 32<<10, 2*time.Minute }
	for _, c := range []struct {
		conns      int
		halfClosed bool
	}{{1, false}, {1, true}, {4, false}, {4, true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			runNATNetwork(t, natNetwork{changes: []func(*testNode){slow}}, 1, 1, func(n *natNetwork) {
				caller := n.joinServer(1, n.public[0])
				defer caller.stop()
				l := testutil.Must(n.edges[0].Listen("a", node.Allow("*")))
				var reading, writing sync.WaitGroup
				for range c.conns {
					dialed, accepted := caller.connect(l.Addr().String(), l)
					if c.halfClosed {
						testutil.NoError(t, dialed.(interface{ CloseWrite() error }).CloseWrite())
					}
					reading.Go(func() {
						defer dialed.Close()
						if read, err := io.Copy(io.Discard, dialed); err != nil || read > 32<<20 {
							t.Errorf("read %d bytes, which the relay must limit: %v", read, err)
						}
					})
					writing.Go(func() {
						defer accepted.Close()
						for began := time.Now(); time.Since(began) < 20*time.Second; {
							testutil.Must(accepted.Write(make([]byte, 32<<10)))
						}
					})
				}
				writing.Wait()
				n.edges[0].stop()
				reading.Wait()
			})
		})
	}
}

// A caller that does not confirm the last data of a connection makes Close fail, however little data that is.
func TestCloseReportsUnconfirmedData(t *testing.T) {
	for _, size := range []int{1, 128 << 10} {
		t.Run(fmt.Sprint("size=", size), func(t *testing.T) {
			runNATNetwork(t, natNetwork{}, 2, 0, func(n *natNetwork) {
				server, caller := n.public[0], n.public[1]
				dialed, accepted := caller.connect("n0:a", testutil.Must(server.Listen("a", node.Allow("*"))))
				// With both nodes frozen, the data is written but never confirmed.
				n.frozen[server].Store(true)
				n.frozen[caller].Store(true)
				testutil.Must(accepted.Write(make([]byte, size)))
				testutil.NoError(t, accepted.Close())
				expectContains(t, "Close", fmt.Sprint(server.Close()), "before all data was delivered")
				server.markStopped()
				n.expectReset("after the stop", dialed)
			})
		})
	}
}

// A dial to a listener that requires a role waits, instead of failing, while the restarted provider still waits for the
// grants of its peers.
func TestDialWaitsForTheRolesOfAProvider(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		provider := nodes[1]
		nodes[0].assignRoles(provider.ID(), "web")
		stopAll(nodes)
		provider.start() // with no peer to fetch grants from
		l := testutil.Must(provider.Listen("a", node.Allow("role:web")))
		provider.connect(l.Addr().String(), l) // the node dials itself; connect stops the test if that fails
		provider.expectDial("n0:a", node.ErrNoPeer, "has not found any running peer")
	})
}

// Each misuse of Listen and DialContext returns the error that identifies it.
func TestListenAndDialReportMistakes(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder(withEcho)
		// Two members have the same name.
		twin := nw.joinServer(1, root, func(tn *testNode) { tn.cfg.Name = "twin" })
		other := nw.joinServer(2, root, func(tn *testNode) { tn.cfg.Name = "twin" })
		other.expectDial("twin:80", node.ErrAmbiguous, "")

		// A node listens before it joins, and then joins in client mode.
		laptop := nw.newNode(3)
		laptop.start()
		early := testutil.Must(laptop.Listen("early", node.Allow("*")))
		laptop.expectDial("n0:80", node.ErrNoNetwork, "")
		testutil.Must(laptop.Join(nw.t.Context(), root.newToken(node.NominateRequest{Mode: pki.Client}), ""))
		_, acceptErr := early.Accept()
		if _, listenErr := laptop.Listen("late", node.Allow("*")); !errors.Is(listenErr, node.ErrNoPort) || !errors.Is(acceptErr, node.ErrNoPort) {
			t.Errorf("in client mode: Accept returned %v and Listen %v, want ErrNoPort from both", acceptErr, listenErr)
		}

		// Service names and allow lists that are invalid or conflict. The port 80 is the service port_80.
		l := testutil.Must(root.Listen(net.JoinHostPort("", "80"), node.Allow("*")))
		for service, want := range map[string]error{
			"": node.ErrInvalid, "a b": node.ErrInvalid, "g2g.a": node.ErrInvalid, "a?b=c": node.ErrInvalid, "port_80": syscall.EADDRINUSE, "test.Echo": syscall.EADDRINUSE,
		} {
			if l, err := root.Listen(service, node.Allow("*")); !errors.Is(err, want) || l != nil {
				t.Errorf("listen on %q: got %v, want %v", service, err, want)
			}
		}
		for _, list := range []node.AllowList{{}, node.Allow("n1")} {
			if _, err := root.Listen("open", list); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("Listen with the allow list %v: got %v, want ErrInvalid", list, err)
			}
		}
		cfg := root.cfg
		cfg.Routes = []config.Rule{{Service: "port_80", Address: "127.0.0.1:80", Protocol: config.ProtocolTCP, Allow: node.Allow("*")}}
		expectContains(t, "a route with the listener's name", fmt.Sprint(root.Reload(nw.t.Context(), cfg)), "already serves it")
		testutil.NoError(t, root.Reload(nw.t.Context(), root.cfg))
		dialed, end := laptop.connect("*:80", l)
		nw.expectExchange("after a reload", dialed, end)
		_, _ = dialed.Close(), end.Close()

		nw.advance(5 * time.Second)
		// Addresses that are malformed or lead to no listener.
		for _, address := range []string{"", "n0", ":80", "n0:", "n0:a b", "role:A:80", "n0:80?a=b"} {
			twin.expectDial(address, node.ErrInvalid, "")
		}
		twin.expectDial("nobody:80", node.ErrNoPeer, "dial g2g nobody:80")
		root.expectDial("n3:80", node.ErrNoPort, "client-mode")
		twin.expectDial("n0:81", syscall.ECONNREFUSED, "no listener or TCP route named port_81")
		root.expectDial(twin.ID().String()+":80", syscall.ECONNREFUSED, "")
		twin.expectDial("*:81", node.ErrUnreachable, "provides port_81")
		twin.expectDial("*:80?zone=eu", node.ErrUnreachable, "provides port_80?zone=eu")
		twin.expectDial("n0:test.Echo", node.ErrUnreachable, "")
		id := twin.ID()
		twin.stop()
		root.expectDial(id.String()+":80", node.ErrUnreachable, "")

		// The number of services is limited.
		var err error
		for i := 0; err == nil; i++ {
			if _, err = root.Listen(fmt.Sprint("s", i), node.Allow("*")); i > view.MaxServes {
				t.Fatal("Listen accepted more than view.MaxServes services")
			}
		}
		testutil.NoError(t, l.Close())
		nw.waitFor(10*time.Second, "the service is withdrawn", func() bool { return len(other.Serving("port_80")) == 0 })
		other.expectDial("n0:80", syscall.ECONNREFUSED, "")
	})
}

// Dials to a listener that never accepts fill its backlog of 1,024 connections, and then fail.
func TestListenerThatDoesNotAccept(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 0, func(nw *testNetwork) {
		root := nw.startFounder()
		peer := nw.joinServer(1, root)
		l := testutil.Must(root.Listen("a", node.Allow("*")))
		var conns []net.Conn
		for range 1024 {
			conns = append(conns, testutil.Must(peer.DialContext(nw.t.Context(), "tcp", l.Addr().String())))
		}
		peer.expectDial("n0:a", node.ErrUnreachable, "is not accepting connections")
		peer.expectDial(l.Addr().String(), node.ErrBusy, "maximum 1024")
		ctx, cancel := context.WithTimeout(nw.t.Context(), time.Second)
		defer cancel()
		_, err := peer.DialContext(ctx, "tcp", "n0:a")
		if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a dial with a deadline: got %v, want a timeout", err)
		}
		testutil.NoError(t, l.Close())
		nw.expectReset("after the listener was closed", conns...)
	})
}

// A member that returns at another address is reached under the same ID, with a listener from Setup.
func TestDialFollowsAMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		dialed, accepted := nodes[0].connect("n1:a", testutil.Must(nodes[1].Listen("a", node.Allow("*"))))
		nodes[1].stop()
		nw.expectReset("after the stop", dialed, accepted)
		moved := nw.newNode(7)
		var l net.Listener
		moved.dir = nodes[1].dir
		testutil.NoError(nw.t, moved.startWith(nw.t.Context(), node.Options{
			Setup: func(n *node.Node) (err error) {
				l, err = n.Listen("a", node.Allow("*"))
				return err
			},
		}))
		nodes[1] = moved
		nw.waitForAlivePeers(time.Minute, nodes, 1)
		dialed, accepted = nodes[0].connect(l.Addr().String(), l)
		nw.expectExchange("at the new address", dialed, accepted)
	})
}

// Members lists the live servers and the node itself, and reports whether that list is complete. It fails on an evicted
// node.
func TestMembers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		expect := func(tn *testNode, wantComplete bool, want ...string) {
			t.Helper()
			members, complete, err := tn.Members(nw.t.Context())
			var names []string
			for _, m := range members {
				names = append(names, m.Name)
			}
			slices.Sort(names)
			if err != nil || complete != wantComplete || !slices.Equal(names, want) {
				t.Errorf("%s lists %q, complete %t, %v; want %q, %t", tn.name, names, complete, err, want, wantComplete)
			}
		}
		root := nw.startFounder()
		expect(root, true, "n0")
		nodes := []*testNode{root, nw.joinServer(1, root), nw.joinServer(2, root), nw.joinServer(3, root)}
		// The newest member must not call its list complete before it knows all four servers.
		for began := time.Now(); time.Since(began) < 6*time.Second; nw.advance(5 * time.Millisecond) {
			if members, complete, _ := nodes[3].Members(nw.t.Context()); complete && len(members) != 4 {
				t.Fatalf("a new member lists %d members as complete", len(members))
			}
		}
		laptop := testutil.Must(nw.joinWithToken(4, root.newToken(node.NominateRequest{Mode: pki.Client}).Reveal(), root))
		nodes[3].stop()
		nw.advance(10 * time.Second)
		expect(root, true, "n0", "n1", "n2")
		expect(laptop, true, "n0", "n1", "n2", "n4")
		testutil.NoError(t, root.Evict(nw.t.Context(), nodes[2].ID(), "stolen"))
		nw.advance(30 * time.Second)
		if _, _, err := nodes[2].Members(nw.t.Context()); !errors.Is(err, node.ErrRefused) {
			t.Errorf("Members on an evicted node: got %v, want ErrRefused", err)
		}

		// Without any peer, the root cannot know whether its list is complete.
		stopAll([]*testNode{laptop, nodes[2], nodes[1]})
		nw.advance(10 * time.Second)
		expect(root, false, "n0")
		root.stop()
	})
}

// A dial succeeds as soon as both members run again, however often it has failed in the meantime.
func TestDialAfterARestart(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		caller, provider := nodes[0], nodes[1]
		nodes[0].assignRoles(provider.ID(), "db")
		go acceptAndClose(testutil.Must(provider.Listen("a", node.Allow("*"))))
		for _, address := range []string{"n1:a", "role:db:a"} {
			dial := func() error {
				conn, err := caller.DialContext(nw.t.Context(), "tcp", address)
				if err == nil {
					err = conn.Close()
				}
				return err
			}
			// Restart either node or both, gracefully or by a crash. While the provider is down, the caller keeps
			// dialing.
			for _, restarted := range [][]*testNode{{caller}, {provider}, {caller, provider}} {
				for _, stop := range []func(*testNode){(*testNode).stop, (*testNode).kill} {
					for _, downtime := range []time.Duration{0, 8 * time.Second} {
						nw.advance(31 * time.Second) // more failures would count as flapping
						_ = dial()
						for _, tn := range restarted {
							stop(tn)
						}
						if restarted[0] == caller {
							caller.start()
						}
						if restarted[len(restarted)-1] == provider {
							for end := time.Now().Add(downtime); time.Now().Before(end); nw.advance(300 * time.Millisecond) {
								_ = dial()
							}
							provider.start()
							go acceptAndClose(testutil.Must(provider.Listen("a", node.Allow("*"))))
						}
						if err := dial(); err != nil {
							t.Errorf("after %d nodes from %s on were down for %s: %v", len(restarted), restarted[0].name,
								downtime, err)
						}
					}
				}
			}
		}
	})
}

// acceptAndClose closes each connection that it accepts, until l is closed.
func acceptAndClose(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		_ = conn.Close()
	}
}
