package liveness

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// MaxHints is the maximum number of hints in one message.
const MaxHints = 64

const (
	hintSpacing    = 2 * time.Second        // minimum interval between hints about one peer
	hintFanOut     = 4                      // active peers that receive a hint
	aliveFanOut    = 3                      // active peers that receive a report that a peer is alive
	batchDelay     = 10 * time.Millisecond  // how long hints are batched
	batchSpacing   = 200 * time.Millisecond // minimum interval between batches
	answerWait     = 300 * time.Millisecond // time for a suspect that called this node to answer a probe
	repeatFor      = 10 * time.Second       // how long exchanges repeat a verdict
	maxNamed       = 16                     // hints in one exchange
	maxRefutedTo   = 2                      // reporters of a suspicion that receive its refutation
	maxInformed    = 8                      // members remembered as knowing of a suspicion
	maxRefutations = 256                    // queued refutations

	// Rate limit on the suspicions that other members' hints can start.
	hintBurst = 64
	hintRate  = 8 // per second
)

// A Hint reports a suspected peer, with the latest heartbeat that the reporter has from it.
type Hint struct {
	ID          pki.ID
	Incarnation uint64
	Sequence    uint64 // of the heartbeat; 0 if none
	Stalled     bool   // it answers, but makes no progress
	Exited      bool   // its process appears to have exited; see [Detector.Closed]
}

// HintOf returns a hint about e.
func HintOf(e *view.Entry, stalled bool) Hint {
	return Hint{ID: e.ID, Incarnation: e.Incarnation, Sequence: e.HeartbeatSequence, Stalled: stalled}
}

// hint returns the hint that reports a suspicion.
func (s *suspicion) hint(stalled bool) Hint {
	h := HintOf(s.entry, stalled)
	h.Exited = s.exited && !stalled
	return h
}

// An outbox holds the reports that are waiting to be sent to other members.
type outbox struct {
	hints       []Hint
	refutations []refutation
	sightings   []sighting
	verdicts    []verdict // repeated in exchanges
	next        time.Time // when to flush; zero if nothing is queued
	last        time.Time
	budget      *rate.Limiter
}

// A sighting is a queued report that a possibly unreachable peer is alive.
type sighting struct {
	id         pki.ID
	since, due time.Time
}

// A refutation informs the member to that its suspect, of, is alive.
type refutation struct{ to, of pki.ID }

// A verdict is a death that exchanges repeat for a while.
type verdict struct {
	hint  Hint
	until time.Time
}

func newOutbox() outbox { return outbox{budget: rate.NewLimiter(hintRate, hintBurst)} }

// allowHint reports whether the rate limit lets another member's hint start a suspicion.
func (s *outbox) allowHint(now time.Time) bool { return s.budget.AllowN(now, 1) }

// scheduleFlush schedules the next batch, unless one is already scheduled.
func (s *outbox) scheduleFlush(now time.Time) {
	if s.next.IsZero() {
		s.next = latest(now.Add(batchDelay), s.last.Add(batchSpacing))
	}
}

// report queues a hint that a peer seems to have failed. It queues at most one per hintSpacing
// unless the kind of failure changes.
func (d *Detector) report(now time.Time, h Hint) {
	hist := d.history(h.ID)
	recent := !hist.reported.IsZero() && now.Sub(hist.reported) < hintSpacing
	newlyExited := h.Exited && !hist.exited
	repeated := recent && hist.stalled == h.Stalled && !newlyExited
	if d.cfg.Silent || len(d.outbox.hints) == MaxHints || repeated {
		return
	}
	hist.reported = now
	hist.stalled = h.Stalled
	hist.exited = h.Exited
	d.outbox.hints = append(d.outbox.hints, h)
	d.outbox.scheduleFlush(now)
}

// refute queues a report to the member to that its suspect id is alive.
func (d *Detector) refute(now time.Time, to, id pki.ID) {
	if !d.cfg.Silent && to != id && len(d.outbox.refutations) < maxRefutations {
		d.outbox.refutations = append(d.outbox.refutations, refutation{to, id})
		d.outbox.scheduleFlush(now)
	}
}

// reportAlive queues a report that a possibly unreachable peer is alive. Members forward it as they
// do hints. If the peer called this node, it first gets time to answer a probe.
func (d *Detector) reportAlive(now time.Time, id pki.ID, called bool) {
	if d.cfg.Silent || len(d.outbox.sightings) >= maxRefutations {
		return
	}
	due := latest(now.Add(batchDelay), d.outbox.last.Add(batchSpacing))
	if called {
		due = now.Add(answerWait)
	}
	d.outbox.sightings = append(d.outbox.sightings, sighting{id, now, due})
	if d.outbox.next.IsZero() || due.Before(d.outbox.next) {
		d.outbox.next = due
	}
}

// takeSightings removes the sightings that are due, and schedules a flush for the others. It returns the
// peers of the removed sightings, except those that have answered a call in the meantime: other members
// can reach them too, and need no report.
func (d *Detector) takeSightings(now time.Time) (live []pki.ID) {
	d.outbox.sightings = slices.DeleteFunc(d.outbox.sightings, func(c sighting) bool {
		if now.Before(c.due) {
			if d.outbox.next.IsZero() || c.due.Before(d.outbox.next) {
				d.outbox.next = c.due
			}
			return false
		}
		if e := d.cfg.View.Get(c.id); e != nil && !e.Direct.Answered.After(c.since) {
			live = append(live, c.id)
		}
		return true
	})
	return live
}

// flush sends the queued reports. Refutations go to their addressees, and the rest to a few
// unsuspected active peers that do not have the news yet.
func (d *Detector) flush(now time.Time) {
	hints, refutations := d.outbox.hints, d.outbox.refutations
	d.outbox.hints = nil
	d.outbox.refutations = nil
	d.outbox.next = time.Time{}
	d.outbox.last = now
	alive := d.takeSightings(now)

	// Each addressee gets all of its refutations in one message.
	for len(refutations) > 0 {
		to := refutations[0].to
		var live []pki.ID
		refutations = slices.DeleteFunc(refutations, func(r refutation) bool {
			if r.to == to {
				live = append(live, r.of)
			}
			return r.to == to
		})
		d.cfg.Node.Refute(now, to, live)
	}

	// Drop the hints about peers that were forgotten or cleared while the hints were queued.
	hints = slices.DeleteFunc(hints, func(h Hint) bool {
		e := d.cfg.View.Get(h.ID)
		if e == nil {
			return true
		}
		return !e.State.Fallen() && d.suspicion(h.ID) == nil
	})

	// Send the sightings and the hints to the first few recipients of a random order.
	active := slices.Clone(d.cfg.Node.Active())
	d.cfg.Random.Shuffle(len(active), func(a, b int) { active[a], active[b] = active[b], active[a] })
	if d.Recipients != nil {
		active = d.Recipients(active)
	}

	fanOut := d.fanOutFor(hints)
	hintsSent, sightingsSent := 0, 0
	for _, id := range active {
		if d.suspicion(id) != nil {
			continue
		}
		if len(alive) > 0 && sightingsSent < aliveFanOut {
			d.cfg.Node.Refute(now, id, alive)
			sightingsSent++
		}
		if hintsSent == fanOut {
			continue
		}
		if news := d.newsTo(id, hints); len(news) > 0 {
			d.cfg.Node.Suspect(now, id, news)
			hintsSent++
		}
	}
}

// fanOutFor returns how many members receive the hints. In a partial view, many recipients do not list the suspect, so a
// stall is reported to more. Unlike silence, it fails no call, and is never just message loss.
func (d *Detector) fanOutFor(hints []Hint) int {
	if d.Partial && slices.ContainsFunc(hints, func(h Hint) bool { return h.Stalled }) {
		return 2 * hintFanOut
	}
	return hintFanOut
}

// newsTo returns the hints that the member id does not know yet, and marks them as known to it.
func (d *Detector) newsTo(id pki.ID, hints []Hint) (news []Hint) {
	for _, h := range hints {
		s := d.suspicion(h.ID)
		switch {
		case s != nil && slices.Contains(s.members, id):
			continue
		case s != nil && len(s.members) < maxInformed:
			s.members = append(s.members, id)
		}
		news = append(news, h)
	}
	return news
}

// repeat includes a verdict in exchanges for repeatFor, unless it concerns a client-mode member.
func (d *Detector) repeat(now time.Time, e *view.Entry, h Hint) {
	if !e.Server() {
		return
	}
	v := verdict{h, now.Add(repeatFor)}
	d.outbox.verdicts = slices.DeleteFunc(d.outbox.verdicts, func(v verdict) bool { return v.hint.ID == e.ID })
	d.outbox.verdicts = append(d.outbox.verdicts, v)
	if len(d.outbox.verdicts) > view.MaxServers {
		d.outbox.verdicts = d.outbox.verdicts[1:]
	}
}

// Named returns the hints to include in a gossip exchange: peers recently declared dead, and
// suspects whose calls fail. Members that missed the pushed hints thus get them without an extra
// message.
func (d *Detector) Named(now time.Time) (hints []Hint) {
	if d.cfg.Silent {
		return nil
	}
	d.outbox.verdicts = slices.DeleteFunc(d.outbox.verdicts, func(v verdict) bool {
		e := d.cfg.View.Get(v.hint.ID)
		return !now.Before(v.until) || e == nil || e.State != view.Dead
	})
	hints = lists.Map(d.outbox.verdicts, func(v verdict) Hint { return v.hint })
	for _, s := range d.suspects {
		if s.failures >= enough || s.reporters > 0 {
			hints = append(hints, s.hint(false))
		}
	}
	if len(hints) > maxNamed {
		d.cfg.Random.Shuffle(len(hints), func(a, b int) { hints[a], hints[b] = hints[b], hints[a] })
		hints = hints[:maxNamed]
	}
	return hints
}

// HintsFor returns the hints for the response to a member that sent the hints in received, so that one
// call carries news in both directions.
func (d *Detector) HintsFor(now time.Time, to pki.ID, received []Hint) []Hint {
	known := received
	hints := append(slices.Clone(d.outbox.hints), d.Named(now)...)
	// Keep one hint per peer, and none about the peers that the member has reported itself.
	hints = slices.DeleteFunc(hints, func(h Hint) bool {
		if slices.ContainsFunc(known, func(o Hint) bool { return o.ID == h.ID }) {
			return true
		}
		known = append(known[:len(known):len(known)], h) // copies, so that the caller's slice is not overwritten
		return false
	})
	return d.newsTo(to, hints[:min(len(hints), maxNamed)])
}
