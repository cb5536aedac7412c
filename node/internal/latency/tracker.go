package latency

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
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

const (
	peersPerRound    = 32          // measured peers per extra round between regroupings
	delayUnit        = time.Second // unit of the delay before a newly measured peer is grouped
	peersPerUnit     = 4           // measured peers per extra unit of that delay
	peersPerMultiple = 32          // the delay is multiplied by the number of measured peers divided by this
	maxNamed         = 8           // peers named in one message

	providerDelay = 200 * time.Millisecond // before a provider is grouped, so that one regrouping covers many
)

// A MeasuredGroup is a latency group as of the last round.
type MeasuredGroup struct {
	Letter  string  // A is the nearest
	Label   float64 // milliseconds, two significant digits
	Members []GroupMember
}

// A GroupMember is a peer in a group, with its RTT estimate from the last round.
type GroupMember struct {
	ID   pki.ID
	Name string
	RTT  time.Duration
}

// A Path is the RTT estimate for one peer, with the samples behind it.
type Path struct {
	Estimate
	Samples []Sample      // the valid samples, oldest first
	Counts  time.Duration // how long a sample stays valid
	Group   string        // the group's letter; empty if none
}

// NextRound returns when Round is due.
func (t *Tracker) NextRound() time.Time { return t.nextRound }

// Round marks the query order for rebuilding, and regroups the peers if that is due. It returns a
// description of how the groups changed, or "" if they did not.
//
// The more peers there are, the fewer rounds regroup: the cost grows with their number, while a
// smaller share of them has new samples.
func (t *Tracker) Round(now time.Time) (change string) {
	t.nextRound = now.Add(t.cfg.Rebuild)
	if !now.Before(t.nextGroups) {
		change = t.regroup(now)
		t.nextGroups = now.Add(t.cfg.Rebuild * time.Duration(1+len(t.paths)/peersPerRound))
	}
	if due := t.shuffled.Add(t.cfg.Rebuild); t.keepsOrder && now.Before(due) {
		// Postpone the shuffle, because each one makes callers connect to other providers.
		t.stale = true
		t.changed = true
		t.nextRound = due
	} else {
		t.shuffled = now
		t.PeersChanged()
	}
	t.keepsOrder = false
	return change
}

// regroup recomputes the groups, and forgets the peers that are no longer in the view.
func (t *Tracker) regroup(now time.Time) (change string) {
	peers := t.cfg.Scratch.peers[:0]
	for id, p := range t.paths { // iteration order does not matter, because Update sorts
		e := t.cfg.View.Get(id)
		if e == nil {
			delete(t.paths, id)
			continue
		}
		estimate := t.Estimate(now, e)
		p.grouped = estimate.N >= Enough && measurable(e)
		if estimate.N > 0 && measurable(e) {
			peers = append(peers, Peer{ID: id, Estimate: estimate})
		}
	}
	t.cfg.Scratch.peers = peers

	groupsBefore := len(t.groups)
	groups, result := t.grouping.Update(peers)
	t.groups = groups
	if !result.Regrouped {
		return ""
	}

	change = fmt.Sprintf("latency groups: %d (was %d): %s", len(groups), groupsBefore, labels(groups))
	if len(result.Moved) > 0 {
		change += "; moved: " + t.names(result.Moved)
	}
	return change
}

// regroupSoon schedules an early regrouping for a newly measured peer. In a full view, where
// hundreds of peers are still unmeasured, it waits for a regular round.
func (t *Tracker) regroupSoon(now time.Time) {
	delay := regroupDelay(len(t.paths))
	if t.cfg.View.Full() {
		delay = max(delay, t.cfg.Rebuild)
	}
	t.regroupBy(now.Add(delay))
}

// regroupProviders schedules a prompt regrouping for newly measured providers.
func (t *Tracker) regroupProviders(now time.Time) { t.regroupInPlace(now.Add(providerDelay)) }

// regroupCorrected schedules a regrouping for an estimate that a probe has corrected. The wait grows with the
// cost of regrouping.
func (t *Tracker) regroupCorrected(now time.Time) {
	t.regroupInPlace(now.Add(delayUnit * time.Duration(1+len(t.paths)/peersPerRound)))
}

// regroupInPlace is regroupBy for a regrouping that keeps the order within groups.
func (t *Tracker) regroupInPlace(deadline time.Time) {
	t.keepsOrder = true
	t.regroupBy(deadline)
}

// regroupBy schedules a regrouping for the given time, unless one is due earlier.
func (t *Tracker) regroupBy(deadline time.Time) {
	t.nextRound = earliest(t.nextRound, deadline)
	t.nextGroups = earliest(t.nextGroups, deadline)
}

// regroupDelay returns how long a newly measured peer waits to be grouped, given the number of
// measured peers.
func regroupDelay(measured int) time.Duration {
	extraUnits := measured / peersPerUnit
	multiple := max(1, measured/peersPerMultiple)
	return delayUnit * time.Duration(1+extraUnits*multiple)
}

// Groups returns the groups of the last round, farthest first, without peers that have since gone.
func (t *Tracker) Groups() (out []MeasuredGroup) {
	for i, g := range t.groups {
		group := MeasuredGroup{Letter: t.letter(i), Label: g.LabelMS()}
		for _, p := range g.Members {
			if e := t.cfg.View.Get(p.ID); e != nil && measurable(e) {
				group.Members = append(group.Members, GroupMember{ID: p.ID, Name: e.Name, RTT: p.RTT})
			}
		}
		if len(group.Members) > 0 {
			out = append(out, group)
		}
	}
	return out
}

// Floor returns the minimum standard deviation of log latency that the last round assumed.
func (t *Tracker) Floor() float64 { return t.grouping.Floor() }

// Letters returns the letter of each peer's group, as of the last round.
func (t *Tracker) Letters() map[pki.ID]string {
	letters := make(map[pki.ID]string, len(t.paths))
	for i, g := range t.groups {
		for _, p := range g.Members {
			letters[p.ID] = t.letter(i)
		}
	}
	return letters
}

// Paths returns the estimates for the measured peers in the view.
func (t *Tracker) Paths(now time.Time) map[pki.ID]Path {
	letters := t.Letters()
	out := map[pki.ID]Path{}
	for _, e := range t.cfg.View.Entries() {
		if estimate := t.Estimate(now, e); estimate.N > 0 {
			sampleLife := now.Sub(t.oldest(now, e, t.paths[e.ID]))
			samples := t.paths[e.ID].samples.Since(now.Add(-sampleLife))
			out[e.ID] = Path{Estimate: estimate, Samples: samples, Counts: sampleLife, Group: letters[e.ID]}
		}
	}
	return out
}

// letter returns the name of the group at the given index in t.groups.
func (t *Tracker) letter(place int) string { return Letter(place, len(t.groups)) }

// labels formats the groups for a message, nearest first.
func labels(groups []Group) string {
	var texts []string
	for i, g := range slices.Backward(groups) {
		texts = append(texts, fmt.Sprintf("%s %gms (%d)", Letter(i, len(groups)), g.LabelMS(), len(g.Members)))
	}
	return strings.Join(texts, ", ")
}

// names formats peers for a message, naming at most maxNamed of them.
func (t *Tracker) names(ids []pki.ID) string {
	var names []string
	for _, id := range ids[:min(len(ids), maxNamed)] {
		name := id.Short()
		if e := t.cfg.View.Get(id); e != nil {
			name = e.Name
		}
		names = append(names, name)
	}
	if more := len(ids) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}
