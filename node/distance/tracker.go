// Package distance schedules RTT measurements and maintains the latency groups and the virtual
// query order.
package distance

import (
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/latency"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// rebuildEvery is the default of Config.Rebuild.
const rebuildEvery = 30 * time.Second

// Config is what a Tracker works with.
type Config struct {
	View    *view.View    // the peers; a Tracker only reads it
	Random  *rand.Rand    // decides between equals
	Rebuild time.Duration // between two rounds that make the order, and the groups unless there are many peers; zero for 30 s
	Stacks  bool          // the members of a group stay in the order in which they came
	Room    *Room         // nil for one of its own
}

// A Room is memory that a call works in. Trackers may share one in one goroutine.
type Room struct {
	grouping latency.Room
	peers    []latency.Peer
	turns    []turn
}

// A Tracker knows how far away the peers of a view are. Like the machine that it belongs to it has no clock, socket or goroutine.
//
//  1. paths has only peers that were in the view at the last round, or were asked or measured since.
//  2. places follows from groups and from the view as it was when stale was last false.
type Tracker struct {
	cfg   Config
	paths map[pki.ID]*path

	takers    int    // peers that take turns in being visited
	turns     []turn // the next of them
	nextVisit time.Time
	nextBusy  time.Time // a busy node measures no peer before

	grouping   *latency.Grouping
	groups     []latency.Group // of the last round, farthest first
	nextRound  time.Time
	nextGroups time.Time // no round makes new groups before

	places  []order.Place[pki.ID]
	stale   bool     // places may be out of date
	changed bool     // the order may be another than when Changed last told
	moved   bool     // the order may have other peers than listed
	listed  []pki.ID // who was in the order when Moves last told, ordered
}

// A path is what is remembered of measuring one peer.
type path struct {
	samples latency.Samples
	asked   time.Time // by this node, or when the peer visited it
	visited time.Time // by this node, over a connection that stays up for a while
	asking  bool
}

// New makes a Tracker that has measured no peer. Its first round is due.
func New(cfg Config, now time.Time) *Tracker {
	if cfg.Rebuild <= 0 {
		cfg.Rebuild = rebuildEvery
	}
	if cfg.Room == nil {
		cfg.Room = &Room{}
	}
	return &Tracker{
		cfg: cfg, paths: map[pki.ID]*path{}, nextVisit: now,
		grouping: latency.NewGrouping(&cfg.Room.grouping), nextRound: now, stale: true, moved: true,
	}
}

func (t *Tracker) path(id pki.ID) *path {
	p := t.paths[id]
	if p == nil {
		p = &path{}
		t.paths[id] = p
	}
	return p
}

// Answered takes the outcome of a Ping: the round trips, or none where the peer did not answer.
func (t *Tracker) Answered(now time.Time, id pki.ID, rtts []time.Duration) {
	t.path(id).asking = false
	if t.cfg.View.Get(id) != nil {
		t.add(now, id, rtts)
	}
}

// Visited takes round trips to a peer that visited this node, as timed on this side. This node need not visit it then: of two that are not
// active peers of each other one does.
func (t *Tracker) Visited(now time.Time, id pki.ID, rtts []time.Duration) {
	if e := t.cfg.View.Get(id); e != nil && measurable(e) {
		t.path(id).asked = now
		t.add(now, id, rtts)
	}
}

func (t *Tracker) add(now time.Time, id pki.ID, rtts []time.Duration) {
	p := t.path(id)
	for _, rtt := range rtts {
		p.samples.Add(now, rtt)
		if p.samples.Count(now.Add(-latency.Fresh)) == latency.Enough {
			t.regroupSoon(now) // it can have a group of its own now
		}
	}
}

// Estimate is how far away a peer of the view is.
func (t *Tracker) Estimate(now time.Time, e *view.Entry) latency.Estimate {
	p := t.paths[e.ID]
	if p == nil {
		return latency.Estimate{}
	}
	return p.samples.Estimate(now.Add(-t.counts(e)))
}

// counts is for how long a round trip to a peer does: some minutes, or two cycles of visits where these take longer. A cycle is half of all
// visits, as the other half comes from the peers. A visit brings several round trips at once, so those of visits may count for less long than
// those of active peers: a peer that moved is noticed as soon.
func (t *Tracker) counts(e *view.Entry) time.Duration {
	if e.Active {
		return latency.Fresh
	}
	return max(latency.Fresh/2, visitSpacing*time.Duration(t.takers))
}

// measurable tells whether a peer has a place among the groups: it can be called, and it is not gone.
func measurable(e *view.Entry) bool {
	return e.Server() && e.State != view.Unheard && !e.State.Fallen()
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
