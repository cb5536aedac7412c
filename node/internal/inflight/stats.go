package inflight

import (
	"cmp"
	"slices"
	"time"
)

// Buckets are the upper bounds of the latency histogram, in seconds.
var Buckets = [...]float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}

// Stats counts the calls or tunnels of one service on one side.
type Stats struct {
	Side    Side
	Service string
	Calls   uint64 // begun, including those that were refused
	Running int
	Denied  uint64              // refused or ended by this node's allow list
	Refused uint64              // of a forward: denied by the provider's allow list
	Errors  [StatusCodes]uint64 // by status code

	// BalancedTunnels counts the running tunnels of a route whose callers had another provider.
	BalancedTunnels int

	// Latency counts calls by the first of the Buckets that holds them. The last entry is the rest.
	Latency    [len(Buckets) + 1]uint64
	LatencySum time.Duration

	// Methods counts the gRPC calls that have ended. It is a pointer so that Stats is comparable.
	Methods *[]MethodCount

	// MostlyErrors is that of a provider's current rule. It is false for forwards, of which a service can have several.
	MostlyErrors bool
}

type statsKey struct {
	side    Side
	service string
}

type serviceStats struct {
	Stats
	rules   int
	latest  *Rule // of those rules
	methods MethodCounts
}

// observe adds a duration to the latency histogram.
func (s *serviceStats) observe(d time.Duration) {
	i, _ := slices.BinarySearch(Buckets[:], d.Seconds())
	s.Latency[i]++
	s.LatencySum += d
}

// Stats returns the statistics of all rules, sorted by service and side.
func (t *Tracker) Stats() []Stats {
	t.mu.Lock()
	all := make([]Stats, 0, len(t.stats))
	for _, s := range t.stats {
		copied := s.Stats
		copied.Methods = new(s.methods.Counts())
		copied.MostlyErrors = s.Side == Server && s.latest.outcomes.Summary(time.Now()).MostlyErrors()
		all = append(all, copied)
	}
	t.mu.Unlock()
	slices.SortFunc(all, func(a, b Stats) int { return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Side, b.Side)) })
	return all
}
