package tui

import (
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// stalest returns the server-mode member with the oldest heartbeat, or nil.
func (p *snapshot) stalest() (stalest *adminpb.Peer) {
	for _, peer := range p.GetPeers() {
		if peer.GetMode() != "client" && !gone(peer) && (stalest == nil || peer.GetAgeMs() > stalest.GetAgeMs()) {
			stalest = peer
		}
	}
	return stalest
}

// directLimit returns a peer's threshold for a heartbeat age that it reports itself, or 0. An older
// node reports it only once it applies.
func directLimit(p *adminpb.Peer, gossipLimit int64) int64 {
	if p.GetDirectLimitMs() == 0 && stateRank(p) < 2 && p.GetMode() != "client" && p.GetLimitMs() < gossipLimit {
		return p.GetLimitMs()
	}
	return p.GetDirectLimitMs()
}

// medianDirectLimit returns the median of the peers' direct thresholds, or 0.
func (p *snapshot) medianDirectLimit() int64 {
	var limits []int64
	for _, peer := range p.GetPeers() {
		if limit := directLimit(peer, p.GetSelf().GetLimitMs()); limit > 0 && !gone(peer) {
			limits = append(limits, limit)
		}
	}
	if len(limits) == 0 {
		return 0
	}
	slices.Sort(limits)
	return limits[len(limits)/2]
}

func stalestVerdict(s *scene) phrase {
	p := s.snap.stalest()
	if p == nil {
		return phrase{say(0, word{dim, "stalest -"})}
	}
	who, age := word{bold, fit(name(p), 16) + " "}, word{bold | ageStyle(p), span(millis(p.GetAgeMs()))}
	return phrase{say(3, word{plain, "stalest peer "}, who, age), say(0, word{plain, "stalest "}, who, age)}
}

// thresholdVerdict states both failure thresholds. See docs/reference/peers.md.
func thresholdVerdict(s *scene) phrase {
	self := s.snap.GetSelf()
	if self.GetLimitMs() <= 0 {
		return phrase{say(0, word{dim, "no threshold yet"})}
	}
	gossip, direct := span(millis(self.GetLimitMs())), s.snap.medianDirectLimit()
	long := fmt.Sprintf("threshold %s via gossip (from %s)", gossip, count(int(self.GetLimitN()), "node"))
	if direct == 0 || direct >= self.GetLimitMs() {
		return phrase{say(4, word{dim, long}), say(0, word{dim, "threshold " + gossip})}
	}
	directText := span(millis(direct))
	return phrase{
		say(4, word{dim, long + ", " + directText + " when the peer is asked directly"}),
		say(3, word{dim, "threshold " + gossip + " via gossip, " + directText + " if asked directly"}),
		say(2, word{dim, "threshold " + gossip + " via gossip, " + directText + " direct"}),
		say(0, word{dim, "threshold " + gossip + ", " + directText + " direct"}),
	}
}
