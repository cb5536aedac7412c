package view

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// State is a peer's state as seen by this node.
type State uint8

// Peer states. An Unheard peer has a member record but no heartbeat yet, and is not listed.
const (
	Unheard State = iota
	Alive
	Late
	Dead
	Left
	Evicted // a revocation record invalidates its admission chain
)

// String returns the name used in text and JSON output.
func (s State) String() string {
	return [...]string{"unheard", "alive", "late", "dead", "left", "evicted"}[s]
}

// Fallen reports whether s is Dead, Left or Evicted. Such peers are not gossiped as live.
func (s State) Fallen() bool { return s == Dead || s == Left || s == Evicted }

// An Entry is what this node knows about one peer.
//
// The fields that scans of the whole view read come first, so that they share a cache line.
type Entry struct {
	*MemberRecord
	HeartbeatSequence uint64    // sequence number of the latest verified heartbeat; 0 if none
	Seen              time.Time // when that heartbeat arrived, or the record if there is none
	listing           listing
	State             State
	Unreachable       bool
	Active            bool       // an active peer, which is never dropped for another peer
	Pinned            bool       // in use after a lookup, so it is not dropped for another peer
	Instead           bool       // it replaced a peer in a full view, and has sent no newer record since
	Sampled           bool       // part of the sample of a full view; see MaxSampled
	heartbeats        heartbeats // its first field ends the cache line

	Since        time.Time
	FirstSeen    time.Time
	Direct       Direct
	LastExchange time.Time // zero if never
	Reason       string    // why the peer is dead: "stalled" or "silent"
	UnreachedAt  time.Time // when it became unreachable
	AliveHash    uint64    // hash of its set of alive members, as last reported
	HashAt       time.Time
	Summary      *Summary // the latest data signature that it sent to this node; nil if none
	book         bookkeeping
}

// bookkeeping is the per-peer state that only the view uses.
type bookkeeping struct {
	admission admission
	minEpoch  uint64 // highest MinEpoch in any of its records, so that a restored backup cannot lower it
	budget    budget // rate limit on new records
}

// Direct records when a peer last gave a sign of life other than a gossiped heartbeat.
type Direct struct {
	Met      time.Time // it reported its own latest heartbeat, or was probed because it had not
	Answered time.Time // it answered a call from this node
	Shown    time.Time // it called this node, or a member reported reaching it
}

// A listing caches what digests need, so that building one does not read every member record.
type listing struct {
	low    uint32 // low bits of the record's sequence number
	server bool   // in server mode; digests omit other members
	past   bool   // dead for longer than Forget, so digests omit it
	hidden bool   // dead or left, and forgotten before its record is dropped
	gone   bool   // removed from the view
}

// setRecord sets the entry's member record and updates its listing.
func (e *Entry) setRecord(c *MemberRecord) {
	e.MemberRecord = c
	e.listing.low = c.low()
	e.listing.server = c.Mode == pki.Server
}

// protected reports whether the peer must not be dropped to free a slot for another.
func (e *Entry) protected() bool { return e.Active || e.Pinned }

// Listed reports whether users see the peer: it has sent a heartbeat and has not been forgotten.
func (e *Entry) Listed() bool { return e.State != Unheard && !e.listing.hidden }

// Server reports whether the peer is in server mode.
func (e *Entry) Server() bool { return e.listing.server }

// Age returns the age of the peer's latest known heartbeat.
func (e *Entry) Age(now time.Time) time.Duration { return now.Sub(e.Seen) + e.heartbeats.claimed }

// Relied records that the latest heartbeat's reported age came in a response to this node's own
// call. Unsolicited reports can be sent at any rate, so they are no measure of gossip delay.
func (e *Entry) Relied() { e.heartbeats.solicited.add(e.heartbeats.claimed) }

// Completed returns a sample of how old a healthy peer's heartbeat gets. Call it just before
// accepting a newer heartbeat. The sample is the local time since the previous one arrived plus the
// median gossip delay, so a member that exaggerates an age affects only one of several reports.
func (e *Entry) Completed(now time.Time) time.Duration {
	return now.Sub(e.Seen) + e.heartbeats.solicited.median
}

// Born estimates when the latest heartbeat was produced. The estimate is late by the network
// latency of the heartbeat's path.
func (e *Entry) Born() time.Time { return e.Seen.Add(-e.heartbeats.claimed) }

// Heartbeat returns the latest verified heartbeat, for forwarding at now.
func (e *Entry) Heartbeat(now time.Time) Heartbeat {
	return Heartbeat{Sequence: e.HeartbeatSequence, Link: e.heartbeats.link, Age: e.Age(now)}
}

// OwnEntry returns an entry for the local node, to pass to [Reader.Delta].
func OwnEntry(c *MemberRecord, b Heartbeat, published time.Time) Entry {
	e := Entry{HeartbeatSequence: b.Sequence, Seen: published, State: Alive, heartbeats: heartbeats{link: b.Link, heard: true}}
	e.setRecord(c)
	return e
}
