package services

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// A balancer can untrack itself from within its report, without a deadlock. It is then visited only in the first
// of two rounds.
func TestBalancerCanCloseWhileItReports(t *testing.T) {
	s := new(Services)
	var untrack func()
	report := func() balance.Report { untrack(); return balance.Report{} }
	untrack = network{s}.AddBalancer(upstream.Target{Service: "db"}, report)
	var got []string
	for range 2 {
		s.EachBalancer(func(service, _ string, _ balance.Report) { got = append(got, service) })
	}
	if !slices.Equal(got, []string{"db"}) {
		t.Errorf("visited %q, want db once", got)
	}
}
