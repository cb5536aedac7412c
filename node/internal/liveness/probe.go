package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const controlSpacing = 250 * time.Millisecond

// Deadline returns when Advance next has work to do, or the zero time if it has none.
func (j *Detector) Deadline() time.Time {
	flushFirst := !j.outbox.next.IsZero() && j.outbox.next.Before(j.control)
	if j.control.IsZero() || flushFirst {
		return j.outbox.next
	}
	return j.control
}

// Advance sends the queued reports and the control probe that are due.
func (j *Detector) Advance(now time.Time) {
	j.ran = now
	if !j.outbox.next.IsZero() && !now.Before(j.outbox.next) {
		j.flush(now)
	}
	if j.control.IsZero() || now.Before(j.control) {
		return
	}
	j.control = time.Time{}

	j.Decide(now) // a verdict may be waiting for a control probe that sendControl has postponed
	for _, s := range j.suspects {
		// A pending probe needs a control probe, unless another peer has answered a call since the probe
		// began, and some peer was heard well into the probe.
		if s.probing && (!j.answeredSince(s.probed, s.id) || !j.heard.After(s.probed.Add(heardAfter))) {
			j.sendControl(now, s.id) // one answer shows, for all suspects, that this node is connected
			j.scheduleControl(now.Add(controlSpacing))
			return
		}
	}
}

// Stop cancels all pending reports and probes. Call it when the node leaves.
func (j *Detector) Stop() {
	j.control = time.Time{}
	j.outbox.next = time.Time{}
	j.suspects = nil
}

// probe asks a suspect for its latest heartbeat. It also schedules a control probe, which is
// skipped if another peer answers first.
func (j *Detector) probe(now time.Time, s *suspicion) {
	probing := lists.Count(j.suspects, func(o *suspicion) bool { return o.probing })
	if s.probing || probing >= maxProbing || j.awaitsGossip(now, s) || j.awaitsBacklog(now, s) || !j.allowProbe(now, s) {
		return
	}
	s.probing = true
	s.probed = now
	j.cfg.Node.Probe(now, s.entry, s.failures > 0)
	j.scheduleControl(now.Add(controlDelay))
}

// awaitsGossip reports whether to wait for a heartbeat instead of probing and reporting a relayed suspect.
// Many suspects at once suggest that a relay has restarted. If all the members behind it were probed, the
// handshakes would use up the relay's rate limit.
func (j *Detector) awaitsGossip(now time.Time, s *suspicion) bool {
	relayMayHaveFailed := len(j.suspects) > fewSuspects && len(s.entry.Relays) > 0
	return relayMayHaveFailed && !s.entry.Active && s.probed.IsZero() && now.Sub(s.since) < relayRecovery
}

// awaitsBacklog reports whether a suspect is spared probes until it has caught up with its handshakes. One whose
// process has exited has none.
func (j *Detector) awaitsBacklog(now time.Time, s *suspicion) bool {
	return !s.exited && j.cfg.Node.Backlogged(now, s.id)
}

// scheduleControl schedules a control probe for the given time, unless one is due earlier.
func (j *Detector) scheduleControl(at time.Time) {
	if j.control.IsZero() || at.Before(j.control) {
		j.control = at
	}
}

// sendControl sends a control probe to a peer that is not suspected. An answer shows that this
// node's own connectivity works. The probe names the suspects so that the peer can refute them,
// because pushed refutations alone miss one node in twenty.
func (j *Detector) sendControl(now time.Time, except pki.ID) {
	spacing := controlSpacing
	if j.Overloaded() {
		spacing = overloadSpacing
	}
	if next := j.lastControl.Add(spacing); now.Before(next) {
		j.scheduleControl(next)
		return
	}

	candidates := j.controlCandidates(except)
	if len(candidates) == 0 {
		return
	}

	j.lastControl = now
	target := candidates[j.cfg.Random.IntN(len(candidates))]
	if hints := j.unanswered(); len(hints) > 0 && !j.cfg.Silent {
		j.cfg.Node.Suspect(now, target.ID, hints)
	} else {
		j.cfg.Node.Probe(now, target, false)
	}
}

// controlCandidates returns the peers that may receive a control probe on behalf of a suspect.
func (j *Detector) controlCandidates(suspect pki.ID) []*view.Entry {
	usable := func(e *view.Entry) bool { return Monitored(e) && e.ID != suspect && j.suspicion(e.ID) == nil }

	// Active peers are preferred, because calling them needs no handshake.
	active := lists.Filter(lists.Map(j.cfg.Node.Active(), j.cfg.View.Get), usable)
	if len(active) == 0 {
		return lists.Filter(j.cfg.View.Entries(), usable)
	}

	// Only a member that lists the suspect can refute. In a partial view, few may, but those that reported it do.
	if s := j.suspicion(suspect); s != nil && j.viewIsFull() {
		reporters := lists.Filter(active, func(e *view.Entry) bool { return slices.Contains(s.members[:s.reporters], e.ID) })
		if len(reporters) > 0 {
			return reporters
		}
	}
	return active
}

// unanswered returns hints for the suspects that do not answer. It omits a single failed call that
// no member confirms, which is probably a lost message.
func (j *Detector) unanswered() (hints []Hint) {
	for _, s := range j.suspects {
		if s.failures > 0 && s.failures+s.reporters >= enough && len(hints) < MaxHints {
			hints = append(hints, s.hint(false))
		}
	}
	return hints
}

// Heard records an incoming call from a peer.
func (j *Detector) Heard(now time.Time, from pki.ID) {
	// After a gap without incoming calls, refutations may have been blocked, so they get more time; see
	// graceEnd.
	if now.Sub(j.called) > refuteTime {
		for _, s := range j.suspects {
			if s.failures > 0 {
				s.grace.reopened = now
			}
		}
	}
	j.called = now
	j.noteHeard(now)
	j.SignOfLife(now, j.cfg.View.Get(from), true)
}

// noteHeard records that a peer was heard, which ends an outage if this node was cut off.
func (j *Detector) noteHeard(now time.Time) {
	if j.cutOff { // suspicions formed while this node was cut off are meaningless
		j.cutOff = false
		j.outageEnd = now
		j.suspects = nil
	}
	j.heard = now
	j.failingSince = time.Time{}
}

// HeardAnswer records a peer's answer to a call that started at begun. A verdict on another peer
// may have been waiting for that answer; see [Detector.Decide].
func (j *Detector) HeardAnswer(now time.Time, from pki.ID, begun time.Time) {
	j.noteHeard(now)
	if e := j.cfg.View.Get(from); e != nil {
		e.Direct.Answered = now
	}
	j.answered(from, begun)
}

// Decide re-evaluates the suspects whose verdicts were waiting for an answer from another peer.
func (j *Detector) Decide(now time.Time) {
	for i := len(j.suspects) - 1; i >= 0; i-- { // backward, because conclude can remove suspects
		if i < len(j.suspects) && j.suspects[i].failures >= enough && Monitored(j.suspects[i].entry) {
			j.conclude(now, j.suspects[i])
		}
	}
}

// Slept records that the process was paused past the time when Advance was due, and discards all
// suspicions. It returns the result of [Detector.Halted].
func (j *Detector) Slept(due, now time.Time) (halted bool) {
	if !due.Before(j.outageEnd) { // otherwise, this pause has been noticed before
		j.overload.add(now, overslept)
	}
	j.pauses.note(latest(j.ran, j.heard), due, now)
	j.outageEnd = now
	j.answers = [2]answer{}
	j.suspects = nil
	return j.Halted(now)
}

// Halted reports whether the process has recently been paused repeatedly and for most of the time.
// Such a node is unhealthy and must not report progress.
func (j *Detector) Halted(now time.Time) bool { return j.pauses.excessive(now) }
