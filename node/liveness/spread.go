package liveness

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// MaxHints is how many one message carries.
const MaxHints = 64

const (
	tellSpacing = 2 * time.Second        // between two hints at one peer
	tellFanOut  = 4                      // peers with warm connections that hints go to
	passFanOut  = 3                      // the same for word that a peer lives
	tellDelay   = 10 * time.Millisecond  // in which hints gather into one message
	tellGather  = 200 * time.Millisecond // the same where others were told just before
	answerWait  = 300 * time.Millisecond // for one that called this node, and may answer it
	repeatFor   = 10 * time.Second       // exchanges name a verdict
	mostNamed   = 16                     // in one exchange
	mostTold    = 2                      // of those that told of a suspicion, who are told that it was wrong
	mostMembers = 8                      // of whom it is remembered that they heard of a suspicion
	mostRefutes = 256                    // waiting to be told

	// Hints of other members that this node follows.
	followBurst  = 64
	followRefill = 8 // a second
)

// A Hint names a peer that seems to have failed, and the newest beat of it that whoever says so has.
type Hint struct {
	ID          pki.ID
	Incarnation uint64
	Sequence    uint64 // of the beat; 0 for none
	Stalled     bool   // it answers, and does not progress
	Exited      bool   // its process appears to have exited; see [Judge.Closed]
}

// HintOf names a peer.
func HintOf(e *view.Entry, stalled bool) Hint {
	return Hint{ID: e.ID, Incarnation: e.Incarnation, Sequence: e.BeatSequence, Stalled: stalled}
}

// hint returns the hint that reports a suspicion.
func (s *suspicion) hint(stalled bool) Hint {
	h := HintOf(s.about, stalled)
	h.Exited = s.exited && !stalled
	return h
}

// A spread is what members are still to be told.
type spread struct {
	hints    []Hint
	refutals []refutal
	there    []claim
	verdicts []verdict // that exchanges name
	next     time.Time // when they are told; zero for nothing to tell
	last     time.Time
	budget   *rate.Limiter
}

// A claim is that a peer lives which nobody may be able to call.
type claim struct {
	id         pki.ID
	since, due time.Time
}

// A refutal is the word for one who suspects a peer that this lives.
type refutal struct{ to, of pki.ID }

// A verdict is a death that exchanges tell of for a while.
type verdict struct {
	hint  Hint
	until time.Time
}

func newSpread() spread { return spread{budget: rate.NewLimiter(followRefill, followBurst)} }

// follows tells whether this node looks after one more peer because another member suspects it.
func (s *spread) follows(now time.Time) bool { return s.budget.AllowN(now, 1) }

func (s *spread) soon(now time.Time) {
	if s.next.IsZero() {
		s.next = latest(now.Add(tellDelay), s.last.Add(tellGather))
	}
}

// tell queues a hint that a peer seems to have failed. It sends at most one per tellSpacing unless
// the kind of failure changes.
func (j *Judge) tell(now time.Time, h Hint) {
	f := j.fall(h.ID)
	repeated := !f.told.IsZero() && now.Sub(f.told) < tellSpacing && f.stalled == h.Stalled && (f.exited || !h.Exited)
	if j.cfg.Silent || len(j.spread.hints) == MaxHints || repeated {
		return
	}
	f.told, f.stalled, f.exited = now, h.Stalled, h.Exited
	j.spread.hints = append(j.spread.hints, h)
	j.spread.soon(now)
}

// refute has a member told that a peer lives which it suspects.
func (j *Judge) refute(now time.Time, to, id pki.ID) {
	if !j.cfg.Silent && to != id && len(j.spread.refutals) < mostRefutes {
		j.spread.refutals = append(j.spread.refutals, refutal{to, id})
		j.spread.soon(now)
	}
}

// pass has others told that a peer lives which nobody may be able to call: they pass that on, as they do with hints. One that called this node is given
// time to answer it first.
func (j *Judge) pass(now time.Time, id pki.ID, called bool) {
	if j.cfg.Silent || len(j.spread.there) >= mostRefutes {
		return
	}
	due := latest(now.Add(tellDelay), j.spread.last.Add(tellGather))
	if called {
		due = now.Add(answerWait)
	}
	j.spread.there = append(j.spread.there, claim{id, now, due})
	if j.spread.next.IsZero() || due.Before(j.spread.next) {
		j.spread.next = due
	}
}

// takeThere takes the peers of which others are to be told now that they live.
func (j *Judge) takeThere(now time.Time) (live []pki.ID) {
	j.spread.there = slices.DeleteFunc(j.spread.there, func(c claim) bool {
		if now.Before(c.due) {
			if j.spread.next.IsZero() || c.due.Before(j.spread.next) {
				j.spread.next = c.due
			}
			return false
		}
		if e := j.cfg.View.Get(c.id); e != nil && !e.Direct.Answered.After(c.since) {
			live = append(live, c.id)
		}
		return true
	})
	return live
}

// flush tells what has gathered: refutals to whom they are for, the rest to some peers that are well and do not know it.
func (j *Judge) flush(now time.Time) {
	hints, refutals := j.spread.hints, j.spread.refutals
	j.spread.hints, j.spread.refutals, j.spread.next, j.spread.last = nil, nil, time.Time{}, now
	there := j.takeThere(now)
	for len(refutals) > 0 {
		to := refutals[0].to
		var live []pki.ID
		refutals = slices.DeleteFunc(refutals, func(r refutal) bool {
			if r.to == to {
				live = append(live, r.of)
			}
			return r.to == to
		})
		j.cfg.Node.Refute(now, to, live)
	}
	hints = slices.DeleteFunc(hints, func(h Hint) bool {
		e := j.cfg.View.Get(h.ID)
		return e == nil || !e.State.Fallen() && j.suspicion(h.ID) == nil
	})
	active, suspected, refuted := slices.Clone(j.cfg.Node.Active()), 0, 0
	j.cfg.Random.Shuffle(len(active), func(a, b int) { active[a], active[b] = active[b], active[a] })
	for _, id := range active {
		if j.suspicion(id) != nil {
			continue
		}
		if len(there) > 0 && refuted < passFanOut {
			j.cfg.Node.Refute(now, id, there)
			refuted++
		}
		if suspected == tellFanOut {
			continue
		}
		if news := j.newsTo(id, hints); len(news) > 0 {
			j.cfg.Node.Suspect(now, id, news)
			suspected++
		}
	}
}

// newsTo are the hints that a member does not know, which it does from now on.
func (j *Judge) newsTo(id pki.ID, hints []Hint) (news []Hint) {
	for _, h := range hints {
		s := j.suspicion(h.ID)
		switch {
		case s != nil && slices.Contains(s.members, id):
			continue
		case s != nil && len(s.members) < mostMembers:
			s.members = append(s.members, id)
		}
		news = append(news, h)
	}
	return news
}

// repeat has exchanges name a verdict for a while. Nobody is told of client-mode members.
func (j *Judge) repeat(now time.Time, e *view.Entry, h Hint) {
	if !e.Server() {
		return
	}
	v := verdict{h, now.Add(repeatFor)}
	j.spread.verdicts = append(slices.DeleteFunc(j.spread.verdicts, func(v verdict) bool { return v.hint.ID == e.ID }), v)
	if len(j.spread.verdicts) > view.MaxServers {
		j.spread.verdicts = j.spread.verdicts[1:]
	}
}

// Named are the peers that an exchange names: those that were found dead lately, and those whose calls fail. So whoever was left out by hints hears of
// them without a message more.
func (j *Judge) Named(now time.Time) (hints []Hint) {
	if j.cfg.Silent {
		return nil
	}
	j.spread.verdicts = slices.DeleteFunc(j.spread.verdicts, func(v verdict) bool {
		e := j.cfg.View.Get(v.hint.ID)
		return !now.Before(v.until) || e == nil || e.State != view.Dead
	})
	for _, v := range j.spread.verdicts {
		hints = append(hints, v.hint)
	}
	for _, s := range j.suspects {
		if s.failures >= enough || s.tellers > 0 {
			hints = append(hints, s.hint(false))
		}
	}
	if len(hints) > mostNamed {
		j.cfg.Random.Shuffle(len(hints), func(a, b int) { hints[a], hints[b] = hints[b], hints[a] })
		hints = hints[:mostNamed]
	}
	return hints
}

// Unsaid are the hints that this node has for a member which told it some: so news travels both ways in one message and its answer.
func (j *Judge) Unsaid(now time.Time, to pki.ID, said []Hint) []Hint {
	known := said
	hints := slices.DeleteFunc(append(slices.Clone(j.spread.hints), j.Named(now)...), func(h Hint) bool {
		if slices.ContainsFunc(known, func(o Hint) bool { return o.ID == h.ID }) {
			return true
		}
		known = append(known[:len(known):len(known)], h)
		return false
	})
	return j.newsTo(to, hints[:min(len(hints), mostNamed)])
}
