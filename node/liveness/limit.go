package liveness

import (
	"maps"
	"time"

	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	agesEvery = 3 * time.Second // at least

	// Of a client-mode member only its own calls tell.
	clientLate = 10 * time.Second
	clientDead = 30 * time.Second

	// In a full view most peers are far from the paths that beats take: only those with warm connections are judged by the age of their beats.
	farLimit  = 2 * time.Minute
	quiet     = 5 * time.Second // one with a warm connection that tells nothing of itself is asked
	turnEvery = time.Second     // between two members that are asked so
)

// judged tells whether a peer is judged by the age of its beats as gossip brings them.
func (j *Judge) judged(e *view.Entry) bool { return e.Active || !j.cfg.View.Full() }

// limitOf is how old a peer's newest beat may be; 0 before the first look.
func (j *Judge) limitOf(e *view.Entry) time.Duration {
	switch {
	case !j.judged(e):
		return max(j.bound.Limit, farLimit)
	case j.cfg.Strict:
		return j.bound.Limit
	}
	return max(j.bound.Limit, time.Duration(j.bound.Stretch*float64(j.detector.Own(e.ID, e.Period))))
}

// Limit is the age that a peer is held to; 0 while there is none. One that was found late told its age itself: no delay of gossip is in that, so that
// limit is lower.
func (j *Judge) Limit(e *view.Entry) time.Duration {
	switch limit := j.limitOf(e); {
	case !e.Server():
		return clientLate
	case e.State == view.Late, e.State == view.Dead:
		return min(limit, j.detector.Direct(e.ID, e.Period))
	default:
		return limit
	}
}

// DirectLimit returns the threshold for a heartbeat age that the peer reports itself, or 0 if the
// peer is never asked or its other threshold is lower.
func (j *Judge) DirectLimit(e *view.Entry) time.Duration {
	if direct := j.detector.Direct(e.ID, e.Period); e.Server() && direct <= j.limitOf(e) {
		return direct
	}
	return 0
}

func (j *Judge) overdue(now time.Time, e *view.Entry) bool {
	limit := j.limitOf(e)
	return limit > 0 && e.Age(now) > limit
}

// Look judges the ages, and asks suspects again. It gives the time until the next look where that has to be soon.
func (j *Judge) Look(now, published time.Time) time.Duration {
	if !j.Sees(now) {
		return 0
	}
	if len(j.suspects) > 0 || !now.Before(j.nextAges) {
		j.judgeAges(now, published)
	}
	for i := len(j.suspects) - 1; i >= 0; i-- { // from the end, since some are acquitted or convicted on the way
		if i < len(j.suspects) {
			j.again(now, j.suspects[i])
		}
	}
	if j.cfg.View.Full() && !now.Before(j.nextTurn) {
		j.nextTurn = now.Add(turnEvery)
		j.askInTurn(now)
	}
	if len(j.suspects) > 0 {
		return lookSoon
	}
	return 0
}

// again sees to a suspect for which time has passed.
func (j *Judge) again(now time.Time, s *suspicion) {
	wait := askSpacing
	if s.answers > 0 {
		wait = askSoon
	}
	if !Judgeable(s.about) || j.cfg.View.Still(s.about) == nil {
		j.acquit(s.id)
		return
	}
	j.conclude(now, s)
	if s.about.State != view.Dead && !s.asking && now.Sub(s.asked) >= wait {
		j.ask(now, s)
	}
}

// judgeAges finds the limit and who is past it. It does so again when somebody's age may have grown to the floor.
func (j *Judge) judgeAges(now, published time.Time) {
	j.ages = j.ages[:0]
	if !published.IsZero() {
		j.ages = append(j.ages, stale.Age{ID: j.cfg.Self, Age: now.Sub(published), Period: j.cfg.Period})
	}
	var silent []*view.Entry
	for _, e := range j.cfg.View.Entries() {
		switch {
		case !e.Server():
			if j.judgeClient(now, e) {
				silent = append(silent, e)
			}
		case Judgeable(e) && j.judged(e):
			j.ages = append(j.ages, stale.Age{ID: e.ID, Age: e.Age(now), Period: e.Period})
		}
	}
	for _, e := range silent { // not before: a view that holds too many dead drops some
		j.convict(now, &suspicion{id: e.ID, about: e, since: now}, stale.Silent)
	}
	j.bound = j.detector.Limit(j.ages)
	var oldest time.Duration
	for i := range j.ages {
		a := &j.ages[i]
		oldest = max(oldest, a.Age)
		if a.Suspect && a.ID != j.cfg.Self {
			j.pastLimit(now, j.cfg.View.Get(a.ID))
		}
	}
	j.nextAges = now.Add(min(agesEvery, j.bound.Floor-oldest))
}

// pastLimit has a peer asked: news of it may only have been slow to come. One that cannot be asked is late.
func (j *Judge) pastLimit(now time.Time, e *view.Entry) {
	if j.suspicion(e.ID) == nil {
		j.ask(now, j.suspect(now, e))
	}
	if e.Unreachable || j.cfg.Strict {
		j.late(now, e, true)
	}
}

// judgeClient judges a client-mode member by its silence, and tells whether it is dead.
func (j *Judge) judgeClient(now time.Time, e *view.Entry) (dead bool) {
	switch {
	case e.State != view.Alive && e.State != view.Late:
		return false
	case e.Age(now) > clientDead:
		return true
	}
	j.late(now, e, e.Age(now) > clientLate)
	return false
}

// askInTurn asks a member of a full view: one with a warm connection that told nothing of itself for quiet, or one of the others that was not heard of
// for long. One that stays unheard makes place.
func (j *Judge) askInTurn(now time.Time) {
	var next *view.Entry
	for _, e := range j.cfg.View.Entries() {
		wait := farLimit
		if e.Active {
			wait = quiet
		}
		if Judgeable(e) && now.Sub(e.Direct.Met) >= wait && e.Age(now) >= wait && j.suspicion(e.ID) == nil && (next == nil || e.Direct.Met.Before(next.Direct.Met)) {
			next = e
		}
	}
	switch {
	case next == nil:
	case !next.Active && next.Age(now) > 2*farLimit:
		j.cfg.Node.Drop(now, next)
	default:
		next.Direct.Met = now
		j.cfg.Node.Probe(now, next, false)
	}
}

// Judgement is what the last look found of all peers that are judged by their ages, and the limit that they were held to.
func (j *Judge) Judgement() (stale.Bound, []stale.Age) { return j.bound, j.ages }

// Prune forgets the peers that the view dropped by itself, and how beats came of those that are not judged by their ages any more.
func (j *Judge) Prune() {
	j.detector.Keep(func(id pki.ID) bool {
		e := j.cfg.View.Get(id)
		return e != nil && j.judged(e)
	})
	maps.DeleteFunc(j.falls, func(id pki.ID, _ *fall) bool { return j.cfg.View.Get(id) == nil })
}
