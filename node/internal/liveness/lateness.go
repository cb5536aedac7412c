package liveness

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// A reading holds the heartbeat age and the thresholds that decided a peer's state. Thresholds keep changing, and a
// death discards what they were learned from, so a state is explained with its reading and not with current figures.
type reading struct {
	at     time.Time
	age    time.Duration
	limit  time.Duration // the threshold that applied; 0 if there was none yet
	direct time.Duration // see Detector.DirectLimit
}

// String returns the age and the threshold, for events.
func (r reading) String() string {
	return fmt.Sprintf("no heartbeat for %s (threshold %s)", tenths(r.age), tenths(r.limit))
}

// tenths truncates d to tenths of a second. Commands and the dashboard truncate too, so that all show the same digits.
func tenths(d time.Duration) time.Duration { return d.Truncate(time.Second / 10) }

// gossipReading compares the age of a peer's gossiped heartbeat with the threshold for such ages.
func (d *Detector) gossipReading(now time.Time, e *view.Entry) reading {
	r := reading{at: now, age: e.Age(now), limit: d.limitOf(e)}
	if direct := d.currentDirectLimit(e); r.age <= r.limit || direct == r.limit {
		r.direct = direct // otherwise, it would seem to be the threshold that the peer has exceeded
	}
	return r
}

// answerReading returns the reading of a peer that has reported its own heartbeat and is past a threshold. If it is past
// both, that is the lower one.
func (d *Detector) answerReading(now time.Time, e *view.Entry, reported view.Heartbeat) reading {
	direct := d.detector.Direct(e.ID, e.Period)
	gossipIsLower := d.overdue(now, e) && d.limitOf(e) < direct
	if d.stuck(now, e, reported) <= 0 || gossipIsLower {
		return d.gossipReading(now, e)
	}
	// The gossiped age lacks the time that the heartbeat spent in transit, so it can be below the direct threshold.
	age := max(e.Age(now), ownAge(now, e, reported))
	return reading{at: now, age: age, limit: direct, direct: direct}
}

// clientReading compares a client-mode member's silence with limit, which is clientLate or clientDead, and reports
// whether it is exceeded. A member is silent if it does not call, or if its calls carry no new heartbeat.
func (d *Detector) clientReading(now time.Time, e *view.Entry, limit time.Duration) (r reading, exceeded bool) {
	r = reading{at: now, age: e.Age(now), limit: d.clientLimit(e, limit)}
	if sinceCall := now.Sub(latest(e.Direct.Shown, e.Born())); sinceCall > r.limit {
		return r, true
	}
	r.limit += extraPeriod(e)
	return r, r.age > r.limit
}

// markLate marks a peer late, and notifies the node if it was not. A late peer keeps its first reading.
func (d *Detector) markLate(now time.Time, e *view.Entry, r reading) {
	if e.State == view.Late {
		return
	}
	d.history(e.ID).decide(e, r)
	d.cfg.View.SetLate(now, e.ID, true)
	d.cfg.Node.Judged(now, e, r.String())
}

// markOnTime marks a late peer alive, and notifies the node.
func (d *Detector) markOnTime(now time.Time, e *view.Entry) {
	if e.State == view.Late {
		d.cfg.View.SetLate(now, e.ID, false)
		d.cfg.Node.Judged(now, e, "")
	}
}

// decided returns the history of a late or dead peer, which holds the reading that made it so. For others, it returns nil.
func (d *Detector) decided(e *view.Entry) *history {
	if e.State != view.Late && e.State != view.Dead {
		return nil
	}
	return d.histories[e.ID]
}

// Age returns the age of a peer's latest heartbeat, for display. If the peer itself has reported a higher age than gossip,
// and that made it late or dead, the result is based on that report.
func (d *Detector) Age(now time.Time, e *view.Entry) time.Duration {
	hist := d.decided(e)
	if hist == nil || !hist.seen.Equal(e.Seen) {
		return e.Age(now)
	}
	return max(e.Age(now), hist.reading.age+now.Sub(hist.reading.at))
}

// Limit returns the failure threshold for a peer, or 0 if there is none yet. For a late or dead peer, that is the
// threshold that applied when it became so.
func (d *Detector) Limit(e *view.Entry) time.Duration {
	if hist := d.decided(e); hist != nil {
		return hist.reading.limit
	}
	if !e.Server() {
		return d.clientLimit(e, clientLate) + extraPeriod(e)
	}
	return d.limitOf(e)
}

// DirectLimit returns the threshold for a heartbeat age that the peer reports itself, or 0 if the
// peer is never asked or its other threshold applies first. Like [Detector.Limit], it is fixed while the peer is late or dead.
func (d *Detector) DirectLimit(e *view.Entry) time.Duration {
	if hist := d.decided(e); hist != nil {
		return hist.reading.direct
	}
	return d.currentDirectLimit(e)
}

func (d *Detector) currentDirectLimit(e *view.Entry) time.Duration {
	if direct := d.detector.Direct(e.ID, e.Period); e.Server() && direct <= d.limitOf(e) {
		return direct
	}
	return 0
}

// StillStalled reports whether the heartbeat age that a dead peer has reported shows that it makes no progress. It uses the
// current thresholds, which allow for a peer that has restarted with another pace.
func (d *Detector) StillStalled(e *view.Entry, reported view.Heartbeat) bool {
	limit := min(d.limitOf(e), d.detector.Direct(e.ID, e.Period))
	return reported.Age > max(limit, 2*e.Period)
}
