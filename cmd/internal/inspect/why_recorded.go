package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// explainRecorded is explainService for an inspected member. A test would dial with that member's identity, so it prints only
// what the member has recorded about the service, and then fails because the result is incomplete.
func explainRecorded(ctx context.Context, a *cli.App, node *api.Client, service, format string, noPeer error) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}

	name, _, tagged := strings.Cut(service, "?")
	matches := func(selector string) bool {
		return selector == service || (!tagged && strings.HasPrefix(selector, name+"?"))
	}
	proxied := isProxied(p, name, noPeer != nil)
	p.Self.Routes = cli.Matching(p.Self.Routes, func(r api.RouteView) bool { return r.Service == name })
	p.Self.Forwards = cli.Matching(p.Self.Forwards, func(f api.ForwardView) bool {
		return matches(f.Service) || (proxied && p.ProxiesByWildcard(f, name))
	})
	p.Self.Balancers = cli.NonNil(cli.Matching(p.Self.Balancers, func(b api.BalancerView) bool { return matches(b.Service) }))

	hasCalls := slices.ContainsFunc(p.Self.ServiceStats, func(s api.ServiceStatsView) bool { return s.Service == name })
	if len(p.Self.Routes)+len(p.Self.Forwards)+len(p.Self.Balancers) == 0 && !hasCalls {
		return cmp.Or(noPeer, error(&cli.Failure{
			Why:  fmt.Errorf("%s has no rule for %.80q, and no calls to it", p.On.Name, service),
			Hint: "run g2g catalog" + p.On.Flags(), Code: cli.ExitNobody,
		}))
	}

	if err := writeService(a, p, service, format, recordedFields(p), false); err != nil {
		return err
	}
	return &cli.Failure{
		Why:  fmt.Errorf("ran no test; these are the results that %s has recorded", p.On.Name),
		Hint: "for a test, run on " + p.On.Name + ": g2g why --service " + cli.ShellWord(service), Code: cli.ExitUnreachable,
	}
}

// isProxied reports whether an HTTP proxy's rule for all services may carry calls to the named service. Such a rule matches
// any name, so one that mayBePeer counts only if a member provides it.
func isProxied(p api.Snapshot, name string, mayBePeer bool) bool {
	catalog := p.Catalog(p.Peers)
	i := slices.IndexFunc(catalog, func(e api.ServiceEntry) bool { return e.Service == name })
	if i < 0 {
		return !mayBePeer
	}
	return slices.ContainsFunc(catalog[i].Providers, func(v api.ProviderView) bool { return v.Protocol == config.ProtocolTCP })
}

// recordedFields describes the last known state of the routes and forwards in p.
func recordedFields(p api.Snapshot) (fields []cli.Field) {
	add := func(label, text string) { fields = append(fields, cli.Field{Label: label, Value: text}) }

	for _, r := range p.Self.Routes {
		add("route", r.Service+" over "+r.Protocol+" to "+r.Backend)
		add("  health", r.Condition())
		if r.Error != "" {
			add("  last error", p.On.Quote(r.Error))
			add("  fix", p.On.Says(r.BackendAdvice()))
		}
	}

	for _, f := range p.Self.Forwards {
		if _, failing := f.Failure(); failing {
			fields = append(fields, pathFields(f, false)...) // the command's error has no advice, so list all
			continue
		}
		add("forward", f.Service+" over "+f.Protocol+" from "+f.Listen)
		add("  untested", "no failure is recorded; "+health.Count(int(f.Providers), "provider")+" available")
	}
	return fields
}
