package integration

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// An edge keeps a relay that restarts every second, although it would give up one whose connection broke that often.
func TestEdgeKeepsARelayThatRestartsOften(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 1, func(n *natNetwork) {
		const address = "10.9.0.9:7000"
		edge, member := n.edges[0], n.admittedAttacker("10.9.0.9", n.public[0], pki.Server)
		startProgram := func() (*relay.Hub, *transport.Port) {
			hub := new(relay.Hub)
			hub.Configure(true, 0)
			port := transport.NewPort(testutil.Must(member.host.Listen(address)), transport.NewGate(transport.GateConfig{}), hub)
			server := transport.NewGossipServer(transport.ServerConfig{Source: member, Registry: member.registry})
			(&transport.GossipService{Gate: wire.NewGate(member.genesis), Registry: member.registry, Relaying: transport.Relaying{
				Hub: hub, Source: member, Attached: func(*view.MemberRecord) {}, Detached: func(pki.ID) {},
			}}).AddTo(server)
			go func() { _ = server.Serve(port) }()
			n.t.Cleanup(server.Stop)
			n.t.Cleanup(hub.Close)
			return hub, port
		}
		hub, port := startProgram()

		link := &transport.RelayLink{
			Config: transport.PoolConfig{Source: edge.parts.Self, Registry: edge.parts.Self.Member().Registry, Dial: edge.dial},
			Port:   edge.parts.Relays.Port, MemberRecord: edge.parts.Self.MemberRecord, Up: func(gossip.RelayState) {},
		}
		link.Relay.Store(member.memberRecord(func(c *view.MemberRecord) { c.Addresses = []string{address} }))
		var lost atomic.Pointer[transport.RelayError]
		go func() { lost.Store(link.Run(n.t.Context())) }()
		n.advance(time.Second)

		for round := range 4 {
			_ = port.Close()
			previous := hub
			hub, port = startProgram()
			previous.Suspend()
			n.advance(time.Second)
			if err := lost.Load(); err != nil || !hub.Attached(edge.ID()) {
				n.t.Fatalf("after restart %d: got the error %v and attached %t, want the edge attached", round+1, err, hub.Attached(edge.ID()))
			}
		}
	})
}
