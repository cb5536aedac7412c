package records

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits of a [BroadcastTable] and of the messages that carry its broadcasts.
const (
	BroadcastLife      = 10 * time.Minute // how long members that join or return still get a broadcast
	MaxBroadcasts      = 1024             // unexpired broadcasts
	MaxBroadcastsOfOne = 32               // of one sender

	remembered = BroadcastLife + 2*pki.Tolerance // how long a BroadcastID is kept: until it has expired by every clock
	maxHeard   = 4 * MaxBroadcastsOfOne          // IDs kept per sender; one that obeys MaxBroadcastsOfOne needs fewer, whatever its clock
)

// ErrTooManyBroadcasts means that the sender or the network has too many recent broadcasts. Nothing was changed.
var ErrTooManyBroadcasts = errors.New("too many broadcasts in the last ten minutes")

// A BroadcastID names a broadcast.
type BroadcastID struct {
	Sender pki.Key
	Number uint64
}

// SignedBroadcast is a broadcast with its signed envelope and its sender's chain.
type SignedBroadcast struct {
	pki.Broadcast
	Statement pki.Envelope
	Chain     pki.Chain

	hash     uint64 // set by BroadcastTable.Take
	withheld bool   // its sender is no longer a member
}

// ID names the broadcast.
func (s SignedBroadcast) ID() BroadcastID { return BroadcastID{s.Sender, s.Number} }

// Size returns an upper bound for the broadcast's size in a message, in bytes.
func (s SignedBroadcast) Size() int {
	return len(s.Statement.Payload) + pki.SignatureSize + 192*s.Chain.Depth() + 64
}

// Hash returns the hash of the broadcast's BroadcastID.
func (s SignedBroadcast) Hash() uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(s.Sender[:], s.Number))
	return binary.BigEndian.Uint64(sum[:])
}

// at returns the time at which the broadcast was sent, by its sender's clock.
func (i BroadcastID) at() time.Time { return time.UnixMilli(int64(min(i.Number, 1<<62))) }

// A BroadcastTable holds the unexpired broadcasts and the IDs of all recent ones. It is not safe for
// concurrent use. A full table drops nothing early, because peers would send it again.
type BroadcastTable struct {
	live  map[BroadcastID]SignedBroadcast
	heard map[BroadcastID]bool
	of    map[pki.Key]int // number of unexpired broadcasts per sender
	hash  uint64
}

// NewBroadcastTable returns the table of a node that received the given broadcasts in an earlier run.
func NewBroadcastTable(heard []BroadcastID) *BroadcastTable {
	t := &BroadcastTable{live: map[BroadcastID]SignedBroadcast{}, heard: map[BroadcastID]bool{}, of: map[pki.Key]int{}}
	for _, id := range heard {
		t.heard[id] = true
	}
	return t
}

// isLive reports whether a broadcast has not expired and is dated less than pki.Tolerance ahead of
// now.
func isLive(id BroadcastID, now time.Time) bool {
	age := now.Sub(id.at())
	return age < BroadcastLife && age > -pki.Tolerance
}

// BroadcastExpired reports whether the broadcast with the given number is too old for a table to take it.
func BroadcastExpired(number uint64, now time.Time) bool {
	return now.Sub(BroadcastID{Number: number}.at()) >= BroadcastLife
}

// Take stores the unexpired broadcasts that the table lacks, within the limits. It returns those
// that this node has never received, oldest first, and whether it stored any. After a restart, a
// broadcast can be stored again without being new.
func (t *BroadcastTable) Take(now time.Time, list []SignedBroadcast) (news []SignedBroadcast, changed bool) {
	idsPerSender := map[pki.Key]int{}
	if len(list) > 0 {
		for id := range t.heard { // the order does not matter
			idsPerSender[id.Sender]++
		}
	}

	for _, s := range list {
		id := s.ID()
		if _, held := t.live[id]; held || !isLive(id, now) {
			continue
		}
		full := len(t.live) >= MaxBroadcasts || t.of[s.Sender] >= MaxBroadcastsOfOne
		tooManyIDs := !t.heard[id] && idsPerSender[s.Sender] >= maxHeard
		if full || tooManyIDs {
			continue
		}

		s.hash = s.Hash()
		t.live[id] = s
		t.of[s.Sender]++
		changed = true
		if !t.heard[id] {
			t.heard[id] = true
			idsPerSender[s.Sender]++
			news = append(news, s)
		}
	}

	if changed {
		t.hash = Hash(t.Held())
	}
	slices.SortStableFunc(news, func(a, b SignedBroadcast) int { return cmp.Compare(a.Number, b.Number) })
	return news, changed
}

// Next returns the number for a sender's next broadcast, or ErrTooManyBroadcasts.
func (t *BroadcastTable) Next(now time.Time, sender pki.Key) (uint64, error) {
	if t.of[sender] >= MaxBroadcastsOfOne || len(t.live) >= MaxBroadcasts {
		return 0, fmt.Errorf("%w: try again in %s", ErrTooManyBroadcasts, t.retryAfter(now, sender))
	}
	number := uint64(max(1, now.UnixMilli()))
	// The number must exceed the sender's earlier ones. The exception is one that is too far ahead
	// because the clock was set back: peers would reject its successor.
	for id := range t.heard { // the order does not matter
		next := BroadcastID{sender, id.Number + 1}
		if id.Sender == sender && isLive(next, now) {
			number = max(number, next.Number)
		}
	}
	return number, nil
}

// retryAfter returns how long it takes until another broadcast of the sender fits, which is at least
// a second.
func (t *BroadcastTable) retryAfter(now time.Time, sender pki.Key) time.Duration {
	earliest := now.Add(BroadcastLife)
	for id := range t.live { // the order does not matter
		expiry := id.at().Add(BroadcastLife)
		// A sender at its own limit must wait for one of its own broadcasts to expire.
		freesCapacity := t.of[sender] < MaxBroadcastsOfOne || id.Sender == sender
		if freesCapacity && expiry.Before(earliest) {
			earliest = expiry
		}
	}
	return max(time.Second, earliest.Sub(now).Round(time.Second))
}

// Forget drops expired broadcasts and IDs, and reports whether there were any.
func (t *BroadcastTable) Forget(now time.Time) bool {
	before := len(t.live) + len(t.heard)
	for id := range t.live { // the order does not matter
		if !isLive(id, now) {
			delete(t.live, id)
			t.of[id.Sender]--
			if t.of[id.Sender] == 0 {
				delete(t.of, id.Sender)
			}
		}
	}
	maps.DeleteFunc(t.heard, func(id BroadcastID, _ bool) bool { return now.Sub(id.at()) >= remembered })
	if len(t.live)+len(t.heard) == before {
		return false
	}
	t.hash = Hash(t.Held())
	return true
}

// Withhold stops passing on the broadcasts of the senders for whose chains evicted returns true, and
// resumes it for all others. Withheld broadcasts still count toward the limits, which bound the
// number of remembered IDs.
func (t *BroadcastTable) Withhold(evicted func(pki.Chain) bool) {
	for id, s := range t.live { // the order does not matter
		s.withheld = evicted(s.Chain)
		t.live[id] = s
	}
}

// Hash identifies the table's content. It is 0 for an empty table.
func (t *BroadcastTable) Hash() uint64 { return t.hash }

// Held returns the sorted hashes of the unexpired broadcasts.
func (t *BroadcastTable) Held() []uint64 {
	out := make([]uint64, 0, len(t.live))
	for _, s := range t.live { // sorted
		out = append(out, s.hash)
	}
	slices.Sort(out)
	return out
}

// Heard returns the IDs that must survive a restart.
func (t *BroadcastTable) Heard() []BroadcastID {
	return slices.SortedFunc(maps.Keys(t.heard), func(a, b BroadcastID) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), slices.Compare(a.Sender[:], b.Sender[:]))
	})
}

// All returns the unexpired broadcasts, including the withheld ones, sorted by hash.
func (t *BroadcastTable) All() []SignedBroadcast {
	return slices.SortedFunc(maps.Values(t.live), func(a, b SignedBroadcast) int { return cmp.Compare(a.hash, b.hash) })
}

// Missing returns one batch of the broadcasts whose hashes are not in held.
func (t *BroadcastTable) Missing(held []uint64, random *rand.Rand) []SignedBroadcast {
	known := HashSet(held)
	return t.batch(random, func(s SignedBroadcast) bool { return !known[s.hash] })
}

// Of returns one batch of a sender's broadcasts.
func (t *BroadcastTable) Of(sender pki.Key, random *rand.Rand) []SignedBroadcast {
	return t.batch(random, func(s SignedBroadcast) bool { return s.Sender == sender })
}

// batch returns as many of the wanted broadcasts as fit in one message, except for withheld ones.
func (t *BroadcastTable) batch(random *rand.Rand, wanted func(SignedBroadcast) bool) []SignedBroadcast {
	return Pick(t.All(), random, func(s SignedBroadcast) bool { return s.withheld || !wanted(s) })
}
