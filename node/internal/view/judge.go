package view

import "time"

// A Verdict is the result of [View.Judge].
type Verdict uint8

// Values of Verdict.
const (
	Newer    Verdict = iota // should be stored with Put
	Same                    // already stored
	Old                     // outdated or expired
	Own                     // describes the local node
	Conflict                // same sequence number, different payload: two nodes share an identity
	Full                    // the view has no slot for it
	Hasty                   // its owner has exceeded the rate limit on new records
)

// String returns the name used in counters and tests.
func (v Verdict) String() string {
	return [...]string{"newer", "same", "old", "own", "conflict", "full", "hasty"}[v]
}

// Judge classifies a received member record without changing the view.
func (v *View) Judge(now time.Time, c *MemberRecord) Verdict {
	if c.ID == v.self {
		return Own
	}
	if c.Expired(now) {
		return Old
	}

	e := v.Get(c.ID)
	if e == nil {
		return v.classifyUnknown(c)
	}

	switch {
	case c.Sequence < e.Sequence || c.Incarnation < e.Incarnation:
		return Old
	case c.Sequence == e.Sequence && c.same(e.MemberRecord):
		return Same
	case c.Sequence == e.Sequence:
		victim, ok := v.findSlot(c)
		noFreeSlot := !ok || victim != nil
		if e.needsSlot(c) && noFreeSlot {
			return Full // a conflicting record never displaces another peer
		}
		return Conflict
	case e.rateLimits(now, c):
		return Hasty
	}

	if _, ok := v.findSlot(c); e.needsSlot(c) && !ok {
		return Full
	}
	return Newer
}

// rateLimits reports whether c, a newer record of the peer, exceeds its rate limit.
func (e *Entry) rateLimits(now time.Time, c *MemberRecord) bool {
	tokens := e.book.budget.refilled(now)
	switch {
	case c.Left && e.State != Left: // one graceful leave per accepted record is exempt
		return false
	case c.Incarnation > e.Incarnation: // a new hash chain may borrow a token, because its heartbeats need c
		return tokens < 0
	}
	return tokens < 1
}

// needsSlot reports whether storing c in e takes a new slot, because the peer had left, was evicted
// or has changed its mode.
func (e *Entry) needsSlot(c *MemberRecord) bool {
	if e.State == Left || e.State == Evicted {
		return true
	}
	return e.State != Dead && e.Mode != c.Mode
}

// classifyUnknown is Judge for a peer that has no entry, but may have a tombstone.
func (v *View) classifyUnknown(c *MemberRecord) Verdict {
	t, known := v.tombstones[c.ID]
	if known && (c.Sequence < t.sequence || c.Incarnation < t.incarnation) {
		return Old
	}
	if _, ok := v.findSlot(c); !ok {
		return Full
	}
	return Newer
}
