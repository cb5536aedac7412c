package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// RouteView is one row of g2g route list.
type RouteView struct {
	Service       string   `json:"service"`
	Protocol      string   `json:"protocol"`
	Backend       string   `json:"backend"`
	Allow         []string `json:"allow"` // ["*"] for every member
	ProxyProtocol bool     `json:"proxy_protocol"`
	MemberAddress bool     `json:"member_address"`
	HoldMS        int64    `json:"hold_ms"` // 0 for the default
	Health        string   `json:"health"`
	Error         string   `json:"error"` // of the last health check
	Running       uint32   `json:"running"`
	Balance       string   `json:"balance,omitempty"`
	Denied        []string `json:"denied,omitempty"` // IDs of the callers that it has recently denied
	Drain         bool     `json:"drain"`
	Skipped       bool     `json:"skipped,omitempty"` // g2g route drain --all has left it open
	MostlyErrors  bool     `json:"mostly_errors"`     // over half of at least ten recent calls ended with an error

	rule *adminpb.ProxyRule
	pid  uint32 // of the node
}

// Words that tables show in place of a health. JSON output keeps the health.
const (
	Draining = "draining"
	Errors   = "errors"
)

// Condition returns the route's health as tables show it.
func (r RouteView) Condition() string { return conditionOf(r.Health, r.Drain, r.MostlyErrors) }

func conditionOf(state string, drain, mostlyErrors bool) string {
	switch {
	case drain:
		return Draining
	case mostlyErrors && health.Available(state):
		return Errors
	}
	return state
}

// BackendAdvice returns what to do about the route's Error.
func (r RouteView) BackendAdvice() string {
	if hidden, ok := r.HiddenBackend(); ok {
		return hidden.BackendAdvice()
	}
	return health.BackendAdvice(r.rule)
}

// Down reports whether the route's backend is known to be down.
func (r RouteView) Down() bool { return health.Down(r.rule) }

// Untested reports whether the route has health_check = false, so that its backend is never checked or tested.
func (r RouteView) Untested() bool { return r.rule.GetNoHealthCheck() }

// NotGRPC reports whether the route's backend accepts connections, but does not speak gRPC.
func (r RouteView) NotGRPC() bool {
	return reason.NotGRPC.Explains(reason.Code(r.rule.GetReason()), r.Error)
}

// ForwardView is one row of g2g forward list.
type ForwardView struct {
	Service    string   `json:"service"`
	Protocol   string   `json:"protocol"`
	Listen     string   `json:"listen"` // as bound
	Allow      []string `json:"allow"`
	Pick       string   `json:"pick"`
	Wait       bool     `json:"wait"`
	Local      bool     `json:"local"` // it includes this node's own route, by its setting or by its protocol
	Providers  uint32   `json:"providers"`
	Running    uint32   `json:"running"`
	Sources    []string `json:"sources,omitempty"`
	SocketMode string   `json:"socket_mode,omitempty"`
	Balance    string   `json:"balance,omitempty"`
	Fallback   string   `json:"fallback,omitempty"` // why it passes on single calls despite its balance
	InUse      []string `json:"in_use,omitempty"`   // IDs of the providers that get its calls

	MostlyErrors bool `json:"mostly_errors"` // over half of at least ten recent calls ended with an error

	// Checks has an entry per provider, with the verdict first. Except in the result of
	// [Client.CheckService], it is empty unless the forward is failing.
	Checks []health.Check `json:"checks"`
}

// isFor reports whether the forward calls a service, with or without tags.
func (f ForwardView) isFor(service string) bool { return strings.HasPrefix(f.Service+"?", service+"?") }

// Failure returns why the forward is failing, if it is.
func (f ForwardView) Failure() (health.Check, bool) {
	if len(f.Checks) == 0 || f.Checks[0].Cause == "" {
		return health.Check{}, false
	}
	return f.Checks[0], true
}

// ForMembers reports whether the forward listens on members:PORT. Its checks then list the failures first.
func (f ForwardView) ForMembers() bool { return config.Rule{Address: f.Listen}.MemberPort() != "" }

// checkTime is longer than a node takes to test all of its rules.
const checkTime = 90 * time.Second

// CheckService has the node test the rules of a service, or all rules if service is empty. The routes
// and forwards in the result are those that were tested.
func (c *Client) CheckService(ctx context.Context, service string) (Snapshot, error) {
	s, err := within(ctx, checkTime, c.RPC.CheckService, &adminpb.FindRequest{Service: service})
	if err != nil {
		return Snapshot{}, err
	}
	return SnapshotOf(s), nil
}

// routesOf converts the node's routes. A draining route also counts the calls to the backends that it has replaced,
// because a drain waits for those too.
func routesOf(s *adminpb.Self) (routes []RouteView) {
	for _, r := range s.GetRoutes() {
		route := RouteView{
			Service: r.GetService(), Protocol: r.GetProtocol(), Backend: r.GetAddress(), Allow: cli.NonNil(r.GetAllow()),
			ProxyProtocol: r.GetProxyProtocol(), Health: r.GetHealth(), Error: r.GetError(), Running: r.GetRunning(), Balance: r.GetBalance(),
			Denied: r.GetDenied(), Drain: r.GetDrain(), MostlyErrors: r.GetMostlyErrors(), MemberAddress: r.GetMemberAddress(),
			HoldMS: r.GetHoldMs(), rule: r, pid: s.GetPid(),
		}
		for _, stats := range s.GetServiceStats() {
			if route.Drain && stats.GetService() == route.Service && stats.GetSide() == SideServer {
				route.Running = stats.GetRunning()
			}
		}
		routes = append(routes, route)
	}
	return routes
}

// Explain converts the check of a connection to a service that no forward has made.
func (p Snapshot) Explain(service string, check *adminpb.PathCheck) health.Check {
	return health.ChecksIn(p.snapshot, &adminpb.ProxyRule{Service: service, Checks: []*adminpb.PathCheck{check}})[0]
}

// ForwardsAmong returns the forwards in a result of [Client.CheckService], with advice that considers all forwards of
// an earlier snapshot. The result itself lists only those that were tested.
func (p Snapshot) ForwardsAmong(earlier Snapshot) []ForwardView {
	s := proto.CloneOf(p.snapshot)
	s.Self.Forwards = earlier.snapshot.GetSelf().GetForwards()
	return forwardsOf(s, p.snapshot.GetSelf().GetForwards())
}

func forwardsOf(s *adminpb.Snapshot, rules []*adminpb.ProxyRule) (forwards []ForwardView) {
	for _, r := range rules {
		forwards = append(forwards, ForwardView{
			Service: r.GetService(), Protocol: r.GetProtocol(), Listen: r.GetAddress(), Allow: cli.NonNil(r.GetAllow()),
			Pick: cmp.Or(r.GetPick(), config.PickNear), Wait: r.GetWait(), Providers: r.GetProviders(), Running: r.GetRunning(),
			Checks: cli.NonNil(health.ChecksIn(s, r)), Sources: r.GetSources(), SocketMode: r.GetSocketMode(),
			Balance: r.GetBalance(), Fallback: r.GetFallback(), InUse: r.GetInUse(), Local: r.GetLocal(),
			MostlyErrors: r.GetMostlyErrors(),
		})
	}
	return forwards
}

// ServiceEntry is one service in g2g catalog.
type ServiceEntry struct {
	Service   string         `json:"service"`
	Available int            `json:"available"` // providers that are healthy or unchecked, and have not failed this node
	Providers []ProviderView `json:"providers"`
}

// ProviderView is a member that provides a service.
type ProviderView struct {
	ID        string            `json:"id"`
	Name      string            `json:"name"`
	Self      bool              `json:"self"`
	Protocol  string            `json:"protocol"`
	Health    string            `json:"health"`     // of the backend, or the member's state if it is not alive and reachable
	LatencyMS *float64          `json:"latency_ms"` // RTT from this node; null if not measured
	Tags      map[string]string `json:"tags"`
	LastError *health.Check     `json:"last_error"` // why a failing forward of this node cannot use it; null if none
	Roles     []string          `json:"roles"`      // null if the provider is outside this node's view
	Excluded  bool              `json:"excluded"`   // this node has forwards for the service, and no entry of their lists matches
	Throttled bool              `json:"throttled"`  // this node reaches it through a relay that is at its rate limit
	InUse     bool              `json:"in_use"`     // a forward of this node is sending it calls

	drain        bool // known only for this node's own routes
	mostlyErrors bool
}

// Condition returns the provider's health as tables show it.
func (p ProviderView) Condition() string { return conditionOf(p.Health, p.drain, p.mostlyErrors) }

// addEvidence adds what the node's routes and its own calls show about a provider of a service.
func (p Snapshot) addEvidence(service string, v *ProviderView) {
	v.mostlyErrors = v.Self && slices.Contains(p.GoServicesWithErrors(), service)
	for _, r := range p.Self.Routes {
		if v.Self && r.Service == service {
			v.drain = r.Drain
			v.mostlyErrors = r.MostlyErrors
		}
	}
	for _, b := range p.Self.Balancers {
		name, _, _ := strings.Cut(b.Service, "?")
		if name == service && slices.ContainsFunc(b.Providers, func(s ShareView) bool { return s.ID == v.ID && s.MostlyErrors }) {
			v.mostlyErrors = true
		}
	}
}

// Available reports whether calls can go to the provider. This node's own rules do not count against it.
func (p ProviderView) Available() bool {
	return health.Available(p.Health) && (p.LastError == nil || p.LastError.Cause == health.CauseExcluded || p.LastError.Cause == health.CauseProtocol)
}

// lastError returns why a failing forward for a service cannot use a provider, or nil.
func (p Snapshot) lastError(service, provider string) *health.Check {
	for _, f := range p.Self.Forwards {
		if i := slices.IndexFunc(f.Checks, func(c health.Check) bool { return c.Provider == provider }); i >= 0 && f.isFor(service) {
			return &f.Checks[i]
		}
	}
	return nil
}

// excludes reports whether the node has forwards for a service, and none of their allow lists matches the provider. If
// the provider's roles are not known, any role:NAME entry counts as a match.
func (p Snapshot) excludes(service string, provider ProviderView) bool {
	forwards := cli.Matching(p.Self.Forwards, func(f ForwardView) bool {
		mayCall := f.Local || !provider.Self
		proxies := provider.Protocol == config.ProtocolTCP && p.ProxiesByWildcard(f, service)
		return mayCall && (f.isFor(service) || proxies)
	})
	if len(forwards) == 0 {
		return false
	}
	mayHold := func(entry string) bool {
		if provider.Roles == nil {
			return IsRole(entry)
		}
		return holds(provider.Roles, entry)
	}
	return !slices.ContainsFunc(forwards, func(f ForwardView) bool {
		return grant{entries: f.Allow}.allows(provider.ID) || slices.ContainsFunc(f.Allow, mayHold)
	})
}

// Catalog returns the services of this node and of the given peers, sorted by name. Within a service,
// available providers come first, the nearest at the top. Members that left or were evicted are omitted.
func (p Snapshot) Catalog(peers []PeerView) (entries []ServiceEntry) {
	byService := map[string][]ProviderView{}
	// Roles and throttling are known only for the members in this node's view.
	inView := map[string]PeerView{p.Self.ID: p.Self.asPeer}
	for _, peer := range p.Peers {
		inView[peer.ID] = peer
	}

	for _, peer := range append(slices.Clone(peers), p.Self.asPeer) {
		if peer.State == StateLeft || peer.State == StateEvicted {
			continue
		}

		for _, o := range peer.offers {
			v := ProviderView{
				ID: peer.ID, Name: peer.Name, Self: peer.ID == p.Self.ID, Protocol: o.GetProtocol(),
				Health: health.OfProvider(peer.State, peer.Unreachable, o), Tags: peer.Tags, LastError: p.lastError(o.GetService(), peer.ID),
				Roles: inView[peer.ID].Roles, Throttled: inView[peer.ID].Throttled && peer.State != StateDead,
			}

			p.addEvidence(o.GetService(), &v)
			v.Excluded = p.excludes(o.GetService(), v)
			v.InUse = v.Available() && !v.Excluded && slices.ContainsFunc(p.Self.Forwards, func(f ForwardView) bool {
				return f.isFor(o.GetService()) && slices.Contains(f.InUse, v.ID)
			})
			if peer.State != StateDead {
				v.LatencyMS = peer.LatencyMS
			}

			byService[o.GetService()] = append(byService[o.GetService()], v)
		}
	}

	for _, name := range cli.KeysOf(byService) {
		slices.SortFunc(byService[name], compareProviders)
		entries = append(entries, ServiceEntry{
			Service: name, Providers: byService[name], Available: len(cli.Matching(byService[name], ProviderView.Available)),
		})
	}
	return entries
}

// compareProviders orders the available providers first: this node, then the measured peers by RTT, then the unmeasured
// ones. Names and IDs break ties.
func compareProviders(a, b ProviderView) int {
	rank := func(p ProviderView) (class int, latency float64) {
		switch {
		case !p.Available():
			return 3, 0
		case p.Self:
			return 0, 0
		case p.LatencyMS == nil:
			return 2, 0
		}
		return 1, *p.LatencyMS
	}
	classA, latencyA := rank(a)
	classB, latencyB := rank(b)
	return cmp.Or(cmp.Compare(classA, classB), cmp.Compare(latencyA, latencyB), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// selfAsPeer describes the local node as a provider.
func selfAsPeer(s *adminpb.Self) PeerView {
	self := PeerView{ID: s.GetId(), Name: s.GetName(), State: StateAlive, Tags: map[string]string{}, offers: health.OwnOffers(s)}
	self.Roles = cli.NonNil(s.GetRoles())
	if s.GetEvicted() != "" {
		self.State = StateEvicted
	}
	for _, tag := range s.GetTags() {
		self.Tags[tag.GetKey()] = tag.GetValue()
	}
	return self
}
