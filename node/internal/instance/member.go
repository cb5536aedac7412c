package instance

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// startIfMember starts the membership if the data directory belongs to a network.
func (n *Instance) startIfMember() error {
	genesis, chain, isMember, err := n.Dir.Membership()
	if err == nil && !isMember && store.FindLosses(n.Dir.Path()).WasMember {
		n.Log.Warn("check the data directory", "detail", store.StateFile+" was lost; restore a backup, or join again")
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

// becomeMember implements [members.EnrollerConfig.BecomeMember].
func (n *Instance) becomeMember(
	ctx context.Context, genesis pki.Genesis, chain pki.Chain, listeners core.Listeners, started core.LoopFunc,
) error {
	saved, err := n.loadState(genesis)
	if err != nil {
		return err
	}
	return core.Try(context.WithoutCancel(ctx), n.Loop.Do, func(now time.Time, _ *gossip.Machine) error {
		machine, err := n.startMember(genesis, chain, saved, listeners)
		if err == nil {
			started(now, machine)
		}
		return err
	})
}

// loadState reads the machine's state from disk. The event loop must not call it.
func (n *Instance) loadState(genesis pki.Genesis) (gossip.Saved, error) {
	saved, err := n.Dir.Load()
	if err != nil {
		return saved, err
	}
	saved.Seeds = n.Dir.Seeds(genesis.Network())
	saved.Tables = n.Dir.Tables(genesis, func(err error) { n.Log.Warn("check the data directory", "detail", err) })
	if saved.Admissions, err = n.Dir.Admissions(genesis); err != nil {
		n.Log.Warn("failed to load the record of admissions", "error", err)
	}
	return saved, nil
}

// startMember creates the machine, starts saving its counters and opens the ports. If it fails,
// the node is not a member. It runs in the event loop, or before the loop starts.
func (n *Instance) startMember(
	genesis pki.Genesis, chain pki.Chain, saved gossip.Saved, listeners core.Listeners,
) (*gossip.Machine, error) {
	m := core.NewMember(genesis, chain, saved.AddressCache, listeners)
	now := time.Now()
	m.Registry.RolesOf = n.Self.CurrentRoles
	m.Registry.Direct = &n.Relays.Direct
	if !n.opt.NoResume {
		m.Registry.Resumer = n.Services.Resumer()
	}

	n.opt.inherited.Restore(&saved, m.Gate)
	machine, err := n.newMachine(now, m, saved)
	if err != nil {
		return nil, err
	}
	if n.opt.JoinOnly {
		machine.Withdraw()
	}

	issueCertificate := func() error { return n.Certs.Issue(now, genesis, chain, machine.Epoch()) }
	err = n.Loop.Attach(machine, genesis.Network(), issueCertificate)
	if err != nil {
		return nil, err
	}

	m.Pool = transport.NewPool(transport.PoolConfig{
		Source: n.Self, Registry: m.Registry, Dial: n.Dialer.Dial, DialTimesOut: true, Hub: &n.Relays.Hub,
		Watch: inflight.StatsHandler{}, Limits: n.Services.Limits, Budget: n.Services.Calls.Budget(), Grants: n.Self.OwnGrants,
		IsOwn: func(address string) bool { return slices.Contains(n.Self.MemberRecord().Addresses, address) },
		// This callback must not block. If the report is dropped, the next exchange finds the broken connection.
		Broken: func(id pki.ID) {
			n.Loop.Offer(func(now time.Time, machine *gossip.Machine) { machine.Broken(now, id) })
		},
	})
	m.OwnPool = transport.NewPool(transport.PoolConfig{
		Source: n.Self, Registry: m.Registry, Dial: n.opt.Dial,
		Watch: inflight.StatsHandler{}, Limits: n.Services.Limits, Budget: n.Services.Calls.Budget(),
	})

	n.Self.SetMember(m)
	n.serve(m, listeners)
	n.Life.MarkEntered()

	n.Loop.Go(n.Evictor.WatchListed)
	n.Loop.Go(n.Services.WatchMembers)
	n.Loop.Go(n.warnUnlessMonitored)
	if chain.Mode() == pki.Server {
		n.Loop.Go(n.Replicator.Fetch)
	}
	if n.Settings().Signature.Source == config.SourceData {
		n.Loop.Go(n.Heartbeat.ScanSamples)
	}
	return machine, nil
}

// newMachine creates the gossip state machine from the configuration and the saved state. It also passes the addresses
// that the machine advertises to the dialer.
func (n *Instance) newMachine(now time.Time, m *core.Member, saved gossip.Saved) (*gossip.Machine, error) {
	random, err := n.opt.newRand()
	if err != nil {
		return nil, err
	}
	cfg := n.Settings()
	settings := n.machineSettings(m, *cfg)
	n.Dialer.SetAdvertised(cfg, m, settings.Addresses)
	return gossip.New(gossip.Config{
		Settings: settings, Identity: n.Self.Identity, Genesis: m.Genesis, Chain: m.Chain(), Release: health.WithoutCommit(n.opt.Release),
		Period: cfg.Signature.Period, CertificateLife: cfg.Leaf.Life, Strict: cfg.Stale.Strict,
		Rebuild: cfg.Order.Rebuild, Stacks: cfg.Order.Strict, Random: random, Secrets: n.opt.Random, TableLimit: n.opt.TableLimit,
		SignSummary: func(s signature.Statement) (*view.Summary, error) {
			return wire.SignSummary(n.Self.Identity, m.Genesis.Network(), s)
		},
		Sign: func(c view.MemberRecord) (*view.MemberRecord, error) {
			return wire.SignMemberRecord(n.Self.Identity, m.Genesis.Network(), c)
		},
	}, now, saved)
}

// serve starts the servers on the gossip port and the registration port. A client-mode member has neither port, so serve
// only warns about its services and fails its listeners.
func (n *Instance) serve(m *core.Member, listeners core.Listeners) {
	cfg := n.Settings()
	if !m.Listening() {
		if offers := n.Services.Offers(cfg.Routes); len(offers) > 0 {
			n.opt.alerts.Warn("gRPC services and routes are not served in client mode", "services", view.Available(offers))
		}
		n.Services.FailListeners()
		return
	}

	handler := gossipHandler{n.Loop, n.Self, n.Dialer, n.Enroller, n.Services}
	gate := transport.NewGate(transport.GateConfig{Known: n.Self.KnowsHost, PacedUntil: n.opt.inherited.BacklogUntil()})

	// A certificate has at least a third of its lifetime left at rotation, so a MaxConnectionAge of a sixth replaces every
	// connection before its certificate expires.
	registerConfig := transport.ServerConfig{
		Source: n.Self, Registry: m.Registry, Log: n.Log, MaxConnectionAge: cfg.Leaf.Life / 6,
		Evicted: handler.evicted, Accepted: handler.accepted, OldRelease: n.Self.OldRelease,
		Services: n.Services.Registered.Services, Limits: n.Services.Limits, Calls: n.Services.Calls, Rules: n.Services.Rules,
		Probes: n.Services.Probes,
	}

	n.Relays.Hub.Expect(n.opt.inherited.Edges())
	port := transport.NewPort(listeners.Gossip, gate, &n.Relays.Hub)
	gossipConfig := registerConfig // a copy, because only the gossip port serves routes
	n.Relays.Port = port
	n.Relays.RegisterPort = n.Dialer.TokenPort()
	port.Source = n.Self
	registerListener := gate.Listen(listeners.Register)
	if listeners.Shared {
		registerListener = port.Share()
	}

	n.Services.Routes.Apply(cfg.Routes, cfg.Stop.Timeout)
	n.Services.Routes.RecallBackends(n.opt.inherited.Backends())
	n.Services.InheritBackends(m.Genesis)
	if len(cfg.Routes) > 0 || n.Services.HasListeners() {
		gossipConfig.Routes = n.Services.Routes
	}

	n.ports.ServeGossip(port, gossipConfig, transport.GossipService{
		ID: n.Self.ID(), Gate: m.Gate, Registry: m.Registry,
		Handler: handler, Queries: n.Queries.Engine, Giver: n.Replicator, Keeper: n.Replicator,
		Relaying: n.Relays.Service(), Inspectable: n.Inspection, Followed: n.Loop, Stopping: n.Life.Stopping,
	})
	n.ports.ServeRegistration(registerListener, registerConfig, &transport.RegistrationService{Gate: m.Gate, Acceptor: n.Enroller})
}

// A gossipHandler passes what arrives on the gossip port to the subsystem that handles it. It
// implements [transport.Handler]. The methods without a context do not block, and drop their report
// if the inbox is full.
type gossipHandler struct {
	loop     *core.Loop
	self     *core.Self
	dialer   *network.Dialer
	enroller *members.Enroller
	services *services.Services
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
	h.services.NoteMember(chain)
}

// evicted records a call from a node that has lost its membership. It ignores a chain that does not verify.
func (h gossipHandler) evicted(encodedChain []byte) {
	member := h.self.Member()
	if chain, err := member.Gate.VerifyChain(encodedChain, member.Genesis); err == nil {
		h.loop.Offer(func(now time.Time, m *gossip.Machine) { m.Refused(now, chain) })
	}
}
