package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// member is what a node has once it belongs to a network: ports, connections and the gate. It is made once.
type member struct {
	genesis    pki.Genesis
	chain      atomic.Pointer[pki.Chain] // a newer standing token replaces it
	gate       *wire.Gate
	registry   *transport.Registry
	pool       *transport.Pool
	gossip     *gossipPort // nil in client mode
	register   *grpc.Server
	gossipAt   string
	registerAt string
	tokenHosts atomic.Pointer[[]string] // Registration addresses that a token carries
}

// ports are the two listeners, bound before anybody is told of them; nil in client mode.
type ports struct{ gossip, register net.Listener }

func (p ports) close() {
	if p.gossip != nil {
		_ = p.gossip.Close()
	}
	if p.register != nil {
		_ = p.register.Close()
	}
}

// listen binds the ports. Where the configuration leaves the port open, the last one is tried first.
func (n *Node) listen(mode pki.Mode) (ports, error) {
	if mode == pki.Client {
		return ports{}, nil
	}
	lastGossip, lastRegister, err := n.dir.Ports()
	if err != nil {
		return ports{}, err
	}
	var p ports
	cfg := n.cfg.Load()
	if p.gossip, err = n.bind("gossip", cfg.Gossip.Listen, lastGossip); err != nil {
		return ports{}, err
	}
	if p.register, err = n.bind("register", cfg.Register.Listen, lastRegister); err != nil {
		p.close()
		return ports{}, err
	}
	g, r := portOf(p.gossip), portOf(p.register)
	if g != lastGossip || r != lastRegister {
		if err := n.dir.SavePorts(g, r); err != nil && !errors.Is(err, store.ErrNoRoom) { // the next start may take others
			p.close()
			return ports{}, err
		}
	}
	return p, nil
}

func (n *Node) bind(what, address string, last uint16) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err == nil && port == "0" && last != 0 {
		l, err := n.opt.Listen("tcp", net.JoinHostPort(host, fmt.Sprint(last)))
		if err == nil {
			return l, nil
		}
		n.log.Warn("previous port in use, advertising a new one", "port", what, "last", last)
	}
	l, err := n.opt.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("bind %s.listen: %w", what, err)
	}
	return l, nil
}

func portOf(l net.Listener) uint16 {
	a, err := netip.ParseAddrPort(l.Addr().String())
	if err != nil {
		return 0
	}
	return a.Port()
}

// startIfMember brings the ports up if the folder belongs to a network.
func (n *Node) startIfMember() error {
	genesis, chain, ok, err := n.dir.Membership()
	if err != nil || !ok {
		return err
	}
	saved, err := n.loadState(genesis)
	if err != nil {
		return err
	}
	ports, err := n.listen(chain.Mode())
	if err != nil {
		return err
	}
	if err := n.startMember(genesis, chain, saved, ports); err != nil {
		ports.close()
		return err
	}
	return nil
}

// becomeMember makes a running node a member of the network that its data directory belongs to,
// even if ctx ends. On success, it calls started in the same turn of the event loop.
func (n *Node) becomeMember(
	ctx context.Context, genesis pki.Genesis, chain pki.Chain, p ports, started func(time.Time),
) error {
	saved, err := n.loadState(genesis)
	if err != nil {
		return err
	}
	var fault error
	err = n.do(context.WithoutCancel(ctx), func(now time.Time, _ *gossip.Machine) {
		if fault = n.startMember(genesis, chain, saved, p); fault == nil {
			started(now)
		}
	})
	return firstOf(err, fault)
}

// loadState reads the machine's state from disk. The event loop must not call it.
func (n *Node) loadState(genesis pki.Genesis) (gossip.Saved, error) {
	saved, err := n.dir.Load()
	if err != nil {
		return saved, err
	}
	saved.Seeds = n.dir.Seeds(genesis.Network())
	saved.Heard, saved.Restored = n.dir.Heard(), !n.dir.RestoredAt().IsZero()
	if saved.Rulings, err = n.dir.Rulings(genesis); err != nil {
		n.log.Warn("failed to load revocation records", "error", err)
	}
	if saved.Revocations, err = n.dir.Revocations(genesis); err != nil {
		n.log.Warn("failed to load certificate revocations", "error", err)
	}
	if saved.Admissions, err = n.dir.Admissions(genesis); err != nil {
		n.log.Warn("failed to load the record of admissions", "error", err)
	}
	return saved, nil
}

// startMember creates the machine, starts saving its counters and opens the ports. If it fails,
// the node is not a member. It runs in the event loop, or before the loop starts.
func (n *Node) startMember(genesis pki.Genesis, chain pki.Chain, saved gossip.Saved, p ports) (err error) {
	m := &member{genesis: genesis, gate: wire.NewGate(genesis), registry: transport.NewRegistry()}
	m.chain.Store(&chain)
	m.registry.VerifyChain = m.gate.VerifyChain
	m.gate.Recall(chain.Hash())
	for _, a := range saved.Reserve {
		m.gate.Recall(a.Chain)
	}
	if p.gossip != nil {
		m.gossipAt, m.registerAt = p.gossip.Addr().String(), p.register.Addr().String()
	}
	now := time.Now()
	if n.machine, err = n.newMachine(now, m, saved); err != nil {
		return err
	}
	if n.opt.JoinOnly {
		n.machine.Withdraw()
	}
	defer func() {
		if err != nil {
			n.machine = nil
		}
	}()
	n.turn(nil)
	if !n.life.isReady() { // nothing depends on the event loop yet
		n.blockOn(n.disk.last(), nil)
	}
	if n.fatal != nil {
		return n.fatal
	}
	if err := n.mint(now, genesis, chain, n.machine.Epoch()); err != nil {
		return err
	}
	m.pool = transport.NewPool(transport.PoolConfig{
		Source: doors{n}, Registry: m.registry, Dial: n.dial, Broken: n.broken, Watch: proxy.Reach(), Limits: n.services.limits,
		Hub: &n.relays.hub, IsOwn: func(address string) bool { return slices.Contains(n.contact.Load().Addresses, address) },
	})
	n.member.Store(m)
	n.serve(m, p)
	close(n.life.entered)
	time.AfterFunc(settleTime, func() { close(n.life.settled) })
	if chain.Mode() == pki.Server {
		n.tasks.Go(n.takeData)
	}
	if n.cfg.Load().Signature.Source == config.SourceData {
		n.tasks.Go(n.publishData)
	}
	return nil
}

func (n *Node) newMachine(now time.Time, m *member, saved gossip.Saved) (*gossip.Machine, error) {
	random, err := newRand(n.opt.Random)
	if err != nil {
		return nil, err
	}
	cfg := n.cfg.Load()
	s := n.settings(m, *cfg)
	n.addresses.told = s.Addresses
	m.tokensCarry(s.Addresses)
	return gossip.New(gossip.Config{
		Identity: n.identity, Genesis: m.genesis, Chain: *m.chain.Load(), Name: s.Name, Addresses: s.Addresses, Services: s.Services, Serves: s.Serves,
		Offers: s.Offers, Gives: s.Gives, Tags: s.Tags, Observe: s.Observe, Interval: s.Interval, Period: cfg.Signature.Period, LeafLife: cfg.Leaf.Life, Strict: cfg.Stale.Strict, DeadKeep: s.DeadKeep, ViewSize: s.ViewSize,
		Rebuild: cfg.Order.Rebuild, Stacks: cfg.Order.Strict, Random: random, Secrets: n.opt.Random,
		OnlyPublish: true, Relay: s.Relay,
		SealSummary: func(s signature.Statement) (*view.Summary, error) {
			return wire.SealSummary(n.identity, m.genesis.Network(), s)
		},
		Seal: func(c view.Contact) (*view.Contact, error) {
			return wire.SealContact(n.identity, m.genesis.Network(), c)
		},
	}, now, saved)
}

// knows tells whether a member has this address, by the picture that was taken last.
func (n *Node) knows(a netip.Addr) bool {
	hosts := n.hosts.Load()
	if hosts == nil || !a.IsValid() {
		return false
	}
	_, ok := (*hosts)[a]
	return ok
}

// close ends what the servers and their calls needed.
func (m *member) close() {
	m.pool.Close()
	m.registry.CloseAll()
}

// ask performs one call of the machine.
func (m *member) ask(s gossip.Send) (gossip.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.Timeout)
	defer cancel()
	return m.askIn(ctx, s)
}

func (m *member) askIn(ctx context.Context, s gossip.Send) (gossip.Message, error) {
	if s.Fresh {
		m.pool.Freshen(s.To)
	}
	conn, err := m.pool.Conn(s.To, s.Addresses)
	if err != nil {
		return nil, err
	}
	if ping, ok := s.Request.(gossip.PingRequest); ok {
		rtts, err := m.pool.Measure(ctx, s.To, s.Addresses, ping.Count)
		if len(rtts) > 0 {
			err = nil // what came before tells enough
		}
		return gossip.PingResponse{RTTs: rtts}, err
	}
	begun := time.Now()
	resp, err := transport.Ask(ctx, conn, m.gate, s.Request)
	if !transport.Unreached(err) {
		return resp, err
	}
	again, end, ok := m.pool.Anew(ctx, s.To, begun, s.Fresh)
	if !ok {
		return nil, err
	}
	defer end()
	return transport.Ask(again, conn, m.gate, s.Request, grpc.WaitForReady(true))
}

// failure says how a call failed that was begun at a time.
func (m *member) failure(to pki.ID, begun time.Time, err error) gossip.Failure {
	switch {
	case transport.Refused(err):
		return gossip.Declined
	case m.pool.Absent(to, begun):
		return gossip.Absent
	}
	return gossip.Unanswered
}

// broken has the machine look after a peer whose connection ended. It must not wait: it is called where connections close. What is lost
// by that exchanges will show.
func (n *Node) broken(id pki.ID) {
	n.offer(func(now time.Time, m *gossip.Machine) { m.Broken(now, id) })
}

// calledBy records a call from a node that has lost its membership.
func (n *Node) calledBy(encoded []byte) {
	member := n.member.Load()
	if chain, err := member.gate.VerifyChain(encoded, member.genesis); err == nil {
		n.offer(func(now time.Time, m *gossip.Machine) { m.Refused(now, chain) })
	}
}

// Receive answers a member's request through the machine.
func (n doors) Receive(ctx context.Context, from pki.ID, req gossip.Message) (resp gossip.Message, err error) {
	err = n.doFor(ctx, from, func(now time.Time, m *gossip.Machine) {
		resp = n.disk.withoutUnsaved(m.Receive(now, from, req))
	})
	return resp, err
}

// Reach dials an address of a member's and looks for it there, for as many members at once as there are places.
func (n doors) Reach(ctx context.Context, from pki.ID, req gossip.ReachRequest) error {
	if req.Observed == "" && dialable(req.Address, "") != nil {
		return transport.ErrBusy // a relayed caller may be on this host, so a refusal would mislead it
	}
	select {
	case n.reaching <- struct{}{}:
		defer func() { <-n.reaching }()
	default:
		return transport.ErrBusy
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	m := n.member.Load()
	return transport.Found(ctx, transport.PoolConfig{Source: n, Registry: m.registry, Dial: n.dialFor(req.Observed)}, req.Address, from)
}

// Timed takes round trips to a member that measured this node. Where the inbox is full they are lost: it must not wait.
func (n doors) Timed(from pki.ID, rtts []time.Duration) {
	n.offer(func(now time.Time, m *gossip.Machine) { m.Timed(now, from, rtts) })
}

// Decide judges a claim on a token of this node.
func (n doors) Decide(ctx context.Context, claim pki.Claim) (chain pki.Chain, err error) {
	submit := n.do // for unauthenticated clients, to which the limits on registrations apply
	if acceptor := claim.Binding.Acceptor; acceptor != n.ID() {
		submit = func(ctx context.Context, f func(time.Time, *gossip.Machine)) error { return n.doFor(ctx, acceptor, f) }
	}
	var refusal error
	err = submit(ctx, func(now time.Time, m *gossip.Machine) {
		if _, known := m.Nomination(claim.Binding.Token); !known {
			_, refusal = m.Admit(now, claim) // a guessed token must not cause a write
		}
	})
	if err := firstOf(err, refusal); err != nil {
		return pki.Chain{}, err
	}
	err = n.durably(ctx, submit, func(now time.Time, m *gossip.Machine) (err error) {
		chain, err = m.Admit(now, claim)
		return err
	})
	if errors.Is(err, ErrNoRoom) {
		err = &pki.Refusal{
			Reason: "the disk of the token's nominator takes no writes: try again when there is room",
			Proven: claim.Verify() == nil,
		}
	}
	if err != nil {
		return pki.Chain{}, err
	}
	return chain, nil
}
