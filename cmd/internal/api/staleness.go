package api

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// StalenessView is the failure threshold and the heartbeat ages that it is computed from.
type StalenessView struct {
	LimitMS     int64     `json:"limit_ms"`
	MeanMS      float64   `json:"mean_ms"`
	SdMS        float64   `json:"sd_ms"`
	N           uint32    `json:"n"`
	Stretch     float64   `json:"stretch"`
	FloorMS     int64     `json:"floor_ms"`
	AllowanceMS int64     `json:"allowance_ms"`
	Isolated    bool      `json:"isolated"`
	Peers       []AgeView `json:"peers"`
}

// AgeView is one peer's heartbeat age and the evidence against the peer.
type AgeView struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	AgeMS     int64  `json:"age_ms"`
	OwnMS     int64  `json:"own_ms"`
	Trusted   bool   `json:"trusted"`
	Suspect   bool   `json:"suspect"`
	State     string `json:"state"`
	Reason    string `json:"reason"`
	Failures  uint32 `json:"failures"`
	Witnesses uint32 `json:"witnesses"`

	DirectLimitMS int64 `json:"direct_limit_ms"` // for an age that the peer reports itself; 0 for none

	PeerLimitMS int64  `json:"-"` // the threshold for this peer, which g2g peers prints as limit_ms
	Explanation string `json:"-"` // see health.ExplainState
	Resumed     bool   `json:"-"` // the peer is dead, but produces heartbeats again
}

// stalenessOf converts a snapshot. It sorts the peers by descending age.
func stalenessOf(s *adminpb.Snapshot) StalenessView {
	self := s.GetSelf()
	view := StalenessView{
		LimitMS: self.GetLimitMs(), MeanMS: self.GetMeanMs(), SdMS: self.GetSdMs(), N: self.GetLimitN(), Stretch: self.GetStretch(),
		FloorMS: self.GetFloorMs(), AllowanceMS: self.GetAllowanceMs(), Isolated: self.GetIsolated(), Peers: []AgeView{},
	}
	for _, p := range s.GetPeers() {
		if p.GetMode() == ModeServer {
			view.Peers = append(view.Peers, ageOf(p))
		}
	}
	slices.SortStableFunc(view.Peers, func(a, b AgeView) int { return cmp.Compare(b.AgeMS, a.AgeMS) })
	return view
}

func ageOf(p *adminpb.Peer) AgeView {
	explanation, _ := health.ExplainState(p)
	return AgeView{
		ID: p.GetId(), Name: p.GetName(), AgeMS: p.GetAgeMs(), OwnMS: p.GetOwnMs(), Trusted: p.GetTrusted(), Suspect: p.GetSuspect(),
		State: p.GetState(), Reason: p.GetReason(), Failures: p.GetFailures(), Witnesses: p.GetWitnesses(),
		DirectLimitMS: p.GetDirectLimitMs(), PeerLimitMS: p.GetLimitMs(), Explanation: explanation, Resumed: p.GetVerdict().GetResumed(),
	}
}
