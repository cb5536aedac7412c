package view

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits of a view.
const (
	MaxServers    = 256  // server-mode peers that have not fallen, unless Size raises the limit
	MostServers   = 3500 // upper bound for Size; more would not fit in a digest
	MaxClients    = 1024 // client-mode members of this node that have not fallen
	MaxFallen     = 256  // dead, left and evicted peers whose records are kept
	MaxTombstones = 4096 // dropped peers whose versions are remembered
	// MaxDigest bounds a digest. It covers the local node, its peers and those that fell recently.
	MaxDigest = 1 + MostServers + MaxFallen

	// Forget is how long the record of a dead or left peer is kept, unless Keep extends that for a
	// dead one. The peer can be unlisted earlier.
	Forget = 10 * time.Minute
	// UnheardLife is how long a member record is kept if no heartbeat arrives for it.
	UnheardLife = 30 * time.Second

	longLivedAfter = 10 * time.Minute      // how long a peer must send heartbeats to count as long-lived
	maxLongLived   = MaxTombstones * 3 / 4 // limit on the tombstones of long-lived peers
)

// A View is a table of peers, limited by MaxServers (or Size), MaxClients and MaxFallen. It
// maintains these invariants:
//
//   - The version stored for an ID never decreases while the ID has an entry or a tombstone.
//   - entries is sorted by ID and excludes the local node. ids and prefixes are parallel to it.
//   - Package wire has validated every record. View verifies only hash chain links.
//   - servers, clients and tree match the states of the entries, which only View changes.
type View struct {
	self       pki.ID
	entries    []*Entry
	ids        []pki.ID
	prefixes   []uint64  // ID prefixes, for searching without reading the entries
	changes    uint64    // number of insertions and removals
	nextExpiry time.Time // no entry expires before this time
	keep       time.Duration
	size       int      // limit on server-mode peers that have not fallen
	lost       []*Entry // dead peers dropped or unlisted since the last call of Lost
	servers    int      // server-mode entries that have not fallen
	clients    int      // client-mode entries that have not fallen
	tree       branch   // admission tree of the entries counted in servers
	reader     Reader   // for the latest digest
	tombstones map[pki.ID]tombstone
	shortLived []pki.ID // tombstones of short-lived peers, oldest first
	longLived  []pki.ID // tombstones of long-lived peers, oldest first
}

// New returns an empty view for the node self.
func New(self pki.ID) *View {
	return &View{self: self, keep: Forget, size: MaxServers, tombstones: map[pki.ID]tombstone{}}
}

// Keep sets how long dead peers stay listed; zero means Forget. After Forget, they are left out of
// digests, because peers that have dropped them would ask for them.
func (v *View) Keep(dead time.Duration) {
	v.keep = cmp.Or(dead, Forget)
	v.nextExpiry = time.Time{} // so that the next Expire checks every entry
}

// Unlist hides a dead or left peer until its state changes, and reports whether it was listed. The
// record stays until Forget has passed, so that what other nodes still say about the peer is not news.
func (v *View) Unlist(e *Entry) bool {
	gone := e.State == Dead || e.State == Left
	if !gone || e.listing.hidden {
		return false
	}
	e.listing.hidden = true
	v.scheduleExpiry(e)
	return true
}

// Size sets the limit on server-mode peers, clamped to between MaxServers and MostServers.
func (v *View) Size(servers int) {
	if servers <= 0 || !SmallViews { // only tests may go below MaxServers
		servers = max(servers, MaxServers)
	}
	v.size = min(servers, MostServers)
}

// Bound returns the limit on server-mode peers.
func (v *View) Bound() int { return v.size }

// Lost returns the dead peers that were dropped, or unlisted because the time set by Keep had passed,
// since the last call.
func (v *View) Lost() []*Entry {
	lost := v.lost
	v.lost = nil
	return lost
}

// Entries returns all entries, sorted by ID. The caller must not keep or modify the slice.
func (v *View) Entries() []*Entry { return v.entries }

// IDs returns the IDs of Entries, in the same order. They are contiguous in memory, so scanning
// them is faster than scanning the entries.
func (v *View) IDs() []pki.ID { return v.ids }

// Get returns a peer's entry, or nil.
func (v *View) Get(id pki.ID) *Entry {
	if i, ok := v.find(id); ok {
		return v.entries[i]
	}
	return nil
}

// find returns the index at which id is, or would be, in v.entries, and whether it is there.
func (v *View) find(id pki.ID) (int, bool) {
	return Find(v.prefixes, id, func(i int) pki.ID { return v.ids[i] })
}

// Find returns the position at which id is, or would be, in a sorted list of IDs, and whether it is
// there. prefixes holds the pki.ID.Prefix of each element, and at returns a full ID. Full IDs must
// be compared because an attacker can create IDs that share a prefix.
func Find(prefixes []uint64, id pki.ID, at func(int) pki.ID) (int, bool) {
	prefix := id.Prefix()
	i, _ := slices.BinarySearch(prefixes, prefix)
	for ; i < len(prefixes) && prefixes[i] == prefix; i++ {
		if c := at(i).Compare(id); c >= 0 {
			return i, c == 0
		}
	}
	return i, false
}

// insert adds e at the position that find returned.
func (v *View) insert(i int, e *Entry) {
	v.entries = slices.Insert(v.entries, i, e)
	v.ids = slices.Insert(v.ids, i, e.ID)
	v.prefixes = slices.Insert(v.prefixes, i, e.ID.Prefix())
	v.changes++
	v.account(e, 1)
}

// remove deletes the entry at index i without leaving a tombstone.
func (v *View) remove(i int) {
	v.account(v.entries[i], -1)
	v.entries[i].listing.gone = true
	v.entries = slices.Delete(v.entries, i, i+1)
	v.ids = slices.Delete(v.ids, i, i+1)
	v.prefixes = slices.Delete(v.prefixes, i, i+1)
	v.changes++
}

// Put stores a record that Judge classified as Newer. It returns the entry, and the ID of the peer
// that was dropped for it, if any.
func (v *View) Put(now time.Time, c *MemberRecord) (e *Entry, dropped pki.ID) {
	if i, ok := v.find(c.ID); ok {
		e = v.entries[i]
		if e.needsSlot(c) {
			dropped = v.freeSlot(c)
		}
		if !c.Left { // a graceful leave costs no token
			e.book.budget.spend(now)
		}
		v.replace(now, e, c)
		return e, dropped
	}

	dropped = v.freeSlot(c)
	e = &Entry{
		Seen:       now,
		FirstSeen:  now,
		Since:      now,
		Instead:    !dropped.IsZero(),
		heartbeats: heartbeats{link: c.Anchor},
		book:       bookkeeping{budget: budget{recordBurst - 1, now}}, // c has used one token
	}
	e.setRecord(c)

	t, known := v.tombstones[c.ID]
	if known && t.incarnation == c.Incarnation && t.anchor == c.Anchor {
		e.HeartbeatSequence, e.heartbeats.link = t.heartbeat, t.link // a replayed heartbeat must not count as new
	}
	e.book.minEpoch = max(c.MinEpoch, t.minEpoch)

	i, _ := v.find(c.ID) // searched again, because freeSlot may have shifted the entries
	v.insert(i, e)
	v.scheduleExpiry(e)
	if c.Left {
		v.setState(e, Left)
		v.trimFallen()
	}
	return e, dropped
}

// freeSlot drops the entry that c replaces in a full view, if any, and returns its ID.
func (v *View) freeSlot(c *MemberRecord) (dropped pki.ID) {
	if victim, _ := v.findSlot(c); victim != nil {
		dropped = victim.ID
		v.Drop(dropped)
	}
	return dropped
}

// replace stores c in e. Heartbeat verification restarts if the owner has begun a new hash chain.
func (v *View) replace(now time.Time, e *Entry, c *MemberRecord) {
	if c.Incarnation != e.Incarnation || c.Anchor != e.Anchor {
		e.HeartbeatSequence = 0
		e.heartbeats.link = c.Anchor
	}

	// The new record may have another mode or admission chain, so e is counted again.
	v.account(e, -1)
	e.Instead = false
	e.setRecord(c)
	e.book.minEpoch = max(e.book.minEpoch, c.MinEpoch)
	v.account(e, 1)

	switch {
	case c.Left && e.State != Left:
		v.MarkLeft(now, e)
	case !c.Left && (e.State == Left || e.State == Evicted): // the peer has rejoined, with a valid chain if it was evicted
		v.setState(e, Unheard)
		e.Since = now
		e.Seen = now
		e.heartbeats.claimed = 0
		e.heartbeats.heard = false
	}
	v.scheduleExpiry(e)
}

// setState changes the state of e and keeps the counts consistent.
func (v *View) setState(e *Entry, s State) {
	e.listing.past = false
	e.listing.hidden = false
	if e.State.Fallen() == s.Fallen() {
		e.State = s
		return
	}
	v.account(e, -1)
	e.State = s
	e.Sampled = false
	v.account(e, 1)
}

// account adds e to the counts and the admission tree if delta is 1, or removes it if delta is -1.
// It ignores fallen entries.
func (v *View) account(e *Entry, delta int) {
	switch {
	case e.State.Fallen():
	case e.Mode != pki.Server:
		v.clients += delta
	case delta > 0:
		v.servers++
		v.tree.insert(pathOf(e.MemberRecord), e)
	default:
		v.servers--
		e.book.admission.branch.remove(e)
	}
}

// Settle resolves a Conflict so that all nodes agree. It keeps the record with the higher
// incarnation or, on a tie, the payload that sorts first.
func (v *View) Settle(now time.Time, c *MemberRecord) {
	e := v.Get(c.ID)
	if e == nil || c.Incarnation < e.Incarnation {
		return
	}
	if c.Incarnation > e.Incarnation || bytes.Compare(c.Envelope.Payload, e.Envelope.Payload) < 0 {
		v.replace(now, e, c)
	}
}

// SetLate moves a peer between the states Alive and Late.
func (v *View) SetLate(now time.Time, id pki.ID, late bool) {
	e := v.Get(id)
	e.Since = now
	if late {
		v.setState(e, Late)
	} else {
		v.setState(e, Alive)
	}
}

// Convict marks a peer dead. The reason is "stalled" or "silent".
func (v *View) Convict(now time.Time, id pki.ID, reason string) {
	e := v.Get(id)
	v.setState(e, Dead)
	e.Since = now
	e.Reason = reason
	v.scheduleExpiry(e)
	v.trimFallen()
}

// Evict marks a peer evicted. It stays listed for Forget after the last call of Evict.
func (v *View) Evict(now time.Time, id pki.ID) {
	e := v.Get(id)
	alreadyFallen := e.State.Fallen()
	v.setState(e, Evicted)
	e.Since = now
	e.Reason = ""
	v.scheduleExpiry(e)
	if !alreadyFallen {
		v.trimFallen()
	}
}

// Full reports whether another server-mode peer would have to replace an existing one.
func (v *View) Full() bool { return v.FreeSlots() <= 0 }

// FreeSlots returns the number of free slots for server-mode peers.
func (v *View) FreeSlots() int { return v.size - v.servers }

// Expire drops the fallen and unheard entries that have expired, and returns their IDs.
func (v *View) Expire(now time.Time) (gone []pki.ID) {
	if !now.After(v.nextExpiry) {
		return nil
	}

	v.nextExpiry = now.Add(UnheardLife) // the scan lowers it if an entry expires sooner
	for _, e := range v.entries {
		end, expires := v.expiry(e)
		switch {
		case !expires || !now.After(end):
			v.scheduleExpiry(e)
		case e.State == Dead && !e.listing.hidden && v.keep < Forget:
			// The listing ends early, but the record stays until Forget has passed.
			v.Unlist(e)
			v.lost = append(v.lost, e)
		case e.State == Dead && !e.listing.hidden && !e.listing.past && v.keep > Forget:
			// The peer stays listed, but digests omit it from now on.
			e.listing.past = true
			v.scheduleExpiry(e)
		default:
			gone = append(gone, e.ID)
		}
	}

	for _, id := range gone {
		v.Drop(id)
	}
	return gone
}

// scheduleExpiry lowers v.nextExpiry to the expiry of e, if that is earlier.
func (v *View) scheduleExpiry(e *Entry) {
	if end, expires := v.expiry(e); expires && end.Before(v.nextExpiry) {
		v.nextExpiry = end
	}
}

// expiry returns when the current state of e times out, and whether it does so at all.
func (v *View) expiry(e *Entry) (at time.Time, expires bool) {
	switch {
	case e.listing.hidden:
		return e.Since.Add(Forget), true
	case e.listing.past, e.State == Dead && v.keep < Forget:
		return e.Since.Add(v.keep), true
	case e.State == Unheard:
		return e.Since.Add(UnheardLife), true
	case e.State.Fallen():
		return e.Since.Add(Forget), true
	}
	return at, false
}

// Revive marks a peer alive after Advance returned Revived. It returns the previous state, and the
// ID of the peer that was dropped to free a slot, if any. If the view is full and no peer can be
// dropped, the peer stays dead and ok is false.
func (v *View) Revive(now time.Time, id pki.ID) (from State, dropped pki.ID, ok bool) {
	e := v.Get(id)
	from = e.State
	if from == Dead {
		if _, ok := v.findSlot(e.MemberRecord); !ok {
			return from, pki.ID{}, false
		}
		dropped = v.freeSlot(e.MemberRecord)
	}
	v.setState(e, Alive)
	e.Since = now
	e.Reason = ""
	return from, dropped, true
}
