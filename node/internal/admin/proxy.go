package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// ruleOf converts the settings of a route or forward.
func ruleOf(r config.Rule) *adminpb.ProxyRule {
	rule := &adminpb.ProxyRule{
		Service: r.Service, Protocol: cmp.Or(r.Protocol, config.ProtocolGRPC), Address: r.Address, Allow: r.Allow.Entries(),
		ProxyProtocol: r.ProxyProtocol, Pick: r.Pick, Wait: r.Wait, Sources: strings.Fields(r.Sources), SocketMode: r.SocketMode,
		Balance: r.Balance, Local: r.Local, Drain: r.Drain, MemberAddress: r.MemberAddress, HoldMs: millis(r.Hold),
		NoHealthCheck: r.NoHealthCheck,
	}
	if _, everyone := r.Allow.IDs(); everyone {
		rule.Allow = []string{config.AnyMember}
	}
	return rule
}

func routeOf(r proxy.RouteStatus) *adminpb.ProxyRule {
	route := ruleOf(r.Rule)
	route.Running = count(r.Running)
	route.MostlyErrors = r.MostlyErrors
	route.Health = string(r.Health)
	route.Error = utf8Of(r.Error)
	route.Reason = string(r.Reason)
	route.Denied = strings.Fields(r.Denied)
	return route
}

func forwardOf(f proxy.ForwardStatus) *adminpb.ProxyRule {
	forward := ruleOf(f.Rule)
	forward.Address = cmp.Or(f.Bound, f.Address)
	forward.Local = upstream.IncludesSelf(f.Rule) // some protocols include the local route without a setting
	forward.Running = count(f.Running)
	forward.MostlyErrors = f.MostlyErrors
	forward.Providers = count(f.Providers)
	forward.InUse = strings.Fields(f.InUse)
	forward.Fallback = f.Fallback
	if f.Checks != nil {
		forward.Checks = lists.Map(*f.Checks, checkOf)
	}
	return forward
}

// parseRuleSelector is like pki.ParseSelector, but also accepts upstream.AnyService as the name.
func parseRuleSelector(text string) (pki.Selector, error) {
	name, query, _ := strings.Cut(text, "?")
	if name != upstream.AnyService {
		return pki.ParseSelector(text)
	}
	tags, err := pki.ParseTags(query)
	return pki.Selector{Service: name, Tags: tags}, err
}

// requireForward returns an error unless the node has a forward with the given name or selector.
func (s *service) requireForward(ctx context.Context, service string) error {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(p.Forwards, func(r proxy.ForwardStatus) bool { return r.Service == service || r.Name() == service }) {
		return invalidf("check service: this node has no forward for %.80q", service)
	}
	return nil
}

func checkOf(c health.Check) *adminpb.PathCheck {
	return &adminpb.PathCheck{
		TimeMs: unixMillis(c.Time), Cause: string(c.Cause), ProviderId: c.Provider, ProviderName: c.Name, Message: c.Message,
		RolesCommand: c.RolesCommand, OpenWorks: c.OpenWorks, Reason: string(c.Reason), OfferedProtocol: c.OfferedProtocol,
		Address: c.Address,
	}
}

// CheckService tests routes and forwards, and returns a snapshot with the results.
func (s *service) CheckService(ctx context.Context, pb *adminpb.FindRequest) (*adminpb.Snapshot, error) {
	selector, err := parseRuleSelector(pb.GetService())
	if err != nil && pb.GetService() != "" { // an empty name selects all services
		return nil, invalidf("check service: %w", err)
	}
	if pb.GetPeer() != "" {
		return nil, invalidf("check service: a peer cannot be specified")
	}

	// The node tests a temporary forward for a service without a rule, which only a real name can have.
	if selector.Service == upstream.AnyService {
		if err := s.requireForward(ctx, pb.GetService()); err != nil {
			return nil, err
		}
	}

	routes, forwards, err := s.node.Services.Check(ctx, pb.GetService())
	if err != nil {
		return nil, err
	}

	snapshot, err := s.Show(ctx, nil)
	if err != nil {
		return nil, err
	}
	snapshot.Self.Routes = lists.Map(routes, routeOf)
	snapshot.Self.Forwards = lists.Map(forwards, forwardOf)
	snapshot.Self.Balancers = balancersOf(s.node.Services.EachBalancer, time.Now(), selector.String())
	return fit(snapshot), nil
}

func offersOf(all []view.Offer) (out []*adminpb.Offer) {
	for _, o := range all {
		offer := &adminpb.Offer{Service: o.Name, Protocol: upstream.OfferProtocol(o), Health: "unchecked"}
		switch {
		case o.Has(view.OfferUnhealthy | view.OfferDown):
			offer.Health = "unhealthy"
		case o.Has(view.OfferChecked):
			offer.Health = "healthy"
		}
		out = append(out, offer)
	}
	return out
}

func statsOf(s inflight.Stats) *adminpb.ServiceStats {
	pb := &adminpb.ServiceStats{
		Service: s.Service, Side: s.Side.String(), Calls: s.Calls, Running: count(s.Running), Denied: s.Denied, Refused: s.Refused,
		MostlyErrors: s.MostlyErrors, BalancedTunnels: count(s.BalancedTunnels),
	}
	for _, n := range s.Errors[codes.Canceled:] { // every code except OK
		pb.Errors += n
	}
	for _, m := range *s.Methods {
		pb.Methods = append(pb.Methods, &adminpb.MethodCalls{Method: m.Method, Code: m.Code.String(), Calls: m.Calls})
	}
	return pb
}
