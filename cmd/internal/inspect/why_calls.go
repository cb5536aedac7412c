package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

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
