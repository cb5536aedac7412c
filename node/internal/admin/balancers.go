package admin

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A program can open any number of clients. These limits keep their reports to about 500 KiB.
const (
	maxBalancers           = 64
	maxBalancersPerService = 4
	maxBalancedProviders   = 64
)

// balancerIdleTime is how long after its last call a balancer's recent figures still count as current.
const balancerIdleTime = 30 * time.Second

// balancersOf describes the active balancers of a service, or of all services if want is empty.
// A name without tags matches every selector with that name. The function each is [services.Services.EachBalancer].
func balancersOf(each func(visit func(service, pick string, r balance.Report)), now time.Time, want string) (kept []*adminpb.Balancer) {
	var all []*adminpb.Balancer
	active, listed := map[string]uint32{}, map[string]int{} // numbers of balancers, by service name without tags
	each(func(service, pick string, r balance.Report) {
		name, _, _ := strings.Cut(service, "?")
		idle := now.Sub(r.LastCall) > balancerIdleTime
		running := slices.ContainsFunc(r.Providers, func(p balance.ProviderReport) bool { return p.Running > 0 })
		if (running || !idle) && slices.Contains([]string{"", name, service}, want) {
			all = append(all, balancerOf(service, pick, r, idle))
			active[name]++
		}
	})

	// Sort first, so that the limits below drop the least important balancers.
	slices.SortFunc(all, func(a, b *adminpb.Balancer) int {
		return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(b.Calls, a.Calls), cmp.Compare(b.LastCallMs, a.LastCallMs))
	})
	for _, b := range all {
		name, _, _ := strings.Cut(b.Service, "?")
		listed[name]++
		if listed[name] <= maxBalancersPerService && len(kept) < maxBalancers {
			b.Others = active[name] - 1
			kept = append(kept, b)
		}
	}
	return kept
}

// priority is highest for the balancers that a limit should drop last.
func priority(b *adminpb.Balancer) int {
	switch {
	case b.Idle:
		return 0
	case b.Overflow == 0:
		return 1
	}
	return 2
}

// balancerOf converts a balancer's report. For an idle balancer, it omits the recent figures, which are
// outdated. It lists at most maxBalancedProviders providers, and drops the least used ones.
func balancerOf(service, pick string, r balance.Report, idle bool) *adminpb.Balancer {
	b := &adminpb.Balancer{Service: utf8Of(service), Pick: pick, LastCallMs: unixMillis(r.LastCall), Idle: idle}
	if !idle {
		b.Overflow = r.Overflow
		b.OverflowCause = string(r.Cause)
	}

	for _, p := range r.Providers {
		out := &adminpb.Balancer_Provider{Id: p.ID.String(), Running: count(p.Running), Calls: p.Calls, Failures: p.Failures}
		if !idle {
			out.Condition = string(p.Condition)
			out.Share = p.Share
			out.FailureRate = p.FailureRate
			out.ResponseMs = floatMillis(p.ResponseTime)
		}

		// These expire by themselves, and a stream can fail long after the last call began.
		out.ErrorRate = p.Errors.Rate
		out.MostlyErrors = p.Errors.Mostly
		for _, e := range p.Errors.Commonest {
			out.Errors = append(out.Errors, &adminpb.MethodCalls{Method: e.Method, Code: e.Code, Calls: e.Calls})
		}

		b.Providers = append(b.Providers, out)
		b.Calls += p.Calls
	}

	if extra := len(b.Providers) - maxBalancedProviders; extra > 0 {
		leastUsed := slices.SortedStableFunc(slices.Values(b.Providers), func(p, q *adminpb.Balancer_Provider) int {
			return cmp.Or(cmp.Compare(q.Share, p.Share), cmp.Compare(q.Running, p.Running))
		})[maxBalancedProviders:]
		b.Providers = slices.DeleteFunc(b.Providers, func(p *adminpb.Balancer_Provider) bool { return slices.Contains(leastUsed, p) })
		b.OmittedProviders = count(extra)
	}
	return b
}
