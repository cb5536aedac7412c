package latency

import (
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// rebuildEvery is the default of TrackerConfig.Rebuild.
const rebuildEvery = 30 * time.Second

// TrackerConfig holds the settings and dependencies of a [Tracker].
type TrackerConfig struct {
	View    *view.View      // the peers; a Tracker only reads it
	Random  *rand.Rand      // breaks ties
	Rebuild time.Duration   // interval between rounds (see Tracker.Round); zero means 30 s
	Stacks  bool            // keep the members of a group in order of arrival instead of shuffling
	Scratch *TrackerScratch // scratch space; nil allocates a private one
}

// A TrackerScratch is scratch space. Trackers in the same goroutine may share one.
type TrackerScratch struct {
	grouping Scratch
	peers    []Peer
	turns    []turn
}

// A Tracker tracks the RTTs to the peers in a view. It is not safe for concurrent use.
//
//   - paths holds only peers that were in the view at the last round, or were probed or measured
//     since.
//   - places reflects groups and the view as of when stale was last false.
type Tracker struct {
	Starting bool // this node has just started, so handshakes that are not urgent must wait
	Idle     bool // this node has slowed its exchanges
	Partial  bool // the network is larger than the view
	Quiet    bool // this node is quiet. Other nodes leave it to quiet ones to measure the RTT between them.

	cfg   TrackerConfig
	paths map[pki.ID]*path

	roundRobin int    // number of peers that are probed in round-robin order
	turns      []turn // the next few of them
	nextProbe  time.Time
	nextCopied time.Time // no copied peer gets a turn before this time
	shifted    time.Time // when a probe last contradicted an estimate
	movedAt    time.Time // when several estimates last shifted at once
	nextActive time.Time // an idle node pings no active peer before this time
	nextBusy   time.Time // a busy node sends no probes before this time

	nextRecheck time.Time // a single recheck is due at this time
	noiseEnded  bool      // since the last rechecks, a probe has corrected or confirmed an estimate

	urgent map[pki.ID]bool // peers with a probe from PingProviders in flight

	grouping   *Grouping
	groups     []Group // of the last round, farthest first
	nextRound  time.Time
	nextGroups time.Time // no round regroups before this time
	shuffled   time.Time // by a round
	keepsOrder bool      // the next round was scheduled by regroupInPlace

	places  []Position[pki.ID]
	stale   bool     // places may be out of date
	shuffle bool     // the groups must be shuffled for the next order
	changed bool     // the order may have changed since the last call of Changed
	moved   bool     // the peers in the order may differ from listed
	listed  []pki.ID // the peers in the order at the last call of Moves, sorted
}

// A path holds the measurement state of one peer.
type path struct {
	samples Samples
	probed  time.Time // last probe in either direction
	dialed  time.Time // last probe by this node, whose connection stays open for a while
	sampled time.Time // of the latest sample

	rtt       time.Duration // the estimate as of the latest sample
	settleBy  time.Time     // rechecks end at this time, even if the estimate is not confirmed
	confirmed bool          // the latest probe and the estimate before it were steady, and agreed

	shift shift

	probing bool
	grouped bool // its estimate counted in the last regrouping
}

// NewTracker returns a Tracker with no samples. Its first round is due immediately.
func NewTracker(cfg TrackerConfig, now time.Time) *Tracker {
	if cfg.Rebuild <= 0 {
		cfg.Rebuild = rebuildEvery
	}
	if cfg.Scratch == nil {
		cfg.Scratch = &TrackerScratch{}
	}
	return &Tracker{
		cfg: cfg, paths: map[pki.ID]*path{}, urgent: map[pki.ID]bool{}, nextProbe: now,
		grouping: NewGrouping(&cfg.Scratch.grouping), nextRound: now, stale: true, shuffle: true, moved: true,
	}
}

// path returns a peer's measurement state, creating it if there is none.
func (t *Tracker) path(id pki.ID) *path {
	p := t.paths[id]
	if p == nil {
		p = &path{}
		t.paths[id] = p
	}
	return p
}

// Answered records the result of a [Ping]. rtts is empty if the peer did not answer.
func (t *Tracker) Answered(now time.Time, id pki.ID, rtts []time.Duration) {
	t.path(id).probing = false
	if t.urgent[id] {
		delete(t.urgent, id)
		t.regroupProviders(now)
	}
	if t.cfg.View.Get(id) != nil {
		t.add(now, id, rtts)
	}
}

// Visited records RTTs that this node measured during a peer's probe. That counts as this node's
// own probe, so only one of two nodes that are not active peers has to dial the other.
func (t *Tracker) Visited(now time.Time, id pki.ID, rtts []time.Duration) {
	if e := t.cfg.View.Get(id); e != nil && measurable(e) {
		t.path(id).probed = now
		t.add(now, id, rtts)
	}
}

// add stores RTT samples of a peer in the view. It notes when they contradict the estimate, which keeps
// the round-robin probes at their normal rate.
func (t *Tracker) add(now time.Time, id pki.ID, rtts []time.Duration) {
	if len(rtts) == 0 {
		return
	}
	p, e := t.path(id), t.cfg.View.Get(id)
	before := t.Estimate(now, e)
	replaced := false
	if before.N == 0 {
		p.settleBy = now.Add(settleTime)
	} else if len(rtts) >= Enough {
		if contradicts(rtts, before) {
			t.shifted = now
		}
		replaced = t.compare(now, p, before, EstimateOf(rtts))
	}

	if settled := !now.Before(p.settleBy); settled && !t.trackShift(now, e, before, rtts) {
		return
	}

	stillMeasured := e.Active && before.N >= Enough
	for _, rtt := range rtts {
		p.sampled = now
		p.samples.Add(now, rtt)
		if !replaced && !stillMeasured && p.samples.Count(now.Add(-Fresh)) == Enough {
			t.regroupSoon(now) // it now has enough samples to form a group
		}
	}
	p.rtt = t.Estimate(now, e).RTT
}

// Estimate returns the RTT estimate for a peer in the view.
func (t *Tracker) Estimate(now time.Time, e *view.Entry) Estimate {
	p := t.paths[e.ID]
	if p == nil {
		return Estimate{}
	}
	return p.samples.Estimate(t.oldest(now, e, p))
}

// oldest returns the time from which a peer's samples are valid. The samples of the latest probe stay
// valid until the next one, however old they are. An idle node pings its active peers so rarely that
// their samples must last twice as long.
func (t *Tracker) oldest(now time.Time, e *view.Entry, p *path) time.Time {
	if p.shift.withheld {
		now = p.shift.since
	}
	life := t.sampleLife(e)
	recent := p.samples.Count(now.Add(-life))
	if e.Active && recent > 0 && recent < Enough {
		life *= 2
	}
	return earliest(now.Add(-life), p.sampled)
}

// sampleLife returns how long a peer's samples stay valid: a few minutes, or two round-robin cycles
// if those take longer. In a cycle, this node probes half of the peers, and the other half probe
// it. A round-robin probe takes several samples at once, so they can expire sooner than those of an
// active peer, and a change in RTT is detected just as quickly.
func (t *Tracker) sampleLife(e *view.Entry) time.Duration {
	if e.Active {
		return Fresh
	}
	return max(Fresh/2, probeSpacing*time.Duration(t.roundRobin))
}

// measurable reports whether a peer belongs in a latency group: it is an alive or late server-mode
// member.
func measurable(e *view.Entry) bool {
	return e.Server() && e.State != view.Unheard && !e.State.Fallen()
}

// earliest returns the earlier of two times.
func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
