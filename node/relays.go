package node

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// directEvery is how often a node that reaches a peer through a relay tries to connect directly.
	// It is also the least time between two warnings that those connections are slowed.
	directEvery = 10 * time.Minute

	// relayLookupEvery is how often a node searches for a relay in relay.use that is not in its view.
	relayLookupEvery = 30 * time.Second

	// tokenWait is how long a new token waits for the node's relays.
	tokenWait = 8 * time.Second
)

// relays is a node's state as a relay, as a member that uses relays, and as a caller of such members.
type relays struct {
	hub          relay.Hub
	moved        meter
	warned       limitWarnings
	registerPort uint16

	// The event loop owns the remaining fields.
	links    map[pki.ID]*relayLink
	peers    map[pki.ID]*relayedPeer
	lookupAt time.Time
	offerAt  time.Time // when relay.offer was last seen to be on
}

// A relayLink is a running stream to one of the node's relays.
type relayLink struct {
	transport.RelayLink
	stop context.CancelFunc
}

// A relayedPeer is a peer that the node is connected to through a relay.
type relayedPeer struct {
	paths    []string
	directAt time.Time // when to try a direct connection next
	warnedAt time.Time
}

func relaySettings(c config.Relay) gossip.RelaySettings {
	if slices.Contains(c.Use, config.RelayNone) {
		c.Use = nil
	}
	return gossip.RelaySettings{Offer: c.Offer, Use: c.Use}
}

// applyRelays carries out the effects that concern relays.
func (n *Node) applyRelays(effects gossip.Effects) {
	m := n.member.Load()
	if m == nil {
		return
	}
	for _, id := range effects.Rerouted {
		m.pool.Move(id, n.machine.Addresses(id))
	}
	for _, notice := range effects.Notices {
		// Calls through a relay that hangs would otherwise wait for their keepalive.
		if evicted := notice.Kind == gossip.KindEvicted; evicted || notice.Kind == gossip.KindDead {
			if e := n.machine.Held(notice.Peer); e != nil && e.State.Fallen() {
				m.registry.CloseVia(e.Addresses, evicted)
			}
		}
	}
	if !effects.Relays {
		return
	}
	wanted := n.machine.WantedRelays()
	for id, l := range n.relays.links {
		if !slices.ContainsFunc(wanted, func(c *view.Contact) bool { return c.ID == id }) {
			l.stop()
			delete(n.relays.links, id)
		}
	}
	for _, c := range wanted {
		if l := n.relays.links[c.ID]; l != nil {
			l.Relay.Store(c)
		} else {
			n.startLink(m, c)
		}
	}
}

// startLink connects to a relay in the background, and reports the outcome to the machine.
func (n *Node) startLink(m *member, to *view.Contact) {
	ctx, stop := context.WithCancel(context.Background())
	l := &relayLink{stop: stop}
	report := func(f func(time.Time, *gossip.Machine)) {
		n.post(func(now time.Time, machine *gossip.Machine) {
			if n.relays.links[to.ID] == l {
				f(now, machine)
			}
		})
	}
	l.Config = transport.PoolConfig{Source: doors{n}, Registry: m.registry, Dial: n.dial}
	l.Port, l.Contact = m.gossip.port, n.contact.Load
	l.Up = func(s gossip.RelayState) {
		report(func(now time.Time, machine *gossip.Machine) { machine.RelayUp(now, to.ID, s) })
	}
	l.Relay.Store(to)
	n.relays.links[to.ID] = l
	n.tasks.Go(func() {
		defer stop()
		err := l.Run(ctx)
		report(func(now time.Time, machine *gossip.Machine) {
			delete(n.relays.links, to.ID)
			machine.RelayDown(now, to.ID, err.Reason, err.Full)
		})
	})
}

// close ends all links and relayed connections. The event loop must have ended.
func (r *relays) close() {
	for _, l := range r.links {
		l.stop()
	}
	r.hub.Close()
}

// watchRelays does the periodic work for relays. It runs in the event loop.
func (n *Node) watchRelays(now time.Time) {
	m, r := n.member.Load(), &n.relays
	r.hub.Enforce(n.trust.Load().MinEpoch) // memberships expire
	n.enforceOptOut(now)
	if !now.Before(r.lookupAt) {
		for _, name := range n.machine.MissingRelays(now) {
			r.lookupAt = now.Add(relayLookupEvery)
			n.relocate(name)
		}
	}
	before := r.peers
	r.peers = map[pki.ID]*relayedPeer{}
	for id, carriers := range m.registry.Relayed() {
		p, paths := before[id], n.machine.Addresses(id)
		if p == nil {
			p = &relayedPeer{paths: paths, directAt: now.Add(directEvery)}
		}
		r.peers[id] = p
		if !now.Before(p.directAt) || !slices.Equal(p.paths, paths) {
			p.paths, p.directAt = paths, now.Add(directEvery)
			n.tasks.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 3*dialTimeout)
				defer cancel()
				defer n.life.whenStopped(cancel)()
				m.pool.PreferDirect(ctx, id, paths)
			})
		}
		n.warnThrottled(now, id, p, carriers)
	}
}

// enforceOptOut closes the connections that the settings no longer allow. Turning off relay.use keeps
// members out, so it applies at once. After relay.offer is turned off, calls have stop.timeout to end.
func (n *Node) enforceOptOut(now time.Time) {
	cfg, r := n.cfg.Load(), &n.relays
	if len(relaySettings(cfg.Relay).Use) == 0 {
		n.member.Load().registry.CloseRelayedInbound()
	}
	if cfg.Relay.Offer {
		r.offerAt = now
	} else if now.Sub(r.offerAt) >= cfg.Stop.Timeout+hostsEvery {
		r.hub.CloseConnections()
	}
}

// warnThrottled tells the operator if a relay slows the calls of programs to a peer.
func (n *Node) warnThrottled(now time.Time, id pki.ID, p *relayedPeer, carriers []string) {
	for _, r := range n.machine.Relays(id) {
		if r.Throttled && slices.Contains(carriers, r.Address) && now.Sub(p.warnedAt) >= directEvery {
			p.warnedAt = now
			n.events.tell(gossip.Notice{
				Kind: gossip.KindRelay, Severity: gossip.Warning, Peer: id, Name: n.machine.Held(id).Name,
				Detail: gossip.ThrottledAdvice("calls to this peer", n.machine.RelayName(r.Address)),
			})
		}
	}
}

// tokenAddresses returns the registration addresses of the node and its relays. A node that may be
// about to take relays waits for them, because its own addresses would not work.
func (n *Node) tokenAddresses(ctx context.Context, m *member) (addresses []string) {
	if own := m.tokenHosts.Load(); own != nil {
		addresses = *own
	}
	ctx, halfOver := withinHalf(ctx)
	defer halfOver()
	ctx, cancel := context.WithTimeout(ctx, tokenWait)
	defer cancel()
	own, pending := addresses, false
	check := func(now time.Time, m *gossip.Machine) {
		addresses, pending = m.TokenAddresses(own), m.RelaysPending(now)
	}
	for n.doWhenFree(ctx, check) == nil && pending {
		select {
		case <-time.After(peerPoll):
		case <-ctx.Done():
			return addresses
		}
	}
	return addresses
}

// describeRelays adds the node's work as a relay and its latest connection attempts to p.
func (n *Node) describeRelays(m *member, p *admin.Picture) {
	s := n.relays.hub.Stats()
	p.Relaying = admin.Relaying{
		Edges: s.Edges, Connections: s.Connections, Bytes: s.Bytes, Rate: n.relays.moved.Rate(p.Now),
		Limit: uint64(n.cfg.Load().Relay.Rate), Waited: s.Waited, Throttled: s.Throttled, Full: len(s.Edges) == relay.MaxEdges, //nolint:gosec // validated
	}
	p.Dials = map[pki.ID]admin.Dials{}
	for _, peer := range p.Gossip.Peers {
		log, ok := m.registry.Dials(peer.ID)
		if !ok {
			continue
		}
		var d admin.Dials
		for _, path := range peer.Paths() {
			address, relayed := view.SplitPath(path)
			if relayed && address == log.Via && !peer.Unreachable && !peer.State.Fallen() {
				d.Via = address
			}
			if f, failed := log.Failures[path]; failed {
				d.Failures = append(d.Failures, admin.DialFailure{Address: address, Relayed: relayed, Error: f.Error, At: f.At})
			}
		}
		p.Dials[peer.ID] = d
	}
}
