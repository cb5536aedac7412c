package view

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"
)

// A LeaveNotice announces a graceful leave without the member record. Each record of a member's run holds the notice's
// hash, and only the last reveals its secret, so a node that lists the member verifies the notice with one hash.
type LeaveNotice struct {
	Prefix   uint64 // of the member's ID
	Sequence uint32 // low bits of its last record's sequence; unauthenticated, and only used to avoid repeats
	Secret   Link
}

// Hash returns the MemberRecord.LeaveProof of the run that n ends.
func (n LeaveNotice) Hash() Link {
	// The hash covers a domain label, the prefix and the secret.
	var b [len("g2g/leave/v1") + 8 + 16]byte
	at := copy(b[:], "g2g/leave/v1")
	binary.BigEndian.PutUint64(b[at:], n.Prefix)
	copy(b[at+8:], n.Secret[:])
	sum := sha256.Sum256(b[:])
	return Link(sum[:16])
}

// LeaveNotice returns the short form of the record of a leave. Its Secret is zero if the record has none.
func (c *MemberRecord) LeaveNotice() LeaveNotice {
	return LeaveNotice{Prefix: c.ID.Prefix(), Sequence: c.low(), Secret: c.LeaveProof}
}

// Run identifies one start of the record's owner. A record without a LeaveProof has only its incarnation, which also
// changes with each new heartbeat chain.
func (c *MemberRecord) Run() uint64 {
	proof := c.LeaveProof
	switch {
	case proof == Link{}:
		return c.Incarnation
	case c.Left:
		proof = c.LeaveNotice().Hash()
	}
	return binary.BigEndian.Uint64(proof[:])
}

// Leaver returns the entry of the server that a notice names, or nil, and whether the notice ends the run that the
// entry describes.
func (v *View) Leaver(n LeaveNotice) (e *Entry, proven bool) {
	first, _ := slices.BinarySearch(v.prefixes, n.Prefix)
	for i := first; i < len(v.prefixes) && v.prefixes[i] == n.Prefix; i++ {
		if !v.entries[i].Server() {
			continue
		}
		e = v.entries[i]
		proof := n.Hash()
		if e.Left {
			proof = n.Secret
		}
		if e.LeaveProof == proof {
			return e, true
		}
	}
	return e, false
}

// MarkLeft marks a peer as left. After a notice, its record does not say so.
func (v *View) MarkLeft(now time.Time, e *Entry) {
	v.setState(e, Left)
	e.Since = now
	e.Reason = ""
	v.scheduleExpiry(e)
	v.trimFallen()
}

// leftHeartbeat is the heartbeat sequence that a digest gives for a peer that has left. No heartbeat is newer, and it
// keeps peers from repeating a leave that the sender has as a notice.
const leftHeartbeat = HashChainLength

// Misses reports whether the digest lists the member of a notice as it was before that leave.
func (r *Reader) Misses(n LeaveNotice) bool {
	i := r.position(n.Prefix)
	if i <= 0 || r.digest[i].Heartbeat == leftHeartbeat {
		return false
	}
	return int32(n.Sequence-r.digest[i].RecordSequence) > 0 //nolint:gosec // serial number arithmetic (RFC 1982)
}

// bothSawLeave reports whether both the view and the digest, at index i, list the peer of e as left. Their records may
// still differ, if only one of them has the leave as a notice.
func (r *Reader) bothSawLeave(e *Entry, i int) bool {
	return e.State == Left && r.digest[i].Heartbeat == leftHeartbeat
}
