package liveness

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Progressed takes a newer beat of a peer, that was as old as age and last seen at a time before.
func (j *Judge) Progressed(now time.Time, e *view.Entry, age time.Duration, seen time.Time) {
	if j.judged(e) {
		j.detector.Beat(e.ID, e.Incarnation, e.BeatSequence, e.Born())
		if seen.After(j.blind) {
			j.detector.Completed(e.ID, age)
		}
	}
	if s := j.suspicion(e.ID); s != nil && (e.Born().After(s.since.Add(refuteSlack)) || s.failures+s.answers+s.tellers == 0 && !j.overdue(now, e)) {
		if len(s.members) > 0 { // the suspicion has spread, and exchanges would bring the beat too late
			j.pass(now, e.ID, false)
		}
		j.acquit(e.ID)
	}
	if e.State == view.Late && !j.overdue(now, e) {
		j.late(now, e, false)
	}
}

// Told takes the word of a member that a peer fails. An exchange that only named the peer is not contradicted: its answer brings the newest beats. What a
// liar can make this node do is bounded.
func (j *Judge) Told(now time.Time, from pki.ID, e *view.Entry, h Hint, named bool) {
	if !Judgeable(e) || j.Starting(now) {
		return
	}
	s, exited := j.suspicion(e.ID), h.Exited && h.Incarnation == e.Incarnation
	// A timeout takes longer than these intervals, but a process can exit right after a call.
	recent := now.Sub(e.Direct.Shown) < askSpacing || s != nil && now.Sub(s.passed) < refuteTime
	if there := OneWay(e) || recent && !exited; there && !h.Stalled && !j.overdue(now, e) {
		if !named {
			j.refute(now, from, e.ID)
		}
		return
	}
	if s == nil {
		if !j.spread.follows(now) {
			return
		}
		s = j.suspect(now, e)
	}
	if !slices.Contains(s.members, from) && len(s.members) < mostMembers {
		s.members = slices.Insert(s.members, s.tellers, from)
		s.tellers++
	}
	s.stalled = s.stalled || h.Stalled
	if exited {
		s.exit()
	}
	j.tell(now, s.hint(h.Stalled))
	switch {
	case exited && s.refused:
		j.conclude(now, s)
	case now.Sub(s.asked) >= askSpacing:
		j.ask(now, s)
	}
}

// There takes a sign that a peer is there, though it may be that it cannot be called: it called this node, or a member reached it. Nobody is kept alive
// so past its limit.
func (j *Judge) There(now time.Time, e *view.Entry, called bool) {
	if e == nil || j.overdue(now, e) {
		return
	}
	s := j.suspicion(e.ID)
	if s != nil && s.gone() && !called {
		return // the member's report predates the exit
	}
	e.Direct.Shown = now
	if s == nil || s.failures+s.tellers == 0 || now.Sub(s.passed) < askSpacing {
		return
	}
	s.failures, s.calls, s.refused, s.passed = 0, 0, false, now
	if called {
		s.exited = false
		j.cfg.Node.Probe(now, e, false) // where it answers others will find that, too
	}
	j.pass(now, e.ID, called)
}

// Answered takes the answer of a suspect to a call that began at a time, and what it says itself of its newest beat.
func (j *Judge) Answered(now time.Time, e *view.Entry, begun time.Time, word view.Beat) {
	s := j.suspicion(e.ID)
	if s == nil {
		return
	}
	s.asking = false
	switch stuck := j.stuck(now, e, word); {
	case !Judgeable(e):
		j.acquit(e.ID)
	case stuck <= 0 && !j.overdue(now, e):
		j.acquit(e.ID)
		for _, id := range s.members[:min(s.tellers, mostTold)] {
			j.refute(now, id, e.ID)
		}
	case begun.After(j.blind):
		j.idle(now, s, s.stalled && stuck > askSoon)
	}
}

// idle notes that a peer answers without progress. One answer proves that where a member found it, too, and the peer was asked long after its limit.
func (j *Judge) idle(now time.Time, s *suspicion, proved bool) {
	s.failures, s.calls, s.refused, s.exited = 0, 0, false, false
	j.late(now, s.about, true)
	if s.answers++; s.answers >= enough || proved {
		s.since = now
		j.convict(now, s, stale.Stalled)
	}
}

// Met takes what a peer that was met by chance says of its newest beat. Where that is too old it is asked again.
func (j *Judge) Met(now time.Time, e *view.Entry, word view.Beat) {
	if !Judgeable(e) || e.BeatSequence != word.Sequence {
		return
	}
	e.Direct.Met = now
	s := j.suspicion(e.ID)
	if s == nil && j.Sees(now) {
		j.detector.Met(e.ID, word.Sequence, ownAge(now, e, word), e.Period)
	}
	if s == nil && j.stuck(now, e, word) > 0 {
		s = j.suspect(now, e)
		s.asked = now
		j.idle(now, s, false)
	}
}

// ownAge is the age of a peer's newest beat by its own word. It cannot be younger than the beat was seen here.
func ownAge(now time.Time, e *view.Entry, word view.Beat) time.Duration {
	return max(word.Age, now.Sub(e.Seen))
}

// stuck is for how long a peer by its own word has been past its limit without progress. No delay of gossip is in that word, so the limit is lower.
func (j *Judge) stuck(now time.Time, e *view.Entry, word view.Beat) time.Duration {
	if !Judgeable(e) || e.BeatSequence != word.Sequence || !j.Sees(now) {
		return 0
	}
	return ownAge(now, e, word) - j.detector.Direct(e.ID, e.Period)
}

func (j *Judge) late(now time.Time, e *view.Entry, late bool) {
	if late == (e.State == view.Late) {
		return
	}
	j.cfg.View.SetLate(now, e.ID, late)
	j.cfg.Node.Judged(now, e, fmt.Sprintf("no heartbeat for %s (threshold %s)", tenths(e.Age(now)), tenths(j.Limit(e))))
}
