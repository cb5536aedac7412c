package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// states formats the name, mode and state of each of the node's peers, sorted by name.
func (tn *testNode) states() string {
	tn.nw.t.Helper()
	peers, err := tn.Peers(context.Background())
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	var out []string
	for _, p := range peers {
		out = append(out, fmt.Sprintf("%s %s %s", p.Name, p.Mode, p.State))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

// status returns the node's own status from the admin API.
func (tn *testNode) status() *adminpb.Self {
	tn.nw.t.Helper()
	client, stop := tn.serveAdmin(tn.parts.AdminConfig())
	defer stop()
	s, err := client.Show(context.Background(), &adminpb.ShowRequest{})
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return s.GetSelf()
}

// forbidListen fails the test if the node opens a port.
func forbidListen(tn *testNode) {
	tn.bind = func(address string) (net.Listener, error) {
		tn.nw.t.Errorf("%s listens at %s", tn.name, address)
		return tn.host.Listen(address)
	}
}

// A client-mode member sees the server-mode members and calls their services. It opens no port, and servers leave it
// out of their query order, active peers and network size.
func TestClientModeMember(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var caller node.Caller
		founder := nw.startFounder(func(tn *testNode) {
			tn.services = (&echoService{onCaller: func(c node.Caller) { caller = c }}).register
		})
		n1 := nw.joinServer(1, founder)
		servers := []*testNode{founder, n1}
		nw.waitForAlivePeers(10*time.Second, servers, 1)
		client := nw.joinClient(2, n1, forbidListen, withEcho)
		nw.waitFor(5*time.Second, "the client sees both servers", func() bool {
			return client.states() == "n0 server alive, n1 server alive"
		})
		serversCountClients := func(want uint32) func() bool {
			return func() bool { return founder.status().GetClients() == want && n1.status().GetClients() == want }
		}
		nw.waitFor(5*time.Second, "both servers count the client", serversCountClients(1))
		if got := founder.states(); got != "n1 server alive, n2 client alive" {
			t.Errorf("the founder lists %q, want n1 as an alive server and n2 as an alive client", got)
		}
		if err := callEcho(client.dialPeer("n0"), 10*time.Millisecond); err != nil || caller != (node.Caller{ID: client.ID(), Mode: pki.Client}) {
			t.Errorf("echo call: got error %v and caller %v, want success with the client as the caller", err, caller)
		}
		if info := client.Info(); info.Gossip != "" || info.Register != "" || !info.Member {
			t.Errorf("Info = %+v, want a member without addresses", info)
		}
		nw.advance(time.Minute)
		for _, server := range servers {
			p, err := server.Snapshot(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			if slices.ContainsFunc(p.Gossip.Order, func(o gossip.Place) bool { return o.ID == client.ID() }) || len(p.Gossip.Order) != 1 {
				t.Errorf("%s has the query order %v, want only the other server", server.name, p.Gossip.Order)
			}
			if server.alivePeers() != 1 || p.Gossip.Threshold.N != 2 || slices.Contains(p.Gossip.Active, client.ID()) ||
				!p.Gossip.Converged {
				t.Errorf("%s: got %d alive peers, network size %d, active peers %v, converged %t; want 1, 2, no client, true",
					server.name, server.alivePeers(), p.Gossip.Threshold.N, p.Gossip.Active, p.Gossip.Converged)
			}
		}

		// The client leaves and returns.
		client.stop()
		took := nw.waitFor(time.Second, "the servers see the client leave", serversCountClients(0))
		t.Logf("gone after %s: %s", took, founder.states())
		client.start()
		nw.waitFor(5*time.Second, "the client has reconnected", func() bool {
			return serversCountClients(1)() && client.states() == "n0 server alive, n1 server alive" &&
				callEcho(client.dialPeer("n0"), 0) == nil
		})
		stopAll([]*testNode{client, founder, n1})
	})
}

// A client is refused every method that transport.Table reserves for servers, and any other method under "/g2g.". The
// error names the method.
func TestClientModeMemberIsRefusedServerMethods(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder(withEcho)
		client := nw.joinClient(1, founder)
		nw.waitFor(5*time.Second, "the client sees the founder", func() bool { return client.states() == "n0 server alive" })
		conn := client.dialPeer("n0")
		methods := []string{"/g2g.gossip.v1.Gossip/Other", "/g2g.admin.v1.Admin/Show", "/g2g.other.Service/Call"}
		for _, rule := range transport.Table() {
			if !rule.Client {
				methods = append(methods, rule.Method)
			}
		}
		if len(methods) < 3+4 { // three of them are listed above
			t.Errorf("the restricted methods are %v, want at least 4 from the table", methods)
		}
		for _, method := range methods {
			want := "refused " + method + ": not allowed in client mode"
			err := conn.Invoke(context.Background(), method, &emptypb.Empty{}, &emptypb.Empty{})
			if s := status.Convert(err); s.Code() != codes.PermissionDenied || s.Message() != want {
				t.Errorf("got %v, want %s", err, want)
			}
			nw.advance(time.Second) // a refused connection is closed
			stream, err := conn.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = stream.SendMsg(&emptypb.Empty{}), stream.CloseSend()
			if s := status.Convert(stream.RecvMsg(&emptypb.Empty{})); s.Code() != codes.PermissionDenied || s.Message() != want {
				t.Errorf("as a stream: got %v, want %s", s, want)
			}
			nw.advance(time.Second)
		}
		if err := callEcho(conn, 0); err != nil {
			t.Errorf("after all refusals: %v", err)
		}
		stopAll([]*testNode{client, founder})
	})
}
