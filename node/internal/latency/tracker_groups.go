package latency

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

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
