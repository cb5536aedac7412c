// Package broadcasts stores recent broadcasts so that a node can pass them to members that missed
// them and can discard duplicates.
package broadcasts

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

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Bounds of a table, and of what one message carries of it.
const (
	Life          = 10 * time.Minute      // for which members that join or come back get a broadcast
	Max           = 1024                  // that live
	MaxOfOne      = 32                    // of one sender
	MaxBatchBytes = records.MaxBatchBytes // that one message brings

	remembered = Life + 2*pki.Tolerance // for which an ID is: as long as any clock takes the broadcast for living
	maxHeard   = 4 * MaxOfOne           // IDs of one sender that are: more than come of one that keeps to MaxOfOne, whatever its clock
)

// ErrFull is a sender that has too many broadcasts under way, or a network that has. Nothing was changed.
var ErrFull = errors.New("too many broadcasts in the last ten minutes")

// An ID names a broadcast.
type ID struct {
	Sender pki.Key
	Number uint64
}

// Sealed is a broadcast with the envelope that it came in, and the chain of its sender.
type Sealed struct {
	pki.Broadcast
	Statement pki.Envelope
	Chain     pki.Chain

	hash     uint64 // of the ID, in a table
	withheld bool   // its sender is out
}

// ID names the broadcast.
func (s Sealed) ID() ID { return ID{s.Sender, s.Number} }

// Size bounds what the broadcast takes in a message, in bytes.
func (s Sealed) Size() int { return len(s.Statement.Payload) + pki.SealSize + 192*s.Chain.Depth() + 64 }

// Hash returns the hash of the broadcast's ID.
func (s Sealed) Hash() uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(s.Sender[:], s.Number))
	return binary.BigEndian.Uint64(sum[:])
}

func (i ID) at() time.Time { return time.UnixMilli(int64(min(i.Number, 1<<62))) }

// A Table holds the broadcasts that live, and the IDs of all that were heard lately. Like the machine that it belongs to it has no clock, file or
// goroutine, and is not safe for concurrent use. A full one forgets none early: they would come back.
type Table struct {
	live  map[ID]Sealed
	heard map[ID]bool
	of    map[pki.Key]int // live ones
	hash  uint64
}

// New makes the table of a node that heard these before it started.
func New(heard []ID) *Table {
	t := &Table{live: map[ID]Sealed{}, heard: map[ID]bool{}, of: map[pki.Key]int{}}
	for _, id := range heard {
		t.heard[id] = true
	}
	return t
}

// lives tells whether a broadcast is neither too old nor of a time to come.
func lives(id ID, now time.Time) bool {
	age := now.Sub(id.at())
	return age < Life && age > -pki.Tolerance
}

// Expired reports whether the broadcast with the given number is too old for a table to take it.
func Expired(number uint64, now time.Time) bool { return now.Sub(ID{Number: number}.at()) >= Life }

// Take keeps those that live and were not held, and returns those that were never heard here, the oldest first.
func (t *Table) Take(now time.Time, list []Sealed) (news []Sealed, changed bool) {
	heard := map[pki.Key]int{}
	if len(list) > 0 {
		for id := range t.heard { // the order decides nothing: all are counted
			heard[id.Sender]++
		}
	}
	for _, s := range list {
		id := s.ID()
		if _, held := t.live[id]; held || !lives(id, now) || len(t.live) >= Max || t.of[s.Sender] >= MaxOfOne || !t.heard[id] && heard[s.Sender] >= maxHeard {
			continue
		}
		s.hash = s.Hash()
		t.live[id] = s
		t.of[s.Sender]++
		changed = true
		if !t.heard[id] {
			t.heard[id] = true
			heard[s.Sender]++
			news = append(news, s)
		}
	}
	if changed {
		t.hash = records.Hash(t.Held())
	}
	slices.SortStableFunc(news, func(a, b Sealed) int { return cmp.Compare(a.Number, b.Number) })
	return news, changed
}

// Next is the number of a sender's next broadcast, if there is room for it.
func (t *Table) Next(now time.Time, sender pki.Key) (uint64, error) {
	if t.of[sender] >= MaxOfOne || len(t.live) >= Max {
		return 0, fmt.Errorf("%w: try again in %s", ErrFull, t.room(now, sender))
	}
	number := uint64(max(1, now.UnixMilli()))
	for id := range t.heard { // the order decides nothing: the largest counts
		next := ID{sender, id.Number + 1}
		if id.Sender == sender && lives(next, now) { // else the clock was set back since, and nobody would take the next
			number = max(number, next.Number)
		}
	}
	return number, nil
}

// room is how long it takes until one more finds a place.
func (t *Table) room(now time.Time, sender pki.Key) time.Duration {
	first := now.Add(Life)
	for id := range t.live { // the order decides nothing: the earliest counts
		if end := id.at().Add(Life); (t.of[sender] < MaxOfOne || id.Sender == sender) && end.Before(first) {
			first = end
		}
	}
	return max(time.Second, first.Sub(now).Round(time.Second))
}

// Forget drops what lives no more. It tells whether something changed.
func (t *Table) Forget(now time.Time) bool {
	before := len(t.live) + len(t.heard)
	for id := range t.live { // the order decides nothing: each is judged alone
		if !lives(id, now) {
			delete(t.live, id)
			if t.of[id.Sender]--; t.of[id.Sender] == 0 {
				delete(t.of, id.Sender)
			}
		}
	}
	maps.DeleteFunc(t.heard, func(id ID, _ bool) bool { return now.Sub(id.at()) >= remembered })
	if len(t.live)+len(t.heard) == before {
		return false
	}
	t.hash = records.Hash(t.Held())
	return true
}

// Withhold stops passing on the broadcasts of senders that are out. They keep their places, which bound the IDs that are remembered.
func (t *Table) Withhold(out func(pki.Chain) bool) {
	for id, s := range t.live { // the order decides nothing: each is judged alone
		s.withheld = out(s.Chain)
		t.live[id] = s
	}
}

// Hash differs where two tables do. It is 0 for an empty one.
func (t *Table) Hash() uint64 { return t.hash }

// Held are the hashes of the IDs that live, for a member whose hash differs.
func (t *Table) Held() []uint64 {
	out := make([]uint64, 0, len(t.live))
	for _, s := range t.live { // sorted
		out = append(out, s.hash)
	}
	slices.Sort(out)
	return out
}

// Heard are the IDs to be remembered over a restart.
func (t *Table) Heard() []ID {
	return slices.SortedFunc(maps.Keys(t.heard), func(a, b ID) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), slices.Compare(a.Sender[:], b.Sender[:]))
	})
}

// Missing gathers what is not among the hashes, as much as one message carries, beginning anywhere.
func (t *Table) Missing(held []uint64, random *rand.Rand) []Sealed {
	known := records.Set(held)
	return t.batch(random, func(s Sealed) bool { return !known[s.hash] })
}

// Of gathers what a sender said, in the same way.
func (t *Table) Of(sender pki.Key, random *rand.Rand) []Sealed {
	return t.batch(random, func(s Sealed) bool { return s.Sender == sender })
}

func (t *Table) batch(random *rand.Rand, wanted func(Sealed) bool) []Sealed {
	all := slices.SortedFunc(maps.Values(t.live), func(a, b Sealed) int { return cmp.Compare(a.hash, b.hash) })
	return records.Pick(all, random, func(s Sealed) bool { return s.withheld || !wanted(s) })
}
