package latency

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Place is one position in the query order, with what a caller needs to call the peer.
type Place struct {
	ID         pki.ID
	Name       string
	Group      string  // the group's letter; empty if the peer is unmeasured
	GroupLabel float64 // milliseconds
	Rank       int     // the group's index, with the farthest at 0, or Unmeasured
	Estimate           // the current estimate
	Addresses  []string
	Serves     []string     // full names of the gRPC services on its gossip port, sorted
	Offers     []view.Offer // Serves and the unhealthy routes, with their properties
	Tags       map[string]string
	Relays     []view.Relay // where to connect if Addresses cannot be reached
}

// Order returns the current virtual query order, which lists each eligible peer once.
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
			ID:        e.ID,
			Rank:      p.Group,
			Name:      e.Name,
			Estimate:  t.Estimate(now, e),
			Addresses: e.Addresses,
			Serves:    e.Serves,
			Offers:    e.AllOffers(),
			Relays:    e.Relays,
			Tags:      pki.TagMap(e.Tags),
		}
		if p.Group != Unmeasured {
			place.Group, place.GroupLabel = t.letter(p.Group), t.groups[p.Group].LabelMS()
		}
		places = append(places, place)
	}
	return places
}

// PeersChanged records that the set of eligible peers may have changed. It is cheap, because the
// order is rebuilt only when it is next read.
func (t *Tracker) PeersChanged() {
	t.stale = true
	t.shuffle = true
	t.moved = true
	t.changed = true
}

// RecordsChanged records that the member record of a peer in the order may have changed.
func (t *Tracker) RecordsChanged() { t.changed = true }

// Changed reports whether the order may have changed since the last call.
func (t *Tracker) Changed() bool {
	changed := t.changed
	t.changed = false
	return changed
}

// Moves describes which peers entered or left the order since the last call, or returns "" if none
// did.
func (t *Tracker) Moves() string {
	if !t.moved {
		return ""
	}
	var current []pki.ID
	for _, e := range t.cfg.View.Entries() {
		if eligible(e) {
			current = append(current, e.ID)
		}
	}
	added, removed := without(current, t.listed), without(t.listed, current)
	t.moved = false
	t.listed = current
	if len(added)+len(removed) == 0 {
		return ""
	}
	text := fmt.Sprintf("peers in query order: %d", len(current))
	if len(added) > 0 {
		text += "; added: " + t.names(added)
	}
	if len(removed) > 0 {
		text += "; removed: " + t.names(removed)
	}
	return text
}

// without returns the IDs in a that are not in b, which must be sorted.
func without(a, b []pki.ID) []pki.ID {
	return lists.Filter(a, func(id pki.ID) bool {
		_, there := slices.BinarySearchFunc(b, id, pki.ID.Compare)
		return !there
	})
}

// eligible reports whether a peer belongs in the query order.
func eligible(e *view.Entry) bool {
	return e != nil && e.Server() && e.State == view.Alive && !e.Unreachable
}

// arrange rebuilds the order from the groups and the eligible peers. Ungrouped peers come last.
func (t *Tracker) arrange() {
	t.stale = false
	stacks := make([][]pki.ID, len(t.groups)+1) // the extra one is for the ungrouped peers
	grouped := make(map[pki.ID]bool, len(t.cfg.View.Entries()))
	for i, g := range t.groups {
		for _, p := range g.Members {
			grouped[p.ID] = true
			if eligible(t.cfg.View.Get(p.ID)) {
				stacks[i] = append(stacks[i], p.ID)
			}
		}
	}

	ungrouped := len(t.groups)
	for _, e := range t.cfg.View.Entries() {
		if !grouped[e.ID] && eligible(e) {
			stacks[ungrouped] = append(stacks[ungrouped], e.ID)
		}
	}

	switch {
	case t.cfg.Stacks:
		t.sortByArrival(stacks)
	case t.shuffle:
		ShuffleGroups(stacks, t.cfg.Random)
	default:
		t.keepOrder(stacks)
		slices.Reverse(stacks[ungrouped]) // the ungrouped peers are not a stack
	}
	t.shuffle = false

	t.places = AppendUnmeasured(QueryOrder(stacks[:ungrouped]), stacks[ungrouped])
}

// keepOrder sorts each stack so that its members are taken in their present order. A stack is taken from
// its end, so the earliest member goes last.
func (t *Tracker) keepOrder(stacks [][]pki.ID) {
	position := make(map[pki.ID]int, len(t.places))
	for i, p := range t.places {
		position[p.Peer] = i
	}
	for _, s := range stacks {
		slices.SortStableFunc(s, func(a, b pki.ID) int { return position[b] - position[a] })
	}
}

// sortByArrival sorts the members of each group by when they were first seen.
func (t *Tracker) sortByArrival(stacks [][]pki.ID) {
	for _, s := range stacks {
		slices.SortFunc(s, func(a, b pki.ID) int {
			return cmp.Or(t.cfg.View.Get(a).FirstSeen.Compare(t.cfg.View.Get(b).FirstSeen), a.Compare(b))
		})
	}
}
