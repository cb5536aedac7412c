package services

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// maxConcurrentChecks limits the rules that one request tests at a time.
const maxConcurrentChecks = 8

// Check tests the route and the forwards of a service, given as a valid selector, or all rules if service is empty.
// If the service has neither kind of rule, Check tests a temporary forward that has no address and allows every
// provider.
func (s *Services) Check(ctx context.Context, service string) (routes, forwards []admin.Rule, err error) {
	if _, err := s.Self.Require(); err != nil {
		return nil, nil, err
	}
	if s.AwaitsRoles() {
		_ = s.Self.AwaitRoles(ctx) // the result reports ctx's error
	}
	var p admin.Picture
	s.Describe(&p)
	selector, _ := pki.ParseSelector(service)
	isOtherService := func(r admin.Rule) bool { return !slices.Contains([]string{"", r.Service, r.Name()}, service) }
	routes, forwards = slices.DeleteFunc(p.Routes, isOtherService), slices.DeleteFunc(p.Forwards, isOtherService)
	if service != "" && len(routes)+len(forwards) == 0 {
		forwards = []admin.Rule{{Passage: config.Passage{Service: service}}}
		// The temporary forward uses TCP if any peer offers the service that way.
		for _, peer := range s.peers(ctx) {
			if slices.ContainsFunc(peer.Offers, func(o view.Offer) bool {
				return o.Name == selector.Service && o.Has(view.OfferTCP)
			}) {
				forwards[0].Protocol = config.ProtocolTCP
			}
		}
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
			routes[i].Error = s.Routes.Check(ctx, r.Service)
			if routes[i].Error != "" && r.Health != string(proxy.Unhealthy) {
				routes[i].Health = string(proxy.Failing)
			}
		})
	}
	for i, f := range forwards {
		start(func() { forwards[i].Checks = new(s.Forwards.Check(ctx, f.Passage)) })
	}
	tests.Wait()
	return routes, forwards, ctx.Err()
}

// ConfirmBackends returns the routes after testing those whose health is unknown. It skips a backend
// that has passed before, because many TCP servers log or count every connection.
func (s *Services) ConfirmBackends(ctx context.Context) []admin.Rule {
	var p admin.Picture
	s.Describe(&p)
	for i, r := range p.Routes {
		if confirmedAddress, _ := s.confirmed.Load(r.Service); confirmedAddress == r.Address || r.Health != string(proxy.Unchecked) {
			continue
		}
		p.Routes[i].Error = s.Routes.Check(ctx, r.Service)
		if p.Routes[i].Error == "" {
			s.confirmed.Store(r.Service, r.Address)
		}
	}
	return p.Routes
}

// ApplyRoutes replaces the routes, whose backends must then be confirmed again.
func (s *Services) ApplyRoutes(routes []config.Passage, grace time.Duration) {
	s.Routes.Apply(routes, grace)
	s.confirmed.Clear()
}

// rolesCommand implements [proxy.ForwardsConfig.RolesCommand]. It returns the command that gives a role to a
// member, or to this node if the chain is zero. The command lists the present roles too, because it replaces them.
func (s *Services) rolesCommand(member pki.Chain, role string) string {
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
	return "g2g roles set " + subject + " " + strings.Join(append(held.Names(), role), " ")
}

// peers returns all peers in the view, or none if the node has stopped.
func (s *Services) peers(ctx context.Context) []gossip.Peer {
	snapshot, _ := s.Self.Snapshot(ctx)
	return snapshot.Peers
}
