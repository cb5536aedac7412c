package api

import (
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// SideServer is the side of the calls to a route or a Go service. The calls of a forward have the side "client".
const SideServer = "server"

// ServiceStatsView counts the calls or tunnels of one service on this node. See [adminpb.ServiceStats] for its fields.
type ServiceStatsView struct {
	Service string            `json:"service"`
	Side    string            `json:"side"`
	Calls   uint64            `json:"calls"`
	Errors  uint64            `json:"errors"`
	Denied  uint64            `json:"denied"`
	Refused uint64            `json:"refused"`
	Running uint32            `json:"running"`
	Methods []MethodCallsView `json:"methods"`

	MostlyErrors    bool   `json:"mostly_errors"`
	BalancedTunnels uint32 `json:"-"`
}

// GoServicesWithErrors returns the node's services without a route whose recent calls mostly ended with an error.
func (p Snapshot) GoServicesWithErrors() (names []string) {
	for _, s := range p.Self.ServiceStats {
		hasRoute := slices.ContainsFunc(p.Self.Routes, func(r RouteView) bool { return r.Service == s.Service })
		if s.MostlyErrors && !hasRoute {
			names = append(names, s.Service)
		}
	}
	return names
}

// MethodCallsView counts the calls to one method that ended with one status code.
type MethodCallsView struct {
	Method string `json:"method"` // "other" if it is not tracked; empty for tunnels
	Code   string `json:"code"`
	Calls  uint64 `json:"calls"`
}

func serviceStatsOf(s *adminpb.ServiceStats) ServiceStatsView {
	return ServiceStatsView{
		Service: s.GetService(), Side: s.GetSide(), Calls: s.GetCalls(), Errors: s.GetErrors(), Denied: s.GetDenied(),
		Refused: s.GetRefused(), Running: s.GetRunning(), Methods: viewsOf(s.GetMethods(), methodCallsOf), MostlyErrors: s.GetMostlyErrors(),
		BalancedTunnels: s.GetBalancedTunnels(),
	}
}

func methodCallsOf(m *adminpb.MethodCalls) MethodCallsView {
	return MethodCallsView{Method: m.GetMethod(), Code: m.GetCode(), Calls: m.GetCalls()}
}
