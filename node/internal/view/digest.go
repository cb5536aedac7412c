package view

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Version is one element of a digest: a salted hash of a member's ID, and the low bits of the
// sequence numbers of its record and heartbeat. Each message has a new salt, so a collision between
// two IDs does not persist.
type Version struct {
	Hash           uint32
	RecordSequence uint32
	Heartbeat      uint32
}

// SaltedHash shortens an ID for a digest. IDs are already hashes, so it is enough to mix eight
// bytes with the salt, using the finalizer of Appleby's MurmurHash3.
func SaltedHash(salt uint64, id pki.ID) uint32 { return saltedHash(salt, id.Prefix()) }

// saltedHash is SaltedHash for the prefix of an ID.
func saltedHash(salt, prefix uint64) uint32 {
	x := salt ^ prefix
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	x ^= x >> 33
	return uint32(x) //nolint:gosec // 32 bits are meant
}

// Digest returns the versions in the view and, at the same indexes, their entries. The local node, whose
// record is own and whose heartbeat sequence number is heartbeat, comes first, with a nil entry. Client-mode
// members and peers that have been dead for longer than Forget are omitted. Digest reuses the slices
// versions and held if they are large enough.
//
// At most limit versions are returned, and whole reports whether that is all of them. If they may
// not fit, the salt selects the starting point.
func (v *View) Digest(salt uint64, own *MemberRecord, heartbeat uint64, limit int, versions []Version, held []*Entry) (_ []Version, _ []*Entry, whole bool) {
	versions = slices.Grow(versions[:0], len(v.entries)+1)[:1]
	held = append(slices.Grow(held[:0], len(v.entries)+1), nil)
	versions[0] = Version{SaltedHash(salt, own.ID), own.low(), uint32(heartbeat)} //nolint:gosec // at most HashChainLength

	i := 0
	if len(v.entries) >= limit {
		i = int(salt % uint64(len(v.entries))) //nolint:gosec // below their number
	}
	i-- // the loop increments i first, and wraps around at the end

	for range v.entries {
		i++
		if i == len(v.entries) {
			i = 0
		}
		e := v.entries[i]
		if !e.listing.server || e.listing.past {
			continue
		}

		if len(held) == limit {
			return versions, held, false
		}
		version := Version{saltedHash(salt, v.prefixes[i]), e.listing.low, uint32(e.HeartbeatSequence)} //nolint:gosec // at most HashChainLength
		if e.State == Left {
			version.Heartbeat = leftHeartbeat
		}
		versions = append(versions, version)
		held = append(held, e)
	}
	return versions, held, true
}

// Still returns the current entry for the peer of e, or nil if e is nil or the peer is no longer in
// the view.
func (v *View) Still(e *Entry) *Entry {
	if e != nil && e.listing.gone {
		return v.Get(e.ID)
	}
	return e
}

// A Reader compares a peer's digest with the view. Each view has one Reader, so the Reader and its
// results are valid only until the next call of [View.Read].
type Reader struct {
	v         *View
	salt      uint64
	digest    []Version
	index     index
	positions []int  // index in digest of each entry of the view, or -1
	changes   uint64 // value of View.changes for which positions is valid
	limit     int    // limit on the records in a delta that the digest does not list

	held  []*Entry // held and the following fields are reused buffers
	fresh []freshEntry
	delta Delta
}

// maxProbes bounds the steps of one index lookup. With random hashes, about one lookup in a million
// needs more, and the only cost is that a record is sent unnecessarily.
const maxProbes = 64

// An index maps hashes to positions in a digest. It uses open addressing and is at most about half
// full. If the sender chose colliding hashes, most of them are not found.
type index struct {
	slots []uint16 // 1-based positions in the digest; 0 if empty
	keys  int      // number of distinct hashes
}

// slot returns the slot for hash. After maxProbes steps, it may return one that holds another hash.
func (x *index) slot(digest []Version, hash uint32) *uint16 {
	for i := uint64(hash); ; i++ {
		s := &x.slots[i%uint64(len(x.slots))]
		if *s == 0 || digest[*s-1].Hash == hash || i == uint64(hash)+maxProbes {
			return s
		}
	}
}

// fill indexes digest. If a hash repeats, the last occurrence wins.
func (x *index) fill(digest []Version) {
	digest = digest[:min(len(digest), MaxDigest)]
	size := 2 << bits.Len(uint(len(digest))) // a power of two, more than twice the number of hashes
	x.slots = sized(x.slots, max(1024, size))
	clear(x.slots)
	for i := range digest {
		s := x.slot(digest, digest[i].Hash)
		if *s == 0 {
			x.keys++
		}
		*s = uint16(i + 1)
	}
}

// Read returns a Reader for digest, invalidating the previous one.
func (v *View) Read(salt uint64, digest []Version) *Reader {
	r := &v.reader
	r.v = v
	r.salt = salt
	r.digest = digest
	r.limit = MaxDigest
	r.index.keys = 0
	r.positions = r.positions[:0]
	r.index.fill(digest)
	r.match()
	return r
}

// match returns the position in the digest of each entry of the view, or -1. The result is cached
// until an entry is added or removed.
func (r *Reader) match() []int {
	if len(r.positions) == len(r.v.entries) && r.changes == r.v.changes {
		return r.positions
	}
	r.positions = sized(r.positions, len(r.v.entries))
	r.changes = r.v.changes
	for k, prefix := range r.v.prefixes {
		r.positions[k] = r.position(prefix)
	}
	return r.positions
}

// position returns the index in the digest of the ID with the given prefix, or -1.
func (r *Reader) position(prefix uint64) int {
	hash := saltedHash(r.salt, prefix)
	i := int(*r.index.slot(r.digest, hash)) - 1
	if i >= 0 && r.digest[i].Hash != hash {
		return -1
	}
	return i
}

// Entries returns the view's entry for each position in the digest, or nil where it has none.
func (r *Reader) Entries() []*Entry {
	r.held = sized(r.held, len(r.digest))
	clear(r.held)
	for k, i := range r.match() {
		if i >= 0 {
			r.held[i] = r.v.entries[k]
		}
	}
	return r.held
}

// sized returns a slice of length n, reusing the memory of s if possible.
func sized[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }

// Lacks reports whether the digest lists a record that the view lacks, which makes it worth calling
// the sender. Unknown members count only while the view has a free slot.
func (r *Reader) Lacks() bool {
	known := 0
	for k, i := range r.match() {
		if i < 0 {
			continue
		}
		known++
		e := r.v.entries[k]
		newerRecord := int32(r.digest[i].RecordSequence-e.listing.low) > 0 //nolint:gosec // serial number arithmetic (RFC 1982)
		if newerRecord && !r.bothSawLeave(e, i) {
			return true
		}
	}
	// The local node has no entry, but it is not an unknown member.
	if r.position(r.v.self.Prefix()) >= 0 {
		known++
	}
	listsUnknown := known < r.index.keys
	return listsUnknown && r.v.servers < r.v.size
}

// LimitUnknown limits the number of records that Delta returns for members missing from the digest.
func (r *Reader) LimitUnknown(limit int) { r.limit = limit }

// A Delta holds the heartbeats and member records that the sender of a digest lacks.
type Delta struct {
	Heartbeats    []Heartbeat
	Places        []int    // per heartbeat: an index into the digest, or len(digest) + an index into MemberRecords
	Low           []uint16 // per heartbeat: the low bits of its record's sequence number
	MemberRecords []*MemberRecord
	More          bool // some records did not fit
}

// Delta returns what the digest lacks about the local node (own) and the server-mode peers that
// have not fallen. The result has at most maxHeartbeats heartbeats, and at most maxMemberRecords records
// that total at most bytesLeft. The scan begins at the entry with index start, which should be
// random so that no record is starved.
//
// The record of a graceful leave is included for as long as the view keeps it. So is the record of
// the digest's sender, at index 0, in either mode and whether it is newer or older. A newer one
// shows a node restored from a backup where to continue, and an older one shows it that its updates
// were not accepted. Expired records are omitted, because a receiver with a different clock might
// reject the whole message.
func (r *Reader) Delta(now time.Time, own *Entry, maxHeartbeats, maxMemberRecords, bytesLeft, start int) Delta {
	d := Delta{Heartbeats: r.delta.Heartbeats[:0], Places: r.delta.Places[:0], Low: r.delta.Low[:0]}
	fresh := r.fresh[:0]
	entries := r.v.entries
	positions := r.match()
	unlisted := 0

	// k == -1 stands for the local node. i is the entry's index in the digest, or negative if it has none.
	for k := -1; k < len(entries); k++ {
		e, i := own, -1
		if k >= 0 {
			at := (k + start) % len(entries)
			e, i = entries[at], positions[at]
		} else if own != nil {
			i = r.position(own.ID.Prefix())
		}
		if e == nil || e.State == Evicted {
			continue
		}

		listed := i >= 0
		isSender := i == 0
		gossiped := e.listing.server && e.State != Dead && e.State != Unheard
		if !gossiped && !isSender {
			continue
		}

		sameRecord := listed && e.listing.low == r.digest[i].RecordSequence
		upToDate := sameRecord && e.HeartbeatSequence <= uint64(r.digest[i].Heartbeat)
		if upToDate || !e.Current(now) {
			continue // most entries are already known, so expiry is checked last
		}

		newerRecord := listed && int32(e.listing.low-r.digest[i].RecordSequence) > 0 //nolint:gosec // serial number arithmetic (RFC 1982)
		switch {
		case !listed && (e.State == Left || unlisted == r.limit): // a leave is useless to a node that never knew the peer
		case e.State == Left && !isSender && (!e.Left || r.bothSawLeave(e, i)): // its record has no news of the leave
		case !listed && e.OnlySampled(): // this node could not keep supplying its heartbeats
		case !listed, newerRecord, isSender && !sameRecord:
			if len(d.MemberRecords) < maxMemberRecords && len(d.Heartbeats) < maxHeartbeats && bytesLeft >= e.Size() {
				d.add(now, e, len(r.digest)+len(d.MemberRecords))
				d.MemberRecords = append(d.MemberRecords, e.MemberRecord)
				bytesLeft -= e.Size()
				if !listed {
					unlisted++
				}
			} else {
				d.More = true
			}
		case sameRecord && e.State != Left: // only the heartbeat is newer
			fresh = append(fresh, freshEntry{entry: e, position: i})
		}
	}
	r.fresh = fresh

	// The remaining capacity goes to heartbeats whose records the sender already has.
	for _, f := range r.mostUseful(max(0, maxHeartbeats-len(d.Heartbeats)), own) {
		d.add(now, f.entry, f.position)
	}

	r.delta = d
	return d
}

// A freshEntry is an entry with a newer heartbeat than the digest.
type freshEntry struct {
	entry    *Entry
	position int           // in the digest
	ahead    time.Duration // how far its heartbeat is ahead of the digest; set by mostUseful
}

// mostUseful returns at most limit elements of r.fresh.
//
// If not all fit, the local node's heartbeat comes first, because it shows a stall soonest. The heartbeats that are
// furthest ahead of the digest follow. One that is omitted thus gains priority, so a healthy peer is not passed over
// until it exceeds its failure threshold. Among equals, the latest to arrive wins, because it has yet to spread.
func (r *Reader) mostUseful(limit int, own *Entry) []freshEntry {
	if len(r.fresh) <= limit {
		return r.fresh
	}

	for i := range r.fresh {
		f := &r.fresh[i]
		f.ahead = f.entry.aheadOf(r.digest[f.position].Heartbeat)
		if f.entry == own {
			f.ahead = math.MaxInt64
		}
	}
	slices.SortFunc(r.fresh, func(a, b freshEntry) int {
		if a.ahead != b.ahead {
			return cmp.Compare(b.ahead, a.ahead)
		}
		return b.entry.Seen.Compare(a.entry.Seen)
	})
	return r.fresh[:limit]
}

// add appends the latest heartbeat of e, if it has one. position identifies its record; see Delta.Places.
func (d *Delta) add(now time.Time, e *Entry, position int) {
	if e.HeartbeatSequence == 0 {
		return
	}
	d.Heartbeats = append(d.Heartbeats, e.Heartbeat(now))
	d.Places = append(d.Places, position)
	d.Low = append(d.Low, uint16(e.listing.low)) //nolint:gosec // low bits are meant
}
