package services

import (
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/proto/reason"
)

// Describe adds the routes, the forwards and their statistics to a snapshot.
func (s *Services) Describe(p *core.Snapshot) {
	p.AwaitsRoles = s.AwaitsRoles()
	p.Unlisted = Unlisted(s.Settings())
	for _, r := range s.Routes.Status() {
		p.Routes = append(p.Routes, s.routeOf(r))
	}
	for _, f := range s.Forwards.Status() {
		p.Forwards = append(p.Forwards, core.RuleStatus{
			Rule: f.Rule, Running: f.Running, Bound: f.Bound, Providers: f.Providers, Checks: f.Failure, Fallback: f.Fallback, InUse: f.InUse,
			MostlyErrors: f.MostlyErrors,
		})
	}
	p.Waiting = s.waitingSessions()
	// The statistics are read last, so that they count every call that a route accepted before it was listed as draining.
	for _, stats := range s.Calls.Stats() {
		p.ServiceStats = append(p.ServiceStats, serviceStats(stats))
	}
}

func (s *Services) routeOf(r proxy.RouteStatus) core.RuleStatus {
	if r.Error != "" && r.Reason == "" && s.sharesMemberPort(r.Rule) {
		r.Reason = reason.MemberPort
	}
	return core.RuleStatus{
		Rule: r.Rule, Running: r.Running, Health: string(r.Health), Error: r.Error, Denied: r.Denied, MostlyErrors: r.MostlyErrors,
		Reason: r.Reason,
	}
}

func serviceStats(s inflight.Stats) core.ServiceStats {
	out := core.ServiceStats{
		Service: s.Service, Side: s.Side.String(), Calls: s.Calls, Running: s.Running, Denied: s.Denied, Refused: s.Refused,
		Errors: map[string]uint64{}, Latency: map[float64]uint64{}, LatencySum: s.LatencySum, MostlyErrors: s.MostlyErrors,
		BalancedTunnels: s.BalancedTunnels,
	}
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ { // every code except OK
		if n := s.Errors[code]; n > 0 {
			out.Errors[code.String()] = n
		}
	}
	for _, m := range *s.Methods {
		out.Methods = append(out.Methods, core.MethodCalls{Method: m.Method, Code: m.Code.String(), Calls: m.Calls})
	}
	for i, n := range s.Latency {
		out.Timed += n // the buckets are cumulative
		if i < len(inflight.Buckets) {
			out.Latency[inflight.Buckets[i]] = out.Timed
		}
	}
	return out
}
