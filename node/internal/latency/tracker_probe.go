package latency

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	activeSpacing = 45 * time.Second // interval between samples of an active peer
	idleActive    = 11 * time.Second // between an idle node's pings of any two active peers; each gets one per keepalive interval
	activeAtOnce  = 4                // active peers probed per call of Pings
	probeSpacing  = 15 * time.Second // interval between round-robin probes of the other peers
	firstSpacing  = 8 * time.Second  // replaces probeSpacing while some peers are unmeasured
	fewSpacing    = time.Second      // replaces firstSpacing with few peers, whose handshakes happen only once
	idleSpacing   = 2 * time.Second  // replaces firstSpacing on an idle node with many peers, for those without relays
	steadySpacing = time.Minute      // replaces probeSpacing while probes need handshakes and RTTs do not change
	restSpacing   = 2 * time.Minute  // the same on an idle node that needs no handshakes, whose peers report their moves
	copiedSpacing = 2 * time.Minute  // interval between round-robin probes of copied peers; see Tracker.copied
	probePings    = 5                // samples per round-robin probe
	busySpacing   = 5 * time.Second  // a busy node still measures this often
	peersPerTurn  = 16               // round-robin peers per extra turn in a batch
	maxKeptOpen   = 24               // with up to this many round-robin peers, their connections stay open
	idleLife      = 45 * time.Second // how long a probe's connection is assumed to stay open
)

// idlePerPeer stretches idleSpacing in a larger view. A handshake costs as much CPU time as several exchanges, and all
// members become idle together. At idleSpacing, hundreds of them would be busier than before, for minutes.
const idlePerPeer = 40 * time.Millisecond

// Limits on the probes of providers. See [Tracker.PingProviders].
const (
	providersAtOnce  = 32               // probes in flight
	overloadedAtOnce = 8                // the same, on an overloaded node
	providerSpacing  = time.Second      // between probes of one provider
	renewAhead       = 30 * time.Second // how long before they expire its samples are replaced

	// providerSamples takes two probes, because the first competes with the handshakes of the others.
	providerSamples = 2 * Enough
)

// A Ping is a request to measure the RTT to a peer.
type Ping struct {
	To    pki.ID
	Count int // number of consecutive samples
}

// A turn is a scheduled round-robin probe. It is void if the peer was measured after it was drawn.
type turn struct {
	id     pki.ID
	probed time.Time
}

// Pings returns the peers to measure now. Call it about once a second, and pass each result to
// Answered.
//
// Active peers are measured regularly, which costs a small call each. The others need a handshake,
// so they are probed one at a time, least recently measured first. Every peer is therefore
// measured, but the cost does not grow with the view.
//
// A starting node measures only its active peers, which need no handshake. Rechecks later correct
// what its own load has distorted. A busy node measures rarely, because it would mostly measure its
// own load. Pings also includes one unreachable peer for which dialable returns true, so that it can
// return to the query order. dialable may be nil.
func (t *Tracker) Pings(now time.Time, active []pki.ID, busy bool, dialable func(pki.ID) bool) []Ping {
	if busy && now.Before(t.nextBusy) {
		return nil
	}
	t.nextBusy = now.Add(busySpacing)
	pings := t.pingActive(now, active)
	if t.Starting {
		return pings
	}

	if dialable != nil {
		pings = t.pingUnreachable(now, pings, dialable)
	}
	pings = append(pings, t.recheck(now, active, busy)...)
	if now.Before(t.nextProbe) {
		return pings
	}
	t.nextProbe = now.Add(probeSpacing)
	if next, ok := t.nextTurn(now); ok {
		e := t.cfg.View.Get(next.id)
		if t.copied(e) {
			t.nextCopied = now.Add(copiedSpacing)
		}
		t.nextProbe = now.Add(t.spacing(now, e, next.probed.IsZero()))
		pings = append(pings, t.ping(now, e))
	}
	return pings
}

// copied reports whether a partial view lists a peer only because a neighbor did. Nearly every view lists such a peer,
// and each probe costs it a handshake, so these peers get few turns.
func (t *Tracker) copied(e *view.Entry) bool { return t.Partial && !e.Sampled && !e.Pinned }

// mustWait reports whether a peer is passed over, because a copied peer has just had a turn.
func (t *Tracker) mustWait(now time.Time, e *view.Entry) bool {
	return t.copied(e) && now.Before(t.nextCopied)
}

// spacing returns the time from a round-robin probe of e to the next one. unmeasured is set if e was never
// probed before.
func (t *Tracker) spacing(now time.Time, e *view.Entry, unmeasured bool) time.Duration {
	switch needsHandshakes := t.roundRobin > maxKeptOpen; {
	case unmeasured && needsHandshakes && len(e.Relays) == 0 && t.Idle:
		return min(max(idleSpacing, time.Duration(t.roundRobin)*idlePerPeer), firstSpacing)
	case unmeasured && !needsHandshakes && len(e.Relays) == 0 && !t.Quiet:
		return fewSpacing
	case unmeasured:
		return firstSpacing
	case needsHandshakes && t.steady(now):
		return steadySpacing
	case t.Idle && t.steady(now):
		return restSpacing
	}
	return probeSpacing
}

// PingProviders returns the probes that keep the given peers measured and grouped, without waiting
// for their turns. While their service is in use, call it every few seconds and whenever the order
// changes. Pass each result to Answered.
//
// Samples stay valid longer in a larger view, so the cost of replacing them does not grow with the
// number of providers.
func (t *Tracker) PingProviders(now time.Time, ids []pki.ID, overloaded bool) (pings []Ping) {
	var unmeasured, renewals []pki.ID
	for _, id := range ids {
		e := t.cfg.View.Get(id)
		if !eligible(e) {
			continue
		}

		p := t.path(id)
		oldest := now.Add(-t.sampleLife(e))
		measured := p.samples.Count(oldest) >= Enough
		if measured && !p.grouped {
			t.regroupProviders(now)
		}

		switch {
		case p.probing, now.Sub(p.dialed) < providerSpacing: // a probe is in flight or too recent
		case !measured:
			unmeasured = append(unmeasured, id)
		case p.samples.Count(oldest.Add(renewAhead)) < samplesNeeded(p.samples.Estimate(oldest)):
			// Too few of its samples will still be valid in renewAhead.
			renewals = append(renewals, id)
		}
	}

	// Unmeasured providers go first, because the limit may cut the list short.
	for _, id := range append(unmeasured, renewals...) {
		throttled := overloaded && len(t.urgent) >= overloadedAtOnce
		if len(t.urgent) >= providersAtOnce || throttled {
			break
		}

		t.path(id).begin(now)
		t.urgent[id] = true
		pings = append(pings, Ping{id, Enough})
	}
	return pings
}

// samplesNeeded returns how many samples to keep of a provider. It takes more if they vary widely.
func samplesNeeded(e Estimate) int {
	if !e.Steady() {
		return Kept
	}
	return providerSamples
}

// pingActive starts probes of up to activeAtOnce active peers that are due. On an idle node, they take turns.
func (t *Tracker) pingActive(now time.Time, active []pki.ID) (pings []Ping) {
	if t.Idle && t.steady(now) && len(active) > 0 {
		if now.Before(t.nextActive) {
			return nil
		}
		t.nextActive = now.Add(idleActive)
		active = []pki.ID{slices.MinFunc(active, t.byLastProbe)}
	}
	for _, id := range active {
		if p := t.path(id); !p.probing && now.Sub(p.probed) >= activeSpacing && len(pings) < activeAtOnce {
			pings = append(pings, t.ping(now, t.cfg.View.Get(id)))
		}
	}
	return pings
}

// byLastProbe orders peers from the least recently probed.
func (t *Tracker) byLastProbe(a, b pki.ID) int { return t.path(a).probed.Compare(t.path(b).probed) }

// pingUnreachable starts a probe of the first unreachable peer that is dialable and has none in flight,
// and appends it to pings.
func (t *Tracker) pingUnreachable(now time.Time, pings []Ping, dialable func(pki.ID) bool) []Ping {
	for _, e := range t.cfg.View.Entries() {
		if e.Unreachable && measurable(e) && dialable(e.ID) && !t.path(e.ID).probing {
			return append(pings, t.ping(now, e))
		}
	}
	return pings
}

// ping starts a probe with as many samples as the peer's estimate needs.
func (t *Tracker) ping(now time.Time, e *view.Entry) Ping {
	p := t.path(e.ID)
	count := probePings
	switch {
	case e.Unreachable, e.Active && !t.Quiet && t.Estimate(now, e).N >= Enough:
		count = 1 // enough to test reachability, or for a peer that is measured often
	case p.probed.IsZero():
		count = Enough // enough to group it; more follow in its turn
	}
	p.begin(now)
	return Ping{e.ID, count}
}

// begin records that this node has started a probe.
func (p *path) begin(now time.Time) {
	p.probed = now
	p.dialed = now
	p.probing = true
}

// nextTurn returns the next peer to probe. Turns are drawn in batches to avoid scanning the view
// each time.
func (t *Tracker) nextTurn(now time.Time) (turn, bool) {
	if next, ok := t.takeTurn(now); ok {
		return next, true
	}
	t.drawTurns(now)
	return t.takeTurn(now)
}

// takeTurn removes and returns the first turn that is still valid.
func (t *Tracker) takeTurn(now time.Time) (turn, bool) {
	for len(t.turns) > 0 {
		next := t.turns[0]
		t.turns = t.turns[1:]
		if e := t.cfg.View.Get(next.id); e == nil || !measurable(e) || e.Active || t.mustWait(now, e) {
			continue
		}
		if p := t.path(next.id); !p.probing && p.probed.Equal(next.probed) {
			return next, true
		}
	}
	return turn{}, false
}

// drawTurns counts the round-robin peers and queues those that were measured least recently.
// Unmeasured peers are shuffled, or all nodes would probe the same ones.
func (t *Tracker) drawTurns(now time.Time) {
	t.roundRobin = 0
	all, ids := t.cfg.Scratch.turns[:0], t.cfg.View.IDs()
	for i, e := range t.cfg.View.Entries() {
		if !measurable(e) || e.Active {
			continue
		}
		if e.QuietPace() > 0 && !t.Quiet { // a quiet peer measures the RTT itself; see Tracker.Quiet
			continue
		}
		t.roundRobin++
		if t.mustWait(now, e) {
			continue
		}
		if p := t.paths[ids[i]]; p == nil {
			all = append(all, turn{id: ids[i]})
		} else if !p.probing {
			all = append(all, turn{ids[i], p.probed})
		}
	}
	t.cfg.Scratch.turns = all
	t.cfg.Random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b turn) int { return a.probed.Compare(b.probed) })
	batch := 1 + t.roundRobin/peersPerTurn
	t.turns = slices.Clone(all[:min(len(all), batch)])
}

// Came schedules a newly heard peer ahead of those that were already measured. If all queued turns
// are for new peers, it waits for the next draw.
func (t *Tracker) Came(e *view.Entry) {
	if !e.Server() || e.QuietPace() > 0 {
		return
	}
	if p := t.paths[e.ID]; p != nil && !p.probed.IsZero() {
		return // it was measured before it left
	}
	t.roundRobin++ // until the next draw recounts
	firstMeasured := slices.IndexFunc(t.turns, func(next turn) bool { return !next.probed.IsZero() })
	if len(t.turns) > t.cfg.View.Bound() {
		t.turns = nil // force a new draw
	} else if firstMeasured >= 0 {
		t.turns = slices.Insert(t.turns, t.cfg.Random.IntN(firstMeasured+1), turn{id: e.ID})
	}
}

// Warm reports whether an idle connection to the peer should stay open. It should for an active
// peer, and for all peers if there are few, because a handshake costs more than idling until the
// next probe.
func (t *Tracker) Warm(id pki.ID) bool {
	e := t.cfg.View.Get(id)
	return e != nil && (e.Active || t.roundRobin <= maxKeptOpen)
}

// Connected reports whether a connection to the peer is probably open because of a recent probe.
func (t *Tracker) Connected(now time.Time, id pki.ID) bool {
	p := t.paths[id]
	return p != nil && !p.probing && !p.dialed.IsZero() && now.Sub(p.dialed) < idleLife
}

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

// Samples that keep contradicting an estimate replace it, because they would take long to outvote it. An idle node takes
// few samples, so it rechecks a peer after the first.
const (
	minShift     = 5 * time.Millisecond // the smallest difference between two RTTs that is not noise
	noiseSpreads = 4                    // multiples of an estimate's spread that still count as noise
	shiftTime    = 2 * time.Minute      // longer than most spells of load

	// A node that has moved sees many RTTs change. It then probes all connected peers, which tells each of them too.
	shiftsOfAMove = 2
)

// A shift is a series of samples that contradict an estimate. The zero value means that the latest sample agreed.
type shift struct {
	since   time.Time
	from    Estimate // the estimate before it
	samples *Samples
	probed  bool // a probe of several samples belongs to it

	// withheld says that the estimate stays as it was meanwhile. Rechecks during a spell of load would outvote it at once.
	withheld bool
}

// contradicts reports whether the lowest of some RTTs is too far from an estimate to be noise.
func contradicts(rtts []time.Duration, estimate Estimate) bool {
	noise := max(estimate.RTT/4, noiseSpreads*estimate.Spread, minShift)
	return (slices.Min(rtts) - estimate.RTT).Abs() > noise
}

// trackShift compares new samples with a settled estimate, and reports whether they must still be added to it.
func (t *Tracker) trackShift(now time.Time, e *view.Entry, estimate Estimate, rtts []time.Duration) (add bool) {
	p := t.path(e.ID)
	if !p.shift.since.IsZero() {
		estimate = p.shift.from
	}
	if !contradicts(rtts, estimate) {
		p.shift = shift{}
		return true
	}

	if p.shift.since.IsZero() {
		slower := slices.Min(rtts) > estimate.RTT // load only adds delay
		rechecked := t.Idle && t.Warm(e.ID) && !t.eitherQuiet(e)
		p.shift = shift{since: now, from: estimate, samples: &Samples{}, withheld: slower && rechecked}
	}
	for _, rtt := range rtts {
		p.shift.samples.Add(now, rtt)
	}
	if len(rtts) >= Enough {
		t.confirmShift(now, p)
	}

	lasted := now.Sub(p.shift.since) >= shiftTime && p.shift.samples.Count(now.Add(-Fresh)) >= Enough
	if !lasted {
		return !p.shift.withheld
	}
	p.samples = *p.shift.samples
	p.sampled = now
	p.shift = shift{}
	t.regroupCorrected(now)
	return false
}

// confirmShift records that a whole probe contradicts an estimate.
func (t *Tracker) confirmShift(now time.Time, p *path) {
	p.shift.probed = true
	t.shifted = now
	if !t.hasMoved(now) && t.shifts() >= shiftsOfAMove {
		t.movedAt = now
	}
}

// hasMoved reports whether the shifts of this node's latest move may still be unsettled.
func (t *Tracker) hasMoved(now time.Time) bool { return now.Sub(t.movedAt) <= 2*shiftTime }

// shifts returns the number of peers whose shifts a probe has confirmed.
func (t *Tracker) shifts() (n int) {
	for _, p := range t.paths {
		if p.shift.probed {
			n++
		}
	}
	return n
}

// mayHaveShifted reports whether a peer is due for a probe that confirms or ends a shift.
func (t *Tracker) mayHaveShifted(now time.Time, p *path) bool {
	switch {
	case !t.Idle && !p.shift.withheld: // it takes enough samples anyway
		return false
	case p.probed.Before(t.movedAt):
		return true
	case p.shift.probed:
		return now.Sub(p.probed) >= shiftTime/3
	}
	return !p.shift.since.IsZero()
}

// steady reports whether no probe has recently contradicted an estimate.
func (t *Tracker) steady(now time.Time) bool { return now.Sub(t.shifted) > steadySpacing }
