package records

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// Limits of a [RevocationTable] and of the messages that carry its records.
const (
	MaxRevocations     = 2048
	MaxRevocationBytes = 4 << 20             // total size of the records
	revocationKeptFor  = 30 * 24 * time.Hour // after a record expires, to outlast any clock error
)

// SignedRevocation is a revocation record with its signed envelope and its signer's chain.
type SignedRevocation struct {
	pki.Revocation
	Statement pki.Envelope
	Chain     pki.Chain // zero for the founder key
}

// Hash identifies the record. It excludes the signature, so the signer cannot vary it.
func (s SignedRevocation) Hash() uint64 {
	sum := sha256.Sum256(append(s.Signer[:], s.Statement.Payload...))
	return binary.BigEndian.Uint64(sum[:])
}

// Size returns an upper bound for the record's size in a message, in bytes.
func (s SignedRevocation) Size() int {
	return len(s.Statement.Payload) + pki.SignatureSize + 192*s.Chain.Depth() + 64
}

// A revocationKey identifies the records of one signer about one subject. A table holds one record per key.
type revocationKey struct {
	signer pki.Key
	node   pki.ID
	token  pki.TokenID
}

func revocationKeyOf(r pki.Revocation) revocationKey { return revocationKey{r.Signer, r.Node, r.Token} }

// A revocationEntry is a record with its hash.
type revocationEntry struct {
	SignedRevocation
	hash uint64
}

// A RevocationTable holds each signer's newest record for each subject. It is not safe for concurrent use.
//
//  1. Every record is signed by the founder key, or by a verified member that may nominate.
//  2. Tables that took the same records in any order are equal, unless one of them is full. If a
//     reinstatement discards a record, they are equal once they have exchanged the record that it
//     had replaced.
type RevocationTable struct {
	Limit int // lowers MaxRevocations, in tests

	self    pki.Key // this node's records are always kept
	entries map[revocationKey]revocationEntry
	bytes   int
	hashes  []uint64 // of the entries, ascending
	hash    uint64
	set     *pki.Revocations
	pushes  PushLimit
}

// NewRevocationTable returns a table with the saved records.
func NewRevocationTable(self pki.Key, saved []SignedRevocation) *RevocationTable {
	t := &RevocationTable{self: self, entries: map[revocationKey]revocationEntry{}}
	for _, s := range saved {
		t.put(s)
	}
	t.changed()
	return t
}

// Take stores and returns the records that are newer than those in the table. It skips records that
// expired long ago, that a reinstatement discards, or that do not fit.
func (t *RevocationTable) Take(now time.Time, list []SignedRevocation) (taken []SignedRevocation) {
	wanted := func(s SignedRevocation) bool {
		held, known := t.entries[revocationKeyOf(s.Revocation)]
		return !outdatedRevocation(s.Revocation, now) && (!known || newer(s, held.SignedRevocation)) && !t.discarded(s)
	}

	ranking := victims{batch: lists.Filter(list, wanted)}
	var dropped []revocationKey
	for _, s := range ranking.batch {
		// Check again, because an earlier record of the batch may have superseded or discarded s.
		if !wanted(s) || !t.makeSpace(s, &ranking) {
			continue
		}
		t.put(s)
		taken = append(taken, s)
	}

	// A new reinstatement can discard records that are already stored, including those of this
	// batch.
	if slices.ContainsFunc(taken, func(s SignedRevocation) bool { return !s.Node.IsZero() && s.Joins != 0 }) {
		for k, e := range t.entries { // the order does not matter
			if t.discarded(e.SignedRevocation) {
				dropped = append(dropped, k)
			}
		}
		taken = slices.DeleteFunc(taken, t.discarded)
	}
	for _, k := range dropped {
		t.drop(k)
	}

	if len(taken) > 0 {
		t.changed()
	}
	return taken
}

// Displaces returns the records that members would drop to store list, without changing the table.
// It also returns an error if one of those records is in force, because its signer is not evicted,
// or if members would not store all of list.
func (t *RevocationTable) Displaces(now time.Time, list []SignedRevocation) (dropped []SignedRevocation, err error) {
	// The copy has no self key, because other members do not protect this node's records.
	trial := &RevocationTable{Limit: t.Limit, entries: maps.Clone(t.entries), bytes: t.bytes, set: t.set}
	fits := len(trial.Take(now, list)) == len(list)
	for _, e := range t.sorted() {
		if _, held := trial.entries[revocationKeyOf(e.Revocation)]; !held && !trial.discarded(e.SignedRevocation) {
			_, signerEviction := trial.set.Judge(e.Chain)
			dropped = append(dropped, e.SignedRevocation)
			fits = fits && signerEviction != nil
		}
	}
	if !fits {
		return dropped, fmt.Errorf("%w: the network stores %d revocation records", ErrFull, len(t.entries))
	}
	return dropped, nil
}

// discarded reports whether the signer of s was evicted when it signed s, according to the record with
// which an ancestor or the founder key has since reinstated it. The reinstatement could not list the
// effects of s, because members reject the calls of an evicted node.
func (t *RevocationTable) discarded(s SignedRevocation) bool {
	discardable := s.Out || !s.Node.IsZero()             // a record about a token is discarded only if it evicts
	return discardable && t.Discards(s.Chain, s.Version) // a version is the time of signing in Unix milliseconds
}

// Discards reports whether the owner of chain was evicted at a time in Unix milliseconds, according
// to the record that has since reinstated it.
func (t *RevocationTable) Discards(chain pki.Chain, at uint64) bool {
	owner := chain.Subject().ID()
	// The nominators in the chain are the owner's ancestors and the founder key. A reinstatement by
	// one of them covers the time from Joins, in seconds, until Version, in milliseconds.
	return slices.ContainsFunc(chain.Links(), func(a pki.Admission) bool {
		vouch := t.entries[revocationKey{signer: a.Nominator, node: owner}]
		return !vouch.Out && vouch.Joins > 0 && at/1000 >= uint64(vouch.Joins) && at < vouch.Version
	})
}

// newer reports whether candidate replaces held, which has the same signer and subject. The higher
// version wins, then an eviction, then the lower hash.
func newer(candidate, held SignedRevocation) bool {
	switch {
	case candidate.Version != held.Version:
		return candidate.Version > held.Version
	case candidate.Out != held.Out:
		return candidate.Out
	}
	return candidate.Hash() < held.Hash()
}

// put stores s in place of any record with the same key. It checks no limit, and the caller must
// call changed afterward.
func (t *RevocationTable) put(s SignedRevocation) {
	k := revocationKeyOf(s.Revocation)
	t.drop(k)
	t.entries[k] = revocationEntry{s, s.Hash()}
	t.bytes += s.Size()
}

// drop removes the record with key k, if there is one. The caller must call changed afterward.
func (t *RevocationTable) drop(k revocationKey) {
	if old, ok := t.entries[k]; ok {
		t.bytes -= old.Size()
		delete(t.entries, k)
	}
}

// victims ranks the records of a full table while it takes one batch.
type victims struct {
	batch []SignedRevocation
	set   *pki.Revocations // with the batch, so that the eviction of a signer displaces that signer's records
	list  []victim         // in reverse order of removal
}

// A victim is a stored record that may be dropped, with its priority for removal; see RevocationTable.rank.
type victim struct {
	revocationKey
	revocationEntry
	rank int
}

// yieldsTo reports whether v may be dropped for s, which has the given rank.
func (v victim) yieldsTo(s SignedRevocation, rank int) bool {
	if v.rank != rank {
		return v.rank > rank
	}
	// Ranks from pki.MaxDepth on belong to evicted signers. The hash breaks ties among their records,
	// so that tables that stay full of them become equal.
	return rank >= pki.MaxDepth && v.hash <= s.Hash()
}

// makeSpace drops records from a full table until s fits, and reports whether it does. It first
// drops those of evicted signers, then those signed farthest from the founder. A member that signs
// thousands thus displaces none of its ancestors' records.
func (t *RevocationTable) makeSpace(s SignedRevocation, ranking *victims) bool {
	// count and bytes describe the table as it would be with s in it.
	count := len(t.entries) + 1
	bytes := t.bytes + s.Size()
	if old, ok := t.entries[revocationKeyOf(s.Revocation)]; ok {
		count--
		bytes -= old.Size()
	}

	limit := cmp.Or(t.Limit, MaxRevocations)
	if ranking.set == nil && (count > limit || bytes > MaxRevocationBytes) {
		t.rankAll(ranking) // once per batch, and only if the table overflows
	}

	// Choose all victims before dropping any, so that a rejected record changes nothing.
	candidates := ranking.list
	var chosen []revocationKey
	for count > limit || bytes > MaxRevocationBytes {
		if len(candidates) == 0 {
			return false
		}

		v := candidates[len(candidates)-1]
		candidates = candidates[:len(candidates)-1]
		if !v.yieldsTo(s, t.rank(ranking.set, s)) {
			return false
		}
		if held, ok := t.entries[v.revocationKey]; !ok || held.hash != v.hash || v.revocationKey == revocationKeyOf(s.Revocation) {
			continue // already replaced, or about to be replaced by s
		}

		count--
		bytes -= v.Size()
		chosen = append(chosen, v.revocationKey)
	}

	ranking.list = candidates
	for _, k := range chosen {
		t.drop(k)
	}
	return true
}

// rankAll fills in ranking.set and ranking.list. It ranks the stored records by the evictions that
// would be in force if the whole batch were stored.
func (t *RevocationTable) rankAll(ranking *victims) {
	withBatch := &RevocationTable{entries: maps.Clone(t.entries)}
	for _, s := range ranking.batch {
		if newer(s, withBatch.entries[revocationKeyOf(s.Revocation)].SignedRevocation) {
			withBatch.put(s)
		}
	}
	withBatch.changed()
	ranking.set = withBatch.set
	for k, e := range t.entries { // sorted below
		ranking.list = append(ranking.list, victim{k, e, t.rank(ranking.set, e.SignedRevocation)})
	}
	slices.SortFunc(ranking.list, func(a, b victim) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.hash, a.hash))
	})
}

// rank returns a record's priority for removal. A higher rank is dropped first. This node's own
// records rank lowest, and those of signers that are evicted according to set rank highest.
// Otherwise, a deeper signer means a higher rank.
func (t *RevocationTable) rank(set *pki.Revocations, s SignedRevocation) int {
	switch _, signerEviction := set.Judge(s.Chain); {
	case s.Signer == t.self:
		return -1
	case signerEviction != nil && s.Mode != 0 && !s.Out: // it announces a standing token, which the eviction may have exempted
		return pki.MaxDepth
	case signerEviction != nil:
		return pki.MaxDepth + s.Chain.Depth()
	}
	return s.Chain.Depth()
}

// changed recomputes the fields that derive from the entries.
func (t *RevocationTable) changed() {
	t.hashes = t.hashes[:0]
	list := make([]pki.Revocation, 0, len(t.entries))
	for _, s := range t.entries { // the order does not matter
		t.hashes = append(t.hashes, s.hash)
		list = append(list, s.Revocation)
	}
	slices.Sort(t.hashes)
	t.set, t.hash = pki.NewRevocations(list), Hash(t.hashes)
}

// Set returns the immutable set against which chains are checked.
func (t *RevocationTable) Set() *pki.Revocations { return t.set }

// Hash identifies the table's content. It is 0 for an empty table.
func (t *RevocationTable) Hash() uint64 { return t.hash }

// Hashes returns the sorted hashes of the records.
func (t *RevocationTable) Hashes() []uint64 { return slices.Clone(t.hashes) }

// Missing returns one batch of the records whose hashes are not in held.
func (t *RevocationTable) Missing(held []uint64, random *rand.Rand) (out []SignedRevocation) {
	known := HashSet(held)
	for _, e := range Pick(t.sorted(), random, func(e revocationEntry) bool { return known[e.hash] }) {
		out = append(out, e.SignedRevocation)
	}
	return out
}

// All returns the records, newest first.
func (t *RevocationTable) All() []SignedRevocation {
	out := make([]SignedRevocation, 0, len(t.entries))
	for _, e := range t.sorted() {
		out = append(out, e.SignedRevocation)
	}
	return out
}

// sorted returns the entries by descending version, and then by hash.
func (t *RevocationTable) sorted() []revocationEntry {
	return slices.SortedFunc(maps.Values(t.entries), func(a, b revocationEntry) int {
		return cmp.Or(cmp.Compare(b.Version, a.Version), cmp.Compare(a.hash, b.hash))
	})
}

// Held returns a signer's record for the same subject as about, if there is one.
func (t *RevocationTable) Held(signer pki.Key, about pki.Revocation) (pki.Revocation, bool) {
	s, ok := t.entries[revocationKey{signer, about.Node, about.Token}]
	return s.Revocation, ok
}

// Spreads reports whether a signer's new record may be pushed to peers, and counts it against that
// signer's rate limit. Records beyond the limit spread only through exchanges.
func (t *RevocationTable) Spreads(now time.Time, signer pki.Key) bool {
	return t.pushes.Allow(now, signer)
}

// outdatedRevocation reports whether a record expired more than revocationKeptFor ago. One with no Until never expires.
func outdatedRevocation(r pki.Revocation, now time.Time) bool {
	return r.Until != 0 && now.Add(-revocationKeptFor).Unix() > r.Until
}

// Forget drops the records that expired long ago, and reports whether there were any.
func (t *RevocationTable) Forget(now time.Time) bool {
	before := len(t.entries)
	for k, s := range t.entries { // the order does not matter
		if outdatedRevocation(s.Revocation, now) {
			t.drop(k)
		}
	}
	if len(t.entries) == before {
		return false
	}
	t.changed()
	return true
}
