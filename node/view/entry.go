package view

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// State is what this node holds of a peer.
type State uint8

// The states. Unheard is a peer whose contact came without a beat: it is on nobody's list yet.
const (
	Unheard State = iota
	Alive
	Late
	Dead
	Left
	Evicted // a ruling cuts its chain
)

// String is the word for people and JSON.
func (s State) String() string {
	return [...]string{"unheard", "alive", "late", "dead", "left", "evicted"}[s]
}

// Fallen tells the states that are no longer passed on as live.
func (s State) Fallen() bool { return s == Dead || s == Left || s == Evicted }

// An Entry is one peer as this node knows it.
//
// What whole views are walked for stands first, in one line of the processor's cache.
type Entry struct {
	*Contact
	BeatSequence uint64    // of the last verified beat; 0 for none
	Seen         time.Time // when the last beat was first seen here, or the contact if there is none
	listing      listing
	State        State
	Unreachable  bool
	Active       bool  // an active peer of the owner's makes place for nobody
	Pinned       bool  // in use after a lookup, so it is not dropped for another peer
	Instead      bool  // it took the place of another in a full view, and no newer contact of it came since
	beats        beats // what is claimed of the last one ends the line

	Place        int // Deprecated: it is always 0.
	Since        time.Time
	FirstSeen    time.Time
	Direct       Direct
	LastExchange time.Time // zero for never
	Reason       string    // of a dead peer: stalled or silent
	UnreachedAt  time.Time // since when
	AliveHash    uint64    // of its alive set, when it was last told
	HashAt       time.Time
	Summary      *Summary // its newest signature, as it told it to this node; nil before that
	kept         kept
}

// kept is what the view keeps of a peer for itself.
type kept struct {
	admission admission
	minEpoch  uint64 // the highest that a contact of the peer named: it holds, whatever a restored backup says
	budget    budget // of new contacts
}

// Direct is when a peer last showed by itself that it is there, whatever others pass on of its beats.
type Direct struct {
	Met      time.Time // it told its own newest beat, or was asked because it had not
	Answered time.Time // it answered the owner
	Shown    time.Time // it called the owner, or a member said to have reached it
}

// A listing is how an entry stands in digests, so that these are made without a look at each contact.
type listing struct {
	low    uint32 // what a digest carries of the contact's sequence
	server bool   // as the contact says; others are in no digest
	past   bool   // dead for longer than Forget: it is in no digest
	hidden bool   // dead or left, and forgotten before its record is dropped
	gone   bool   // the view holds it no more
}

// holds gives an entry its contact.
func (e *Entry) holds(c *Contact) {
	e.Contact, e.listing.low, e.listing.server = c, c.low(), c.Mode == pki.Server
}

// Touch gives 0.
//
// Deprecated: it has no use.
func (*Entry) Touch() uint64 { return 0 }

// TouchProof gives 0.
//
// Deprecated: it has no use.
func (*Entry) TouchProof(Beat) uint64 { return 0 }

// spared reports whether the peer must not be dropped to make room for another.
func (e *Entry) spared() bool { return e.Active || e.Pinned }

// Listed reports whether users see the peer: it has sent a heartbeat and has not been forgotten.
func (e *Entry) Listed() bool { return e.State != Unheard && !e.listing.hidden }

// Server tells whether the peer is in server mode.
func (e *Entry) Server() bool { return e.listing.server }

// Age is the time since the peer's signature is known to have advanced.
func (e *Entry) Age(now time.Time) time.Duration { return now.Sub(e.Seen) + e.beats.claimed }

// Relied notes that the claim of the last beat came with an answer to a call of this node's own. What others send unasked, as often
// as they like, says nothing about how long news takes to come.
func (e *Entry) Relied() { e.beats.relied.add(e.beats.claimed) }

// Completed is the age just before a newer beat is taken, as a sample of how old the peer gets while it is well: the time since the
// last one came, on this node's clock, and the median of what it took to come here. A relay that claims too much moves one of
// several claims.
func (e *Entry) Completed(now time.Time) time.Duration {
	return now.Sub(e.Seen) + e.beats.relied.median
}

// Born is when the last beat was made, as far as its age tells: later than it was by the latency of its path.
func (e *Entry) Born() time.Time { return e.Seen.Add(-e.beats.claimed) }

// Beat is the last verified beat as it is passed on at now.
func (e *Entry) Beat(now time.Time) Beat {
	return Beat{Sequence: e.BeatSequence, Link: e.beats.link, Age: e.Age(now)}
}

// OwnEntry is the owner's own record in the form that a delta takes.
func OwnEntry(c *Contact, b Beat, published time.Time) Entry {
	e := Entry{BeatSequence: b.Sequence, Seen: published, State: Alive, beats: beats{link: b.Link, heard: true}}
	e.holds(c)
	return e
}
