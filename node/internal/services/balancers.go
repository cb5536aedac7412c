package services

import (
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// A tracked is an open balancer.
type tracked struct {
	service, pick string
	report        func() balance.Report
}

// AddBalancer includes a balancer in [Services.EachBalancer] until remove is called. A call of report that
// is in progress can outlast remove.
func (n network) AddBalancer(t upstream.Target, report func() balance.Report) (remove func()) {
	b := &tracked{t.Service, t.Pick, report}
	n.services.balancers.Store(b, nil)
	return func() { n.services.balancers.Delete(b) }
}

// EachBalancer calls visit with the report of each open balancer, in no particular order. It holds
// no lock meanwhile, so a balancer may add or remove itself under its own.
func (s *Services) EachBalancer(visit func(service, pick string, r balance.Report)) {
	for key := range s.balancers.Range {
		b := key.(*tracked)
		visit(b.service, b.pick, b.report())
	}
}
