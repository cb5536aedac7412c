package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A whyAgeView holds the heartbeat data that determines the peer's state.
type whyAgeView struct {
	api.AgeView
	LimitMS     int64   `json:"limit_ms"`
	Stretch     float64 `json:"stretch"`
	Unreachable bool    `json:"unreachable"`
	Why         string  `json:"why"`
}

// A verdictView is the evidence that the node had when it declared the peer dead.
type verdictView struct {
	Time      time.Time `json:"time"`
	Cause     string    `json:"cause"`
	Why       string    `json:"why"`
	AgeMS     int64     `json:"age_ms"`
	LimitMS   int64     `json:"limit_ms"`
	OwnMS     int64     `json:"own_ms"`
	Failures  uint32    `json:"failures"`
	Witnesses uint32    `json:"witnesses"`

	Resumed bool  `json:"resumed"` // the peer produces heartbeats again
	HoldMS  int64 `json:"hold_ms"` // how much longer it stays dead in any case
}

// exceeded reports whether the peer was past its threshold. Otherwise, the threshold played no part in the verdict.
func (v *verdictView) exceeded() bool { return v.LimitMS > 0 && v.AgeMS >= v.LimitMS }

// causeText explains each cause of a verdict.
var causeText = map[string]string{
	health.CauseExited:     "its process exited: its host closed a connection and refused new ones",
	health.CauseRefused:    "connections were refused, and no member heard from it during the grace period",
	health.CauseUnanswered: "calls went unanswered, and no member heard from it during the grace period",
	health.CauseOverdue:    "calls failed, and its latest heartbeat was older than the failure threshold",
	health.CauseStalled:    "it responded, but its latest heartbeat was older than the failure threshold",
	health.CauseNoCalls:    "the client-mode peer stopped calling this node",
}

// verdictOf converts a verdict for output. It returns nil if there is none.
func verdictOf(v *adminpb.Verdict) *verdictView {
	if v == nil {
		return nil
	}
	return &verdictView{
		Time:  time.UnixMilli(v.GetTimeMs()).UTC(),
		Cause: v.GetCause(), Why: cmp.Or(causeText[v.GetCause()], v.GetCause()),
		AgeMS: v.GetAgeMs(), LimitMS: v.GetLimitMs(), OwnMS: v.GetOwnMs(),
		Failures: v.GetFailures(), Witnesses: v.GetWitnesses(), Resumed: v.GetResumed(), HoldMS: v.GetHoldMs(),
	}
}

// whyAge explains the peer's state by its heartbeat age.
func whyAge(p api.Snapshot, peer api.PeerView, verdict *verdictView) whyAgeView {
	s := p.Staleness
	view := whyAgeView{LimitMS: s.LimitMS, Stretch: s.Stretch, Unreachable: peer.Unreachable,
		Why: "the state of a client-mode peer depends only on when it last called this node"}
	i := slices.IndexFunc(s.Peers, func(a api.AgeView) bool { return a.ID == peer.ID })
	if i < 0 { // s.Peers lists only server-mode peers
		view.AgeView = api.AgeView{ID: peer.ID, Name: peer.Name, AgeMS: peer.AgeMS, State: peer.State, Reason: peer.Reason}
		return view
	}

	view.AgeView = s.Peers[i]
	switch {
	case view.Resumed:
		view.Why = view.Explanation
	case peer.State == api.StateDead:
		view.Why = revivalText(peer, verdict)
	case peer.State == api.StateLeft:
		view.Why = "not monitored; a newer member record will mark the peer alive again"
	case peer.State == api.StateEvicted:
		view.Why = "not monitored because the peer is no longer a member; see g2g peers --evicted"
	case peer.State == api.StateAlive && view.OwnMS == 0:
		view.Why = "heartbeat age is not monitored: the peer just became alive, this node just started, " +
			"or its view is full and the peer is not an active peer"
	default:
		view.Why = view.Explanation
	}
	return view
}

// revivalText says what a dead peer needs in order to be alive again. verdict may be nil.
func revivalText(peer api.PeerView, verdict *verdictView) string {
	switch {
	case verdict != nil && verdict.HoldMS > 0:
		return "held dead for " + cli.Milliseconds(verdict.HoldMS) + " more after three failures, even if it returns"
	case peer.Reason == health.ReasonStalled:
		return "two new heartbeats will mark the peer alive again"
	}
	return "a new heartbeat will mark the peer alive again"
}

// stateReasons explains the peer's state for the dashboard. It omits the figures of a running peer, which change
// with every heartbeat and would disagree with the dashboard's own.
func (v whyView) stateReasons() []string {
	switch verdict := v.Verdict; {
	case verdict != nil:
		death := "declared dead " + cli.Milliseconds(verdict.AgeMS) + " after its last heartbeat: " + verdict.Why
		if verdict.exceeded() {
			death += " (" + cli.Milliseconds(verdict.LimitMS) + ")"
		}
		if verdict.Resumed || verdict.HoldMS > 0 {
			return []string{v.Age.Why, death}
		}
		return []string{death}
	case v.Age.State == api.StateAlive && v.Age.OwnMS == 0:
	case v.Age.State == api.StateAlive && !v.Age.Suspect:
		return []string{"heartbeat: on time"}
	case v.Age.State == api.StateAlive, v.Age.State == api.StateLate:
		return []string{"heartbeat: overdue; probing the peer"}
	}
	return []string{"heartbeat: " + v.Age.Why}
}

// evidenceFields returns the rows with the evidence that the peer has failed. For a dead peer, that is the
// evidence at the time of the verdict, and otherwise the current evidence.
func evidenceFields(v whyView, now time.Time) []cli.Field {
	calls := func(failures, witnesses uint32) string {
		return health.Count(int(failures), "unanswered call") + ", suspected by " + health.Count(int(witnesses), "other member")
	}

	verdict := v.Verdict
	if verdict == nil {
		return []cli.Field{{
			Label: "evidence", Value: calls(v.Age.Failures, v.Age.Witnesses) + ", reachable: " + cli.YesNo(!v.Age.Unreachable),
		}}
	}

	age := "no heartbeat for " + cli.Milliseconds(verdict.AgeMS)
	if verdict.exceeded() {
		age += ", failure threshold " + cli.Milliseconds(verdict.LimitMS)
	}
	if verdict.OwnMS > 0 {
		age += ", heartbeat interval " + cli.Milliseconds(verdict.OwnMS)
	}

	return []cli.Field{
		{Label: "declared dead", Value: fmt.Sprintf("%s (%s ago)", cli.Moment(&verdict.Time), health.Span(max(0, now.Sub(verdict.Time))))},
		{Label: "", Value: verdict.Why},
		{Label: "evidence", Value: calls(verdict.Failures, verdict.Witnesses)},
		{Label: "", Value: age},
	}
}
