package tui

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const thisNode = "this node"

// draining replaces the health of this node as a provider while its route drains. Other nodes see it as unhealthy.
const draining = "draining"

// A service is a gRPC or TCP service that a member provides, or that this node forwards to.
type service struct {
	name, protocol string
	providers      []provider
	route          *adminpb.ProxyRule   // of this node, or nil
	forwards       []*adminpb.ProxyRule // of this node
	checks         []health.Check       // of the forwards that are failing
	denied         []string             // names of the callers that the route has recently denied
	balancer       *adminpb.Balancer    // see prefers; nil if all are idle
	stats          serviceStats
	methods        []*methodStats // the worst first
}

type provider struct {
	peer             *adminpb.Peer // nil for this node
	member           *adminpb.Peer // peer, or what selectors and allow lists see of this node
	id, name, health string
	obstacle         string // why this node's forwards cannot use it, although its health is good
	roles            []string
	inUse, throttled bool
	mostlyErrors     bool                       // most of its recent calls ended with an error
	load             *adminpb.Balancer_Provider // nil unless the service's balancer lists it
}

func (p provider) available() bool { return health.Available(p.health) }
func (p provider) usable() bool    { return p.available() && p.obstacle == "" }

// serviceStats counts the calls that this node has forwarded or served.
type serviceStats struct {
	calls, errors, denied, running uint64
	serving                        int  // the running calls that this node serves
	servesErrors                   bool // most of the recent ones ended with an error
}

// servicesOf returns the services in a snapshot, sorted by name.
func servicesOf(s *snapshot) []*service {
	self := s.GetSelf()
	byName := map[string]*service{}
	findOrAdd := func(selector, protocol string) *service {
		name := serviceName(selector)
		if byName[name] == nil {
			stats := self.GetServiceStats()
			byName[name] = &service{name: name, protocol: protocol, stats: statsOf(stats, name), methods: methodsOf(stats, name)}
		}
		return byName[name]
	}

	// The forwards come first, because addProvider needs them.
	for _, f := range self.GetForwards() {
		svc := findOrAdd(f.GetService(), f.GetProtocol())
		svc.forwards = append(svc.forwards, f)
		svc.checks = append(svc.checks, health.ChecksIn(s.Snapshot, f)...)
	}

	for _, r := range self.GetRoutes() {
		svc := findOrAdd(r.GetService(), r.GetProtocol())
		svc.route = r
		svc.denied = nil // of an earlier route with the same name, which only a faulty node reports
		for _, id := range r.GetDenied() {
			svc.denied = append(svc.denied, s.named(id))
		}
	}

	throttled := slices.ContainsFunc(self.GetRelay().GetRelays(), (*adminpb.Relay).GetThrottled)
	for _, o := range health.OwnOffers(self) {
		findOrAdd(o.GetService(), o.GetProtocol()).addSelf(self, o, throttled)
	}
	for _, p := range slices.DeleteFunc(slices.Clone(s.GetPeers()), gone) {
		for _, o := range health.Offers(p) {
			findOrAdd(o.GetService(), o.GetProtocol()).addProvider(p, o)
		}
	}

	for _, b := range self.GetBalancers() {
		if svc := byName[serviceName(b.GetService())]; svc != nil && svc.prefers(b) {
			svc.balancer = b
		}
	}
	for _, svc := range byName {
		svc.attachLoads()
	}

	return slices.SortedFunc(maps.Values(byName), func(a, b *service) int { return strings.Compare(a.name, b.name) })
}

// prefers reports whether b should replace the service's balancer. The screen has space for one: the first that is not
// idle, unless only a later one has a provider with mostly errors.
func (svc *service) prefers(b *adminpb.Balancer) bool {
	seesErrors := func(b *adminpb.Balancer) bool {
		return slices.ContainsFunc(b.GetProviders(), (*adminpb.Balancer_Provider).GetMostlyErrors)
	}
	if b.GetIdle() {
		return false
	}
	if svc.balancer == nil {
		return true
	}
	return seesErrors(b) && !seesErrors(svc.balancer)
}

// attachLoads attaches the balancer's figures to the providers that it lists.
func (svc *service) attachLoads() {
	for _, load := range svc.balancer.GetProviders() {
		if i := slices.IndexFunc(svc.providers, func(p provider) bool { return p.id == load.GetId() }); i >= 0 {
			p := &svc.providers[i]
			p.load = load
			p.mostlyErrors = p.mostlyErrors || load.GetMostlyErrors()
		}
	}
}

// addSelf adds this node's own offer. Only the forwards that include the local route can call it.
func (svc *service) addSelf(self *adminpb.Self, o *adminpb.Offer, throttled bool) {
	p := provider{id: self.GetId(), name: self.GetName(), health: o.GetHealth(), roles: self.GetRoles(), throttled: throttled}
	p.member = &adminpb.Peer{Id: p.id, Roles: p.roles, Tags: map[string]string{}}
	for _, tag := range self.GetTags() {
		p.member.Tags[tag.GetKey()] = tag.GetValue()
	}

	p.mostlyErrors = svc.routeHasErrors()
	if svc.route.GetDrain() {
		p.health = draining
	}
	if p.available() && slices.ContainsFunc(svc.forwards, (*adminpb.ProxyRule).GetLocal) {
		p.obstacle = svc.obstacleTo(p.member)
	}
	p.inUse = p.usable() && svc.calls(p.id)
	svc.providers = append(svc.providers, p)
}

// calls reports whether a forward of the service is sending calls to a member.
func (svc *service) calls(id string) bool {
	return slices.ContainsFunc(svc.forwards, func(f *adminpb.ProxyRule) bool { return slices.Contains(f.GetInUse(), id) })
}

// isWildcard reports whether svc stands for an HTTP proxy's rule for all services, which has no providers of its own.
func (svc *service) isWildcard() bool { return svc.name == "*" }

// addProvider adds a peer's offer, as the forwards of the service see it.
func (svc *service) addProvider(peer *adminpb.Peer, o *adminpb.Offer) {
	p := provider{
		peer: peer, member: peer, id: peer.GetId(), name: name(peer), roles: peer.GetRoles(),
		health: health.OfProvider(peer.GetState(), peer.GetUnreachable(), o),
	}
	if p.available() {
		p.obstacle = svc.obstacleTo(peer)
		p.throttled = peer.GetVia().GetThrottled()
	}
	p.inUse = p.usable() && svc.calls(p.id)
	svc.providers = append(svc.providers, p)
}

// obstacles holds, for each cause of a failing forward, the text that follows the provider's name.
var obstacles = map[health.Cause]string{
	health.CauseDenied: "denies this node", health.CauseExcluded: "is not allowed", health.CauseProtocol: "uses another protocol",
	health.CauseUnreachable: "is unreachable", health.CauseRelay: "has no working relay", health.CauseBackend: "cannot reach its backend",
	health.CauseAddress: "has no usable address",
}

// obstacleTo returns why the forwards cannot use a peer, or "".
func (svc *service) obstacleTo(peer *adminpb.Peer) string {
	selecting := slices.DeleteFunc(slices.Clone(svc.forwards), func(f *adminpb.ProxyRule) bool { return !health.Selects(f, peer) })
	if len(selecting) == 0 && len(svc.forwards) > 0 {
		return "has other tags"
	}

	var allowedRoles []string
	isAllowed := len(svc.forwards) == 0
	for _, f := range selecting {
		isAllowed = isAllowed || health.Allows(f, peer)
		for _, entry := range f.GetAllow() {
			if role, isRole := strings.CutPrefix(entry, "role:"); isRole && !slices.Contains(allowedRoles, role) {
				allowedRoles = append(allowedRoles, role)
			}
		}
	}

	switch failedCheck := slices.IndexFunc(svc.checks, func(c health.Check) bool { return c.Provider == peer.GetId() }); {
	case !isAllowed && len(allowedRoles) > 0:
		return "lacks the role " + strings.Join(allowedRoles, " or ")
	case !isAllowed:
		return obstacles[health.CauseExcluded]
	case failedCheck >= 0 && svc.checks[failedCheck].OpenWorks:
		return "takes no new connections"
	case failedCheck >= 0:
		return obstacles[svc.checks[failedCheck].Cause]
	}
	return ""
}

// serviceName removes the tags from a selector such as pkg.Search?zone=eu.
func serviceName(selector string) string {
	name, _, _ := strings.Cut(selector, "?")
	return name
}

// statsOf sums the statistics of the named service, over both sides and all selectors.
func statsOf(all []*adminpb.ServiceStats, name string) (sum serviceStats) {
	for _, s := range all {
		if serviceName(s.GetService()) == name {
			sum.calls += s.GetCalls()
			sum.errors += s.GetErrors()
			sum.denied += s.GetDenied() + s.GetRefused()
			sum.running += uint64(s.GetRunning())
			if s.GetSide() == "server" {
				sum.serving += int(s.GetRunning())
				sum.servesErrors = s.GetMostlyErrors()
			}
		}
	}
	return sum
}

// names returns the names of the providers that pass a test.
func (svc *service) names(test func(provider) bool) (names []string) {
	for _, p := range svc.providers {
		if test(p) && p.peer == nil {
			names = append(names, thisNode)
		} else if test(p) {
			names = append(names, p.name)
		}
	}
	return names
}

// stranded reports whether one of this node's forwards can use none of the providers.
func (svc *service) stranded() bool {
	return !svc.isWildcard() && slices.ContainsFunc(svc.forwards, func(f *adminpb.ProxyRule) bool { return f.GetProviders() == 0 })
}

// down reports whether the service has no available provider. It is not down if its only provider is this node,
// which drains it on purpose and does not call it.
func (svc *service) down() bool {
	onlyDraining := svc.route.GetDrain() && len(svc.providers) <= 1 && len(svc.forwards) == 0
	return !svc.isWildcard() && !onlyDraining && !slices.ContainsFunc(svc.providers, provider.available)
}

// status returns the most serious condition of the service, with its glyph and color.
func (svc *service) status() word {
	switch {
	case len(svc.checks) > 0 && !slices.ContainsFunc(svc.forwards, isBroken):
		return word{bold | warn, "▲ degraded"}
	case svc.down():
		return word{bold | bad, "✗ down"}
	case len(svc.checks) > 0:
		return word{bold | bad, "✗ " + string(svc.checks[0].Cause)}
	case svc.stranded():
		return word{bold | bad, "✗ excluded"}
	case svc.routeHasErrors() || svc.forwardHasErrors():
		return word{bold | bad, "✗ errors"}
	case slices.ContainsFunc(svc.providers, provider.hasErrors):
		return word{bold | warn, "▲ errors"}
	case slices.ContainsFunc(svc.providers, func(p provider) bool { return !p.available() && p.health != draining }):
		return word{bold | warn, "▲ degraded"}
	case len(svc.denied) > 0:
		return word{bold | warn, "▲ denying"}
	case slices.ContainsFunc(svc.providers, func(p provider) bool { return p.throttled }):
		return word{bold | warn, "▲ throttled"}
	case svc.balancer.GetOverflow() > 0:
		return word{bold | warn, "▲ overflow"}
	case svc.route.GetDrain():
		return word{good, "○ " + draining}
	}
	return word{good, "● up"}
}

// isBroken reports whether a forward is failing even over its open connections.
func isBroken(f *adminpb.ProxyRule) bool {
	return len(f.GetChecks()) > 0 && !f.GetChecks()[0].GetOpenWorks()
}

// failingForward returns the first forward that has failed, or else the first without a provider, or nil.
func (svc *service) failingForward() (stranded *adminpb.ProxyRule) {
	for _, f := range svc.forwards {
		if len(f.GetChecks()) > 0 {
			return f
		}
		if stranded == nil && f.GetProviders() == 0 {
			stranded = f
		}
	}
	return stranded
}

// problem describes why the service fails and on which node, or returns "". In a partial view, the lack of
// a usable provider is no problem by itself, because one may exist that this node does not see.
func (svc *service) problem(partialView bool) string {
	var failure health.Check
	if len(svc.checks) > 0 {
		failure = svc.checks[0]
	}

	// If a forward fails, only the providers that it is meant for can be the reason.
	forward := svc.failingForward()
	unhealthy := svc.names(func(p provider) bool {
		accepted := forward == nil || (health.Selects(forward, p.member) && health.Allows(forward, p.member))
		return accepted && p.health == health.Unhealthy
	})
	// Find a provider with an obstacle. If the failed check names a provider, only that one counts. Otherwise, one that the
	// forward accepts is the likelier reason.
	blocked := slices.IndexFunc(svc.providers, func(p provider) bool {
		toBlame := failure.Provider == p.id || (failure.Provider == "" && len(unhealthy) == 0)
		return toBlame && p.obstacle != "" && health.Selects(forward, p.member)
	})

	unusable := failure.Cause != ""
	if !unusable && !partialView && !svc.isWildcard() {
		unusable = svc.stranded() || svc.down()
	}

	switch {
	case failure.Cause == health.CauseSocket:
		return "its socket was deleted"
	case unusable && blocked >= 0:
		return fit(svc.providers[blocked].name, 16) + " " + svc.providers[blocked].obstacle
	case !unusable && svc.errorProblem() != "":
		return svc.errorProblem()
	case len(unhealthy) > 0:
		return "backend unhealthy on " + someOf(unhealthy, 1)
	case unusable && svc.route.GetDrain() && len(svc.providers) == 1:
		return "its only provider, this node, is draining"
	case obstacles[failure.Cause] != "":
		return fit(cmp.Or(failure.Name, "the provider"), 16) + " " + obstacles[failure.Cause]
	case unusable:
		return "no usable provider"
	case len(svc.denied) > 0:
		return "this node denies " + someOf(svc.denied, 2)
	}
	return ""
}

// worstFirst returns the services sorted by their status. Among equals, this node's own come first.
func (p *snapshot) worstFirst() []*service {
	rank := make(map[*service]int, len(p.services))
	for _, svc := range p.services {
		// The colors are ordered good, warn, bad. Doubling leaves the lowest bit to break ties.
		rank[svc] = 2 * int(svc.status().style&colorMask)
		if svc.route != nil || len(svc.forwards) > 0 {
			rank[svc]++
		}
	}
	return slices.SortedStableFunc(slices.Values(p.services), func(a, b *service) int { return rank[b] - rank[a] })
}

// failingServices returns the services that have a problem, the worst first.
func (p *snapshot) failingServices() []*service {
	return slices.DeleteFunc(p.worstFirst(), func(svc *service) bool { return svc.problem(p.GetSelf().GetPartialView()) == "" })
}

// serviceVerdict states the problem of the worst service. It returns nil if there is none.
func serviceVerdict(s *scene) phrase {
	failing := s.snap.failingServices()
	if len(failing) == 0 {
		return nil
	}
	svc, others := failing[0], andMore(len(failing)-1)
	status, problem := svc.status(), svc.problem(s.snap.GetSelf().GetPartialView())
	glyph, state, _ := strings.Cut(status.text, " ")
	return phrase{
		say(3, word{status.style, glyph + " " + fit(svc.name, 24) + ": " + problem + others}),
		say(1, word{status.style, glyph + " " + fit(svc.name, 12) + ": " + problem + others}),
		say(0, word{status.style, glyph + " " + fit(svc.name, 12) + " " + state + others}),
	}
}
