// Package upstream is one caller's side of a service: its providers, its connections to them, and why its path last failed.
//
// A [Filter] decides which members may get the caller's calls, and a [Source] lists them for the gRPC resolver and load
// balancer in the files balancer_*.go. Those drive package balance, which picks a provider for each call. An [Upstream]
// offers each call of a forward to one provider after another.
//
// The package must not carry messages, which package proxy does, or hold certificates.
package upstream

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A Network is the node as an upstream sees it.
type Network interface {
	// Snapshot returns the members now. If withSelf is set and the node is a provider, it comes first.
	Snapshot(withSelf bool) Snapshot

	// Connect returns a load-balanced connection.
	Connect(Selection) (*grpc.ClientConn, error)
}

// Config lists what an upstream needs.
type Config struct {
	Network Network
	Calls   *inflight.Tracker

	// Peers returns all known peers, including those that are not available.
	Peers func(context.Context) []gossip.Peer

	// RolesCommand returns the command that adds a role to those of a member, which is this node if the chain is zero.
	RolesCommand func(member pki.Chain, role string) string

	// Probe makes the call that tests the path to a service, and returns nil if the provider accepts it.
	Probe func(ctx context.Context, conn *grpc.ClientConn, service, protocol string, origin Origin) error
}

// An Upstream is the connection that a forward uses with one version of its settings.
type Upstream struct {
	config.Rule
	config Config
	filter Filter
	use    Use
	named  bool   // see Dial
	only   Member // if it has a connection, that replaces the load-balanced one

	services serviceCache // see ForService and ForMember

	users    atomic.Int64    // counted by its holders; the result of ForService can have several
	replaced *atomic.Bool    // shared with the upstreams that are narrowed from this one
	draining context.Context //nolint:containedctx // see Draining
	drain    context.CancelFunc

	failure   atomic.Pointer[[]health.Check] // nil unless the path is failing
	unlisted  bool                           // no status shows the failure, so there are no retests
	retesting sync.Once
	ctx       context.Context //nolint:containedctx // ends the retests
	cancel    context.CancelFunc

	mu   sync.Mutex
	made *grpc.ClientConn
	lent *grpc.ClientConn // see Borrow
}

// A Member is a provider that the caller has chosen.
type Member struct {
	ID    pki.ID
	Chain pki.Chain // for a member that may be outside the query order; may be zero
	Conn  SharedConn
}

// New returns the upstream of a rule, which does not connect yet. portRules holds all rules on the same port.
func New(c Config, rule config.Rule, portRules []config.Rule) *Upstream {
	u := &Upstream{Rule: rule, config: c, filter: ForRule(rule, portRules), use: ForCalls, replaced: new(atomic.Bool)}
	if u.tunnels() {
		u.use = ForTunnels
	}
	u.ctx, u.cancel = context.WithCancel(context.Background())
	u.draining, u.drain = context.WithCancel(context.Background())
	return u
}

// A Dial describes a caller that has no port.
type Dial struct {
	Named   bool   // it has chosen the allow list, so the providers outside it are of no interest
	Program bool   // it is the program that embeds the node
	Only    Member // zero if it takes any provider
}

// NewDialed is like New for a caller that has no port.
func NewDialed(c Config, rule config.Rule, d Dial) *Upstream {
	u := New(c, rule, nil)
	u.unlisted = true
	u.named = d.Named
	u.only = d.Only
	if d.Program {
		u.use = ForProgram
	}
	return u
}

// Narrow returns an upstream with the settings of u for one service, and for one member unless only is zero.
func (u *Upstream) Narrow(service string, only Member) *Upstream {
	rule := u.Rule
	rule.Service = service + strings.TrimPrefix(u.Service, u.Name()) // with the tags
	narrowed := NewDialed(u.config, rule, Dial{Only: only})
	narrowed.replaced = u.replaced
	return narrowed
}

// HasOneProvider reports whether the caller has chosen the only provider.
func (u *Upstream) HasOneProvider() bool { return u.only.Conn != nil }

// Filter returns the description of the upstream's providers.
func (u *Upstream) Filter() Filter { return u.filter }

// Providers applies the upstream's filter to the members now.
func (u *Upstream) Providers() Choice {
	from := u.config.Network.Snapshot(IncludesSelf(u.Rule))
	return Choose(u.filter, from, u.config.Calls.Provider)
}

// tunnels reports whether the providers have TCP routes.
func (u *Upstream) tunnels() bool { return u.filter.Protocol == config.ProtocolTCP }

// conn returns the load-balanced connection. It is created on first use, because the node may not have joined a
// network when the forward is configured.
func (u *Upstream) conn() (conn *grpc.ClientConn, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.made == nil {
		u.made, err = u.config.Network.Connect(u.selection(u.use))
	}
	return u.made, err
}

// Connect connects to a provider if necessary, and reports whether that succeeded before ctx ended.
func (u *Upstream) Connect(ctx context.Context) bool {
	conn, err := u.conn()
	return err == nil && inflight.AwaitConnection(ctx, conn)
}

// Draining returns a context that ends when the settings no longer apply to new calls.
func (u *Upstream) Draining() context.Context { return u.draining }

// Drain ends the context of Draining.
func (u *Upstream) Drain() { u.drain() }

// Close closes the connection, and waits for its resolver.
func (u *Upstream) Close() {
	u.cancel()
	u.services.close()

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.made != nil {
		_ = u.made.Close()
	}
}

// Fallback returns why a forward in connection mode must pass on single calls, or "". It falls back if even one
// provider cannot take whole connections, because all connections would otherwise gather at the other providers.
func (u *Upstream) Fallback() string {
	if u.Balance != config.BalanceConnection {
		return ""
	}
	for _, p := range u.Providers().Usable() {
		if !u.filter.Offer(p).Has(view.OfferConnections) {
			return "provider " + p.Name + ` has no route with balance = "connection"`
		}
	}
	return ""
}

// A Holder holds the current upstream of a forward, and closes each earlier one after its last call.
type Holder struct {
	mu  sync.Mutex
	now *Upstream
}

// Current returns the current upstream, which may be closed at any time.
func (h *Holder) Current() *Upstream {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now
}

// Acquire returns the current upstream, which stays open until the caller releases it.
func (h *Holder) Acquire() *Upstream {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.now.users.Add(1)
	return h.now
}

// Release undoes Acquire. It closes an upstream that has been replaced and has no users left.
func (h *Holder) Release(u *Upstream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	remaining := u.users.Add(-1)
	if remaining == 0 && u != h.now {
		go u.Close() // in a goroutine, because it waits for the resolver, which may be waiting for the caller
	}
}

// Set makes u current, unless it has the same settings as the current one.
func (h *Holder) Set(u *Upstream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.now
	if old != nil && old.Rule == u.Rule && old.filter.Equal(u.filter) {
		return
	}
	if old != nil {
		old.replaced.Store(true)
		old.drain()
	}
	h.now = u
	if old != nil && old.users.Load() == 0 {
		go old.Close()
	}
}

// A Selection describes one load-balanced connection.
type Selection struct {
	Target   string // as for [ParseTarget]
	Filter   Filter
	Searches []Search // what to look for in a network larger than the view
	Use      Use
	WithSelf bool // the node's own routes count as providers

	// Handshake, if not nil, must accept each provider as it appears in its handshake, for as long as the
	// connection lasts.
	Handshake func(allow.Member) error
}

// A Use is what a connection to providers carries. It decides how long calls wait for a silent provider.
type Use uint8

// The uses.
const (
	ForTest    Use = iota // a test of the path
	ForCalls              // the calls of a gRPC forward
	ForTunnels            // the tunnels of a TCP forward, or of g2g connect
	ForProgram            // the tunnels of the program that embeds the node
)

// selection describes a connection to the upstream's providers.
func (u *Upstream) selection(use Use) Selection {
	s := Selection{Target: u.target(), Filter: u.filter, Searches: u.filter.Searches(), Use: use, WithSelf: IncludesSelf(u.Rule)}
	if len(u.filter.Allow.Roles()) > 0 {
		// The filter checks the chain in the member record. A grant names a chain, so the one in the handshake must pass too.
		s.Handshake = func(m allow.Member) error {
			if u.replaced.Load() { // the new list decides about the remaining calls
				return nil
			}
			return u.filter.Allow.Check(m)
		}
	}
	return s
}

// target returns the gRPC target of the service, with its tag filter and balancing strategy.
func (u *Upstream) target() string {
	target := Scheme + ":///" + u.Service
	switch {
	case u.Pick == "":
		return target
	case strings.Contains(u.Service, "?"):
		return target + "&pick=" + u.Pick
	}
	return target + "?pick=" + u.Pick
}

// maxCachedServices limits the balancers that a rule for every service keeps between requests, because clients choose the
// names. A balancer closes its connections by itself after a minute without requests.
const maxCachedServices = 128

// ForService is like Narrow, but the tunnels to a service share the result. After its last release, that is closed unless keep
// is set, so that a failed connection does not delay the next attempt, and unknown names take no space.
func (u *Upstream) ForService(service string) (narrowed *Upstream, release func(keep bool)) {
	return u.services.acquire(service, func() *Upstream { return u.Narrow(service, Member{}) })
}

// ForMember is like ForService for the service of u at one member. Unlike a [SharedConn], its connection carries no other
// service, so a route can hold its sessions.
func (u *Upstream) ForMember(id pki.ID) (narrowed *Upstream, release func(keep bool)) {
	return u.services.acquire(id.String(), func() *Upstream {
		member := u.Narrow(u.Name(), Member{})
		member.filter.Peer = id
		member.filter.Unadvertised = true
		return member
	})
}

// Borrow lets a test of u use the open connection that a proxy's rule on the same port has for u's service, if any.
func (u *Upstream) Borrow(from *Upstream) {
	if cached := from.services.lookup(u.Name()); cached != nil && cached.Address == u.Address {
		u.lent = cached.openConn()
	}
}

// A serviceCache holds an upstream for each service that clients have reached through a rule for every service, or
// for each member that they have reached through a forward on members:PORT.
type serviceCache struct {
	mu      sync.Mutex
	entries map[string]*cachedService
}

type cachedService struct {
	*Upstream
	tunnels  int
	lastUsed time.Time
}

// acquire returns the upstream for a service, and creates it if necessary.
func (c *serviceCache) acquire(service string, create func() *Upstream) (u *Upstream, release func(keep bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[service]
	if entry == nil {
		if c.entries == nil {
			c.entries = map[string]*cachedService{}
		}
		entry = &cachedService{Upstream: create()}
		c.entries[service] = entry
	}
	entry.tunnels++
	return entry.Upstream, func(keep bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		entry.tunnels--
		entry.lastUsed = time.Now()
		if entry.tunnels == 0 && !keep {
			c.remove(service)
		}
		if len(c.entries) > maxCachedServices { // the rule's limit on tunnels bounds the entries in use
			c.remove(c.leastRecentlyUsed())
		}
	}
}

// lookup returns the upstream of a service, or nil if it has none.
func (c *serviceCache) lookup(service string) *Upstream {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.entries[service]; entry != nil {
		return entry.Upstream
	}
	return nil
}

// leastRecentlyUsed returns the service that has had no tunnel for longest, or "". The caller holds the lock.
func (c *serviceCache) leastRecentlyUsed() (oldest string) {
	for service, entry := range c.entries {
		if entry.tunnels == 0 && (oldest == "" || entry.lastUsed.Before(c.entries[oldest].lastUsed)) {
			oldest = service
		}
	}
	return oldest
}

// remove closes the upstream of a service, if it has one. The caller holds the lock.
func (c *serviceCache) remove(service string) {
	if entry := c.entries[service]; entry != nil {
		delete(c.entries, service)
		go entry.Close() // in a goroutine, because it waits for the resolver
	}
}

// close closes all upstreams.
func (c *serviceCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for service := range c.entries {
		c.remove(service)
	}
}
