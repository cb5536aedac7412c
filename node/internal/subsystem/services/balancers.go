package services

import "github.com/g2g-net/g2g/node/internal/balance"

// A tracked is an open balancer.
type tracked struct {
	service, pick string
	report        func() balance.Report
}

// Track includes a balancer in [Services.EachBalancer] until untrack is called. A call of report that
// is in progress can outlast untrack. A connection to one named peer, or one that tests a path, balances
// nothing and is left out.
func (c providers) Track(service, pick string, report func() balance.Report) (untrack func()) {
	b := &tracked{service, pick, report}
	// A connection that tests a path has a selection without searches.
	if c.peer.IsZero() && (c.forward == nil || len(c.forward.Find) > 0) {
		c.services.balancers.Store(b, nil)
	}
	return func() { c.services.balancers.Delete(b) }
}

// EachBalancer calls visit with the report of each open balancer, in no particular order. It holds
// no lock meanwhile, so a balancer may call Track or untrack under its own.
func (s *Services) EachBalancer(visit func(service, pick string, r balance.Report)) {
	for key := range s.balancers.Range {
		b := key.(*tracked)
		visit(b.service, b.pick, b.report())
	}
}
