package tui

import (
	"cmp"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// limitOf returns the failure threshold that applies to a peer, in milliseconds, or 0 if there is none.
func (p *snapshot) limitOf(peer *adminpb.Peer) int64 {
	return cmp.Or(peer.GetLimitMs(), p.GetSelf().GetLimitMs())
}

// stalenessVerdict explains the state of the peer that has most recently become dead or late. If there is none, it names the
// peer with the oldest heartbeat.
func stalenessVerdict(s *scene) phrase {
	if failing := s.snap.failing(); len(failing) > 0 && stateRank(failing[0]) < rankUnreachable {
		return failureVerdict(s, failing[0])
	}

	p := s.snap.highest(func(p *adminpb.Peer) float64 { return float64(p.GetAgeMs()) })
	if p == nil {
		return phrase{say(0, word{dim, "no heartbeats yet"})}
	}
	who := word{bold, fit(name(p), 16)}
	full, brief := health.ExplainState(p)
	return phrase{
		say(3, word{plain, "stalest peer "}, who, word{plain, ": " + full}),
		say(2, word{plain, "stalest peer "}, who, word{plain, ": " + brief}),
		say(0, word{plain, "stalest "}, who, word{plain, " " + health.ShortSpan(health.Millis(p.GetAgeMs()))}),
	}
}

// failureVerdict says why a peer is dead or late.
func failureVerdict(s *scene, p *adminpb.Peer) phrase {
	who := word{bold, fit(name(p), 16)}
	full, brief := health.ExplainState(p)
	st := bold | markOf(p).style
	if p.GetVerdict().GetResumed() {
		return phrase{say(3, who, word{plain, " is " + full}), say(2, who, word{plain, " is " + brief}), say(0, who, word{st, " is held dead"})}
	}

	state := word{st, " is late"}
	if p.GetState() == "dead" {
		state.text = " declared dead"
	}
	if declared := p.GetVerdict().GetTimeMs(); declared > 0 { // the figures are of that moment, unlike the peer's age
		state.text += " " + s.ago(declared)
	}
	return phrase{say(3, who, state, word{plain, ": " + full}), say(2, who, state, word{plain, ": " + brief}), say(0, who, state)}
}
