package node

import (
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/handoff"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A gossipPort serves the gossip port. gRPC fixes a server's codec and limits when it is created, so
// a second server takes over when the first route is added. A node without routes or services thus
// keeps the small limits that gossip needs.
type gossipPort struct {
	port    *transport.Port
	socket  *handoff.Socket
	config  transport.ServerConfig
	servers []*grpc.Server // at most two; the last one accepts connections
}

// serve opens both ports to the world.
func (n *Node) serve(m *member, p ports) {
	cfg := n.cfg.Load()
	if p.gossip == nil {
		if offers := n.offers(cfg.Routes); len(offers) > 0 {
			n.log.Warn("gRPC services and routes are not served in client mode", "services", view.Available(offers))
		}
		return
	}
	gate := transport.NewGate(transport.GateConfig{Known: n.knows})
	sc := transport.ServerConfig{
		Source: doors{n}, Registry: m.registry, Log: n.log, MaxConnectionAge: cfg.Leaf.Life / 6, Evicted: n.calledBy,
		Services: n.programs, Limits: n.services.limits, Calls: n.services.calls, Rules: n.services.rules,
		Accepted: func(c pki.Chain) { n.offer(func(now time.Time, m *gossip.Machine) { m.Accepted(now, c) }) },
	}
	port := transport.NewPort(p.gossip, gate, &n.relays.hub)
	m.gossip = &gossipPort{port: port, socket: handoff.New(port), config: sc}
	n.relays.registerPort = portOf(p.register)
	n.applyRoutes(m)
	m.register = transport.NewRegistrationServer(sc)
	(&transport.RegistrationService{Gate: m.gate, Acceptor: doors{n}}).AddTo(m.register)
	n.tasks.Go(func() { n.served("register", m.register.Serve(gate.Listen(p.register))) })
}

// applyRoutes puts the configured routes into effect, and starts a server that can carry them unless
// one is running. It runs in the event loop, or before the loop starts.
func (n *Node) applyRoutes(m *member) {
	cfg, p := n.cfg.Load(), m.gossip
	n.services.routes.Apply(cfg.Routes, cfg.Stop.Timeout)
	if len(cfg.Routes) > 0 && p.config.Routes == nil {
		p.config.Routes = n.services.routes
	} else if len(p.servers) > 0 {
		return
	}
	server := transport.NewGossipServer(p.config)
	(&transport.GossipService{
		ID: n.ID(), Gate: m.gate, Handler: doors{n}, Queries: n.queries, Giver: n.trade, Registry: m.registry,
		Relaying: n.relaying(),
	}).AddTo(server)
	listener := p.socket.Next()
	n.tasks.Go(func() { n.served("gossip", server.Serve(listener)) })
	for _, old := range p.servers {
		go old.GracefulStop() // like finish, the node does not wait for handlers that never return
	}
	p.servers = append(p.servers, server)
}

// GracefulStop closes the port and waits for its calls to end.
func (p *gossipPort) GracefulStop() {
	_ = p.socket.Close()
	var all sync.WaitGroup
	for _, s := range p.servers {
		all.Go(s.GracefulStop)
	}
	all.Wait()
}

// Stop closes the port and ends its calls.
func (p *gossipPort) Stop() {
	_ = p.socket.Close()
	for _, s := range p.servers {
		s.Stop()
	}
}
