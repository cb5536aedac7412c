package records

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A node revokes its earlier certificates by raising MinEpoch in its member record. A view holds
// only some member records, and only while their nodes run. Every node therefore also keeps each
// such record here until the revoked certificates have expired.

// Limits of a [CertRevocationTable] and of the messages that carry its records.
const (
	MaxCertRevocations          = 4096 // members with a revocation
	MaxCertRevocationsPerIssuer = 2048 // of those, admitted with the tokens of one member
	MaxCertRevocationBatch      = 64   // records in one message

	// CertRevocationLife is how long a revocation is kept: the longest leaf.life, plus the clock tolerance at
	// both ends of the certificate's validity.
	CertRevocationLife = 30*24*time.Hour + 2*pki.Tolerance
)

// A CertRevocationTable holds the latest revocation of each member. It is not safe for concurrent use. A full
// table rejects new members instead of dropping a revocation that is still needed.
//
// It keeps the signed member record itself. It therefore needs no new kind of signature, and also covers
// revocations by nodes that lack the table's feature flag. A broadcast could pass through such nodes, but it would
// trigger their event handlers and expire too soon.
type CertRevocationTable struct {
	records  map[pki.ID]record
	byIssuer map[pki.ID]int
	hash     uint64
	stale    bool // hash must be recomputed
}

type record struct {
	*view.MemberRecord
	hash uint64
}

// CertRevocationHash identifies the revocation in c. It is the same for all member records with that revocation.
func CertRevocationHash(c *view.MemberRecord) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(c.ID[:len(c.ID):len(c.ID)], c.MinEpoch))
	return binary.BigEndian.Uint64(sum[:])
}

// NewCertRevocationTable returns an empty table.
func NewCertRevocationTable() *CertRevocationTable {
	return &CertRevocationTable{records: map[pki.ID]record{}, byIssuer: map[pki.ID]int{}}
}

// expired reports whether every certificate that c revokes has expired. An epoch is never lower
// than the Unix time at which it began, so those certificates were issued before MinEpoch. NotAfter
// limits the effect of an epoch that is far in the future.
func expired(c *view.MemberRecord, now time.Time) bool {
	return now.Add(-CertRevocationLife).Unix() > min(int64(min(c.MinEpoch, 1<<62)), c.NotAfter)
}

// Covers reports whether c revokes nothing beyond what the table already holds.
func (t *CertRevocationTable) Covers(now time.Time, c *view.MemberRecord) bool {
	if c.MinEpoch == 0 || expired(c, now) {
		return true
	}
	held, ok := t.records[c.ID]
	return ok && held.MinEpoch >= c.MinEpoch
}

// Add stores the revocation in c. It reports false if the table covers it already or is full.
func (t *CertRevocationTable) Add(now time.Time, c *view.MemberRecord) bool {
	if t.Covers(now, c) {
		return false
	}
	if held, ok := t.records[c.ID]; ok {
		t.remove(held)
	} else if len(t.records) >= MaxCertRevocations || t.byIssuer[c.Chain.Nominator()] >= MaxCertRevocationsPerIssuer {
		return false
	}
	t.records[c.ID] = record{c, CertRevocationHash(c)}
	t.byIssuer[c.Chain.Nominator()]++
	t.stale = true
	return true
}

func (t *CertRevocationTable) remove(r record) {
	delete(t.records, r.ID)
	issuer := r.Chain.Nominator()
	t.byIssuer[issuer]--
	if t.byIssuer[issuer] == 0 {
		delete(t.byIssuer, issuer)
	}
	t.stale = true
}

// Crowded reports whether the table is so full that the records of evicted members must go. Until
// then they are kept, because an eviction can be undone.
func (t *CertRevocationTable) Crowded() bool { return len(t.records) >= MaxCertRevocationsPerIssuer }

// Prune removes the expired records and, from a crowded table, those of evicted members. It reports
// whether it removed any.
func (t *CertRevocationTable) Prune(now time.Time, evicted func(pki.Chain) bool) bool {
	before := len(t.records)
	// Removals make the table less crowded, so that is decided once, before any of them.
	crowded := t.Crowded()
	for _, r := range t.records { // the order does not matter
		if expired(r.MemberRecord, now) || (crowded && evicted(r.Chain)) {
			t.remove(r)
		}
	}
	return len(t.records) < before
}

// Hash identifies the table's content. It is 0 for an empty table.
func (t *CertRevocationTable) Hash() uint64 {
	if t.stale {
		t.hash, t.stale = Hash(t.Held()), false
	}
	return t.hash
}

// Held returns the sorted hashes of the revocations.
func (t *CertRevocationTable) Held() []uint64 {
	hashes := make([]uint64, 0, len(t.records))
	for _, r := range t.records { // sorted below
		hashes = append(hashes, r.hash)
	}
	slices.Sort(hashes)
	return hashes
}

// All returns the records, sorted by ID.
func (t *CertRevocationTable) All() []*view.MemberRecord {
	var all []*view.MemberRecord
	for _, id := range slices.SortedFunc(maps.Keys(t.records), pki.ID.Compare) {
		all = append(all, t.records[id].MemberRecord)
	}
	return all
}

// Missing returns one batch of the records whose hashes are not in held. It picks them at random,
// so that records that the peer rejects cannot hide the others.
func (t *CertRevocationTable) Missing(held []uint64, random *rand.Rand) []*view.MemberRecord {
	known := HashSet(held)
	missing := slices.DeleteFunc(t.All(), func(c *view.MemberRecord) bool { return known[t.records[c.ID].hash] })
	random.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	return CertRevocationBatch(missing)
}

// CertRevocationBatch returns as many of the first records as fit into one message.
func CertRevocationBatch(list []*view.MemberRecord) []*view.MemberRecord {
	return Batch(list[:min(len(list), MaxCertRevocationBatch)])
}

// Raise raises each member's entry in minEpochs to the epoch of its revocation.
func (t *CertRevocationTable) Raise(minEpochs map[pki.ID]uint64) {
	for id, r := range t.records { // the order does not matter
		minEpochs[id] = max(minEpochs[id], r.MinEpoch)
	}
}
