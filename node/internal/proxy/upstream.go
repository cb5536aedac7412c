package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/offers"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A Network is the node as forwards see it.
type Network interface {
	// Order returns all available peers, and Serving those that match a selector.
	Order() []gossip.Place
	Serving(selector string) []gossip.Place

	// Connect returns a load-balanced connection to the providers that s describes.
	Connect(s Selection) (*grpc.ClientConn, error)
}

// withSelf returns a network in which the node itself is a provider too, if n has one. Otherwise, it returns n.
func withSelf(n Network) Network {
	if local, ok := n.(interface{ WithSelf() Network }); ok {
		return local.WithSelf()
	}
	return n
}

// includesSelf reports whether a forward uses the node's own route. The older protocols need a setting for that, because
// a peer-to-peer program may rely on reaching another member.
func includesSelf(rule config.Passage) bool {
	return rule.Local || rule.Protocol == config.ProtocolGRPCApp || rule.Protocol == config.ProtocolHTTPProxy
}

// A Selection describes the providers that a forward uses.
type Selection struct {
	Target string                  // as for package client
	Keep   func(gossip.Place) bool // which of the target's peers may get calls
	Find   []Search                // what to look for in a network larger than the view
	Use    Use

	// Allow, if not nil, must accept each provider as it appears in its handshake, for as long as the
	// connection lasts.
	Allow func(allow.Member) error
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

// A Search is for the providers of a service, or only for one member or the holders of a role.
type Search struct {
	Service pki.Selector
	Peer    pki.ID
	Role    string
}

// Searches returns one search for each entry of a list, because a search for the service alone stops
// after a few providers, which may all be excluded.
func Searches(service pki.Selector, list config.AllowList) (searches []Search) {
	ids, everyone := list.IDs()
	if everyone {
		ids = []pki.ID{{}} // the zero ID stands for any provider
	}
	for _, id := range ids {
		searches = append(searches, Search{Service: service, Peer: id})
	}
	for _, role := range list.Roles() {
		searches = append(searches, Search{Service: service, Role: role})
	}
	return searches
}

// An upstream is the connection that a forward uses with one version of its settings.
type upstream struct {
	config.Passage
	network Network
	peers   func(context.Context) []gossip.Peer
	calls   *inflight.Tracker
	list    allow.List
	use     Use
	named   bool // the caller has chosen the list, so the providers outside it are of no interest

	// If via is set, it leads to peer, and replaces the load-balanced connection.
	peer  pki.ID
	chain pki.Chain // of peer, which may be outside the query order; may be zero
	via   grpc.ClientConnInterface

	services serviceCache // of a proxy's rule for every service

	rolesCommand func(pki.Chain, string) string

	// siblings are the other services on the port, if this one is reflection or health. Many
	// unrelated servers provide those, so only the servers of the siblings are asked.
	siblings []config.Passage

	users    int             // guarded by the lock of upstreams
	replaced *atomic.Bool    // shared with the upstreams that are narrowed from this one
	draining context.Context //nolint:containedctx // ends when the settings no longer apply to new calls
	drain    context.CancelFunc

	failure   atomic.Pointer[[]health.Check] // nil unless the path is failing
	retesting sync.Once
	ctx       context.Context //nolint:containedctx // ends the retests
	cancel    context.CancelFunc

	mu   sync.Mutex
	made *grpc.ClientConn
	lent *grpc.ClientConn // for a test of one service of a proxy: the proxy's open connection for it, if any
}

// auxiliary reports whether a service describes its server rather than doing a job of its own.
func auxiliary(service string) bool {
	return service == healthService || strings.HasPrefix(service, "grpc.reflection.")
}

// newUpstream returns the upstream of a rule, which does not connect yet. portRules holds all rules on the same port.
func newUpstream(c ForwardsConfig, rule config.Passage, portRules []config.Passage) *upstream {
	u := &upstream{Passage: rule, network: c.Network, calls: c.Calls, list: allow.Of(rule.Allow), peers: c.Peers, rolesCommand: c.RolesCommand}
	u.replaced = new(atomic.Bool)
	if includesSelf(rule) {
		u.network = withSelf(c.Network)
	}
	u.use = ForCalls
	if u.tunnels() {
		u.use = ForTunnels
	}
	u.ctx, u.cancel = context.WithCancel(context.Background())
	u.draining, u.drain = context.WithCancel(context.Background())
	if protocolOf(rule) == config.ProtocolGRPC && auxiliary(rule.Name()) {
		u.siblings = slices.DeleteFunc(slices.Clone(portRules), func(p config.Passage) bool { return auxiliary(p.Name()) })
	}
	return u
}

// tunnels reports whether the providers have TCP routes.
func (u *upstream) tunnels() bool { return u.TCP() || u.Protocol == config.ProtocolHTTPProxy }

// hasProtocol reports whether an offer has the protocol that the forward needs.
func (u *upstream) hasProtocol(o view.Offer) bool {
	if u.tunnels() {
		return offers.Protocol(o) == config.ProtocolTCP
	}
	return offers.Protocol(o) == protocolOf(u.Passage)
}

// conn returns the load-balanced connection. It is created on first use, because the node may not have joined a
// network when the forward is configured.
func (u *upstream) conn() (*grpc.ClientConn, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.made != nil {
		return u.made, nil
	}
	s := u.selection()
	s.Use = u.use
	var err error
	u.made, err = u.network.Connect(s)
	return u.made, err
}

func (u *upstream) close() {
	u.cancel()
	u.services.close()
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.made != nil {
		_ = u.made.Close()
	}
}

// target returns the gRPC target of the service, with its tag filter and balancing strategy.
func (u *upstream) target() string {
	target := client.Scheme + ":///" + u.Service
	switch {
	case u.Pick == "":
		return target
	case strings.Contains(u.Service, "?"):
		return target + "&pick=" + u.Pick
	}
	return target + "?pick=" + u.Pick
}

// selection describes the providers that the forward uses.
func (u *upstream) selection() Selection {
	s := Selection{Target: u.target(), Keep: u.keeps}
	rules := u.siblings // for reflection and health, search for the servers of the other services on the port
	if len(rules) == 0 {
		rules = []config.Passage{u.Passage}
	}
	for _, rule := range rules {
		selector, _ := pki.ParseSelector(rule.Service) // validated with the configuration
		s.Find = append(s.Find, Searches(selector, rule.Allow)...)
	}
	if len(u.list.Roles()) > 0 {
		s.Allow = func(m allow.Member) error {
			if u.replaced.Load() { // the new list decides about the remaining calls
				return nil
			}
			return u.list.Check(m)
		}
	}
	return s
}

// chainOf returns the chain in the member record of a provider.
func (u *upstream) chainOf(id pki.ID) pki.Chain {
	if u.chain.IsZero() {
		return u.calls.ChainOf(id)
	}
	return u.chain
}

// checkAllowed returns why the forward's allow list excludes a provider, or nil.
func (u *upstream) checkAllowed(p gossip.Place) error { return u.list.Check(u.calls.Provider(p.ID)) }

// keeps reports whether a provider may get calls.
func (u *upstream) keeps(p gossip.Place) bool { return u.checkAllowed(p) == nil && u.suits(p) }

// suits reports whether a provider has the right protocol. If the forward has siblings, the provider must also be an
// allowed provider of one of them.
func (u *upstream) suits(p gossip.Place) bool {
	if !u.hasProtocol(offerOf(p, u.Name())) {
		return false
	}
	return len(u.siblings) == 0 || slices.ContainsFunc(u.siblings, func(s config.Passage) bool {
		selector, _ := pki.ParseSelector(s.Service)
		return offerOf(p, selector.Service).Name != "" && pki.HasTags(p.Tags, selector.Tags) &&
			allow.Of(s.Allow).Check(u.calls.Provider(p.ID)) == nil
	})
}

// providers returns the peers that may get calls now.
func (u *upstream) providers() []gossip.Place {
	if u.Name() == anyService {
		return lists.Filter(u.network.Order(), u.providesAny)
	}
	return slices.DeleteFunc(slices.Clone(u.network.Serving(u.Service)), func(p gossip.Place) bool { return !u.keeps(p) })
}

// providesAny reports whether a proxy's rule for every service can reach one at p.
func (u *upstream) providesAny(p gossip.Place) bool {
	_, query, _ := strings.Cut(u.Service, "?")
	tags, _ := pki.ParseTags(query) // validated with the configuration
	available := func(o view.Offer) bool { return u.hasProtocol(o) && !o.Has(view.OfferUnhealthy) }
	return slices.ContainsFunc(p.Offers, available) && pki.HasTags(p.Tags, tags) && u.checkAllowed(p) == nil
}

// unusedOwnRoute returns the node itself if it would be a provider but for the setting local.
func (u *upstream) unusedOwnRoute() (own gossip.Place, ok bool) {
	if includesSelf(u.Passage) || u.Address == "" { // a connection without a rule has no such setting
		return gossip.Place{}, false
	}
	// The node itself comes first if it is a provider.
	all := withSelf(u.network).Serving(u.Service)
	if len(all) <= len(u.network.Serving(u.Service)) || !u.suits(all[0]) {
		return gossip.Place{}, false
	}
	return all[0], true
}

// allowsNobody reports whether the allow list is set but empty.
func (u *upstream) allowsNobody() bool { return u.Allow == config.Allow() }

// excluded returns a provider that only the allow list keeps out, if no provider may get calls. It prefers one that is
// in the list but evicted. If the caller has chosen the list, it returns only such a one.
func (u *upstream) excluded() (id pki.ID, ok bool) {
	for _, p := range u.network.Serving(u.Service) {
		if u.keeps(p) {
			return pki.ID{}, false
		}
		if !u.suits(p) {
			continue
		}
		firstCandidate := !ok && !u.named
		if firstCandidate || u.list.Matches(p.ID) {
			id, ok = p.ID, true
		}
	}
	return id, ok
}

// missingTags returns the tags of the rule if some of the peers provide its service, but none of those has the tags.
// Otherwise, it returns "".
func (u *upstream) missingTags(peers []gossip.Place) (tags string) {
	want, _ := pki.ParseSelector(u.Service) // validated with the configuration
	for _, p := range peers {
		if offerOf(p, u.Name()).Name == "" {
			continue
		}
		if pki.HasTags(p.Tags, want.Tags) {
			return ""
		}
		_, tags, _ = strings.Cut(u.Service, "?")
	}
	return tags
}

// hint returns a likely reason why there is no provider, to be appended to an error, or "".
func (u *upstream) hint() string {
	if len(u.providers()) > 0 {
		return ""
	}
	if tags := u.missingTags(u.network.Order()); tags != "" {
		return " (members provide it, but none has the tags " + tags + ")"
	}
	for _, p := range u.network.Order() {
		switch o := offerOf(p, u.Name()); {
		case o.Name == "" || errors.Is(u.checkAllowed(p), allow.ErrNotListed):
		case !u.hasProtocol(o):
			return fmt.Sprintf(" (%s routes it with another protocol)", p.Name)
		case o.Has(view.OfferUnhealthy):
			return fmt.Sprintf(" (the backend behind %s is unhealthy)", p.Name)
		}
	}
	if _, ok := u.unusedOwnRoute(); ok {
		return " (only this node provides it, and the forward lacks --local)"
	}
	return ""
}

// upstreams holds the current upstream of a forward, and closes each earlier one after its last call.
type upstreams struct {
	mu  sync.Mutex
	now *upstream
}

func (s *upstreams) current() *upstream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// acquire returns the current upstream, which stays open until the caller releases it.
func (s *upstreams) acquire() *upstream {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now.users++
	return s.now
}

// release undoes acquire. It closes an upstream that has been replaced and has no users left.
func (s *upstreams) release(u *upstream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.users--
	if u.users == 0 && u != s.now {
		go u.close() // in a goroutine, because it waits for the resolver, which may be waiting for the caller
	}
}

// set makes u current, unless it has the same settings as the current one.
func (s *upstreams) set(u *upstream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now
	if old != nil && old.Passage == u.Passage && slices.Equal(old.siblings, u.siblings) {
		return
	}
	if old != nil {
		old.replaced.Store(true)
		old.drain()
	}
	s.now = u
	if old != nil && old.users == 0 {
		go old.close()
	}
}
