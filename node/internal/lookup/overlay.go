package lookup

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// maxAge is how long a snapshot is used if no peer changes. It limits the age of the RTTs and
// heartbeats in it.
const maxAge = time.Second

// recoveredFor allows for the time that a heartbeat takes to arrive.
const recoveredFor = 3 * time.Second

// A ViewSnapshot is a node's view at one moment. It must not be modified.
type ViewSnapshot struct {
	engine.Neighborhood
	Self     Entry
	Entries  []Entry             // sorted by ID
	Lost     []gossip.Missing    // see gossip.Machine.Lost
	Expected []records.Admission // see gossip.Machine.Expected
	Evicted  string              // why the node is no longer a member; empty if it is one
	Overdue  bool                // whether the node itself is not publishing heartbeats

	taken time.Time
}

// An Entry is a member as the node knows it.
type Entry struct {
	*view.MemberRecord
	State       view.State
	Listed      bool // see view.Entry.Listed
	Stalled     bool
	Recovered   bool // it is still dead, although it produces heartbeats again
	Unreachable bool
	Pinned      bool
	Age         time.Duration
	Born        time.Time // when it produced its latest known heartbeat
	UnreachedAt time.Time // when it became unreachable
}

// EntryOf copies an entry of the view.
func EntryOf(now time.Time, e *view.Entry) Entry {
	return Entry{
		MemberRecord: e.MemberRecord, State: e.State, Listed: e.Listed(), Stalled: e.Reason == liveness.Stalled.String(),
		Recovered: recovered(now, e), Unreachable: e.Unreachable, Pinned: e.Pinned, Age: e.Age(now),
		Born: e.Born(), UnreachedAt: e.UnreachedAt,
	}
}

// Standing reports whether the member joined with a standing token.
func (e Entry) Standing() bool { return standing(e.MemberRecord) }

func standing(c *view.MemberRecord) bool {
	_, ok := c.Chain.StandingToken()
	return ok
}

// Get returns the entry for a peer.
func (s *ViewSnapshot) Get(id pki.ID) (Entry, bool) {
	i, ok := slices.BinarySearchFunc(s.Entries, id, func(e Entry, id pki.ID) int { return e.ID.Compare(id) })
	if !ok {
		return Entry{}, false
	}
	return s.Entries[i], true
}

func take(now time.Time, m *gossip.Machine) *ViewSnapshot {
	s := &ViewSnapshot{
		Self:    Entry{MemberRecord: m.MemberRecord(), State: view.Alive, Age: m.Heartbeat(now).Age},
		Entries: make([]Entry, 0, len(m.Entries())), Evicted: m.Evicted(now), Overdue: m.Overdue(now), taken: time.Now(),
	}
	s.Whole = m.Whole(now)
	s.Isolated = m.Stranded()
	s.Lost = m.Lost(now)
	s.Expected = m.Expected(now)

	for _, p := range m.Order(now) {
		s.Peers = append(s.Peers, peerOf(m.Held(p.ID), p))
	}

	for _, e := range m.Entries() {
		s.Entries = append(s.Entries, EntryOf(now, e))

		// These peers are not in the query order, but a complete result must account for them.
		unreachable := e.State == view.Alive && e.Unreachable
		unheard := e.State == view.Unheard && e.Active
		outside := e.State == view.Late || unreachable || unheard
		if e.Server() && (outside || recovered(now, e)) {
			s.Peers = append(s.Peers, peerOf(e, gossip.Place{Rank: latency.Unmeasured}))
		}
	}
	return s
}

// recovered reports whether a dead peer is producing heartbeats again. The failure detector keeps a
// peer that fails repeatedly marked dead for a while, but a query must not leave it out.
func recovered(now time.Time, e *view.Entry) bool {
	return e.State == view.Dead && e.Born().After(e.Since) && e.Age(now) < recoveredFor+2*e.Period
}

func peerOf(e *view.Entry, place gossip.Place) engine.Peer {
	p := engine.Peer{
		ID: e.ID, Name: e.Name, Tags: e.Tags, Standing: standing(e.MemberRecord), Active: e.Active,
		Rank: place.Rank, RTT: place.RTT, P99: place.P99,
	}
	switch {
	case e.State == view.Dead: // recovered, whatever the calls from before say
	case e.Unreachable:
		p.Skip = fanout.Unreachable
	case e.State == view.Late:
		p.Skip = fanout.Late
	}
	return p
}

// A Loop runs f on the goroutine that owns the state machine, and returns when f has run.
type Loop func(ctx context.Context, f func(now time.Time, m *gossip.Machine)) error

// A ViewCache takes a snapshot when one is needed and shares it. It is safe for concurrent use.
type ViewCache struct {
	loop    Loop
	taking  chan struct{} // holds a value while a snapshot is being taken
	current atomic.Pointer[ViewSnapshot]
}

// NewViewCache returns an empty cache.
func NewViewCache(loop Loop) *ViewCache {
	return &ViewCache{loop: loop, taking: make(chan struct{}, 1)}
}

// Observe discards the snapshot if the effects of a turn have outdated it. The loop must call it
// after every turn.
func (c *ViewCache) Observe(e gossip.Effects) {
	if e.Order || e.Links || e.Trust || e.Save.Own != nil || len(e.Events) > 0 {
		c.current.Store(nil)
	}
}

// Get returns the current snapshot.
func (c *ViewCache) Get(ctx context.Context) (*ViewSnapshot, error) {
	if s := c.fresh(); s != nil {
		return s, nil
	}
	select {
	case c.taking <- struct{}{}:
		defer func() { <-c.taking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s := c.fresh()
	if s != nil {
		return s, nil
	}
	err := c.loop(ctx, func(now time.Time, m *gossip.Machine) {
		s = take(now, m)
		c.current.Store(s)
	})
	return s, err
}

func (c *ViewCache) fresh() *ViewSnapshot {
	if s := c.current.Load(); s != nil && time.Since(s.taken) < maxAge {
		return s
	}
	return nil
}

// Admissions returns a copy of the node's record of admissions. It is too large and too rarely
// needed to be part of a snapshot.
func (c *ViewCache) Admissions(ctx context.Context) (l records.AdmissionLog, err error) {
	err = c.loop(ctx, func(now time.Time, m *gossip.Machine) { l = m.Admissions(now) })
	return l, err
}

// Neighborhood implements [engine.Overlay].
func (c *ViewCache) Neighborhood(ctx context.Context) (*engine.Neighborhood, error) {
	s, err := c.Get(ctx)
	if err != nil {
		return nil, err
	}
	return &s.Neighborhood, nil
}
