package distance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/latency"
	"github.com/g2g-net/g2g/pki"
)

const (
	regroupedAtOnce = 32          // peers measured: for each so many more groups wait for a round more
	roundsApart     = time.Second // between two rounds, when peers are measured for the first time, for each placedAtOnce that were measured
	placedAtOnce    = 4
	placedSlower    = 32 // peers measured, for each of which after the first that time is as long once more
	maxNamed        = 8  // peers that one text names
)

// A Group is the peers that are about as far away as each other, as of the last round.
type Group struct {
	Letter  string  // A is the nearest
	Label   float64 // milliseconds, two significant digits
	Members []Member
}

// A Member is one peer of a group, with its distance of the last round.
type Member struct {
	ID       pki.ID
	Name     string
	Distance time.Duration
}

// A Path is how far away one peer is, and how that is known.
type Path struct {
	latency.Estimate
	Samples []latency.Sample // that count, oldest first
	Counts  time.Duration    // for how long one does
	Group   string           // letter; empty without one
}

// NextRound is when Round is due.
func (t *Tracker) NextRound() time.Time { return t.nextRound }

// Round has the order made again, of new groups where it is time. It says for people how the groups changed, and nothing where they did not.
//
// Groups cost as much as there are peers, and few of many are measured between two rounds: the more there are, the fewer rounds make groups.
func (t *Tracker) Round(now time.Time) (change string) {
	t.nextRound = now.Add(t.cfg.Rebuild)
	if !now.Before(t.nextGroups) {
		change = t.regroup(now)
		t.nextGroups = now.Add(t.cfg.Rebuild * time.Duration(1+len(t.paths)/regroupedAtOnce))
	}
	t.PeersChanged()
	return change
}

// regroup makes the groups, and forgets the paths to peers that the view no longer holds.
func (t *Tracker) regroup(now time.Time) (change string) {
	peers := t.cfg.Room.peers[:0]
	for id := range t.paths { // in any order: each is judged alone, and Update sorts those that count
		e := t.cfg.View.Get(id)
		if e == nil {
			delete(t.paths, id)
			continue
		}
		if estimate := t.Estimate(now, e); estimate.N > 0 && measurable(e) {
			peers = append(peers, latency.Peer{ID: id, Estimate: estimate})
		}
	}
	t.cfg.Room.peers = peers
	before := len(t.groups)
	groups, c := t.grouping.Update(peers)
	t.groups = groups
	if !c.Regrouped {
		return ""
	}
	change = fmt.Sprintf("latency groups: %d (was %d): %s", len(groups), before, labels(groups))
	if len(c.Moved) > 0 {
		change += "; moved: " + t.names(c.Moved)
	}
	return change
}

// regroupSoon has groups made soon for a peer that may join one. In a full view it is one of hundreds, most of which were not measured yet
// either: they wait for a round.
func (t *Tracker) regroupSoon(now time.Time) {
	in := placedIn(len(t.paths))
	if t.cfg.View.Full() {
		in = max(in, t.cfg.Rebuild)
	}
	soon := now.Add(in)
	t.nextRound, t.nextGroups = earliest(t.nextRound, soon), earliest(t.nextGroups, soon)
}

// placedIn is in what time groups are made where a peer may join one, of so many that were measured.
func placedIn(measured int) time.Duration {
	return roundsApart * time.Duration(1+measured/placedAtOnce*max(1, measured/placedSlower))
}

// Groups are those of the last round, farthest first, without the peers that have gone since.
func (t *Tracker) Groups() (out []Group) {
	for i, g := range t.groups {
		group := Group{Letter: t.letter(i), Label: g.LabelMS()}
		for _, p := range g.Members {
			if e := t.cfg.View.Get(p.ID); e != nil && measurable(e) {
				group.Members = append(group.Members, Member{ID: p.ID, Name: e.Name, Distance: p.Distance})
			}
		}
		if len(group.Members) > 0 {
			out = append(out, group)
		}
	}
	return out
}

// Floor is the deviation of log latency that the groups stand on.
func (t *Tracker) Floor() float64 { return t.grouping.Floor() }

// Paths are those to the peers of the view that were measured.
func (t *Tracker) Paths(now time.Time) map[pki.ID]Path {
	letters := map[pki.ID]string{}
	for i, g := range t.groups {
		for _, p := range g.Members {
			letters[p.ID] = t.letter(i)
		}
	}
	out := map[pki.ID]Path{}
	for _, e := range t.cfg.View.Entries() {
		if estimate := t.Estimate(now, e); estimate.N > 0 {
			counts := t.counts(e)
			out[e.ID] = Path{Estimate: estimate, Samples: t.paths[e.ID].samples.Since(now.Add(-counts)), Counts: counts, Group: letters[e.ID]}
		}
	}
	return out
}

// letter names a group of the last round by its place.
func (t *Tracker) letter(place int) string { return latency.Letter(place, len(t.groups)) }

// labels is the groups for people, nearest first.
func labels(groups []latency.Group) string {
	var texts []string
	for i, g := range slices.Backward(groups) {
		texts = append(texts, fmt.Sprintf("%s %gms (%d)", latency.Letter(i, len(groups)), g.LabelMS(), len(g.Members)))
	}
	return strings.Join(texts, ", ")
}

// names is peers for people, the first maxNamed by name.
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
