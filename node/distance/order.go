package distance

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/latency"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A Place is one place of the query order, with what a caller needs to ask the peer there.
type Place struct {
	ID               pki.ID
	Name             string
	Group            string  // letter; empty where the peer was never measured
	GroupLabel       float64 // milliseconds
	Rank             int     // the group's place among the groups, the farthest being 0; order.Unmeasured without one
	latency.Estimate         // of now
	Addresses        []string
	Services         []string
	Serves           []string     // full names of the gRPC services on its Gossip port, ordered
	Offers           []view.Offer // Serves and the unhealthy routes, with their properties
	Features         uint32       // what it understands beyond the first version of the protocol
	Tags             map[string]string
	Relays           []view.Relay // where to connect if Addresses cannot be reached
}

// Order is the virtual query order of now: each eligible peer once.
func (t *Tracker) Order(now time.Time) []Place {
	if t.stale {
		t.arrange()
	}
	places := make([]Place, 0, len(t.places))
	for _, p := range t.places {
		e := t.cfg.View.Get(p.Peer)
		if e == nil {
			continue // cannot happen: PeersChanged was called for a peer that left the view
		}
		place := Place{
			ID: e.ID, Rank: p.Group, Name: e.Name, Estimate: t.Estimate(now, e), Addresses: e.Addresses, Services: e.Services, Serves: e.Serves, Features: e.Features,
			Offers: e.AllOffers(), Relays: e.Relays,
			Tags: pki.TagMap(e.Tags),
		}
		if p.Group != order.Unmeasured {
			place.Group, place.GroupLabel = t.letter(p.Group), t.groups[p.Group].LabelMS()
		}
		places = append(places, place)
	}
	return places
}

// PeersChanged notes that other peers may be eligible now. The order is made when it is next looked at; until then this costs nothing.
func (t *Tracker) PeersChanged() { t.stale, t.moved, t.changed = true, true, true }

// ContactsChanged notes that the order may say something else of the same peers.
func (t *Tracker) ContactsChanged() { t.changed = true }

// Changed tells whether the order may be another than at the last call.
func (t *Tracker) Changed() bool {
	changed := t.changed
	t.changed = false
	return changed
}

// Moves says for people who came into the order and who went since the last call, and nothing where none did.
func (t *Tracker) Moves() string {
	if !t.moved {
		return ""
	}
	var now []pki.ID
	for _, e := range t.cfg.View.Entries() {
		if eligible(e) {
			now = append(now, e.ID)
		}
	}
	in, out := without(now, t.listed), without(t.listed, now)
	t.moved, t.listed = false, now
	if len(in)+len(out) == 0 {
		return ""
	}
	text := fmt.Sprintf("peers in query order: %d", len(now))
	if len(in) > 0 {
		text += "; added: " + t.names(in)
	}
	if len(out) > 0 {
		text += "; removed: " + t.names(out)
	}
	return text
}

// without are the IDs of a that are not in b, which is ordered.
func without(a, b []pki.ID) (out []pki.ID) {
	for _, id := range a {
		if _, there := slices.BinarySearchFunc(b, id, pki.ID.Compare); !there {
			out = append(out, id)
		}
	}
	return out
}

// eligible tells whether a peer has a place in the order.
func eligible(e *view.Entry) bool {
	return e != nil && e.Server() && e.State == view.Alive && !e.Unreachable
}

// arrange makes the order of the groups and of the peers that are there now. Those in no group come last.
func (t *Tracker) arrange() {
	t.stale = false
	stacks := make([][]pki.ID, len(t.groups)+1)
	grouped := make(map[pki.ID]bool, len(t.cfg.View.Entries()))
	for i, g := range t.groups {
		for _, p := range g.Members {
			grouped[p.ID] = true
			if eligible(t.cfg.View.Get(p.ID)) {
				stacks[i] = append(stacks[i], p.ID)
			}
		}
	}
	last := len(t.groups)
	for _, e := range t.cfg.View.Entries() {
		if !grouped[e.ID] && eligible(e) {
			stacks[last] = append(stacks[last], e.ID)
		}
	}
	if t.cfg.Stacks {
		t.stack(stacks)
	} else {
		order.Shuffle(stacks, t.cfg.Random)
	}
	t.places = order.Append(order.Of(stacks[:last]), stacks[last])
}

// stack puts the members of each group in the order in which they came.
func (t *Tracker) stack(stacks [][]pki.ID) {
	for _, s := range stacks {
		slices.SortFunc(s, func(a, b pki.ID) int {
			if c := t.cfg.View.Get(a).FirstSeen.Compare(t.cfg.View.Get(b).FirstSeen); c != 0 {
				return c
			}
			return a.Compare(b)
		})
	}
}
