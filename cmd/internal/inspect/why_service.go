package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// A whyServiceView is the JSON output of g2g why SERVICE.
type whyServiceView struct {
	Service  string            `json:"service"`
	OK       bool              `json:"ok"`
	Routes   []api.RouteView   `json:"routes"`
	Forwards []api.ForwardView `json:"forwards"` // has one without a listen address if the node has no rule

	Balancers []api.BalancerView `json:"balancers"`
}

// stepOfCause names the step of a call at which each cause stops it.
var stepOfCause = map[health.Cause]string{
	health.CauseNoProvider: "finding a provider", health.CauseExcluded: "this node's allow list", health.CauseProtocol: "protocol",
	health.CauseUnreachable: "connection", health.CauseRelay: "relay", health.CauseDenied: "provider's allow list",
	health.CauseBackend: "backend",
}

// explainService tests a service and prints the result. noPeer is the error from looking up the same name as a
// peer, or nil if there was no such lookup. explainService returns noPeer if the name does not turn out to be a
// service either.
func explainService(ctx context.Context, a *cli.App, node *api.Client, service, format string, noPeer error) error {
	if _, err := pki.ParseSelector(service); err != nil && !api.IsWildcard(service) {
		return cmp.Or(noPeer, cli.WrongUsage(err.Error(), ""))
	}
	p, err := node.PictureServing(ctx, service)
	hasRule := hasRuleFor(p, service)
	if why := p.Self.Status.Evicted; err == nil && why != "" {
		if !hasRule && noPeer != nil {
			return noPeer
		}
		return unhealthy("this node is no longer a member: "+why, "on this node, run g2g doctor")
	}
	if err == nil && api.IsWildcard(service) && !hasRule {
		return &cli.Failure{
			Why: fmt.Errorf("this node has no forward for %.80q", service), Hint: "run g2g forward list", Code: cli.ExitNobody,
		}
	}
	configured := p.Self.Forwards
	if err == nil {
		p, err = node.CheckService(ctx, service)
	}
	if err != nil {
		return cmp.Or(noPeer, err)
	}
	fields, failures := routeFields(p.Self.Routes)
	for _, f := range p.Self.Forwards {
		if p.Self.Status.Isolated {
			blameIsolation(f)
		}
		byWildcard := adviseForWildcard(f, configured)
		check, failed := f.Failure()
		// A forward without a listen address is a placeholder for a service that this node has no rule for.
		unnamed := f.Listen == "" || (byWildcard && !hasRule)
		switch {
		case unnamed && noPeer != nil && check.Cause == health.CauseNoProvider:
			return noPeer
		case failed:
			failures = append(failures, unhealthy(f.Service+": "+check.String(), check.Advice))
		case f.Listen == "":
			failures = append(failures, unhealthy("this node has no forward for "+f.Service, fmt.Sprintf(
				"on this node, run g2g forward add %s --protocol %s --listen 127.0.0.1:PORT --allow %s",
				cli.ShellWord(f.Service), f.Protocol, allowEntry(p, f.Checks[0].Provider))))
		}
		fields = append(fields, pathFields(f, failed)...)
	}
	view := whyServiceView{
		Service: service, OK: len(failures) == 0, Routes: cli.NonNil(p.Self.Routes), Forwards: cli.NonNil(p.Self.Forwards), Balancers: p.Self.Balancers,
	}
	if len(view.Forwards) == 0 && view.OK {
		defer a.Note("to test the allow list and the connection, run the same command on a node that calls the service")
	}
	if err = cli.WriteObject(a.Out, format, view, service, fields); err == nil && cli.IsTable(format) {
		err = writeBalancers(a.Out, p)
	}
	return cmp.Or(err, cmp.Or(failures...))
}

// routeFields describes the test of each route, and returns an error for each backend that is down.
func routeFields(routes []api.RouteView) (fields []cli.Field, failures []error) {
	for _, r := range routes {
		fields = append(fields, cli.Field{Label: "route", Value: r.Service + " over " + r.Protocol + " to " + r.Backend},
			cli.Field{Label: "  backend", Value: cmp.Or(r.Error, "ok")})
		if r.Error != "" {
			failures = append(failures, unhealthy("the backend of "+r.Service+" is down", "on this node, start the backend or correct its address"))
		}
	}
	return fields, failures
}

// blameIsolation corrects the checks in which a provider is missing or lacks a role. An isolated node
// cannot fetch member records or grants, so both may well exist.
func blameIsolation(f api.ForwardView) {
	for i, c := range f.Checks {
		if c.Cause == health.CauseExcluded && slices.ContainsFunc(f.Allow, api.IsRole) {
			c.Cause, c.Message = health.CauseUnreachable, "this node cannot connect to any member, so it may not know the provider's roles"
			c.Advice = "on this node, run g2g doctor; g2g why " + c.Provider + " shows each address and relay that failed"
		} else if c.Cause == health.CauseNoProvider && f.Listen != "" {
			c.Message, c.Advice = "this node cannot connect to any member, so it may not know the providers", "on this node, run g2g doctor"
		}
		f.Checks[i] = c
	}
}

// writeBalancers prints a table of providers for each balancer.
func writeBalancers(w io.Writer, p api.Picture) error {
	header := []string{"PROVIDER", "GROUP", "RTT", "SHARE", "RESPONSE", "FAILED", "RUNNING", "CONDITION"}
	for i, b := range p.Self.Balancers {
		title := b.Service + ", pick " + b.Pick
		if b.Others > 0 {
			title += fmt.Sprintf(" (%d of %d)", i+1, b.Others+1)
		}
		age := max(0, p.Taken.Sub(b.LastCall))
		fields := [][]string{{"balancer", title}, {"calls", fmt.Sprintf("%d, the latest %s ago", b.Calls, cli.Span(age))}}
		if b.Overflow > 0 {
			fields = append(fields, []string{"overflow", percent(b.Overflow) + " of calls go beyond the nearest group, which is " + b.OverflowCause})
		}
		if b.OmittedProviders > 0 {
			fields = append(fields, []string{"omitted", cli.Count(int(b.OmittedProviders), "provider") + " with the smallest share"})
		}
		rows := cli.Map(b.Providers, func(v api.ShareView) []string {
			share, failed := percent(v.Share), percent(v.FailureRate)
			if b.Idle {
				share, failed = "", ""
			}
			name := cmp.Or(v.Name, cli.ShortID(v.ID))
			return []string{name, v.Group, latencyText(v.LatencyMS), share, latencyText(v.ResponseMS), failed, fmt.Sprint(v.Running), v.Condition}
		})
		fmt.Fprintln(w)
		if err := cmp.Or(cli.Table(w, nil, fields), cli.Table(w, header, rows)); err != nil {
			return err
		}
	}
	return nil
}

// percent formats a fraction as a percentage. It prints "<1%" for a small positive one, which would look like
// zero.
func percent(f float64) string {
	if f > 0 && f < 0.01 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", 100*f)
}

// allowEntry returns the entry to suggest for a provider: its role if it has exactly one, and otherwise its ID.
func allowEntry(p api.Picture, id string) string {
	if i := slices.IndexFunc(p.Peers, func(peer api.PeerView) bool { return peer.ID == id }); i >= 0 && len(p.Peers[i].Roles) == 1 {
		return "role:" + p.Peers[i].Roles[0]
	}
	return id
}

// hasRuleFor reports whether the node has a route or forward that names the service.
func hasRuleFor(p api.Picture, service string) bool {
	return slices.ContainsFunc(p.Self.Routes, func(r api.RouteView) bool { return r.Service == service }) ||
		slices.ContainsFunc(p.Self.Forwards, func(f api.ForwardView) bool { return strings.HasPrefix(f.Service+"?", service+"?") })
}

// adviseForWildcard reports whether the tested forward f stands for an HTTP proxy's rule for all services. If so, it
// corrects the advice that would edit a rule with the service's name, because there is none.
func adviseForWildcard(f api.ForwardView, configured []api.ForwardView) bool {
	isConfigured := slices.ContainsFunc(configured, func(c api.ForwardView) bool { return c.Service == f.Service && c.Listen == f.Listen })
	if f.Protocol != config.ProtocolHTTPProxy || isConfigured {
		return false
	}
	for i, c := range f.Checks {
		if c.Cause == health.CauseExcluded && c.RolesCommand == "" {
			f.Checks[i].Advice = fmt.Sprintf("if you trust %s with every service of this proxy, run on this node: g2g forward allow %s %s --listen %s",
				c.Name, cli.ShellWord("*"), c.Provider, cli.ShellWord(f.Listen))
		}
	}
	return true
}

func unhealthy(why, hint string) error {
	return &cli.Failure{Why: errors.New(why), Hint: hint, Code: cli.ExitUnhealthy}
}

// pathFields describes the test of each provider of a forward. If the forward is failing, it omits the advice for
// the first provider, because the command's error has that advice.
func pathFields(f api.ForwardView, failing bool) (fields []cli.Field) {
	add := func(label, text string) { fields = append(fields, cli.Field{Label: label, Value: text}) }
	if f.Listen == "" {
		add("forward", "none on this node")
	} else {
		add("forward", f.Service+" over "+f.Protocol+" from "+f.Listen)
	}
	if f.Fallback != "" {
		add("  fallback", "balances single calls instead of connections: "+f.Fallback)
	}
	for i, c := range f.Checks {
		if !api.IsWildcard(f.Service) {
			add("provider", cmp.Or(strings.TrimSpace(c.Name+" "+c.Provider), "none"))
		}
		switch {
		case c.Cause != "":
			add("  fails at", stepOfCause[c.Cause]+": "+c.Message)
		case c.Message != "":
			add("  untested", c.Message)
		default:
			add("  passes", "both allow lists, protocol, connection and backend")
		}
		if c.Advice != "" && (i > 0 || !failing) {
			add("  fix", c.Advice)
		}
	}
	return fields
}
