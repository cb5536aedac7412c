package liveness

import (
	"math"
	"slices"
	"time"
)

// Parameters of the overload score, which is a decaying sum of delays. A single pause or two slow
// answers do not reach overloadBegins.
const (
	overloadHalfLife = 10 * time.Second
	overloadBegins   = time.Second
	overloadEnds     = overloadBegins / 2
	overloadAtMost   = 4 * overloadBegins // three half-lives above overloadEnds

	slowAnswerAdds    = 400 * time.Millisecond
	promptAnswerTakes = 100 * time.Millisecond
)

const (
	// overloadPeers is the size of a view up to which a node never counts as overloaded. It is connected
	// to all of those peers, so probing them costs little.
	overloadPeers = 16

	// overloadSpacing is the minimum interval between an overloaded node's probes, and also between its
	// control probes.
	overloadSpacing = 3 * time.Second
)

// overload detects that timers keep firing late or that many answers are slow, as on a machine without
// spare CPU.
//
// Calls then time out although the peers are healthy, and each suspicion costs every member a probe,
// which usually needs a handshake. If many members share the machine, that work causes more timeouts
// than it resolves, and the overload outlasts its cause. Unanswered calls add nothing to the score, so
// that a partition or a mass failure is detected at full speed.
type overload struct {
	score     time.Duration
	scored    time.Time
	active    bool
	nextProbe time.Time
}

// add decays the score to now, adds delta, and updates whether the node is overloaded.
func (o *overload) add(now time.Time, delta time.Duration) {
	if o.score > 0 {
		o.score = time.Duration(float64(o.score) * math.Exp2(-now.Sub(o.scored).Seconds()/overloadHalfLife.Seconds()))
	}
	o.score = min(max(o.score+delta, 0), overloadAtMost)
	o.scored = now
	// Two thresholds keep the state from flapping.
	stillOverloaded := o.active && o.score > overloadEnds
	o.active = o.score > overloadBegins || stillOverloaded
}

// noteTurn adds the driver's lateness to the score. It ignores a tolerated delay, and also a pause:
// [Detector.Slept] records that, because a request may notice a pause before the timer does.
func (o *overload) noteTurn(now time.Time, late time.Duration) {
	if late <= strainAllowed || Overslept(late) {
		late = 0
	}
	o.add(now, late)
}

// Timed records whether an answer on an open connection took much longer than the path explains.
//
// Late timers alone are too weak a signal, because a fair scheduler wakes a mostly idle process promptly. A
// suspect's answers must not count, or a few repeatedly paused peers would slow down their own detection.
func (d *Detector) Timed(now time.Time, slow bool) {
	if slow {
		d.overload.add(now, slowAnswerAdds)
	} else {
		d.overload.add(now, -promptAnswerTakes)
	}
}

// Overloaded reports whether this node or most of its peers have been slow for some time. The node
// then passes on no suspicions, and probes one peer at a time. It does not check other members'
// suspicions either, unless the suspect's process has exited.
func (d *Detector) Overloaded() bool {
	return d.overload.active && len(d.cfg.View.Entries()) > overloadPeers
}

// Outdated reports whether the answer to a call that started at begun is too old to show that its sender
// makes no progress. That applies only while this node is overloaded.
func (d *Detector) Outdated(now, begun time.Time) bool {
	return d.Overloaded() && now.Sub(begun) > probeSoon
}

// takeProbeTurn reports whether a probe may be sent now, and counts it.
func (d *Detector) takeProbeTurn(now time.Time) bool {
	if !d.Overloaded() {
		return true
	}
	if now.Before(d.overload.nextProbe) {
		return false
	}
	d.overload.nextProbe = now.Add(overloadSpacing)
	return true
}

// allowProbe is takeProbeTurn for a suspect. In an overload, the suspect that has waited longest is next.
// A suspect whose process has exited never waits, because a refused connection costs little.
func (d *Detector) allowProbe(now time.Time, s *suspicion) bool {
	if s.exited || !d.Overloaded() {
		return true
	}
	waitedLonger := func(o *suspicion) bool {
		return !o.probing && !d.awaitsBacklog(now, o) && latest(o.probed, o.since).Before(latest(s.probed, s.since))
	}
	return !slices.ContainsFunc(d.suspects, waitedLonger) && d.takeProbeTurn(now)
}

const (
	minPause    = 1500 * time.Millisecond // shortest delay that counts as a pause, as by SIGSTOP or the host
	pausesKept  = 4                       // number of pauses remembered
	pauseWindow = 10 * time.Second        // period over which pauses are added up
)

// pauses records when this process recently did not run. A process that is paused repeatedly for a
// few seconds is never down long enough for its peers to notice, and makes progress whenever it
// runs. It is still unhealthy, so it stops reporting progress until it has run for a while. Its
// peers then detect it as stalled.
type pauses struct {
	from, to [pausesKept]time.Time // ring buffer
	next     int
}

// note records a pause that ended at now, if it may have lasted minPause. The pause began between ran,
// when the process last ran, and due, when it should have run next, so the midpoint counts as its start.
func (h *pauses) note(ran, due, now time.Time) {
	previousEnd := h.to[(h.next+pausesKept-1)%pausesKept]
	ran = latest(ran, previousEnd) // pauses must not overlap
	if now.Sub(ran) >= minPause {
		h.from[h.next] = latest(ran, ran.Add(due.Sub(ran)/2))
		h.to[h.next] = now
		h.next = (h.next + 1) % pausesKept
	}
}

// excessive reports whether several pauses took up more than half of the last pauseWindow.
func (h *pauses) excessive(now time.Time) bool {
	var halted time.Duration
	count := 0
	since := now.Add(-pauseWindow)
	for i := range h.to {
		if h.to[i].After(since) {
			count++
			halted += h.to[i].Sub(latest(h.from[i], since))
		}
	}
	return count > 1 && halted > pauseWindow/2
}
