package latency

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A probe takes its samples within moments, so one spell of load at either end can inflate them all, and regular probes
// would take minutes to outvote them. A new estimate is therefore rechecked until a later probe confirms it.
const (
	settleTime     = 2 * time.Minute // limits the rechecks of a peer, because some paths are always noisy
	recheckSpacing = 3 * time.Second // between rechecks while they are noisy, and between probes of one peer
	rechecksAtOnce = 8               // per call of Pings, once the noise has ended
)

// recheck starts probes of the peers whose estimates are in doubt, least recently probed first. Load tends to affect all
// paths, so one probe at a time is enough to find out when it ends.
func (t *Tracker) recheck(now time.Time, active []pki.ID, busy bool) (pings []Ping) {
	limit := 1
	if (t.noiseEnded || t.hasMoved(now)) && !busy {
		limit = rechecksAtOnce
	} else if now.Before(t.nextRecheck) {
		return nil
	}

	// A recheck is not worth a handshake, so it needs a connection that stays open.
	connected := active
	if t.roundRobin <= maxKeptOpen {
		connected = t.cfg.View.IDs()
	}
	var due []pki.ID
	for _, id := range connected {
		if t.needsRecheck(now, id) {
			due = append(due, id)
		}
	}
	slices.SortStableFunc(due, t.byLastProbe)

	for _, id := range due[:min(len(due), limit)] {
		t.paths[id].begin(now)
		t.nextRecheck = now.Add(recheckSpacing)
		t.noiseEnded = false
		pings = append(pings, Ping{id, probePings})
	}
	return pings
}

// needsRecheck reports whether a peer's estimate is in doubt, and the peer may be probed now. Quiet members pay for
// their traffic, so they take no part.
func (t *Tracker) needsRecheck(now time.Time, id pki.ID) bool {
	p := t.paths[id]
	if p == nil || p.probing || now.Sub(p.probed) < recheckSpacing {
		return false
	}
	settling := !p.confirmed && now.Before(p.settleBy)
	if !settling && !t.mayHaveShifted(now, p) {
		return false
	}
	e := t.cfg.View.Get(id)
	return eligible(e) && !t.eitherQuiet(e)
}

// eitherQuiet reports whether this node or the peer is quiet.
func (t *Tracker) eitherQuiet(e *view.Entry) bool { return t.Quiet || e.QuietPace() > 0 }

// compare checks an estimate that is still settling against a new probe. If the probe shows that the earlier samples were
// distorted, compare discards them and returns true. They would otherwise keep the estimate high, or its uncertainty so
// large that distinct groups merge.
func (t *Tracker) compare(now time.Time, p *path, before, probe Estimate) (discarded bool) {
	if !now.Before(p.settleBy) {
		return false
	}

	// Load only adds delay, so a probe that is slower than the estimate says nothing against it.
	slower := probe.RTT > before.RTT+probe.Tolerance()
	if slower || !probe.Steady() {
		p.confirmed = false
		return false
	}

	if !p.confirmed {
		t.noiseEnded = true
	}

	// One steady probe can be luck, so it confirms only an estimate that was steady too.
	faster := probe.RTT < before.RTT-probe.Tolerance()
	p.confirmed = !faster && before.Steady()
	if p.confirmed {
		return false
	}

	p.samples = Samples{}
	t.regroupCorrected(now)
	return true
}

// Called records how long a call other than a probe took. That is no sample, because it includes the peer's work. But no
// call is faster than the RTT, so a much faster one disproves an estimate that two inflated probes have confirmed.
func (t *Tracker) Called(now time.Time, id pki.ID, took time.Duration) {
	p := t.paths[id]
	if p == nil || !p.confirmed || !now.Before(p.settleBy) {
		return
	}
	if p.rtt-took <= max(p.rtt/2, MinTolerance) {
		return
	}

	// The cause has probably inflated the other estimates too.
	for _, other := range t.paths {
		other.confirmed = false
	}
}
