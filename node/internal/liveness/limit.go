package liveness

import (
	"maps"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	agesEvery = 3 * time.Second // longest interval between checks of the ages

	// A client-mode member is never probed. It is assessed by the time since its last call or heartbeat.
	clientLate = 10 * time.Second
	clientDead = 30 * time.Second

	// In a full view, the heartbeats of most peers take a long path, so the threshold applies only
	// to active peers. The others get at least farLimit.
	farLimit      = 2 * time.Minute
	activeSilence = 5 * time.Second // an active peer that has not reported for this long is probed
	turnEvery     = time.Second     // interval between round-robin probes

	massFailurePart = 32 // losing more than one in this many peers of a full view at once is a mass failure

	// Each probe of a sampled peer costs a handshake, so they take turns of their own, at a slower pace.
	// sampledLimit replaces farLimit as their threshold, and allows for a whole round.
	sampledTurnEvery = 6 * time.Second
	sampledLimit     = farLimit + view.MaxSampled*sampledTurnEvery

	// A heartbeat reaches every member within slackRounds exchanges, and one more for every peersPerRound peers.
	slackRounds   = 6
	peersPerRound = 12
	noticedWithin = 5 * time.Second // the time that the ring probe needs to end an idle period
)

// usesThreshold reports whether the adaptive threshold applies to the peer's gossiped heartbeats.
func (d *Detector) usesThreshold(e *view.Entry) bool {
	if e.Active {
		return true
	}
	return !e.Sampled && !d.viewIsFull()
}

// viewIsFull reports whether the view is full, or has a few free slots that other members are about to take. A free
// slot does not make heartbeats travel faster, so applying the threshold would make suspects of most peers. After a
// mass failure, that is wanted.
func (d *Detector) viewIsFull() bool {
	v := d.cfg.View
	refilling := d.Partial && v.FreeSlots() <= v.Bound()/massFailurePart
	return v.Full() || refilling
}

// limitOf returns the threshold for the peer's gossiped heartbeats, or 0 before the first check.
func (d *Detector) limitOf(e *view.Entry) time.Duration {
	switch {
	case !d.usesThreshold(e):
		return max(d.bound.Limit, farLimitOf(e)+d.slackOf(e))
	case d.cfg.Strict:
		return d.bound.Limit
	}
	usual := d.detector.Own(e.ID, e.Period)
	learned := time.Duration(d.bound.Stretch * float64(usual))
	unusedPeriod := max(0, e.Period-usual) // a peer that usually publishes sooner may still take this much longer
	return max(d.bound.Limit, learned+d.slackOf(e)) + unusedPeriod
}

// farLimitOf returns the threshold for a peer in a full view that is not active.
func farLimitOf(e *view.Entry) time.Duration {
	if e.Sampled {
		return max(sampledLimit, 2*e.Period)
	}
	return max(farLimit, 2*e.Period)
}

// Relax raises the threshold because members exchange only once per interval. The detector learns
// nothing from the ages meanwhile, so the usual threshold is back soon after the last call.
//
// Relearning the threshold would take minutes in each direction, but a partition needs the usual one within
// seconds.
func (d *Detector) Relax(now time.Time, interval time.Duration) {
	if d.slack == 0 {
		d.nextAges = now
	}
	rounds := slackRounds + len(d.cfg.View.IDs())/peersPerRound
	d.relaxed = now
	d.slack = interval * time.Duration(rounds)
	if now.Sub(d.outageEnd) > d.slack { // soon after an outage, this node may have missed a failure
		d.allWell = now
	}
}

// Slack returns how much [Detector.Relax] adds to the threshold.
func (d *Detector) Slack() time.Duration { return d.slack }

// slackOf returns how much slow gossip adds to a peer's threshold: the slack from Relax, plus the time
// that a quiet peer's heartbeat may wait for a call.
func (d *Detector) slackOf(e *view.Entry) time.Duration { return d.slack + 2*e.QuietPace() }

// SilentSince estimates when a dead or unreachable peer failed. That is usually when it produced its
// latest heartbeat. Heartbeats travel slowly in an idle network, but a failure soon ends the idle period,
// so the estimate is no earlier than shortly before the network was last idle.
func (d *Detector) SilentSince(e *view.Entry) time.Time {
	if hist := d.histories[e.ID]; hist != nil && e.State == view.Dead {
		return latest(e.Born(), hist.silent)
	}
	if d.Quiet > 0 || !e.Server() {
		return e.Born()
	}
	return latest(e.Born(), d.allWell.Add(-noticedWithin-e.QuietPace()))
}

// clientLimit scales a limit for a client-mode member if the member or this node is quiet. The limits
// assume one call per second, so each second becomes one interval between the slower calls.
func (d *Detector) clientLimit(e *view.Entry, limit time.Duration) time.Duration {
	if pace := max(e.QuietPace(), d.Quiet); pace > 0 {
		return time.Duration(limit.Seconds())*pace + e.Period
	}
	return limit
}

// overdue reports whether the age of the peer's latest heartbeat exceeds its threshold, if it has one.
func (d *Detector) overdue(now time.Time, e *view.Entry) bool {
	limit := d.limitOf(e)
	return limit > 0 && e.Age(now) > limit
}

// Check checks heartbeat ages and probes suspects again. published is when this node produced its
// latest heartbeat. Check returns the time until the next check if that must be soon, or else 0.
func (d *Detector) Check(now, published time.Time) time.Duration {
	if !d.Sees(now) {
		return 0
	}

	// The slack ends once normal gossip has had time to replace the heartbeats of the idle period.
	catchUpTime := max(d.bound.Floor-d.bound.Slack, agesEvery)
	if d.slack > 0 && d.Quiet == 0 && now.Sub(d.relaxed) > catchUpTime {
		d.slack = 0
		d.nextAges = now
	}

	if len(d.suspects) > 0 || !now.Before(d.nextAges) {
		d.checkAges(now, published)
	}
	for i := len(d.suspects) - 1; i >= 0; i-- { // backward, because the loop removes suspects
		if i < len(d.suspects) {
			d.recheck(now, d.suspects[i])
		}
	}

	if d.viewIsFull() && !now.Before(d.nextTurn) {
		d.nextTurn = now.Add(turnEvery)
		d.probeNext(now, false)
	}
	if !now.Before(d.nextSampled) {
		d.nextSampled = now.Add(sampledTurnEvery)
		d.probeNext(now, true)
	}

	if len(d.suspects) > 0 && !d.Overloaded() {
		return checkSoon
	}
	return 0
}

// recheck re-evaluates a suspect, and probes it again if a probe is due.
func (d *Detector) recheck(now time.Time, s *suspicion) {
	wait := probeSpacing
	if s.answers > 0 {
		wait = probeSoon
	}
	if !Monitored(s.entry) || d.cfg.View.Still(s.entry) == nil {
		d.clearSuspicion(s.id)
		return
	}
	d.conclude(now, s)
	if d.suspicion(s.id) == s && !s.probing && now.Sub(s.probed) >= wait {
		d.probe(now, s)
	}
}

// checkAges recomputes the threshold and suspects the peers that exceed it. It schedules the next
// check for when the oldest age could reach the threshold's floor.
func (d *Detector) checkAges(now, published time.Time) {
	d.ages = d.ages[:0]
	if !published.IsZero() {
		d.ages = append(d.ages, HeartbeatAge{ID: d.cfg.Self, Age: now.Sub(published), Period: d.cfg.Period, Slack: d.slack})
	}

	var silent []*view.Entry
	for _, e := range d.cfg.View.Entries() {
		switch {
		case !e.Server():
			if d.checkClient(now, e) {
				silent = append(silent, e)
			}
		case Monitored(e) && d.usesThreshold(e):
			d.ages = append(d.ages, HeartbeatAge{ID: e.ID, Age: e.Age(now), Period: e.Period, Slack: d.slackOf(e)})
		}
	}
	for _, e := range silent { // after the scan, because too many dead peers make the view drop some
		r, _ := d.clientReading(now, e, clientDead)
		d.declareDead(now, &suspicion{id: e.ID, entry: e, since: now}, Silent, r)
	}

	d.bound = d.detector.Limit(d.ages)
	d.bound.Slack = min(d.slack, d.bound.Floor)

	var oldest time.Duration
	for i := range d.ages {
		a := &d.ages[i]
		oldest = max(oldest, a.Age)
		if !a.Suspect || a.ID == d.cfg.Self {
			continue
		}
		e := d.cfg.View.Get(a.ID)
		a.Suspect = d.overdue(now, e) // Staleness does not allow for the peer's unused period
		if a.Suspect {
			d.pastLimit(now, e)
		}
	}

	d.nextAges = now.Add(min(agesEvery, d.bound.Floor-oldest))
}

// pastLimit probes a peer that exceeds the threshold, since gossip may just be slow. The peer is
// marked late at once only if it is unreachable or the basic rule applies. Without the probe, dozens of healthy peers
// would leave the query order just after a partition heals.
func (d *Detector) pastLimit(now time.Time, e *view.Entry) {
	if d.suspicion(e.ID) == nil {
		d.probe(now, d.suspect(now, e))
	}
	if e.Unreachable || d.cfg.Strict {
		d.markLate(now, e, d.gossipReading(now, e))
	}
}

// checkClient marks a client-mode member late or alive, and reports whether it should be declared
// dead.
func (d *Detector) checkClient(now time.Time, e *view.Entry) (dead bool) {
	if e.State != view.Alive && e.State != view.Late {
		return false
	}
	if _, dead := d.clientReading(now, e, clientDead); dead {
		return true
	}
	if r, late := d.clientReading(now, e, clientLate); late {
		d.markLate(now, e, r)
	} else {
		d.markOnTime(now, e)
	}
	return false
}

// extraPeriod returns the part of a client's period that its limits do not allow for. They assume one
// heartbeat per second, unless the client is quiet.
func extraPeriod(e *view.Entry) time.Duration {
	if e.QuietPace() > 0 {
		return 0
	}
	return max(0, e.Period-time.Second)
}

// probeNext probes one peer of a full view in round-robin order. It considers active peers that have been
// silent for activeSilence, and other peers that have been silent for farLimit. If the chosen peer is not
// active and has been silent for twice its threshold, it is dropped instead. The turn is either for the peers
// that are only sampled, or for all others.
func (d *Detector) probeNext(now time.Time, sampled bool) {
	var next *view.Entry
	for _, e := range d.cfg.View.Entries() {
		wait := farLimit
		if e.Active {
			wait = activeSilence
		}

		// The age comes first: it rules out most peers, and needs only the entry's first cache line.
		if e.OnlySampled() != sampled || !Monitored(e) || e.Age(now) < wait {
			continue
		}
		silence := min(e.Age(now), now.Sub(e.Direct.Met))
		due := silence >= wait+d.slackOf(e) && d.suspicion(e.ID) == nil && !d.cfg.Node.Backlogged(now, e.ID)
		if due && (next == nil || e.Direct.Met.Before(next.Direct.Met)) {
			next = e
		}
	}

	switch {
	case next == nil, !d.takeProbeTurn(now):
	case !next.Active && next.Age(now) > 2*farLimitOf(next)+d.slackOf(next):
		d.cfg.Node.Drop(now, next)
	default:
		next.Direct.Met = now
		d.cfg.Node.Probe(now, next, false)
	}
}

// Threshold returns the threshold from the latest check, and the ages that it was computed from.
func (d *Detector) Threshold() (Threshold, []HeartbeatAge) { return d.bound, d.ages }

// Prune discards the state of peers that the view has dropped, and the heartbeat statistics of
// peers to which the threshold no longer applies.
func (d *Detector) Prune() {
	d.detector.Keep(func(id pki.ID) bool {
		e := d.cfg.View.Get(id)
		return e != nil && d.usesThreshold(e)
	})
	maps.DeleteFunc(d.histories, func(id pki.ID, _ *history) bool { return d.cfg.View.Get(id) == nil })
}
