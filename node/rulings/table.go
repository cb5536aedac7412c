// Package rulings maintains a node's table of revocation records, which list the network's
// evictions and standing tokens.
package rulings

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Bounds of a table, and of what one message carries of it.
const (
	Max           = 2048
	MaxBytes      = 4 << 20               // of all together
	MaxBatchBytes = records.MaxBatchBytes // that one message brings
	spreadAtOnce  = 64                    // rulings of one sealer that are passed on at once; then one a second
	keptFor       = 30 * 24 * time.Hour   // after a ruling's end: longer than clocks are wrong for
)

// Sealed is a ruling with the envelope that it came in, and the chain of its sealer.
type Sealed struct {
	pki.Ruling
	Statement pki.Envelope
	Chain     pki.Chain // zero for the founder key
}

// Hash stands for the statement. Who sealed it has no choice of the seal.
func (s Sealed) Hash() uint64 {
	sum := sha256.Sum256(append(s.Sealer[:], s.Statement.Payload...))
	return binary.BigEndian.Uint64(sum[:])
}

// Size bounds what the ruling takes in a message, in bytes.
func (s Sealed) Size() int { return len(s.Statement.Payload) + pki.SealSize + 192*s.Chain.Depth() + 64 }

type key struct {
	sealer pki.Key
	node   pki.ID
	token  pki.TokenID
}

func keyOf(r pki.Ruling) key { return key{r.Sealer, r.Node, r.Token} }

// An entry is a ruling with its hash.
type entry struct {
	Sealed
	hash uint64
}

// A Table holds the newest ruling of each sealer on each subject. Like the machine that it belongs to it has no clock, file or goroutine, and is not
// safe for concurrent use.
//
//  1. Every ruling was sealed by the founder key, or by a member that may nominate, whose chain was verified.
//  2. Any two tables that took the same rulings hold the same ones, in whatever order they came, as long as neither is full.
type Table struct {
	self    pki.Key // whose own rulings are always kept
	entries map[key]entry
	bytes   int
	hashes  []uint64 // of the entries, ascending
	hash    uint64
	set     *pki.Rulings
	spread  map[pki.Key]*rate.Limiter
}

// New makes the table of a node from what was saved.
func New(self pki.Key, saved []Sealed) *Table {
	t := &Table{self: self, entries: map[key]entry{}, spread: map[pki.Key]*rate.Limiter{}}
	for _, s := range saved {
		t.put(s)
	}
	t.changed()
	return t
}

// Take keeps those that are newer than what is held, and returns them.
func (t *Table) Take(now time.Time, list []Sealed) (taken []Sealed) {
	var full victims
	for _, s := range list {
		held, known := t.entries[keyOf(s.Ruling)]
		if outdated(s.Ruling, now) || known && !newer(s, held.Sealed) || !t.room(s, &full) {
			continue
		}
		t.put(s)
		taken = append(taken, s)
	}
	if len(taken) > 0 {
		t.changed()
	}
	return taken
}

// newer tells which of two rulings of one sealer on one subject counts: that of the higher version, of equal ones that which says out, then the one with
// the lower hash.
func newer(a, held Sealed) bool {
	switch {
	case a.Version != held.Version:
		return a.Version > held.Version
	case a.Out != held.Out:
		return a.Out
	}
	return a.Hash() < held.Hash()
}

func (t *Table) put(s Sealed) {
	k := keyOf(s.Ruling)
	t.drop(k)
	t.entries[k] = entry{s, s.Hash()}
	t.bytes += s.Size()
}

func (t *Table) drop(k key) {
	if old, ok := t.entries[k]; ok {
		t.bytes -= old.Size()
		delete(t.entries, k)
	}
}

// victims are the rulings of a full table in the order in which they make place, the first one last.
type victims []victim

type victim struct {
	key
	entry
	rank int
}

// room makes place for a ruling in a full table, and tells whether there is any. First go the rulings whose sealer is out, then those that were sealed
// farthest from the founder: so a rogue that makes thousands pushes out none by a member above it.
func (t *Table) room(s Sealed, all *victims) bool {
	count, bytes := len(t.entries)+1, t.bytes+s.Size()
	if old, ok := t.entries[keyOf(s.Ruling)]; ok {
		count, bytes = count-1, bytes-old.Size()
	}
	if count > Max || bytes > MaxBytes {
		if *all == nil {
			*all = t.victims()
		}
	}
	// Choose all victims before dropping any, so that a rejected record changes nothing.
	rest := *all
	var chosen []key
	for count > Max || bytes > MaxBytes {
		last := len(rest) - 1
		if last < 0 || rest[last].rank <= t.rank(s) {
			return false
		}
		v := rest[last]
		rest = rest[:last]
		if held, ok := t.entries[v.key]; !ok || held.hash != v.hash || v.key == keyOf(s.Ruling) {
			continue // already replaced, or about to be replaced by s
		}
		count, bytes = count-1, bytes-v.Size()
		chosen = append(chosen, v.key)
	}
	*all = rest
	for _, k := range chosen {
		t.drop(k)
	}
	return true
}

func (t *Table) victims() victims {
	all := victims{}
	for k, e := range t.entries { // sorted below
		all = append(all, victim{k, e, t.rank(e.Sealed)})
	}
	slices.SortFunc(all, func(a, b victim) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.hash, a.hash))
	})
	return all
}

// rank is how soon a ruling makes place: a greater one goes first.
func (t *Table) rank(s Sealed) int {
	switch _, err := t.set.Judge(s.Chain); {
	case s.Sealer == t.self:
		return -1
	case err != nil:
		return pki.MaxDepth + s.Chain.Depth()
	}
	return s.Chain.Depth()
}

// changed makes what follows from the entries.
func (t *Table) changed() {
	t.hashes = t.hashes[:0]
	list := make([]pki.Ruling, 0, len(t.entries))
	for _, s := range t.entries { // sorted, or of no order
		t.hashes = append(t.hashes, s.hash)
		list = append(list, s.Ruling)
	}
	slices.Sort(t.hashes)
	t.set, t.hash = pki.NewRulings(list), records.Hash(t.hashes)
}

// Set is what chains are judged by. It is immutable.
func (t *Table) Set() *pki.Rulings { return t.set }

// Hash differs where two tables do. It is 0 for an empty one.
func (t *Table) Hash() uint64 { return t.hash }

// Hashes are of all that is held, for a member whose hash differs.
func (t *Table) Hashes() []uint64 { return slices.Clone(t.hashes) }

// Missing returns one batch of the records whose hashes are not in held.
func (t *Table) Missing(held []uint64, random *rand.Rand) (out []Sealed) {
	known := records.Set(held)
	for _, e := range records.Pick(t.sorted(), random, func(e entry) bool { return known[e.hash] }) {
		out = append(out, e.Sealed)
	}
	return out
}

// All are the rulings held, the newest first.
func (t *Table) All() []Sealed {
	out := make([]Sealed, 0, len(t.entries))
	for _, e := range t.sorted() {
		out = append(out, e.Sealed)
	}
	return out
}

func (t *Table) sorted() []entry {
	return slices.SortedFunc(maps.Values(t.entries), func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.Version, a.Version), cmp.Compare(a.hash, b.hash))
	})
}

// Held is the ruling of a sealer on the subject of another ruling, if it made one.
func (t *Table) Held(sealer pki.Key, about pki.Ruling) (pki.Ruling, bool) {
	s, ok := t.entries[key{sealer, about.Node, about.Token}]
	return s.Ruling, ok
}

// Spreads tells whether a ruling that is news here is to be passed on at once. The rest of a flood comes by exchanges.
func (t *Table) Spreads(now time.Time, sealer pki.Key) bool {
	l := t.spread[sealer]
	if l == nil {
		if len(t.spread) >= Max {
			clear(t.spread)
		}
		l = rate.NewLimiter(1, spreadAtOnce)
		t.spread[sealer] = l
	}
	return l.AllowN(now, 1)
}

func outdated(r pki.Ruling, now time.Time) bool {
	return r.Until != 0 && now.Add(-keptFor).Unix() > r.Until
}

// Forget drops the rulings that ended long ago, and tells whether there were any.
func (t *Table) Forget(now time.Time) bool {
	before := len(t.entries)
	for k, s := range t.entries { // the order decides nothing: each is judged alone
		if outdated(s.Ruling, now) {
			t.drop(k)
		}
	}
	if len(t.entries) == before {
		return false
	}
	t.changed()
	return true
}
