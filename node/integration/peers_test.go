package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// A member calls a peer's gRPC service by name, ID and short ID, and the handler learns who called. Peers and Clients then
// describe that peer and the connection to it.
func TestProgramsServeAndCall(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var seenCaller node.Caller
		f := nw.startFounder(func(tn *testNode) {
			tn.services = (&echoService{onCaller: func(c node.Caller) { seenCaller = c }}).register
		})
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		for _, peer := range []string{"n0", f.ID().String(), f.ID().Short()} {
			if err := callEcho(n1.dialPeer(peer), 0); err != nil || seenCaller != (node.Caller{ID: n1.ID(), Mode: pki.Server}) {
				t.Errorf("call to %s: got error %v and caller %v, want success with n1 as the caller", peer, err, seenCaller)
			}
		}
		if err := callEcho(f.dialPeer("n1"), 0); status.Code(err) != codes.Unimplemented {
			t.Errorf("call to a peer without services: got %v, want Unimplemented", err)
		}
		peers, err := n1.Peers(context.Background())
		if err != nil || len(peers) != 1 || peers[0].ID != f.ID() || peers[0].Name != "n0" || peers[0].Mode != pki.Server || peers[0].State != "alive" ||
			peers[0].Addresses[0] != f.Info().Gossip {
			t.Errorf("Peers = %+v, %v; want only n0, as an alive server", peers, err)
		}
		clients := n1.parts.Self.Member().Pool.Clients()
		if len(clients) != 1 || clients[0].ID != f.ID() || clients[0].State != connectivity.Ready || clients[0].Calls < 4 || clients[0].Failures != 0 {
			t.Errorf("Clients = %+v, want one ready connection to n0 with at least 4 calls and no failures", clients)
		}
		stopAll([]*testNode{f, n1})
	})
}

// Dial fails with a specific error unless its argument names exactly one other server-mode member.
func TestDialFindsOnePeerOrNone(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		n2 := nw.joinServer(2, f, func(tn *testNode) { tn.cfg.Name = "n1" }) // the same name as n1
		client := nw.joinClient(3, f)
		nw.waitFor(10*time.Second, "the founder knows all", func() bool {
			peers, err := f.Peers(context.Background())
			return err == nil && len(peers) == 3
		})
		bothMatches := []string{n1.ID().String() + " (n1)", n2.ID().String() + " (n1)"}
		for _, c := range []struct {
			peer      string
			wantErr   error
			wantTexts []string
		}{
			{"n1", node.ErrAmbiguous, append(bothMatches, `dial "n1": more than one peer matches: `)},
			{"N1", node.ErrAmbiguous, bothMatches},
			{strings.ToUpper(n2.ID().String()), node.ErrNoPeer, nil},
			{"g2gn1_" + strings.ToUpper(n2.ID().String()[6:30]), node.ErrNoPeer, nil},
			{"nobody", node.ErrNoPeer, []string{`dial "nobody": no such peer`}},
			{"", node.ErrNoPeer, []string{`dial "": no such peer`}},
			{"g2gn1_", node.ErrNoPeer, []string{`dial "g2gn1_": no such peer`}},
			{"role:db", node.ErrInvalid, []string{`dial "role:db": `, "Node.Providers", "Node.NewClientAllowing"}},
			{"*", node.ErrInvalid, []string{`dial "*": `, "Node.Providers", "Node.NewClientAllowing"}},
			{client.ID().String(), node.ErrNoPort, []string{"member cannot be called: client-mode members do not accept connections"}},
		} {
			_, err := f.Dial(context.Background(), c.peer)
			if !errors.Is(err, c.wantErr) {
				t.Errorf("Dial(%q): got %v, want %v", c.peer, err, c.wantErr)
				continue
			}
			for _, want := range c.wantTexts {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %s", err, want)
				}
			}
		}

		// An ID selects one of the peers that share a name.
		if _, err := f.Dial(context.Background(), n2.ID().String()); err != nil {
			t.Error(err)
		}
		unjoined := nw.newNode(4)
		unjoined.start()
		if _, err := unjoined.Dial(context.Background(), "n1"); !errors.Is(err, node.ErrNoNetwork) {
			t.Errorf("Dial before joining: got %v, want ErrNoNetwork", err)
		}
		stopAll([]*testNode{f, n1, n2, client, unjoined})
	})
}

// A program cannot register a service in g2g's own protobuf packages.
func TestReservedServiceNamesAreRejected(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.newNode(1)
		_, err := node.Start(nw.t.Context(), a.dir, a.cfg, node.Options{Services: func(r grpc.ServiceRegistrar) {
			(&transport.GossipService{}).AddTo(r)
		}})
		if want := `open node: service "g2g.gossip.v1.Gossip": the packages g2g and g2g.* are reserved`; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

// A connection from Dial stays usable while its node runs: after the peer restarts at another port, and after an idle
// timeout.
func TestDialedConnectionFollowsThePeer(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		conn := n1.dialPeer("n0")
		if err := callEcho(conn, 0); err != nil {
			t.Error(err)
		}
		nw.advance(10 * time.Second) // the addresses of both are on disk
		oldAddress := f.Info().Gossip
		f.stop()
		if err := callEcho(conn, 0); status.Code(err) != codes.Unavailable {
			t.Errorf("call while the peer is down: got %v, want Unavailable", err)
		}

		// Occupy the peer's old port, so that it restarts at another.
		taken, err := f.host.Listen(oldAddress)
		if err != nil {
			t.Fatal(err)
		}
		f.start()
		took := nw.waitFor(10*time.Second, "the peer is called at its new port", func() bool { return callEcho(conn, 0) == nil })
		t.Logf("called at %s instead of %s after %s", f.Info().Gossip, oldAddress, took)
		_ = taken.Close()
		nw.advance(2 * core.IdleConnection)
		if err := callEcho(conn, 0); err != nil {
			t.Errorf("call after the idle timeout: %v", err)
		}

		// Stop the node that owns the connection.
		n1.cancel()
		nw.advance(5 * time.Second)
		if err := callEcho(conn, 0); status.Code(err) != codes.Unavailable {
			t.Errorf("call from a stopped node: got %v, want Unavailable", err)
		}
		stopAll([]*testNode{f, n1})
	})
}
