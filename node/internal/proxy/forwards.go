package proxy

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A Network is the node as forwards see it.
type Network interface {
	upstream.Network

	// FindMember returns the server-mode member that has a name or ID prefix, which may be this node. It considers the
	// members outside the list only if none inside matches, and returns no connection for those.
	FindMember(ctx context.Context, text string, list config.AllowList) (*view.MemberRecord, upstream.SharedConn, error)

	// CheckMembership returns an error if this node knows that it is no longer a member.
	CheckMembership(ctx context.Context) error
}

// ForwardsConfig is what [Forwards] need of their node.
type ForwardsConfig struct {
	Listen     func(network, address string) (net.Listener, error)
	Network    Network
	Calls      *inflight.Tracker
	MaxMessage int
	Log        *slog.Logger

	// Routes holds the node's own routes, which then refuse the calls that would loop through these forwards. It may
	// be nil, and must not have had a call yet.
	Routes *Routes

	// Handover holds the ports and tunnels that outlive a restart. It may be nil.
	Handover *sockets.Handover

	Spools *SpoolDir // may be nil

	// ProviderRestarts returns a context that ends when the peer of a stream announces its restart. The function and its
	// result may be nil.
	ProviderRestarts func(stream context.Context) context.Context

	// Peers returns all known peers, including those that are not available. It may be nil.
	Peers func(context.Context) []gossip.Peer

	// RolesCommand returns the command that adds a role to those of a member, which is this node if the
	// chain is zero. It may be nil.
	RolesCommand func(member pki.Chain, role string) string
}

// upstream returns what the upstreams of the forwards need.
func (c ForwardsConfig) upstream() upstream.Config {
	return upstream.Config{Network: c.Network, Calls: c.Calls, Peers: c.Peers, RolesCommand: c.RolesCommand, Probe: probe}
}

// Forwards passes the calls and connections of local programs to other members. Only one change may
// be in progress at a time, and none after GracefulStop or Stop has been called.
type Forwards struct {
	config   ForwardsConfig
	entries  atomic.Pointer[[]entry] // in the order of the configuration
	draining []entry
	stopping []server // of ports that were closed or changed their protocol
	tasks    sync.WaitGroup
	dialer   dialer
}

// An entry is one forward rule in effect.
type entry struct {
	*forward
	port *port
}

// A ForwardStatus is a forward in effect.
type ForwardStatus struct {
	config.Rule
	Bound     string // the address that it listens on
	Providers int    // available peers that may get its calls
	Running   int
	InUse     string          // space-separated IDs of the providers that get its calls
	Checks    *[]health.Check // why the path is failing, with the verdict first, or nil; must not be modified
	Fallback  string          // why it passes on single calls instead of connections

	MostlyErrors bool // of its recent calls
}

// NewForwards returns an empty table.
func NewForwards(c ForwardsConfig) *Forwards {
	if c.Peers == nil {
		c.Peers = func(context.Context) []gossip.Peer { return nil }
	}
	if c.RolesCommand == nil {
		c.RolesCommand = func(pki.Chain, string) string { return "" }
	}
	if c.Handover == nil {
		c.Handover = new(sockets.Handover)
	}
	if c.ProviderRestarts == nil {
		c.ProviderRestarts = func(context.Context) context.Context { return nil }
	}
	f := &Forwards{config: c, dialer: dialer{tunnelServer: newTunnelServer(new(port), c), forwards: map[dialKey]*dialed{}}}
	f.dialer.closing, f.dialer.close = context.WithCancel(context.Background())
	f.entries.Store(new([]entry))
	if c.Routes != nil {
		c.Routes.forwards = f
	}
	return f
}

// PortKey identifies the port of a rule across reloads and restarts. Each rule with port 0 has its own.
func PortKey(rule config.Rule) string { return sockets.ListenerKey(rule.Address, rule.Service) }

// open takes the inherited listener of a rule, or binds its address.
func (f *Forwards) open(rule config.Rule) (_ *port, err error) {
	p := &port{key: PortKey(rule), gate: newGate(f.config.Log.With("listen", rule.Address))}
	p.listener = f.config.Handover.TakeListener(p.key)
	if p.listener == nil {
		p.listener, err = f.config.Listen("tcp", rule.Address)
	}
	if err != nil {
		return nil, err
	}

	if rule.MemberPort() != "" {
		p.members = newMemberPorts(p.key, p.listener, f.config)
		p.listener = p.members.listeners
	}

	p.socket = sockets.NewSharedListener(p.listener)
	p.address = addrPortOf(p.listener.Addr())
	p.file, _ = p.listener.(socketFile)
	return p, nil
}

// A Change is a new set of forwards whose ports are bound. Call Commit or Cancel.
type Change struct {
	forwards *Forwards
	rules    []config.Rule
	ports    []*port // of each rule
	opened   []*port
}

// Prepare binds the ports that rules need. If it fails, nothing has changed.
func (f *Forwards) Prepare(rules []config.Rule) (*Change, error) {
	c := &Change{forwards: f, rules: rules}
	available := map[string][]*port{}
	for _, e := range *f.entries.Load() {
		if e.port.failure() == nil { // a Unix socket whose file was deleted is not reused
			available[e.port.key] = append(available[e.port.key], e.port)
		}
	}

	for _, rule := range rules {
		key := PortKey(rule)
		if len(available[key]) == 0 {
			p, err := f.open(rule)
			if err != nil {
				c.Cancel()
				return nil, fmt.Errorf("open local port for forward %s: %w", rule.Service, err)
			}
			available[key] = []*port{p}
			c.opened = append(c.opened, p)
		}

		c.ports = append(c.ports, available[key][0])
		if key != rule.Address { // rules share a fixed port, but each rule with port 0 has its own
			available[key] = available[key][1:]
		}
	}
	return c, nil
}

// Cancel closes the ports that Prepare bound.
func (c *Change) Cancel() {
	for _, p := range c.opened {
		_ = p.socket.Close()
	}
}

// Commit replaces the forwards. Calls to providers that are no longer allowed end at once. Calls
// through a forward that was removed can continue for grace.
func (c *Change) Commit(grace time.Duration) {
	f := c.forwards
	old := *f.entries.Load()
	byPort := map[*port][]config.Rule{}
	for i, rule := range c.rules {
		byPort[c.ports[i]] = append(byPort[c.ports[i]], rule)
	}
	f.draining = slices.DeleteFunc(f.draining, func(e entry) bool { return e.rule.Drained() })

	// Build the new entries, and the table of forwards for each port.
	next := make([]entry, len(c.rules))
	tables := map[*port]map[string]*forward{}
	for i, rule := range c.rules {
		p := c.ports[i]
		next[i] = entry{f.forwardFor(p, rule), p}
		next[i].upstreams.Set(upstream.New(f.config.upstream(), rule, byPort[p]))
		if tables[p] == nil {
			tables[p] = map[string]*forward{}
		}
		tables[p][rule.Name()] = next[i].forward
	}

	// The first rule of a port gives the settings that apply to the whole port.
	for p, table := range tables {
		p.gate.set(byPort[p][0].Networks())
		if p.file != nil {
			if err := p.file.Chmod(byPort[p][0].SocketMode); err != nil {
				f.config.Log.Error("failed to set the mode of a forward's socket", "error", err)
			}
		}
		f.serve(p, table, modeOf(byPort[p][0]), grace)
	}
	f.entries.Store(&next)

	// Retire the ports and forwards that the new configuration no longer has.
	for _, e := range old {
		if tables[e.port] == nil && e.port.server != nil {
			_ = e.port.socket.Close()
			f.retire(e.port, grace)
		}
		if !slices.Contains(next, e) {
			e.upstreams.Current().Drain()
			e.rule.Retire(grace, func() { go e.upstreams.Current().Close() })
			f.draining = append(f.draining, e)
		}
	}

	// Apply the new allow lists to the calls in flight.
	for _, e := range next {
		e.rule.SetAllow(e.upstreams.Current().Filter().Allow)
	}
	for _, e := range f.draining {
		e.restrictTo(next)
	}
	f.restrictDialed()
}

// restrictTo restricts a removed forward to the providers that the remaining forwards of its service allow.
func (e entry) restrictTo(remaining []entry) {
	var lists []allow.List
	for _, other := range remaining {
		if other.service == e.service {
			lists = append(lists, other.upstreams.Current().Filter().Allow)
		}
	}
	if len(lists) > 0 {
		e.rule.SetAllow(e.upstreams.Current().Filter().Allow, lists...)
	}
}

// forwardFor returns the port's existing forward for a rule's service, or a new one if there is none or the protocol
// has changed.
func (f *Forwards) forwardFor(p *port, rule config.Rule) *forward {
	if p.server != nil && p.mode.protocol == protocolOf(rule) {
		if kept := (*p.table.Load())[rule.Name()]; kept != nil {
			return kept
		}
	}
	f.config.Log.Info("forwarding local port to service", "service", rule.Service, "listen", p.boundAddress(rule))
	return f.newForward(rule)
}

func (f *Forwards) newForward(rule config.Rule) *forward {
	return &forward{
		service: rule.Name(), protocol: protocolOf(rule), rule: f.config.Calls.NewRule(inflight.Client, rule.Name(), allow.Of(rule.Allow)),
		limits: newLimits(rule, f.config.MaxMessage, f.config.Log), log: f.config.Log, logged: rate.Sometimes{First: 1, Interval: logEvery},
		network: f.config.Network,
	}
}

// serve makes a port serve the forwards in table. If the mode has changed, a new server takes over the socket, and the
// old server's calls can continue for grace.
func (f *Forwards) serve(p *port, table map[string]*forward, m mode, grace time.Duration) {
	if p.server != nil && p.mode == m {
		p.table.Store(&table)
		p.usage.reconsider(table)
		return
	}

	p.usage.reset()
	l := p.socket.Next()
	if p.server != nil {
		f.retire(p, grace)
	}

	p.table, p.mode = new(forwardTable), m
	p.table.Store(&table)
	switch m.protocol {
	case config.ProtocolTCP:
		tunnels := newTunnelServer(p, f.config)
		tunnels.running.Add(1) // for Serve
		p.server = tunnels
	case config.ProtocolHTTPProxy:
		p.server = newHTTPServer(p, f.config)
	default:
		p.server = newGRPCServer(p, f.config)
	}

	s := p.server
	f.tasks.Go(func() { s.Serve(l) })
}

// retire stops the server of a port after its calls have ended, or after grace.
func (f *Forwards) retire(p *port, grace time.Duration) {
	s := p.server
	p.server = nil
	f.stopping = append(slices.DeleteFunc(f.stopping, server.Stopped), s)
	f.tasks.Go(func() {
		// The extra second lets the rules end their calls with a status before the connections close.
		defer time.AfterFunc(grace+time.Second, s.Stop).Stop()
		s.GracefulStop()
	})
}

// Status returns the forwards, in the order of the configuration.
func (f *Forwards) Status() (list []ForwardStatus) {
	for _, e := range *f.entries.Load() {
		up := e.upstreams.Current()
		failure := cmp.Or(e.port.failure(), up.Failure())
		providers := up.Providers().Usable()
		if m := e.port.members; m != nil {
			failure = m.failures()
			providers = lists.Filter(providers, func(p gossip.Place) bool { return m.listeners.has(sockets.MemberAddress(p.ID)) })
		}
		_, portFails := e.port.usage.onlyUnknown()
		list = append(list, ForwardStatus{
			Rule: up.Rule, Bound: e.port.boundAddress(up.Rule), Providers: len(providers), Running: e.rule.Running(),
			Checks: failure, Fallback: up.Fallback(),
			InUse: strings.Join(e.rule.RecentPeers(), " "), MostlyErrors: portFails || e.rule.MostlyErrors(),
		})
	}
	return list
}

// closePorts closes all ports, and returns the servers that may still have calls.
func (f *Forwards) closePorts() []server {
	f.dialer.list(true) // only to stop the dialer from opening more tunnels
	all := append(slices.Clone(f.stopping), f.dialer.tunnelServer)
	for _, e := range *f.entries.Load() {
		_ = e.port.socket.Close()
		if !slices.Contains(all, e.port.server) {
			all = append(all, e.port.server)
		}
	}
	return all
}

// GracefulStop closes all ports and waits for their calls to end.
func (f *Forwards) GracefulStop() {
	var all sync.WaitGroup
	for _, s := range f.closePorts() {
		all.Go(s.GracefulStop)
	}
	all.Wait()
}

// Stop closes all ports and ends their calls.
func (f *Forwards) Stop() {
	for _, s := range f.closePorts() {
		s.Stop()
	}
}

// Close is like Stop, but also closes the connections to peers and waits for the ports to stop.
func (f *Forwards) Close() {
	f.Stop()
	for _, e := range slices.Concat(*f.entries.Load(), f.draining) {
		e.upstreams.Current().Close()
	}
	for _, d := range f.dialer.list(true) {
		d.upstreams.Current().Close()
	}
	f.GracefulStop()
	f.tasks.Wait()
}
