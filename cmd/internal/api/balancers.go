package api

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// BalancerView says where the calls of one forward or client go. See [adminpb.Balancer] for its fields.
type BalancerView struct {
	Service          string      `json:"service"`
	Pick             string      `json:"pick"`
	Calls            uint64      `json:"calls"`
	LastCall         time.Time   `json:"last_call"`
	Idle             bool        `json:"idle"`
	Overflow         float64     `json:"overflow"`
	OverflowCause    string      `json:"overflow_cause"`
	Providers        []ShareView `json:"providers"`
	OmittedProviders uint32      `json:"omitted_providers"`
	Others           uint32      `json:"others"`
}

// ShareView is a provider as one balancer sees it.
type ShareView struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"` // empty if the provider has left this node's view
	Group       string   `json:"group"`
	LatencyMS   *float64 `json:"latency_ms"`
	Condition   string   `json:"condition"`
	Share       float64  `json:"share"`
	ResponseMS  *float64 `json:"response_ms"` // null if no recent call was timed
	FailureRate float64  `json:"failure_rate"`
	Running     uint32   `json:"running"`
	Calls       uint64   `json:"calls"`
	Failures    uint64   `json:"failures"`

	ErrorRate    float64           `json:"error_rate"`
	Errors       []MethodCallsView `json:"errors"` // the three commonest recent ones
	MostlyErrors bool              `json:"mostly_errors"`
}

// balancersOf converts the node's balancers. It takes each provider's name, group and RTT from peers.
// The node itself is alone in the group "local".
func balancersOf(s *adminpb.Self, peers []PeerView) []BalancerView {
	shareOf := func(p *adminpb.Balancer_Provider) ShareView {
		v := ShareView{
			ID: p.GetId(), Condition: p.GetCondition(), Share: p.GetShare(), FailureRate: p.GetFailureRate(),
			Running: p.GetRunning(), Calls: p.GetCalls(), Failures: p.GetFailures(),
			ErrorRate: p.GetErrorRate(), Errors: viewsOf(p.GetErrors(), methodCallsOf), MostlyErrors: p.GetMostlyErrors(),
		}
		if ms := p.GetResponseMs(); ms > 0 {
			v.ResponseMS = &ms
		}

		if v.ID == s.GetId() {
			v.Name = s.GetName()
			v.Group = "local"
		} else if i := slices.IndexFunc(peers, func(peer PeerView) bool { return peer.ID == v.ID }); i >= 0 {
			v.Name = peers[i].Name
			v.Group = peers[i].Group
			v.LatencyMS = peers[i].LatencyMS
		}
		return v
	}

	return viewsOf(s.GetBalancers(), func(b *adminpb.Balancer) BalancerView {
		return BalancerView{
			Service: b.GetService(), Pick: b.GetPick(), Calls: b.GetCalls(), LastCall: time.UnixMilli(b.GetLastCallMs()).UTC(), Idle: b.GetIdle(),
			Overflow: b.GetOverflow(), OverflowCause: b.GetOverflowCause(), Providers: viewsOf(b.GetProviders(), shareOf),
			OmittedProviders: b.GetOmittedProviders(), Others: b.GetOthers(),
		}
	})
}
