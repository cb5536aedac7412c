package admin

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// balancerReports holds the report of a balancer for each selector.
type balancerReports map[string]balance.Report

func (reports balancerReports) each(visit func(service, pick string, r balance.Report)) {
	for service, r := range reports {
		visit(service, "near", r)
	}
}

// An idle balancer reports its totals but no rates, and is omitted once it has no running calls.
func TestOldFiguresAreNotReported(t *testing.T) {
	now := time.Now()
	providers := []balance.ProviderReport{{
		ID: pki.ID{1}, Condition: balance.Busy, Running: 2, Calls: 9, Failures: 3, Share: 0.6, FailureRate: 0.25, ResponseTime: time.Second,
	}}
	reports := balancerReports{
		"db":              {LastCall: now, Overflow: 0.4, Cause: balance.Busy, Providers: providers},
		"db?never=called": {}, // idle from the start, so it is never listed
	}
	want := &adminpb.Balancer{
		Service: "db", Pick: "near", Calls: 9, LastCallMs: now.UnixMilli(), Overflow: 0.4, OverflowCause: "busy",
		Providers: []*adminpb.Balancer_Provider{{
			Id: pki.ID{1}.String(), Condition: "busy", Running: 2, Calls: 9, Failures: 3, Share: 0.6, FailureRate: 0.25, ResponseMs: 1000,
		}},
	}
	wantMessage(t, balancersOf(reports.each, now, "")[0], want)

	// The balancer becomes idle, but two calls are still running.
	later := now.Add(balancerIdleTime + time.Second)
	want.Idle, want.Overflow, want.OverflowCause = true, 0, ""
	want.Providers[0] = &adminpb.Balancer_Provider{Id: pki.ID{1}.String(), Running: 2, Calls: 9, Failures: 3}
	wantMessage(t, balancersOf(reports.each, later, "")[0], want)

	// Those calls end. The node's report shares the providers slice.
	providers[0].Running = 0
	if got := balancersOf(reports.each, later, ""); len(got) > 0 {
		t.Errorf("idle without running calls: got %v, want no balancers", got)
	}
}

// The limits on balancers per service, on all balancers and on providers drop the least used ones.
func TestBalancerLimitsKeepTheBusiest(t *testing.T) {
	now, reports := time.Now(), balancerReports{}
	// The service db gets 100 selectors, and 100 other services get one each. Number i has made i calls.
	for i := range uint64(100) {
		r := balance.Report{LastCall: now, Providers: []balance.ProviderReport{{Calls: i}}}
		reports[fmt.Sprint("db?n=", i)], reports[fmt.Sprint("db", i)] = r, r
	}
	// The balancer of plain "db" overflows, so it sorts first. It has 5 providers too many, and uses only the last one.
	wide := balance.Report{LastCall: now, Overflow: 1, Providers: make([]balance.ProviderReport, maxBalancedProviders+5)}
	wide.Providers[maxBalancedProviders+4].Share = 1
	reports["db"] = wide
	// A name without tags matches all of its selectors, of which maxBalancersPerService are listed.
	for selector, want := range map[string][]string{"db": {"db", "db?n=99", "db?n=98", "db?n=97"}, "db?n=1": {"db?n=1"}, "db1": {"db1"}} {
		var got []string
		for _, b := range balancersOf(reports.each, now, selector) {
			got = append(got, b.GetService())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", selector, got, want)
		}
	}
	all := balancersOf(reports.each, now, "")
	if b := all[0]; len(all) != maxBalancers || b.Others != 100 || b.OmittedProviders != 5 || b.Providers[maxBalancedProviders-1].Share != 1 {
		t.Errorf("got %d balancers, the first %v; want maxBalancers, the first with 100 others and 5 idle providers omitted",
			len(all), b)
	}
}
