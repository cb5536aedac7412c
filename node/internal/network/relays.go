package network

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// DirectEvery is how often a node that reaches a peer through a relay tries to connect directly.
	// It is also the least time between two warnings that those connections are slowed.
	DirectEvery = 10 * time.Minute

	// relayLookupEvery is how often a node searches for a relay in relay.use that is not in its view.
	relayLookupEvery = 30 * time.Second

	// tokenWait is how long a new token waits for the node's relays.
	tokenWait = 8 * time.Second

	// directTimeout limits an attempt to replace a relayed connection with a direct one.
	directTimeout = 3 * time.Second
)

// RelaysConfig lists what Relays needs.
type RelaysConfig struct {
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Settings func() *config.Config
	Dial     transport.Dialer
	DialFrom direct.Dialer // nil if the program has its own dialer

	// Relocate searches the network for a peer in the background.
	Relocate func(peer string)
}

// Relays is a node's state as a relay, as a member that uses relays, and as a caller of such members.
type Relays struct {
	RelaysConfig
	Hub    relay.Hub
	Direct direct.Manager
	moved  base.Meter
	warned [len(limitWarnings)]rate.Sometimes

	restarts    chan struct{} // see HoldCallers
	reconciling sync.Map      // has the ID of each peer with a call of reconcile in progress

	// Where the node accepts relayed connections. Set them before it serves.
	Port         *transport.Port
	RegisterPort uint16

	// Owned by the event loop.
	record   *view.MemberRecord // the member record that the hub follows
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
	detour   detourRetry
}

// NewRelays returns the state of a node without relays. It starts no goroutines.
func NewRelays(cfg RelaysConfig) *Relays {
	r := &Relays{RelaysConfig: cfg, links: map[pki.ID]*relayLink{}, restarts: make(chan struct{})}
	for i := range r.warned {
		r.warned[i].Interval = limitWarningEvery
	}
	r.Hub.Moved = r.moved.Add
	r.Hub.Reached = r.reportLimit
	r.Direct.Dial = cfg.DialFrom
	r.Direct.Obstacle = r.obstacle
	r.Direct.Lost = r.reconcile
	return r
}

// Hooks keeps the links and the hub in step with the machine.
func (r *Relays) Hooks() core.Hooks { return core.Hooks{Effects: r.apply, Periodic: r.maintain} }

// Reload applies changed settings. It runs in the event loop, or before the node runs.
func (r *Relays) Reload(now time.Time) {
	r.configureHub()
	r.Direct.Enforce()
	if m := r.Self.Member(); m != nil && m.Listening() {
		r.enforceOptOut(now)
	}
}

// RelaySettings converts the relay settings for the machine.
func RelaySettings(c config.Relay) gossip.RelaySettings {
	if slices.Contains(c.Use, config.RelayNone) {
		c.Use = nil
	}
	return gossip.RelaySettings{Offer: c.Offer, Use: c.Use}
}

// apply carries out the effects that concern relays.
func (r *Relays) apply(machine *gossip.Machine, effects gossip.Effects) {
	if c := machine.MemberRecord(); c != r.record {
		r.record = c
		r.configureHub()
	}

	m := r.Self.Member()
	if m == nil {
		return
	}

	if effects.Trust {
		r.Hub.Enforce(machine.Trust().MinEpoch)
	}
	for _, id := range effects.Rerouted {
		m.Pool.Move(id, machine.Addresses(id))
		if r.Direct.KeepPaths(id, nil) != nil { // the peer may have moved, and cannot call a node in client mode
			r.reconcile(id)
		}
	}

	for _, event := range effects.Events {
		// Calls through a relay that hangs would otherwise wait for their keepalive.
		if evicted := event.Kind == gossip.KindEvicted; evicted || event.Kind == gossip.KindDead {
			if e := machine.Held(event.Peer); e != nil && e.State.Fallen() {
				// A live relay can have the same address, as pods in two clusters do.
				isGone := func(address string) bool { return evicted || machine.RelayName(address) == address }
				m.Registry.CloseVia(lists.Filter(e.Addresses, isGone), evicted)
			}
		}
	}

	if !effects.Relays {
		return
	}

	// Stop the links to relays that are no longer wanted, then update or start the others.
	wanted := machine.WantedRelays()
	for id, l := range r.links {
		if !slices.ContainsFunc(wanted, func(c *view.MemberRecord) bool { return c.ID == id }) {
			l.stop()
			delete(r.links, id)
		}
	}
	for _, c := range wanted {
		if l := r.links[c.ID]; l != nil {
			l.Relay.Store(c)
		} else {
			r.startLink(m, c)
		}
	}
}

// startLink connects to a relay in the background, and reports the outcome to the machine.
func (r *Relays) startLink(m *core.Member, to *view.MemberRecord) {
	ctx, stop := context.WithCancel(context.Background())
	l := &relayLink{stop: stop}
	post := func(f func(time.Time, *gossip.Machine)) {
		r.Loop.Post(func(now time.Time, machine *gossip.Machine) {
			if r.links[to.ID] == l { // a link that was stopped or replaced reports nothing
				f(now, machine)
			}
		})
	}

	l.Config = transport.PoolConfig{Source: r.Self, Registry: m.Registry, Dial: r.Dial}
	l.Port, l.MemberRecord = r.Port, r.Self.MemberRecord
	l.Restarts = r.restarts
	l.Up = func(s gossip.RelayState) {
		post(func(now time.Time, machine *gossip.Machine) { machine.RelayUp(now, to.ID, s) })
	}
	l.Relay.Store(to)
	r.links[to.ID] = l

	r.Loop.Go(func() {
		defer stop()
		err := l.Run(ctx)
		post(func(now time.Time, machine *gossip.Machine) {
			delete(r.links, to.ID)
			machine.RelayDown(now, to.ID, err.Reason, err.Full)
		})
	})
}

// HoldCallers asks the node's relays to keep its callers waiting while it restarts. It may be called only once.
func (r *Relays) HoldCallers() { close(r.restarts) }

// Close ends all links and relayed connections. The event loop must have ended.
func (r *Relays) Close() {
	for _, l := range r.links {
		l.stop()
	}
	r.Hub.Close()
}

// maintain enforces the settings, searches for missing relays and tries direct paths.
func (r *Relays) maintain(now time.Time, machine *gossip.Machine) {
	m := r.Self.Member()
	r.Hub.Enforce(r.Self.Trust().MinEpoch) // memberships expire
	r.enforceOptOut(now)
	if !now.Before(r.lookupAt) {
		for _, name := range machine.MissingRelays(now) {
			r.lookupAt = now.Add(relayLookupEvery)
			r.Relocate(name)
		}
	}
	// Rebuild the set of relayed peers, and try a direct path to those that are due or have new addresses.
	previous := r.peers
	r.peers = map[pki.ID]*relayedPeer{}
	for id, carriers := range m.Registry.Relayed() {
		peer := previous[id]
		paths := machine.Addresses(id)
		if peer == nil {
			peer = &relayedPeer{paths: paths, directAt: now.Add(DirectEvery)}
		}
		r.peers[id] = peer
		r.retryDirect(now, id, peer, paths)
		r.leaveDetour(now, id, peer, carriers)
		r.warnThrottled(now, machine, id, peer, carriers)
	}
}

// enforceOptOut closes the connections that the settings no longer allow. Turning off relay.use keeps
// members out, so it applies at once. After relay.offer is turned off, calls have stop.timeout to end.
func (r *Relays) enforceOptOut(now time.Time) {
	cfg := r.Settings()
	if len(RelaySettings(cfg.Relay).Use) == 0 {
		r.Self.Member().Registry.CloseRelayedInbound()
	}
	if cfg.Relay.Offer {
		r.offerAt = now
	} else if now.Sub(r.offerAt) >= cfg.Stop.Timeout+core.HookPeriod {
		r.Hub.CloseConnections()
	}
}

// warnThrottled emits a warning if a relay slows the calls of programs to a peer. Carriers are the addresses of
// the relays that those calls go through.
func (r *Relays) warnThrottled(now time.Time, machine *gossip.Machine, id pki.ID, p *relayedPeer, carriers []string) {
	for _, via := range machine.Relays(id) {
		limited := via.Throttled && !r.isOwn(via.Address) // a relay does not limit its own calls
		if limited && slices.Contains(carriers, via.Address) && now.Sub(p.warnedAt) >= DirectEvery {
			p.warnedAt = now
			r.Events.Emit(gossip.Event{
				Kind: gossip.KindRelay, Severity: gossip.Warning, Peer: id, Name: machine.Held(id).Name,
				Detail: gossip.ThrottledAdvice("calls to this peer", machine.RelayName(via.Address)),
			})
		}
	}
}

// TokenAddresses returns the node's own registration addresses together with those of its relays. If
// the node may be about to take relays, it waits for them, because its own addresses would not work.
func (r *Relays) TokenAddresses(ctx context.Context, own []string) []string {
	ctx, cancelHalf := core.WithinHalf(ctx)
	defer cancelHalf()
	ctx, cancel := context.WithTimeout(ctx, tokenWait)
	defer cancel()
	addresses := own
	_ = r.Self.Await(ctx, core.PeerPoll, func(now time.Time, m *gossip.Machine) bool { // a timeout leaves the last result
		addresses = m.TokenAddresses(own)
		return !m.RelaysPending(now)
	})
	return addresses
}

// Describe adds the node's work as a relay and its latest connection attempts to a snapshot.
func (r *Relays) Describe(m *core.Member, p *core.Snapshot) {
	stats := r.Hub.Stats()
	p.Relaying = core.Relaying{
		Stats: stats, Full: len(stats.Edges) == relay.MaxEdges, Paths: r.Direct.Counts(), Rate: r.moved.Rate(p.Now),
		Limit: uint64(r.Settings().Relay.Rate), //nolint:gosec // validated
	}

	p.Dials = map[pki.ID]core.Dials{}
	for _, peer := range p.Gossip.Peers {
		history, ok := m.Registry.Dials(peer.ID)
		if !ok {
			continue
		}

		var dials core.Dials
		for _, path := range peer.Paths() {
			address, relayed := view.SplitPath(path)
			// The relay of the latest connection is reported only while the peer can still be called.
			callable := !peer.Unreachable && !peer.State.Fallen()
			if relayed && address == history.Via && callable {
				dials.Via, dials.Reason = address, history.Outcome.Reason()
			}
			if f, failed := history.Failures[path]; failed {
				dials.Failures = append(dials.Failures, core.DialFailure{Address: address, Relayed: relayed, Error: f.Error, At: f.At, Reason: f.Reason})
			}
		}
		p.Dials[peer.ID] = dials
	}
}
