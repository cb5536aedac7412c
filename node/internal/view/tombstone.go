package view

import (
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// A tombstone is what the view remembers about a dropped peer.
type tombstone struct {
	sequence    uint64
	incarnation uint64
	anchor      Link
	heartbeat   uint64
	link        Link
	minEpoch    uint64
	longLived   bool // the peer sent heartbeats for at least longLivedAfter
}

// Drop removes a peer. It keeps a tombstone with the peer's versions to reject replays.
func (v *View) Drop(id pki.ID) {
	i, ok := v.find(id)
	if !ok {
		return
	}

	e := v.entries[i]
	if e.State == Dead && e.Listed() {
		v.lost = append(v.lost, e)
	}
	v.remove(i)

	t := tombstone{
		sequence:    e.Sequence,
		incarnation: e.Incarnation,
		anchor:      e.Anchor,
		heartbeat:   e.HeartbeatSequence,
		link:        e.heartbeats.link,
		minEpoch:    e.book.minEpoch,
		longLived:   e.Seen.Sub(e.FirstSeen) >= longLivedAfter,
	}

	// A peer that was dropped before moves to the end of its queue, and stays long-lived if it was.
	if before, known := v.tombstones[id]; known {
		q := v.queue(before.longLived)
		k := slices.Index(*q, id)
		*q = slices.Delete(*q, k, k+1)
		t.longLived = t.longLived || before.longLived
	}

	v.tombstones[id] = t
	q := v.queue(t.longLived)
	*q = append(*q, id)
	switch {
	case len(v.longLived) > maxLongLived:
		v.dropOldestTombstone(&v.longLived)
	case len(v.tombstones) > MaxTombstones:
		v.dropOldestTombstone(&v.shortLived)
	}
}

// Dropped reports whether the view has a tombstone for the peer.
func (v *View) Dropped(id pki.ID) bool {
	_, ok := v.tombstones[id]
	return ok
}

// queue returns the queue for long-lived or short-lived tombstones. Those of long-lived peers are
// displaced only by their own kind, so a member cannot flush them by admitting thousands of
// short-lived nodes.
func (v *View) queue(longLived bool) *[]pki.ID {
	if longLived {
		return &v.longLived
	}
	return &v.shortLived
}

// dropOldestTombstone forgets the first tombstone in q.
func (v *View) dropOldestTombstone(q *[]pki.ID) {
	delete(v.tombstones, (*q)[0])
	*q = (*q)[1:]
}

// trimFallen drops the entries that fell first until at most MaxFallen remain.
func (v *View) trimFallen() {
	fallen := lists.Filter(v.entries, func(e *Entry) bool { return e.State.Fallen() })
	if len(fallen) <= MaxFallen {
		return
	}
	slices.SortStableFunc(fallen, func(a, b *Entry) int { return a.Since.Compare(b.Since) })
	for _, e := range fallen[:len(fallen)-MaxFallen] {
		v.Drop(e.ID)
	}
}

// MinEpochs returns the lowest valid certificate epoch of each peer that has set one, including
// dropped peers.
func (v *View) MinEpochs() map[pki.ID]uint64 {
	epochs := map[pki.ID]uint64{}
	for id, t := range v.tombstones { // iteration order does not matter
		if t.minEpoch > 0 {
			epochs[id] = t.minEpoch
		}
	}
	for _, e := range v.entries {
		if e.book.minEpoch > 0 {
			epochs[e.ID] = e.book.minEpoch
		}
	}
	return epochs
}
