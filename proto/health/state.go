package health

import (
	"fmt"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The causes for which a node declares a peer dead. See Verdict in admin.proto.
const (
	CauseExited     = "exited"
	CauseRefused    = "refused"
	CauseUnanswered = "unanswered"
	CauseOverdue    = "overdue"
	CauseStalled    = "stalled"
	CauseNoCalls    = "no-calls"
)

// ReasonStalled is the reason of a dead peer that responds, but makes no progress.
const ReasonStalled = "stalled"

// ExplainState returns the reason for a peer's state, in full and for a narrow screen. It returns "" for a peer that has
// left or was evicted.
//
// A dead peer is explained with the figures of its verdict, because its age and the thresholds have changed since. A
// recording may have neither those nor the threshold that made a peer late, so its peers may get no figures.
func ExplainState(p *adminpb.Peer) (full, brief string) {
	age, limit := ShortSpan(Millis(p.GetAgeMs())), ShortSpan(Millis(p.GetLimitMs()))
	hasLimit := p.GetLimitMs() > 0

	switch state := p.GetState(); {
	case state == "dead":
		return explainDeath(p)
	case state == "late" && hasLimit && p.GetAgeMs() >= p.GetLimitMs():
		full = silenceText(p, p.GetAgeMs(), p.GetLimitMs())
		return full, full
	case state == "late":
		return "its heartbeat is overdue", "overdue"
	case state != "alive":
		return "", ""
	case !hasLimit:
		return "last heartbeat " + age + " ago, no threshold yet", age
	case p.GetAgeMs() > p.GetLimitMs(): // gossip may just be slow, so only a probe can make it late
		excess := " (threshold " + limit + "), unconfirmed"
		return "last heartbeat " + age + " ago" + excess, age + excess
	}
	return "last heartbeat " + age + " ago, within its threshold of " + limit, age + " (threshold " + limit + ")"
}

// explainDeath says why a peer was declared dead, or why it still is although it runs.
func explainDeath(p *adminpb.Peer) (full, brief string) {
	v := p.GetVerdict()
	if v.GetResumed() && v.GetHoldMs() > 0 {
		held := "running again; held dead for " + ShortSpan(Millis(v.GetHoldMs())) + " more"
		return held + " after three failures", held
	}
	if v.GetResumed() {
		return "running again; alive with its next heartbeat", "running again"
	}

	silence := silenceText(p, v.GetAgeMs(), v.GetLimitMs())
	switch v.GetCause() {
	case CauseStalled:
		return "responded, but " + silence, silence
	case CauseOverdue:
		return "no response, and " + silence, silence
	case CauseNoCalls:
		return "stopped calling; " + silence, silence
	case CauseExited:
		return "its process exited", "exited"
	case CauseRefused:
		return "it refused connections, and no member heard from it", "refused connections"
	case CauseUnanswered:
		return "it did not respond, and no member heard from it", "no response"
	}

	if p.GetReason() == ReasonStalled {
		return "responded, but no heartbeat", "no heartbeat"
	}
	return "it did not respond", "no response"
}

// silenceText gives the age of a peer's heartbeat and the threshold that it exceeded. It names the direct threshold,
// because that is lower than the one that is shown while the peer is alive.
func silenceText(p *adminpb.Peer, ageMs, limitMs int64) string {
	threshold := "threshold"
	if limitMs == p.GetDirectLimitMs() {
		threshold = "direct threshold"
	}
	return fmt.Sprintf("no heartbeat for %s (%s %s)", ShortSpan(Millis(ageMs)), threshold, ShortSpan(Millis(limitMs)))
}
