package services

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/call/balance"
	"github.com/g2g-net/g2g/node/internal/call/balancer"
	"github.com/g2g-net/g2g/node/internal/call/upstream"
	"github.com/g2g-net/g2g/node/internal/conn/patience"
	"github.com/g2g-net/g2g/pki"
)

// A balancer can untrack itself from within its report, without a deadlock. It is then visited only in the first
// of two rounds. A connection to one named peer is never visited.
func TestBalancerCanCloseWhileItReports(t *testing.T) {
	s := new(Services)
	var untrack func()
	report := func() balance.Report { untrack(); return balance.Report{} }
	untrack = network{s}.AddBalancer(balancer.Target{Service: "db"}, report)
	toPeer := upstream.ProgramResolver(network{s}, patience.Impatient, pki.ID{1}, config.Allow("*"))
	defer toPeer(balancer.Target{Service: "peer"}).Track(report)()
	var got []string
	for range 2 {
		s.EachBalancer(func(service, _ string, _ balance.Report) { got = append(got, service) })
	}
	if !slices.Equal(got, []string{"db"}) {
		t.Errorf("visited %q, want db once", got)
	}
}
