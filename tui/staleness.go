package tui

import (
	"cmp"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// limitOf returns the failure threshold that applies to a peer, in milliseconds, or 0 if there is none.
func (p *snapshot) limitOf(peer *adminpb.Peer) int64 {
	return cmp.Or(peer.GetLimitMs(), p.GetSelf().GetLimitMs())
}

// stalestVerdict names the peer with the oldest heartbeat, and its threshold.
func stalestVerdict(s *scene) phrase {
	p := s.snap.highest(func(p *adminpb.Peer) float64 { return float64(p.GetAgeMs()) })
	if p == nil {
		return phrase{say(0, word{dim, "stalest -"})}
	}
	who, age := word{bold, fit(name(p), 16) + " "}, word{bold | ageStyle(p), span(millis(p.GetAgeMs()))}
	limit := word{dim, ", no threshold yet"}
	if ms := s.snap.limitOf(p); ms > 0 {
		limit.text = ", its threshold " + span(millis(ms))
	}
	return phrase{say(3, word{plain, "stalest peer "}, who, age, limit), say(0, word{plain, "stalest "}, who, age)}
}
