package integration

import (
	"crypto/tls"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// onePort makes a node serve gossip and registration on the same port.
func onePort(tn *testNode) {
	host, _, _ := net.SplitHostPort(tn.cfg.Gossip.Listen)
	tn.cfg.Gossip.Listen, tn.cfg.Register.Listen = host+":443", host+":443"
}

// When gossip and registration share a port, a connection with a certificate cannot register, and one without a
// certificate can call nothing else.
func TestSharedPortKeepsItsServicesApart(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(onePort, withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		testutil.NoError(nw.t, callEcho(n1.dialPeer(f.name), 0))
		outsider := nw.unauthenticatedAttacker("10.0.9.1", f)
		member := nw.admittedAttacker("10.0.9.2", f, pki.Server)
		const register, notMember = gossippb.Registration_Register_FullMethodName,
			"not a member of this network: parse chain: truncated input: 0 bytes left, need 1"
		member.expectDenied(f, register, "not allowed in server mode")
		outsider.expectDenied(f, register, notMember)

		anonymous, _, err := transport.DialRegistration(nw.t.Context(), outsider.host.Dial, f.Info().Gossip, f.genesis().Network().Pin())
		testutil.NoError(nw.t, err)
		defer anonymous.Close()
		methods := append(gossipMethods(), gossippb.Gossip_Relay_FullMethodName, "/test.Echo/Shout")
		for _, method := range methods {
			if err := anonymous.Invoke(nw.t.Context(), method, &emptypb.Empty{}, &emptypb.Empty{}); status.Code(err) != codes.Unimplemented {
				t.Errorf("%s without a certificate: got %v, want Unimplemented", method, err)
			}
		}
		for _, method := range methods {
			outsider.expectDenied(f, method, notMember)
		}
	})
}

// On a shared port, registrations are still rate limited, and an unauthenticated connection is closed after UnprovenLife.
func TestSharedPortLimitsRegistrations(t *testing.T) {
	runNetwork(t, 0, func(nw *testNetwork) {
		f := nw.startFounder(onePort)
		network := f.genesis().Network().Pin()
		conn, cert, err := transport.DialRegistration(nw.t.Context(), nw.net.Host("10.0.9.1").Dial, f.Info().Register, network)
		testutil.NoError(nw.t, err)
		defer conn.Close()
		for range transport.RegistrationBurst {
			_, err = transport.Peek(nw.t.Context(), conn, cert, network)
			testutil.NoError(nw.t, err)
		}
		_, err = transport.Peek(nw.t.Context(), conn, cert, network)
		expectErrorContains(t, err, "too many registrations")
		for range transport.UnprovenLife / time.Second { // calls keep it from idling, so only the gate can close it
			nw.advance(time.Second + time.Millisecond)
			_, err = transport.Peek(nw.t.Context(), conn, cert, network)
		}
		if err == nil {
			t.Error("the gate did not close an unauthenticated connection")
		}
	})
}

// A relay works on a shared port. An edge's token names the relay's port too, so that a node can join with it.
func TestRelayOnASharedPort(t *testing.T) {
	runNATNetwork(t, natNetwork{changes: []func(*testNode){onePort}}, 1, 1, func(n *natNetwork) {
		pub, edge := n.public[0], n.edges[0]
		// The edge advertises another port than it listens on, as behind port forwarding.
		want := []string{edge.cfg.Gossip.Advertise[0], pub.Info().Gossip}
		if got := edge.newToken(node.NominateRequest{}).Addresses; !slices.Equal(got, want) {
			t.Errorf("the token has the addresses %v, want %v", got, want)
		}
		caller := n.joinServer(1, edge, n.configure)
		n.others = append(n.others, caller)
		n.waitFor(10*time.Second, "a call through the relay", func() bool { return caller.alivePeers() == 2 })
		testutil.NoError(n.t, callEcho(caller.dialPeer(edge.name), 0))

		// A client without a certificate cannot reach the edge's registration service through the relay.
		raw, err := caller.host.Dial(n.t.Context(), pub.Info().Gossip)
		testutil.NoError(n.t, err)
		conn := tls.Client(raw, &tls.Config{ServerName: relay.ServerName(edge.ID(), false), NextProtos: []string{"h2"}, InsecureSkipVerify: true})
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
		expectErrorContains(t, err, "certificate required") // registration is not offered through a relay
	})
}
