package liveness

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const controlSpacing = 250 * time.Millisecond

// Deadline is when Advance next has work; zero for never.
func (j *Judge) Deadline() time.Time {
	if j.control.IsZero() || !j.spread.next.IsZero() && j.spread.next.Before(j.control) {
		return j.spread.next
	}
	return j.control
}

// Advance does what is due.
func (j *Judge) Advance(now time.Time) {
	j.ran = now
	if !j.spread.next.IsZero() && !now.Before(j.spread.next) {
		j.flush(now)
	}
	if j.control.IsZero() || now.Before(j.control) {
		return
	}
	j.control = time.Time{}
	for _, s := range j.suspects {
		if s.asking && (!j.answeredSince(s.asked, s.id) || !j.heard.After(s.asked.Add(hearsAfter))) {
			j.compare(now, s.id) // whose answer shows for all that the fault is not here
			j.compareAt(now.Add(controlSpacing))
			return
		}
	}
}

// Rest ends all that is to be told or asked: this node said goodbye.
func (j *Judge) Rest() { j.control, j.spread.next, j.suspects = time.Time{}, time.Time{}, nil }

// ask asks a suspect for its newest beat, and another peer a little later, unless one has answered by then.
func (j *Judge) ask(now time.Time, s *suspicion) {
	asking := 0
	for _, o := range j.suspects {
		if o.asking {
			asking++
		}
	}
	if s.asking || asking >= mostAsked {
		return
	}
	s.asking, s.asked = true, now
	j.cfg.Node.Probe(now, s.about, s.failures > 0)
	j.compareAt(now.Add(controlDelay))
}

func (j *Judge) compareAt(at time.Time) {
	if j.control.IsZero() || at.Before(j.control) {
		j.control = at
	}
}

// compare sends the control probe to a peer that is no suspect: its answer shows that the fault is not here. The probe names the suspects, so the
// peer refutes what it knows better. Refutations that are only pushed miss one node in twenty.
func (j *Judge) compare(now time.Time, except pki.ID) {
	if next := j.compared.Add(controlSpacing); now.Before(next) {
		j.compareAt(next)
		return
	}
	fits := func(e *view.Entry) bool { return Judgeable(e) && e.ID != except && j.suspicion(e.ID) == nil }
	var known []*view.Entry
	for _, id := range j.cfg.Node.Active() {
		if e := j.cfg.View.Get(id); fits(e) {
			known = append(known, e)
		}
	}
	if len(known) == 0 {
		for _, e := range j.cfg.View.Entries() {
			if fits(e) {
				known = append(known, e)
			}
		}
	}
	if len(known) == 0 {
		return
	}
	j.compared = now
	control := known[j.cfg.Random.IntN(len(known))]
	if hints := j.unanswered(); len(hints) > 0 && !j.cfg.Silent {
		j.cfg.Node.Suspect(now, control.ID, hints)
	} else {
		j.cfg.Node.Probe(now, control, false)
	}
}

// unanswered returns the suspects that do not answer. It leaves out a single failed call that no member confirms: that is a lost message.
func (j *Judge) unanswered() (hints []Hint) {
	for _, s := range j.suspects {
		if s.failures > 0 && s.failures+s.tellers >= enough && len(hints) < MaxHints {
			hints = append(hints, s.hint(false))
		}
	}
	return hints
}

// Heard takes a question of a peer.
func (j *Judge) Heard(now time.Time, from pki.ID) {
	if now.Sub(j.called) > refuteTime { // this node's own port may have been cut, so that no refutation came
		for _, s := range j.suspects {
			if s.failures > 0 {
				s.until = latest(s.until, now.Add(askSpacing))
			}
		}
	}
	j.called = now
	j.hears(now)
	j.There(now, j.cfg.View.Get(from), true)
}

func (j *Judge) hears(now time.Time) {
	if j.deaf { // what it found out meanwhile says nothing of others
		j.deaf, j.blind, j.suspects = false, now, nil
	}
	j.heard, j.vain = now, time.Time{}
}

// HeardAnswer takes the answer of a peer to a call that began at a time. It may be what a verdict on another waited for.
func (j *Judge) HeardAnswer(now time.Time, from pki.ID, begun time.Time) {
	j.hears(now)
	if e := j.cfg.View.Get(from); e != nil {
		e.Direct.Answered = now
	}
	j.answered(from, begun)
}

// Decide looks again at the suspects that an answer may have decided.
func (j *Judge) Decide(now time.Time) {
	for i := len(j.suspects) - 1; i >= 0; i-- {
		if i < len(j.suspects) && j.suspects[i].failures >= enough && Judgeable(j.suspects[i].about) {
			j.conclude(now, j.suspects[i])
		}
	}
}

// Slept takes that the driver slept, and when Advance was due. It tells whether this process is halted again and again, for most of the time.
func (j *Judge) Slept(due, now time.Time) (halted bool) {
	j.halts.note(due.Add(-due.Sub(j.ran)/2), now) // it stood still at some time between the last turn and the one that was due
	j.blind, j.answers, j.suspects = now, [2]answer{}, nil
	return j.Halted(now)
}

// Halted tells whether this process was halted for most of the time of late: it is not well, and shows no progress.
func (j *Judge) Halted(now time.Time) bool { return j.halts.most(now) }

// unrefuted tells whether a suspect's time is over, and a refutation could have come: some peer called this node. No peer calls a client.
// If there is no other peer, a refused connection shows that the network works.
func (j *Judge) unrefuted(now time.Time, s *suspicion) bool {
	return !now.Before(s.until) &&
		(j.cfg.Silent || j.called.After(s.until.Add(-refuteTime)) || s.refused && !j.others(s.id))
}
