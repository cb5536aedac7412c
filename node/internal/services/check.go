package services

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// maxConcurrentChecks limits the rules that one request tests at a time.
const maxConcurrentChecks = 8

// Check tests the route and the forwards of a service, given as a valid selector, or all rules if service is empty.
// If the service has neither kind of rule, Check tests the proxies that can reach it, or else a temporary
// forward that has no address and allows every provider.
func (s *Services) Check(ctx context.Context, service string) (routes []proxy.RouteStatus, forwards []proxy.ForwardStatus, err error) {
	if _, err := s.Self.Require(); err != nil {
		return nil, nil, err
	}
	if s.AwaitsRoles() {
		_ = s.Self.AwaitRoles(ctx) // the result reports ctx's error
	}

	var p core.Snapshot
	s.Describe(&p)
	selector, _ := pki.ParseSelector(service)
	isWanted := func(r config.Rule) bool { return slices.Contains([]string{"", r.Service, r.Name()}, service) }
	proxies := proxiesFor(p.Forwards, service)
	routes = lists.Filter(p.Routes, func(r proxy.RouteStatus) bool { return isWanted(r.Rule) })
	forwards = lists.Filter(p.Forwards, func(f proxy.ForwardStatus) bool { return isWanted(f.Rule) })

	if len(routes) > 0 {
		// A node that offers a service itself need not reach it, unless a proxy's list suggests that it does.
		proxies = lists.Filter(proxies, s.allowsAProvider)
	}
	if len(forwards) == 0 && len(proxies) > 0 && s.offeredProtocol(ctx, service) == config.ProtocolTCP {
		forwards = proxies
	}
	if service != "" && len(routes)+len(forwards) == 0 && selector.Service != "" {
		temporary := config.Rule{Service: service, Protocol: s.offeredProtocol(ctx, service), Allow: config.Allow(config.AnyMember)}
		forwards = []proxy.ForwardStatus{{Rule: temporary}}
	}

	if slices.ContainsFunc(forwards, func(f proxy.ForwardStatus) bool { return forMembers(f.Rule) }) {
		s.refreshMembers(ctx)
	}

	var tests sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentChecks)
	start := func(test func()) {
		slots <- struct{}{}
		tests.Go(func() {
			test()
			<-slots
		})
	}

	for i, r := range routes {
		start(func() {
			if tested, ok := s.Routes.Check(ctx, r.Service); ok {
				routes[i] = s.withReason(tested)
			}
		})
	}
	for i, f := range forwards {
		start(func() {
			checks := s.Forwards.Check(ctx, f.Rule)
			if service != "" { // a check of all rules becomes findings, which a stray call must not cause
				checks = slices.Concat(s.Forwards.CheckUsage(f.Rule), checks, s.Forwards.Refusals(f.Rule))
			}
			forwards[i].Checks = &checks
		})
	}

	tests.Wait()
	return routes, forwards, ctx.Err()
}

// proxiesFor returns the proxies' rules for every service, as if they named the given one. It returns none if that is
// not a name that a host can have.
func proxiesFor(forwards []proxy.ForwardStatus, service string) (proxies []proxy.ForwardStatus) {
	for _, f := range forwards {
		tags, isWildcard := strings.CutPrefix(f.Service, "*")
		if !isWildcard || strings.Contains(service, "?") { // a host cannot select tags
			continue
		}
		f.Service = service + tags
		if _, err := config.Forward.Check(f.Rule); err == nil {
			proxies = append(proxies, f)
		}
	}
	return proxies
}

// allowsAProvider reports whether the list of a forward accepts a peer that provides its service.
func (s *Services) allowsAProvider(f proxy.ForwardStatus) bool {
	return len(s.choose(upstream.ForService(f.Service, f.Allow)).Usable()) > 0
}

// offeredProtocol returns the protocol with which a peer that matches a selector offers its service, or "" if none does with
// another than gRPC.
func (s *Services) offeredProtocol(ctx context.Context, selector string) string {
	filter := upstream.ForService(selector, config.Allow(config.AnyMember))
	for _, peer := range s.peers(ctx) {
		p := upstream.PlaceOf(peer.MemberRecord)
		if protocol := upstream.OfferProtocol(filter.Offer(p)); filter.Selects(p) && protocol != config.ProtocolGRPC {
			return protocol
		}
	}
	return ""
}

// ConfirmBackends returns the routes for a readiness probe; see [proxy.Routes.Confirm].
func (s *Services) ConfirmBackends(ctx context.Context) []proxy.RouteStatus {
	return lists.Map(s.Routes.Confirm(ctx), s.withReason)
}

// RolesCommand implements [proxy.ForwardsConfig.RolesCommand]. It returns the command that gives a role to a
// member, or to this node if the chain is zero. The command lists the present roles too, because it replaces them.
func (s *Services) RolesCommand(member pki.Chain, role string) string {
	if member.IsZero() {
		member = s.Self.Member().Chain()
	}
	subject := member.Subject().ID().String()
	held := s.Self.RolesOf(member)
	if token, standing := member.StandingToken(); standing {
		subject = "--token " + token.String()
	}
	if held.Has(role) { // the provider does not accept the grant, so another would not help
		return ""
	}
	names := append(held.Names(), role)
	command := "g2g roles set " + subject + " " + strings.Join(names, " ")
	wanted, _ := pki.NewRoles(names...) // if they are not valid, the command says so
	if s.Self.NeedsFounder(member, wanted) {
		command += " --founder-key FILE"
	}
	return command
}

// peers returns all peers in the view, or none if the node has stopped.
func (s *Services) peers(ctx context.Context) []gossip.Peer {
	snapshot, _ := s.Self.Snapshot(ctx)
	return snapshot.Peers
}
