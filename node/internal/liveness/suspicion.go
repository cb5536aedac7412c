package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A suspicion holds the evidence against a peer.
type suspicion struct {
	id            pki.ID
	entry         *view.Entry
	since         time.Time // a heartbeat produced after this clears the suspicion
	grace         grace
	failures      int       // consecutive failed calls
	calls         int       // failed calls, including those that do not count toward failures
	failed        time.Time // time of the latest counted failure
	refused       bool      // its host, or a firewall, refuses connections
	indirect      bool      // calls to it can fail while it is healthy: it is unreachable, or depends on a relay
	exited        bool      // its process appears to have exited, to this node or to a member
	answers       int       // answers without progress while past the threshold
	stalled       bool      // another member found it stalled
	reportedAlive time.Time // when it was last reported alive to others
	probed        time.Time
	probing       bool
	reporters     int      // number of members that reported it
	members       []pki.ID // the reporters, followed by the members that this node notified
}

// gone reports whether the evidence is enough for a verdict without a grace period.
func (s *suspicion) gone() bool { return s.refused && s.exited }

// find returns the index at which a peer's suspicion is, or would be, in d.suspects, and whether it is
// there.
func (d *Detector) find(id pki.ID) (int, bool) {
	return slices.BinarySearchFunc(d.suspects, id, func(s *suspicion, id pki.ID) int { return s.id.Compare(id) })
}

// suspicion returns the suspicion of a peer, or nil.
func (d *Detector) suspicion(id pki.ID) *suspicion {
	if i, ok := d.find(id); ok {
		return d.suspects[i]
	}
	return nil
}

// Suspects reports whether this node suspects a peer.
func (d *Detector) Suspects(id pki.ID) bool { return d.suspicion(id) != nil }

// Against returns the number of consecutive failed calls to a peer, and the number of other members
// that suspect it.
func (d *Detector) Against(id pki.ID) (failures, members int) {
	if s := d.suspicion(id); s != nil {
		return s.failures, s.reporters
	}
	return 0, 0
}

// suspect returns the suspicion of e, starting one if there is none.
func (d *Detector) suspect(now time.Time, e *view.Entry) *suspicion {
	i, ok := d.find(e.ID)
	if !ok {
		d.suspects = slices.Insert(d.suspects, i, &suspicion{id: e.ID, entry: e, since: now})
	}
	return d.suspects[i]
}

// clearSuspicion ends the suspicion of a peer, if there is one.
func (d *Detector) clearSuspicion(id pki.ID) {
	if i, ok := d.find(id); ok {
		d.suspects = slices.Delete(d.suspects, i, i+1)
	}
}

// A grace records what decides the end of a suspect's grace period, in which the suspect or another
// member can show that it is alive.
type grace struct {
	start    time.Time // when members know of the suspicion; zero until a call fails
	far      bool      // refutations travel slowly: the view is full, or the suspect may lack a relay
	reopened time.Time // when this node was called again after a gap; zero if there was none
}

// startGrace starts the grace period of a suspect after the first of a series of failed calls.
func (d *Detector) startGrace(now time.Time, s *suspicion, c Call) {
	if s.grace.start.IsZero() || s.exited {
		s.since = latest(s.since, c.Begun)
	}
	// Only members that know of the suspicion can refute it. Unless one of them has reported it, they
	// are notified after the second failed call.
	start := now.Add(probeSoon)
	if s.reporters > 0 {
		start = latest(s.since, c.Begun)
	}
	s.grace = grace{start: start, far: d.viewIsFull() || c.Hidden}
	s.indirect = OneWay(s.entry) || len(s.entry.Relays) > 0 || c.Hidden
}

// graceEnd returns when the suspect's grace period ends. Each extension below prevents false verdicts,
// which TestVerdicts or TestOutcomes in package sim counts.
func (s *suspicion) graceEnd() time.Time {
	length := refuteTime
	if s.grace.far {
		length = refuteFar
	}
	length += s.entry.QuietPace() // a quiet peer shows that it is alive with its next call
	end := s.grace.start.Add(length)

	// This node's port may have been blocked, which kept refutations out.
	end = latest(end, s.grace.reopened.Add(probeSpacing))

	// Calls to a one-way peer fail although it runs, so its next heartbeat gets time to arrive.
	if OneWay(s.entry) {
		end = latest(end, s.entry.Born().Add(refuteFar))
	}
	return end
}

// unrefuted reports whether a suspect's grace period is over, and a refutation could have arrived.
func (d *Detector) unrefuted(now time.Time, s *suspicion) bool {
	end := s.graceEnd()
	if now.Before(end) {
		return false
	}
	wasCalled := d.called.After(end.Add(-refuteTime))
	rarelyCalled := d.cfg.Silent || d.Quiet > 0 // a client or a quiet node cannot wait for a call
	return wasCalled || rarelyCalled || d.onlyPeerRefuses(s)
}

// Progressed records a newer heartbeat from a peer. The previous heartbeat arrived at seen and had
// reached the given age.
func (d *Detector) Progressed(now time.Time, e *view.Entry, age time.Duration, seen time.Time) {
	if d.usesThreshold(e) {
		d.detector.Heartbeat(e.ID, e.Incarnation, e.HeartbeatSequence, e.Born())
		// An age that spans an outage of this node, or that slow gossip has raised, is no sample of the
		// usual age.
		if seen.After(d.outageEnd) && d.slackOf(e) == 0 {
			d.detector.Completed(e.ID, age)
		}
	}
	if s := d.suspicion(e.ID); s != nil && d.clearedByHeartbeat(now, s, e) {
		if len(s.members) > 0 { // the suspicion has spread, and gossip would refute it too late
			d.reportAlive(now, e.ID, false)
		}
		d.clearSuspicion(e.ID)
	}
	switch {
	case e.State != view.Late:
	case d.overdue(now, e): // the peer stays late, but the reading that made it so is of an older heartbeat
		d.history(e.ID).decide(e, d.gossipReading(now, e))
	default:
		d.markOnTime(now, e)
	}
}

// clearedByHeartbeat reports whether a suspect's latest heartbeat ends the suspicion. One that was
// produced more than refuteSlack after the suspicion began always does. An earlier one does if there is
// no evidence against the peer and it is within its failure threshold.
func (d *Detector) clearedByHeartbeat(now time.Time, s *suspicion, e *view.Entry) bool {
	if e.Born().After(s.since.Add(refuteSlack)) {
		return true
	}
	noEvidence := s.failures+s.answers+s.reporters == 0
	return noEvidence && !d.overdue(now, e)
}

// Reported handles a member's report that a peer has failed. If inExchange is set, the hint came with a
// gossip exchange and needs no refutation, because the response carries the latest heartbeats. The work
// that false reports can cause is rate limited.
func (d *Detector) Reported(now time.Time, from pki.ID, e *view.Entry, h Hint, inExchange bool) {
	if !Monitored(e) || d.Starting(now) {
		return
	}

	s := d.suspicion(e.ID)
	exited := h.Exited && h.Incarnation == e.Incarnation
	justSeen := now.Sub(e.Direct.Shown) < probeSpacing
	justRefuted := s != nil && now.Sub(s.reportedAlive) < refuteTime
	// A reporter needs longer than these intervals to see a timeout, so the sign of life is the newer
	// evidence. An exit is different, because a process can exit right after a call.
	recentlyAlive := (justSeen || justRefuted) && !exited
	running := OneWay(e) || recentlyAlive
	if running && !h.Stalled && !d.overdue(now, e) {
		if !inExchange {
			d.refute(now, from, e.ID)
		}
		return
	}

	if d.Overloaded() && !exited {
		return
	}
	if s == nil {
		if !d.outbox.allowHint(now) {
			return
		}
		s = d.suspect(now, e)
	}
	if d.awaitsGossip(now, s) {
		return
	}

	// A refusal by a peer that has never answered counts only once there is a witness, so earlier probes proved nothing.
	firstWitnessOfExit := exited && s.reporters == 0

	// The sender joins the reporters, which come first in s.members.
	if !slices.Contains(s.members, from) && len(s.members) < maxInformed {
		s.members = slices.Insert(s.members, s.reporters, from)
		s.reporters++
	}
	s.stalled = s.stalled || h.Stalled
	if exited {
		s.exit()
	}

	d.report(now, s.hint(h.Stalled))
	switch {
	case exited && s.refused:
		d.conclude(now, s)
	case firstWitnessOfExit, now.Sub(s.probed) >= probeSpacing:
		d.probe(now, s)
	}
}

// SignOfLife records a sign of life from a peer that may be unreachable: it called this node (called),
// or a member reached it. This does not keep a peer alive past its failure threshold.
func (d *Detector) SignOfLife(now time.Time, e *view.Entry, called bool) {
	if e == nil || d.overdue(now, e) {
		return
	}
	s := d.suspicion(e.ID)
	if s != nil && s.gone() && !called {
		return // the member's report predates the exit
	}
	e.Direct.Shown = now
	if s == nil || s.failures+s.reporters == 0 { // there is no evidence to refute
		return
	}
	if now.Sub(s.reportedAlive) < probeSpacing {
		return
	}
	s.failures = 0
	s.calls = 0
	s.refused = false
	s.reportedAlive = now
	if called {
		s.exited = false
		d.cfg.Node.Probe(now, e, false) // if it answers, other members will reach it too
	}
	d.reportAlive(now, e.ID, called)
}

// Answered records a suspect's answer to a call that started at begun. reported is the suspect's
// own account of its latest heartbeat.
func (d *Detector) Answered(now time.Time, e *view.Entry, begun time.Time, reported view.Heartbeat) {
	s := d.suspicion(e.ID)
	if s == nil {
		return
	}
	s.probing = false
	excessAge := d.stuck(now, e, reported)
	pastThreshold := excessAge > 0 || d.overdue(now, e)
	// The peer answered after begun, so this age excludes the time that the answer took to arrive.
	missedPeriod := d.cfg.Strict || ownAge(begun, e, reported) > e.Period
	switch {
	case !Monitored(e):
		d.clearSuspicion(e.ID)
	case !pastThreshold || !missedPeriod: // the peer is making progress
		d.clearSuspicion(e.ID)
		for _, id := range s.members[:min(s.reporters, maxRefutedTo)] {
			d.refute(now, id, e.ID)
		}
	case begun.After(d.outageEnd) && !d.Outdated(now, begun): // the answer is reliable evidence of a stall
		proved := s.stalled && excessAge > probeSoon
		d.noteStall(now, s, reported, proved)
	}
}

// noteStall records that a suspect answered without making progress. Two such answers declare it
// dead. One is enough if proved is set, which means that another member also found it stalled and
// that it is well past its threshold.
func (d *Detector) noteStall(now time.Time, s *suspicion, reported view.Heartbeat, proved bool) {
	// The suspect answered, so the evidence that it is silent no longer holds.
	s.failures = 0
	s.calls = 0
	s.refused = false
	s.exited = false

	r := d.answerReading(now, s.entry, reported)
	d.markLate(now, s.entry, r)
	s.answers++
	if s.answers >= enough || proved {
		s.since = now
		d.declareDead(now, s, Stalled, r)
	}
}

// Met records the heartbeat that a peer reported about itself in a routine call. If the heartbeat
// is too old, the peer becomes a suspect and is probed again.
func (d *Detector) Met(now time.Time, e *view.Entry, reported view.Heartbeat) {
	if !Monitored(e) || e.HeartbeatSequence != reported.Sequence {
		return
	}
	e.Direct.Met = now
	s := d.suspicion(e.ID)
	if s == nil && d.Sees(now) {
		d.detector.Met(e.ID, reported.Sequence, ownAge(now, e, reported), e.Period)
	}
	if s != nil || d.stuck(now, e, reported) <= 0 {
		return
	}
	s = d.suspect(now, e)
	if reported.Age <= e.Period { // the message was delayed or the peer is lying, and a probe shows which
		d.probe(now, s)
		return
	}
	s.probed = now // this call serves as the first probe
	d.noteStall(now, s, reported, false)
}

// ownAge returns the heartbeat age that a peer reported, but no less than the time since this node
// first saw that heartbeat.
func ownAge(now time.Time, e *view.Entry, reported view.Heartbeat) time.Duration {
	return max(reported.Age, now.Sub(e.Seen))
}

// stuck returns how far a peer's self-reported heartbeat age exceeds the direct threshold. That threshold
// is lower than the usual one, because the age includes no gossip delay. The result is negative within the
// threshold, and 0 if the report cannot be assessed.
func (d *Detector) stuck(now time.Time, e *view.Entry, reported view.Heartbeat) time.Duration {
	if !Monitored(e) || e.HeartbeatSequence != reported.Sequence || !d.Sees(now) {
		return 0
	}
	return ownAge(now, e, reported) - d.detector.Direct(e.ID, e.Period)
}

const controlSpacing = 250 * time.Millisecond

// Deadline returns when Advance next has work to do, or the zero time if it has none.
func (d *Detector) Deadline() time.Time {
	flushFirst := !d.outbox.next.IsZero() && d.outbox.next.Before(d.control)
	if d.control.IsZero() || flushFirst {
		return d.outbox.next
	}
	return d.control
}

// Advance sends the queued reports and the control probe that are due.
func (d *Detector) Advance(now time.Time) {
	d.ran = now
	if !d.outbox.next.IsZero() && !now.Before(d.outbox.next) {
		d.flush(now)
	}
	if d.control.IsZero() || now.Before(d.control) {
		return
	}
	d.control = time.Time{}

	d.Decide(now) // a verdict may be waiting for a control probe that sendControl has postponed
	for _, s := range d.suspects {
		// A pending probe needs a control probe, unless another peer has answered a call since the probe
		// began, and some peer was heard well into the probe.
		if s.probing && (!d.answeredSince(s.probed, s.id) || !d.heard.After(s.probed.Add(heardAfter))) {
			d.sendControl(now, s.id) // one answer shows, for all suspects, that this node is connected
			d.scheduleControl(now.Add(controlSpacing))
			return
		}
	}
}

// Stop cancels all pending reports and probes. Call it when the node leaves.
func (d *Detector) Stop() {
	d.control = time.Time{}
	d.outbox.next = time.Time{}
	d.suspects = nil
}

// probe asks a suspect for its latest heartbeat. It also schedules a control probe, which is
// skipped if another peer answers first.
func (d *Detector) probe(now time.Time, s *suspicion) {
	probing := lists.Count(d.suspects, func(o *suspicion) bool { return o.probing })
	if s.probing || probing >= maxProbing || d.awaitsGossip(now, s) || d.awaitsBacklog(now, s) || !d.allowProbe(now, s) {
		return
	}
	s.probing = true
	s.probed = now
	d.cfg.Node.Probe(now, s.entry, s.failures > 0)
	d.scheduleControl(now.Add(controlDelay))
}

// awaitsGossip reports whether to wait for a heartbeat instead of probing and reporting a relayed suspect.
// Many suspects at once suggest that a relay has restarted. If all the members behind it were probed, the
// handshakes would use up the relay's rate limit.
func (d *Detector) awaitsGossip(now time.Time, s *suspicion) bool {
	relayMayHaveFailed := len(d.suspects) > fewSuspects && len(s.entry.Relays) > 0
	return relayMayHaveFailed && !s.entry.Active && s.probed.IsZero() && now.Sub(s.since) < relayRecovery
}

// awaitsBacklog reports whether a suspect is spared probes until it has caught up with its handshakes. One whose
// process has exited has none.
func (d *Detector) awaitsBacklog(now time.Time, s *suspicion) bool {
	return !s.exited && d.cfg.Node.Backlogged(now, s.id)
}

// scheduleControl schedules a control probe for the given time, unless one is due earlier.
func (d *Detector) scheduleControl(at time.Time) {
	if d.control.IsZero() || at.Before(d.control) {
		d.control = at
	}
}

// sendControl sends a control probe to a peer that is not suspected. An answer shows that this
// node's own connectivity works. The probe names the suspects so that the peer can refute them,
// because pushed refutations alone miss one node in twenty.
func (d *Detector) sendControl(now time.Time, except pki.ID) {
	spacing := controlSpacing
	if d.Overloaded() {
		spacing = overloadSpacing
	}
	if next := d.lastControl.Add(spacing); now.Before(next) {
		d.scheduleControl(next)
		return
	}

	candidates := d.controlCandidates(except)
	if len(candidates) == 0 {
		return
	}

	d.lastControl = now
	target := candidates[d.cfg.Random.IntN(len(candidates))]
	if hints := d.unanswered(); len(hints) > 0 && !d.cfg.Silent {
		d.cfg.Node.Suspect(now, target.ID, hints)
	} else {
		d.cfg.Node.Probe(now, target, false)
	}
}

// controlCandidates returns the peers that may receive a control probe on behalf of a suspect.
func (d *Detector) controlCandidates(suspect pki.ID) []*view.Entry {
	usable := func(e *view.Entry) bool { return Monitored(e) && e.ID != suspect && d.suspicion(e.ID) == nil }

	// Active peers are preferred, because calling them needs no handshake.
	active := lists.Filter(lists.Map(d.cfg.Node.Active(), d.cfg.View.Get), usable)
	if len(active) == 0 {
		return lists.Filter(d.cfg.View.Entries(), usable)
	}

	// Only a member that lists the suspect can refute. In a partial view, few may, but those that reported it do.
	if s := d.suspicion(suspect); s != nil && d.viewIsFull() {
		reporters := lists.Filter(active, func(e *view.Entry) bool { return slices.Contains(s.members[:s.reporters], e.ID) })
		if len(reporters) > 0 {
			return reporters
		}
	}
	return active
}

// unanswered returns hints for the suspects that do not answer. It omits a single failed call that
// no member confirms, which is probably a lost message.
func (d *Detector) unanswered() (hints []Hint) {
	for _, s := range d.suspects {
		if s.failures > 0 && s.failures+s.reporters >= enough && len(hints) < MaxHints {
			hints = append(hints, s.hint(false))
		}
	}
	return hints
}

// Heard records an incoming call from a peer.
func (d *Detector) Heard(now time.Time, from pki.ID) {
	// After a gap without incoming calls, refutations may have been blocked, so they get more time; see
	// graceEnd.
	if now.Sub(d.called) > refuteTime {
		for _, s := range d.suspects {
			if s.failures > 0 {
				s.grace.reopened = now
			}
		}
	}
	d.called = now
	d.noteHeard(now)
	d.SignOfLife(now, d.cfg.View.Get(from), true)
}

// noteHeard records that a peer was heard, which ends an outage if this node was cut off.
func (d *Detector) noteHeard(now time.Time) {
	if d.cutOff { // suspicions formed while this node was cut off are meaningless
		d.cutOff = false
		d.outageEnd = now
		d.suspects = nil
	}
	d.heard = now
	d.failingSince = time.Time{}
}

// HeardAnswer records a peer's answer to a call that started at begun. A verdict on another peer
// may have been waiting for that answer; see [Detector.Decide].
func (d *Detector) HeardAnswer(now time.Time, from pki.ID, begun time.Time) {
	d.noteHeard(now)
	if e := d.cfg.View.Get(from); e != nil {
		e.Direct.Answered = now
	}
	d.answered(from, begun)
}

// Decide re-evaluates the suspects whose verdicts were waiting for an answer from another peer.
func (d *Detector) Decide(now time.Time) {
	for i := len(d.suspects) - 1; i >= 0; i-- { // backward, because conclude can remove suspects
		if i < len(d.suspects) && d.suspects[i].failures >= enough && Monitored(d.suspects[i].entry) {
			d.conclude(now, d.suspects[i])
		}
	}
}

// Slept records that the process was paused past the time when Advance was due, and discards all
// suspicions. It returns the result of [Detector.Halted].
func (d *Detector) Slept(due, now time.Time) (halted bool) {
	if !due.Before(d.outageEnd) { // otherwise, this pause has been noticed before
		d.overload.add(now, overslept)
	}
	d.pauses.note(latest(d.ran, d.heard), due, now)
	d.outageEnd = now
	d.answers = [2]answer{}
	d.suspects = nil
	return d.Halted(now)
}

// Halted reports whether the process has recently been paused repeatedly and for most of the time.
// Such a node is unhealthy and must not report progress.
func (d *Detector) Halted(now time.Time) bool { return d.pauses.excessive(now) }
