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
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A whyServiceView is the JSON output of g2g why SERVICE.
type whyServiceView struct {
	Service  string            `json:"service"`
	OK       bool              `json:"ok"`
	Routes   []api.RouteView   `json:"routes"`
	Forwards []api.ForwardView `json:"forwards"` // has one without a listen address if the node has no rule

	Balancers    []api.BalancerView     `json:"balancers"`
	ServiceStats []api.ServiceStatsView `json:"service_stats"`
	Waiting      []api.WaitingView      `json:"waiting_sessions"`
}

// stepOfCause names the step of a call at which each cause stops it.
var stepOfCause = map[health.Cause]string{
	health.CauseAddress: "address", health.CauseNoProvider: "finding a provider", health.CauseExcluded: "this node's allow list",
	health.CauseProtocol: "protocol", health.CauseUnreachable: "connection", health.CauseRelay: "relay",
	health.CauseDenied: "provider's allow list", health.CauseBackend: "backend",
}

// isCapitalizedService reports whether text has capitals and is the exact name of a service that the node knows. That service
// takes precedence over a peer whose name differs from it only in case.
func isCapitalizedService(ctx context.Context, node *api.Client, text string) bool {
	if naming.FoldName(text) == text {
		return false
	}
	p, _ := node.Snapshot(ctx) // the lookup of the peer reports any error
	serves := func(peer api.PeerView) bool { return slices.Contains(peer.Serves, text) }
	return hasRuleFor(p, text) || slices.ContainsFunc(p.Peers, serves)
}

// explainService tests a service and prints the result. noPeer is the error from looking up the same name as a
// peer, or nil if there was no such lookup. explainService returns noPeer if the name does not turn out to be a
// service either.
func explainService(ctx context.Context, a *cli.App, node *api.Client, service, format string, noPeer error) error {
	if _, err := pki.ParseSelector(service); err != nil && !api.IsWildcard(service) {
		return cmp.Or(noPeer, cli.WrongUsage(err.Error(), ""))
	}

	if node.On != nil {
		return explainRecorded(ctx, a, node, service, format, noPeer)
	}

	p, err := node.SnapshotServing(ctx, service)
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

	configured := p
	if err == nil {
		p, err = node.CheckService(ctx, service)
	}
	if err != nil {
		return cmp.Or(noPeer, err)
	}

	if gap := configured.SearchGap; gap != "" {
		a.Warn("found no provider of %s, but %s", service, gap)
	}

	p.Self.Forwards = p.ForwardsAmong(configured)
	fields, failures := routeFields(p.Self.Routes)
	for _, f := range p.Self.Forwards {
		if p.Self.Status.Isolated {
			blameIsolation(f)
		}
		if hidden, ok := p.HiddenSocket(f.Listen); ok {
			why := fmt.Sprintf("other programs cannot see the socket of the forward for %s: %s", f.Service, hidden)
			failures = append(failures, unhealthy(why, hidden.ForwardAdvice()))
		}
		byWildcard := standsForWildcard(f, configured.Self.Forwards)

		check, failed := f.Failure()
		// A forward without a listen address is a placeholder for a service that this node has no rule for.
		unnamed := f.Listen == "" || (byWildcard && !hasRule)
		// If only the tags match no member, the argument does name a service.
		name, _, tagged := strings.Cut(service, "?")
		namesService := check.Reason == reason.MissingTags || (tagged && len(p.Serving(name)) > 0)
		meantPeer := noPeer != nil && !namesService
		switch {
		case unnamed && meantPeer && check.Cause == health.CauseNoProvider:
			return noPeer
		case failed:
			failures = append(failures, unhealthy(f.Service+": "+health.Verdict(f.Checks), check.Advice))
		case f.Listen == "":
			failures = append(failures, unhealthy("this node has no forward for "+f.Service, fmt.Sprintf(
				"on this node, run g2g forward add %s --protocol %s --listen 127.0.0.1:PORT --allow %s",
				cli.ShellWord(f.Service), f.Protocol, allowEntry(p, f.Checks[0].Provider))))
		}

		fields = append(fields, pathFields(f, failed)...)
	}

	return cmp.Or(writeService(a, p, service, format, fields, len(failures) == 0), cmp.Or(failures...))
}

// writeService prints the result of a service's tests, and what its real calls show.
func writeService(a *cli.App, p api.Snapshot, service, format string, fields []cli.Field, ok bool) error {
	name, _, _ := strings.Cut(service, "?")
	view := whyServiceView{
		Service: service, OK: ok, Routes: cli.NonNil(p.Self.Routes), Forwards: cli.NonNil(p.Self.Forwards), Balancers: p.Self.Balancers,
		ServiceStats: cli.NonNil(cli.Matching(p.Self.ServiceStats, func(s api.ServiceStatsView) bool { return s.Service == name })),
		Waiting:      cli.NonNil(cli.Matching(p.Self.Status.Waiting, func(w api.WaitingView) bool { return w.Service == name || api.IsWildcard(name) })),
	}
	err := cli.WriteObject(a.Out, format, view, service, append(fields, api.WaitingFields(view.Waiting)...))
	if err == nil && cli.IsTable(format) {
		err = writeCalls(a.Out, p, view.ServiceStats, format)
	}
	if ok {
		warnOfErrors(a, p)
	}
	if ok && len(view.Forwards) == 0 {
		a.Note("to test the allow list and the connection, run the same command on a node that calls the service")
	}
	return err
}

// routeFields describes the test of each route, and returns an error for each backend that is down. Draining is no
// failure, but the backend is tested regardless, so that the command tells when the drain can be undone.
func routeFields(routes []api.RouteView) (fields []cli.Field, failures []error) {
	for _, r := range routes {
		backend := "ok"
		switch failsCalls := r.Condition() == api.Errors; {
		case failsCalls && r.Untested():
			backend = "errors: most recent calls ended with an error"
		case failsCalls:
			backend = "errors: it passes the test, but most recent calls ended with an error"
		case r.Untested():
			backend = "not tested, because the route has health_check = false"
		}
		fields = append(fields, cli.Field{Label: "route", Value: r.Service + " over " + r.Protocol + " to " + r.Backend},
			cli.Field{Label: "  backend", Value: cmp.Or(r.Error, backend)})
		if r.HoldMS > 0 {
			fields = append(fields, cli.Field{Label: "  hold", Value: "new sessions outlast " + cli.Milliseconds(r.HoldMS) + " of silence"})
		}
		if r.Drain {
			left := health.Count(int(r.Running), "call")
			fields = append(fields, cli.Field{Label: "  draining", Value: "refuses new calls; " + left + " left"},
				cli.Field{Label: "  undo", Value: "g2g route drain " + r.Service + " --undo"})
		}

		switch _, hidden := r.HiddenBackend(); {
		case hidden:
			failures = append(failures, unhealthy("the node cannot see the socket of the backend of "+r.Service, r.BackendAdvice()))
		case r.NotGRPC():
			failures = append(failures, unhealthy("the backend of "+r.Service+" fails its test", r.BackendAdvice()))
		case r.Error != "":
			failures = append(failures, unhealthy("the backend of "+r.Service+" is down", r.BackendAdvice()))
		}
	}
	return fields, failures
}

// blameIsolation corrects the step at which a provider that lacks a role fails. An isolated node cannot fetch grants,
// so the provider may well have the role.
func blameIsolation(f api.ForwardView) {
	for i, c := range f.Checks {
		if c.Cause == health.CauseExcluded && slices.ContainsFunc(f.Allow, api.IsRole) {
			f.Checks[i].Cause = health.CauseUnreachable
		}
	}
}

// allowEntry returns the entry to suggest for a provider: its role if it has exactly one, and otherwise its ID.
func allowEntry(p api.Snapshot, id string) string {
	if i := slices.IndexFunc(p.Peers, func(peer api.PeerView) bool { return peer.ID == id }); i >= 0 && len(p.Peers[i].Roles) == 1 {
		return "role:" + p.Peers[i].Roles[0]
	}
	return id
}

// hasRuleFor reports whether the node has a route or forward that names the service.
func hasRuleFor(p api.Snapshot, service string) bool {
	return slices.ContainsFunc(p.Self.Routes, func(r api.RouteView) bool { return r.Service == service }) ||
		slices.ContainsFunc(p.Self.Forwards, func(f api.ForwardView) bool { return strings.HasPrefix(f.Service+"?", service+"?") })
}

// standsForWildcard reports whether the tested forward f stands for an HTTP proxy's rule for all services.
func standsForWildcard(f api.ForwardView, configured []api.ForwardView) bool {
	isConfigured := slices.ContainsFunc(configured, func(c api.ForwardView) bool { return c.Service == f.Service && c.Listen == f.Listen })
	return f.Protocol == config.ProtocolHTTPProxy && !isConfigured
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
		if c.Reason == reason.NodeLimit {
			add("recent error", c.Message)
			continue
		}

		// A port that gets only calls to other services fails before any provider is chosen.
		atPort := c.Cause == health.CauseProtocol && c.Provider == ""
		if !api.IsWildcard(f.Service) && !atPort {
			add("provider", cmp.Or(strings.TrimSpace(c.Name+" "+c.Provider), "none"))
		}
		if c.Address != "" {
			add("  address", c.Address)
		}

		switch {
		case c.OpenWorks:
			add("  limited", c.Message)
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

// maxMethodRows limits the default table of a service's methods.
const maxMethodRows = 10

// writeCalls prints what the real calls show: the providers of each balancer, and the methods on each side.
func writeCalls(w io.Writer, p api.Snapshot, stats []api.ServiceStatsView, format string) error {
	for i, b := range p.Self.Balancers {
		if err := writeBalancer(w, p, i, b); err != nil {
			return err
		}
	}
	for _, s := range stats {
		if err := writeMethods(w, s, format == cli.AsWide); err != nil {
			return err
		}
	}
	return nil
}

// writeBalancer prints the providers of the balancer with index i, and their commonest errors.
func writeBalancer(w io.Writer, p api.Snapshot, i int, b api.BalancerView) error {
	title := b.Service + ", pick " + b.Pick
	if b.Others > 0 {
		title += fmt.Sprintf(" (%d of %d)", i+1, b.Others+1)
	}

	age := max(0, p.Taken.Sub(b.LastCall))
	fields := [][]string{{"balancer", title}, {"calls", fmt.Sprintf("%d, the latest %s ago", b.Calls, health.Span(age))}}
	if b.Overflow > 0 {
		fields = append(fields, []string{"overflow", health.Percent(b.Overflow) + " of calls go beyond the nearest group, which is " + b.OverflowCause})
	}
	if b.OmittedProviders > 0 {
		fields = append(fields, []string{"omitted", health.Count(int(b.OmittedProviders), "provider") + " with the smallest share"})
	}

	header := []string{"PROVIDER", "GROUP", "RTT", "SHARE", "RESPONSE", "FAILED", "ERRORS", "RUNNING", "CONDITION"}
	rows := cli.Map(b.Providers, func(v api.ShareView) []string {
		var share, failed, errors string
		if !b.Idle {
			share = health.Percent(v.Share)
			failed = health.Percent(v.FailureRate)
			errors = health.Percent(v.ErrorRate)
		}

		condition := v.Condition
		if v.MostlyErrors {
			condition = cmp.Or(condition, api.Errors)
		}

		return []string{
			providerName(v), v.Group, latencyText(v.LatencyMS), share, latencyText(v.ResponseMS),
			failed, errors, fmt.Sprint(v.Running), condition,
		}
	})

	fmt.Fprintln(w)
	return cmp.Or(cli.Table(w, nil, fields), cli.Table(w, header, rows), writeProviderErrors(w, b.Providers))
}

func providerName(v api.ShareView) string { return cmp.Or(v.Name, cli.ShortID(v.ID)) }

// writeProviderErrors prints the commonest errors of each provider, if there are any, starting with the worst provider.
func writeProviderErrors(w io.Writer, providers []api.ShareView) error {
	worstFirst := func(a, b api.ShareView) int { return cmp.Compare(b.ErrorRate, a.ErrorRate) }
	var rows [][]string
	for _, v := range slices.SortedStableFunc(slices.Values(providers), worstFirst) {
		for _, e := range v.Errors {
			rows = append(rows, []string{providerName(v), e.Method, e.Code, fmt.Sprint(e.Calls)})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return cli.Table(w, []string{"PROVIDER", "METHOD", "CODE", "RECENT ERRORS"}, rows)
}

// A methodTotal sums up the calls to one method.
type methodTotal struct {
	method        string
	calls, errors uint64
	codes         []api.MethodCallsView // all but OK
}

// totalsOf sums up counts that are sorted by method. The methods with the most errors come first, then the busiest.
func totalsOf(counts []api.MethodCallsView) (totals []methodTotal) {
	for _, c := range counts {
		if len(totals) == 0 || totals[len(totals)-1].method != c.Method {
			totals = append(totals, methodTotal{method: c.Method})
		}
		total := &totals[len(totals)-1]
		total.calls += c.Calls
		if c.Code != "OK" {
			total.codes = append(total.codes, c)
		}
		// As in a provider's error rate, a cancellation is the caller's choice.
		if c.Code != "OK" && c.Code != "Canceled" {
			total.errors += c.Calls
		}
	}
	slices.SortStableFunc(totals, func(a, b methodTotal) int {
		return cmp.Or(cmp.Compare(b.errors, a.errors), cmp.Compare(b.calls, a.calls))
	})
	return totals
}

func (t methodTotal) row() []string {
	slices.SortStableFunc(t.codes, func(a, b api.MethodCallsView) int { return cmp.Compare(b.Calls, a.Calls) })
	codes := cli.Map(t.codes, func(c api.MethodCallsView) string { return fmt.Sprintf("%s %d", c.Code, c.Calls) })
	return []string{t.method, fmt.Sprint(t.calls), fmt.Sprint(t.errors), strings.Join(codes, ", ")}
}

// writeMethods prints the calls per method on one side of a service, if there are any.
func writeMethods(w io.Writer, s api.ServiceStatsView, all bool) error {
	totals := totalsOf(s.Methods)
	if len(totals) == 0 {
		return nil
	}
	verb := "sent"
	if s.Side == api.SideServer {
		verb = "received"
	}
	fields := [][]string{{"methods", fmt.Sprintf("all calls to %s that this node has %s", s.Service, verb)}}
	if omitted := len(totals) - maxMethodRows; omitted > 0 && !all {
		totals = totals[:maxMethodRows]
		fields = append(fields, []string{"omitted", health.Count(omitted, "method") + " with the fewest errors; -o wide shows all"})
	}
	fmt.Fprintln(w)
	header := []string{"METHOD", "CALLS", "ERRORS", "CODES"}
	return cmp.Or(cli.Table(w, nil, fields), cli.Table(w, header, cli.Map(totals, methodTotal.row)))
}

// warnOfErrors warns if most of the recent calls to a route, to a provider or through a forward ended with an error. It
// is for a service without a failed test.
func warnOfErrors(a *cli.App, p api.Snapshot) {
	var places []string
	for _, r := range p.Self.Routes {
		if r.Condition() == api.Errors {
			places = append(places, "to this node's backend")
		}
	}

	var providers []string
	for _, b := range p.Self.Balancers {
		for _, v := range b.Providers {
			if v.MostlyErrors && !slices.Contains(providers, providerName(v)) {
				providers = append(providers, providerName(v))
			}
		}
	}
	if len(providers) > 0 {
		places = append(places, "to "+cli.ListFirst(providers))
	}

	for _, f := range p.Self.Forwards {
		if f.MostlyErrors && len(providers) == 0 {
			places = append(places, "through "+f.Listen)
		}
	}

	if len(places) > 0 {
		a.Warn("no test fails, but most recent calls %s ended with an error", strings.Join(places, " and "))
	}
}
