package core

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file tracks the peers that have fallen silent, and decides what becomes of the calls to them.

const (
	// reviewEvery is less than the second between the turns of an idle node, so that each has a review.
	reviewEvery = 800 * time.Millisecond

	// reviewSoon replaces reviewEvery while calls wait for a peer, so that they continue soon after it returns.
	reviewSoon = 200 * time.Millisecond
)

// A LastResort is a peer that gets calls only if no provider in the query order can take them.
type LastResort struct {
	gossip.Place
	patience.Doubt
	awaited atomic.Bool
}

// Await has the node probe the peer while the query order stays the same. It does not block.
func (r *LastResort) Await() { r.awaited.Store(true) }

// silence is the state of the reviews of silent connections. The event loop owns it.
type silence struct {
	reviewed time.Time
	next     time.Time // when the next review is due
	urgent   bool      // calls wait for a peer
	failed   time.Time // when a gossip call last failed

	roles   pki.Roles // this node's, at the last review
	removed time.Time // when it last lacked its membership, or lost one of those
}

// deadline asks for a turn only if a review is urgent, so that an idle node does not wake more often.
func (s *silence) deadline() time.Time {
	if !s.urgent {
		return time.Time{}
	}
	return s.next
}

// LastResort returns a peer if it is a last resort, and nil otherwise.
func (s *Self) LastResort(id pki.ID) *LastResort {
	all := s.order.now.Load().lastResorts
	if i, ok := slices.BinarySearchFunc(all, id, func(r *LastResort, id pki.ID) int { return r.ID.Compare(id) }); ok {
		return all[i]
	}
	return nil
}

// GivenUp reports whether a peer is dead or unreachable, and the node does not expect it back.
func (s *Self) GivenUp(id pki.ID) bool {
	if r := s.LastResort(id); r != nil {
		return !r.Recent
	}
	_, dead := slices.BinarySearchFunc(s.order.now.Load().dead, id, pki.ID.Compare)
	return dead
}

// doubt is like [gossip.Machine.Doubted], but also counts a peer as alive if one of its connections has read data
// recently.
func (s *Self) doubt(now time.Time, machine *gossip.Machine, e *view.Entry) (patience.Doubt, bool) {
	d, ok := machine.Doubted(now, e)
	if m := s.Member(); ok && m != nil && m.Registry.SinceRead(e.ID) < patience.Heard {
		d.Alive = true
	}
	return d, ok
}

// findLastResorts returns the last resorts for a new order, and the other dead peers, both sorted by ID.
func (s *Self) findLastResorts(now time.Time, machine *gossip.Machine) (resorts []*LastResort, dead []pki.ID) {
	for _, e := range machine.Entries() {
		if d, ok := s.doubt(now, machine, e); ok {
			resorts = append(resorts, &LastResort{Doubt: d, Place: upstream.PlaceOf(e.MemberRecord)})
		} else if e.State == view.Dead {
			dead = append(dead, e.ID)
		}
	}
	return resorts, dead
}

// giveUp ends the calls to those of the former last resorts that have exited or stalled, or have been dead for too
// long. It must not wait for the next review, because a restarted peer could have new calls by then.
func giveUp(now time.Time, machine *gossip.Machine, registry *transport.Registry, former []*LastResort) {
	for _, r := range former {
		e := machine.Held(r.ID)
		d, stillDoubted := machine.Doubted(now, e)
		switch {
		case !d.Dead || stillDoubted:
		case d.Recent:
			registry.AbortPatient(r.ID)
		default:
			registry.AbortUnresumable(r.ID)
		}
	}
}

// declaredDead ends the calls to a peer that has just been declared dead. If the peer hangs, nothing else would end
// them. If the peer may still return, only the impatient calls end, and a review becomes due.
func (s *Self) declaredDead(now time.Time, machine *gossip.Machine, id pki.ID) {
	registry := s.Member().Registry
	switch d, doubted := machine.Doubted(now, machine.Held(id)); {
	case doubted:
		registry.CloseImpatient(id)
		s.silence.next = now
	case d.Dead && !d.Recent: // it was unreachable for long before the verdict
		registry.CloseImpatient(id)
		registry.AbortUnresumable(id)
	default:
		registry.CloseCalls(id)
	}
}

// noteCall records the time of a failed gossip call.
func (s *Self) noteCall(now time.Time, _ *gossip.Machine, err error) {
	if err != nil {
		s.silence.failed = now
	}
}

// review applies the rules of package patience to the connections, and probes the peers that calls wait for.
func (s *Self) review(now time.Time, machine *gossip.Machine) {
	m := s.Member()
	if m == nil || now.Before(s.silence.next) {
		return
	}

	// Silence says nothing about a peer if this node itself was paused, or has heard from nobody while its calls fail.
	paused := now.Sub(s.silence.reviewed) > 2*patience.Heard
	cutOff := now.Sub(s.silence.failed) < patience.Heard && m.Registry.SinceRead(pki.ID{}) > patience.Heard
	removed := s.recentlyRemoved(now, machine)
	toProbe := m.Pool.Review(now, func(id pki.ID, relay string) patience.Path {
		path := s.pathTo(now, machine, id, relay)
		path.Deaf = paused || cutOff
		path.Removed = removed
		path.Evicted = removed && machine.Evicted(now) != ""
		return path
	})

	for _, r := range s.order.now.Load().lastResorts {
		if d, ok := s.doubt(now, machine, machine.Held(r.ID)); !ok || d != r.Doubt {
			s.order.changed.Store(true)
		}
		if r.Recent && r.awaited.Load() {
			toProbe = append(toProbe, r.ID)
		}
	}

	s.silence.reviewed = now
	s.silence.urgent = len(toProbe) > 0
	if !s.silence.urgent {
		s.silence.next = now.Add(reviewEvery)
		return
	}

	s.silence.next = now.Add(reviewSoon)
	for _, id := range toProbe {
		machine.Await(now, id)
	}
	s.Loop.Commit()
}

// KeepReviewing makes the reviews go on until ctx ends. A node that stops needs it, because its event loop no longer has
// timer turns, while the connections that it drains can still lose their paths.
func (s *Self) KeepReviewing(ctx context.Context) {
	for {
		s.Loop.Offer(func(time.Time, *gossip.Machine) {}) // each turn ends with a review that is due
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// recentlyRemoved reports whether this node has lost its membership or a role within patience.Limit, which is how long
// calls outlast silence. A silent provider has not heard of the removal, and would serve the open sessions when it
// returns.
func (s *Self) recentlyRemoved(now time.Time, machine *gossip.Machine) bool {
	roles := s.RolesOf(s.Member().Chain())
	lostRole := roles != s.silence.roles && !s.silence.roles.Without(roles).IsZero()
	if lostRole || machine.Evicted(now) != "" {
		s.silence.removed = now
	}
	s.silence.roles = roles
	return now.Sub(s.silence.removed) < patience.Limit
}

// pathTo describes the path to a peer. The argument relay is the address of the relay on that path, or empty if there
// is none.
func (s *Self) pathTo(now time.Time, machine *gossip.Machine, id pki.ID, relay string) (path patience.Path) {
	e := machine.Held(id)
	if e == nil {
		return path
	}
	d, doubted := s.doubt(now, machine, e)
	path.Left = e.State == view.Left
	if path.Left || d.Gone {
		path.GoneAt = e.Since
	}
	path.Doubted = doubted
	path.Awaited = doubted && d.Recent
	if doubted && d.Dead {
		path.DiedAt = e.Since
		path.Vanished = !d.Alive
		path.Refuses = path.Vanished && d.Closed
	} else if dead := deadRelay(machine, relay); dead != nil {
		path.Doubted = true
		path.DiedAt = dead.Since
		reachableDirectly := !doubted && len(e.Relays) == 0
		isOtherLiveRelay := func(r view.Relay) bool { return r.Address != relay && deadRelay(machine, r.Address) == nil }
		path.Detour = reachableDirectly || slices.ContainsFunc(e.Relays, isOtherLiveRelay)
	}
	return path
}

// deadRelay returns the dead member at a relay's address, or nil. A live relay can have the same address, as
// pods in two clusters do.
func deadRelay(machine *gossip.Machine, address string) *view.Entry {
	if address == "" || machine.RelayName(address) != address {
		return nil
	}
	for _, e := range machine.Entries() {
		if e.State == view.Dead && slices.Contains(e.Addresses, address) {
			return e
		}
	}
	return nil
}
