package node

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/core/driver"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/subsystem/dialer"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// startIfMember starts the membership if the data directory belongs to a network.
func (n *Node) startIfMember() error {
	genesis, chain, isMember, err := n.dir.Membership()
	if err == nil && !isMember && store.FindLosses(n.dir.Path()).WasMember {
		n.log.Warn("check the data directory", "detail", store.StateFile+" was lost; restore a backup, or join again")
	}
	if err != nil || !isMember {
		return err
	}
	saved, err := n.loadState(genesis)
	if err != nil {
		return err
	}
	listeners, err := n.ports.Bind(chain.Mode())
	if err != nil {
		return err
	}
	if _, err := n.startMember(genesis, chain, saved, listeners); err != nil {
		listeners.Close()
		return err
	}
	return nil
}

// becomeMember implements [enroll.Config.BecomeMember].
func (n *Node) becomeMember(
	ctx context.Context, genesis pki.Genesis, chain pki.Chain, listeners membership.Listeners, started driver.Func,
) error {
	saved, err := n.loadState(genesis)
	if err != nil {
		return err
	}
	return driver.Try(context.WithoutCancel(ctx), n.loop.Do, func(now time.Time, _ *gossip.Machine) error {
		machine, err := n.startMember(genesis, chain, saved, listeners)
		if err == nil {
			started(now, machine)
		}
		return err
	})
}

// loadState reads the machine's state from disk. The event loop must not call it.
func (n *Node) loadState(genesis pki.Genesis) (gossip.Saved, error) {
	saved, err := n.dir.Load()
	if err != nil {
		return saved, err
	}
	saved.Seeds = n.dir.Seeds(genesis.Network())
	saved.Tables = n.dir.Tables(genesis, func(err error) { n.log.Warn("check the data directory", "detail", err) })
	if saved.Admissions, err = n.dir.Admissions(genesis); err != nil {
		n.log.Warn("failed to load the record of admissions", "error", err)
	}
	return saved, nil
}

// startMember creates the machine, starts saving its counters and opens the ports. If it fails,
// the node is not a member. It runs in the event loop, or before the loop starts.
func (n *Node) startMember(
	genesis pki.Genesis, chain pki.Chain, saved gossip.Saved, listeners membership.Listeners,
) (*gossip.Machine, error) {
	m := membership.NewMember(genesis, chain, saved.Reserve, listeners)
	now := time.Now()
	m.Registry.RolesOf = n.self.CurrentRoles
	m.Registry.Direct = &n.relays.Direct
	if !n.opt.noResume {
		m.Registry.Resumer = n.services.Resumer()
	}

	n.opt.inherited.Restore(&saved, m.Gate)
	machine, err := n.newMachine(now, m, saved)
	if err != nil {
		return nil, err
	}
	if n.opt.JoinOnly {
		machine.Withdraw()
	}

	issueCertificate := func() error { return n.certs.Issue(now, genesis, chain, machine.Epoch()) }
	err = n.loop.Attach(machine, genesis.Network(), issueCertificate)
	if err != nil {
		return nil, err
	}

	m.Pool = transport.NewPool(transport.PoolConfig{
		Source: n.self, Registry: m.Registry, Dial: n.dialer.Dial, DialTimesOut: true, Hub: &n.relays.Hub,
		Watch: attempt.StatsHandler{}, Limits: n.services.Limits, Budget: n.services.Calls.Budget(), Grants: n.self.OwnGrants,
		IsOwn: func(address string) bool { return slices.Contains(n.self.Contact().Addresses, address) },
		// This callback must not block. If the report is dropped, the next exchange finds the broken connection.
		Broken: func(id pki.ID) {
			n.loop.Offer(func(now time.Time, machine *gossip.Machine) { machine.Broken(now, id) })
		},
	})

	n.self.SetMember(m)
	n.serve(m, listeners)
	n.life.MarkEntered()

	n.loop.Go(n.evictor.WatchListed)
	if chain.Mode() == pki.Server {
		n.loop.Go(n.replicator.Fetch)
	}
	if n.cfg.Load().Signature.Source == config.SourceData {
		n.loop.Go(n.heartbeat.ScanSamples)
	}
	return machine, nil
}

// newMachine creates the gossip state machine from the configuration and the saved state. It also passes the addresses
// that the machine advertises to the dialer.
func (n *Node) newMachine(now time.Time, m *membership.Member, saved gossip.Saved) (*gossip.Machine, error) {
	random, err := n.opt.newRand()
	if err != nil {
		return nil, err
	}
	cfg := n.cfg.Load()
	settings := n.settings(m, *cfg)
	n.dialer.SetAdvertised(cfg, m, settings.Addresses)
	return gossip.New(gossip.Config{
		Settings: settings, Identity: n.self.Identity, Genesis: m.Genesis, Chain: m.Chain(), Release: health.WithoutCommit(ownRelease()),
		Period: cfg.Signature.Period, LeafLife: cfg.Leaf.Life, Strict: cfg.Stale.Strict,
		Rebuild: cfg.Order.Rebuild, Stacks: cfg.Order.Strict, Random: random, Secrets: n.opt.Random, TableLimit: n.opt.tableLimit,
		SealSummary: func(s signature.Statement) (*view.Summary, error) {
			return wire.SealSummary(n.self.Identity, m.Genesis.Network(), s)
		},
		Seal: func(c view.Contact) (*view.Contact, error) {
			return wire.SealContact(n.self.Identity, m.Genesis.Network(), c)
		},
	}, now, saved)
}

// serve starts the servers on the gossip port and the registration port. A client-mode member has neither port, so serve
// only warns about its services and fails its listeners.
func (n *Node) serve(m *membership.Member, listeners membership.Listeners) {
	cfg := n.cfg.Load()
	if !m.Listening() {
		if offers := n.services.Offers(cfg.Routes); len(offers) > 0 {
			n.opt.alerts.Warn("gRPC services and routes are not served in client mode", "services", view.Available(offers))
		}
		n.services.FailListeners()
		return
	}

	handler := gossipHandler{n.loop, n.self, n.dialer, n.enroller}
	gate := transport.NewGate(transport.GateConfig{Known: n.self.KnowsHost, PacedUntil: n.opt.inherited.BacklogUntil()})
	registerConfig := transport.ServerConfig{
		Source: n.self, Registry: m.Registry, Log: n.log, MaxConnectionAge: cfg.Leaf.Life / 6,
		Evicted: handler.evicted, Accepted: handler.accepted, OldRelease: n.self.OldRelease,
		Services: n.services.Registered, Limits: n.services.Limits, Calls: n.services.Calls, Rules: n.services.Rules,
	}

	n.relays.Hub.Expect(n.opt.inherited.Edges())
	port := transport.NewPort(listeners.Gossip, gate, &n.relays.Hub)
	gossipConfig := registerConfig // a copy, because only the gossip port serves routes
	n.relays.Port = port
	n.relays.RegisterPort = n.dialer.TokenPort()
	port.Source = n.self
	registerListener := gate.Listen(listeners.Register)
	if listeners.Shared {
		registerListener = port.Share()
	}

	n.services.ApplyRoutes(cfg.Routes, cfg.Stop.Timeout)
	n.services.InheritBackends(m.Genesis)
	if len(cfg.Routes) > 0 || n.services.HasListeners() {
		gossipConfig.Routes = n.services.Routes
	}

	n.ports.ServeGossip(port, gossipConfig, transport.GossipService{
		ID: n.ID(), Gate: m.Gate, Registry: m.Registry,
		Handler: handler, Queries: n.queries.Engine, Giver: n.replicator, Keeper: n.replicator,
		Relaying: n.relays.Service(), Inspectable: n.inspection,
	})
	n.ports.ServeRegistration(registerListener, registerConfig, &transport.RegistrationService{Gate: m.Gate, Acceptor: n.enroller})
}

// A gossipHandler passes what arrives on the gossip port to the subsystem that handles it. It
// implements [transport.Handler]. The methods without a context do not block, and drop their report
// if the inbox is full.
type gossipHandler struct {
	loop     *driver.Loop
	self     *membership.Self
	dialer   *dialer.Dialer
	enroller *enroll.Enroller
}

func (h gossipHandler) Receive(ctx context.Context, from pki.ID, req gossip.Message) (gossip.Message, error) {
	return h.loop.Receive(ctx, from, req)
}

func (h gossipHandler) Reach(ctx context.Context, from pki.ID, req gossip.ReachRequest) error {
	return h.dialer.Reach(ctx, from, req)
}

func (h gossipHandler) Decide(ctx context.Context, claim pki.Claim) (pki.Chain, error) {
	return h.enroller.Decide(ctx, claim)
}

func (h gossipHandler) Timed(from pki.ID, rtts []time.Duration) {
	h.loop.Offer(func(now time.Time, m *gossip.Machine) { m.Timed(now, from, rtts) })
}

// accepted records a connection from a member.
func (h gossipHandler) accepted(chain pki.Chain) {
	h.loop.Offer(func(now time.Time, m *gossip.Machine) { m.Accepted(now, chain) })
	h.self.NoteCaller(chain)
}

// evicted records a call from a node that has lost its membership. It ignores a chain that does not verify.
func (h gossipHandler) evicted(encodedChain []byte) {
	member := h.self.Member()
	if chain, err := member.Gate.VerifyChain(encodedChain, member.Genesis); err == nil {
		h.loop.Offer(func(now time.Time, m *gossip.Machine) { m.Refused(now, chain) })
	}
}
