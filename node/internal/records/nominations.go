package records

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits of a [NominationTable] and of the messages that carry its records.
const (
	MaxNominations      = 2048     // of all members
	MaxNominationsOfOne = 1024     // of one nominator
	MaxClaims           = 65_536   // of this node's own tokens
	MaxNominationBatch  = 64       // nominations per message
	maxBatchBytes       = 48 << 10 // their total size
)

// NominationConfig describes the node that owns a [NominationTable].
type NominationConfig struct {
	Identity *pki.Identity
	Genesis  pki.Genesis
	Chain    pki.Chain
	Random   *rand.Rand // selects where a batch begins
	Secrets  io.Reader  // for generating tokens

	// Member returns the chain of a member that this node knows.
	Member func(pki.ID) (chain pki.Chain, known bool)
	// Out returns an error if a chain is revoked. If Out is nil, none is.
	Out func(pki.Chain) error
}

// SignedNomination is a nomination with its signed envelope.
type SignedNomination struct {
	pki.Nomination
	Envelope pki.Envelope
}

// A NominationVersion identifies one version of a nomination.
type NominationVersion struct {
	Token   pki.TokenID
	Version uint64
}

// A ClaimRecord is one use of this node's token, with the resulting admission.
type ClaimRecord struct {
	Token  pki.TokenID
	Joiner pki.ID
	At     int64  // Unix seconds
	Chain  []byte // pki.Chain of the joiner
}

// A NominationTable holds the nominations of all members, and the claims on this node's own tokens. It is not
// safe for concurrent use.
//
//  1. entries is sorted by token ID, without duplicates, and ids is parallel to it.
//  2. An ID's nominator never changes: another nominator's ID for the same token key differs.
//  3. hash covers every token ID and version.
type NominationTable struct {
	cfg     NominationConfig
	entries []SignedNomination
	ids     []pki.TokenID
	refused []refusal // oldest first; neither saved nor hashed
	claims  map[claimKey]ClaimRecord
	hash    uint64
	began   time.Time
	clock   clock
	changes changes
}

type claimKey struct {
	token  pki.TokenID
	joiner pki.ID
}

// changes holds what is not saved yet.
type changes struct {
	put    []SignedNomination
	drop   []pki.TokenID
	claims []ClaimRecord
}

// NewNominationTable returns a table with the saved records, for a node that starts now.
func NewNominationTable(cfg NominationConfig, now time.Time, nominations []SignedNomination, claims []ClaimRecord) *NominationTable {
	t := &NominationTable{cfg: cfg, began: now, claims: map[claimKey]ClaimRecord{}}
	for _, n := range nominations {
		t.set(n)
	}
	t.rehash()
	for _, c := range claims {
		t.claims[claimKey{c.Token, c.Joiner}] = c
	}
	return t
}

// Changes returns and clears what must be saved before any peer learns of it: nominations to put,
// those to drop with their claims, and new claims.
func (t *NominationTable) Changes() (put []SignedNomination, drop []pki.TokenID, claims []ClaimRecord) {
	c := t.changes
	t.changes = changes{}
	return c.put, c.drop, c.claims
}

// Nominations returns all nominations, sorted by token ID. The slice is never modified.
func (t *NominationTable) Nominations() []SignedNomination { return t.entries }

// Claims returns the claims on this node's tokens, in no particular order.
func (t *NominationTable) Claims() []ClaimRecord { return slices.Collect(maps.Values(t.claims)) }

// Nomination returns the public record of any member's token.
func (t *NominationTable) Nomination(token pki.TokenID) (pki.Nomination, bool) {
	if i, ok := t.find(token); ok {
		return t.entries[i].Nomination, true
	}
	return pki.Nomination{}, false
}

// Hash identifies the table's content.
func (t *NominationTable) Hash() uint64 { return t.hash }

// Versions returns up to [MaxNominations] versions that a peer need not send: that of each stored
// nomination, and those that were refused because their nominators are still unknown.
func (t *NominationTable) Versions() []NominationVersion {
	out := make([]NominationVersion, 0, len(t.entries))
	for i, n := range t.entries {
		out = append(out, NominationVersion{t.ids[i], n.Version})
	}
	return t.addRefused(out)
}

// Newer returns one batch of the nominations that a peer needs, given the versions that it holds:
// those that it lacks or holds in an older version. The batch starts at a random position, so that
// records that the peer rejects cannot hide the others forever.
func (t *NominationTable) Newer(versions []NominationVersion) (out []SignedNomination) {
	held := make(map[pki.TokenID]uint64, len(versions))
	for _, v := range versions {
		held[v.Token] = v.Version
	}
	start := t.cfg.Random.IntN(1 + len(t.entries)) // the 1 keeps IntN from panicking for an empty table
	size := 0
	for k := range t.entries {
		i := (k + start) % len(t.entries)
		n := t.entries[i]
		if v, ok := held[t.ids[i]]; ok && v >= n.Version {
			continue
		}
		size += len(n.Envelope.Payload) + 128 // with the key, the signature and their framing
		if len(out) == MaxNominationBatch || size > maxBatchBytes {
			break
		}
		out = append(out, n)
	}
	return out
}

// own reports whether this node issued the nomination.
func (t *NominationTable) own(n pki.Nomination) bool { return n.Nominator == t.cfg.Identity.Key() }

// find returns the index of a token's nomination and true, or the index at which to insert it and
// false.
func (t *NominationTable) find(id pki.TokenID) (int, bool) {
	return slices.BinarySearchFunc(t.ids, id, func(a, b pki.TokenID) int { return strings.Compare(string(a[:]), string(b[:])) })
}

// set inserts n or replaces the nomination of the same token, without updating the hash. It modifies
// t.entries in place, so the caller must first clone that slice if a snapshot may hold it.
func (t *NominationTable) set(n SignedNomination) {
	id := n.TokenID()
	i, ok := t.find(id)
	if ok {
		t.entries[i] = n
		return
	}
	t.entries = slices.Insert(t.entries, i, n)
	t.ids = slices.Insert(t.ids, i, id)
}

// rehash recomputes t.hash from the ID and version of every nomination.
func (t *NominationTable) rehash() {
	h := sha256.New()
	for i, n := range t.entries {
		h.Write(t.ids[i][:])
		_ = binary.Write(h, binary.BigEndian, n.Version)
	}
	t.hash = binary.BigEndian.Uint64(h.Sum(nil))
}

// Take stores the verified nominations that are newer, come from members that may nominate and fit
// within the limits. It returns their number.
func (t *NominationTable) Take(now time.Time, list []SignedNomination) (taken int) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range list {
		victim, ok := t.decide(now, n.Nomination)
		if !ok {
			t.rememberRefusal(now, n.Nomination)
			continue
		}
		if n, err := t.revokeIfLost(now, n); err == nil { // a token whose revocation cannot be signed is skipped
			t.take(n, victim)
			taken++
		}
	}
	t.rehash()
	return taken
}

// take drops the nomination of the token victim, if there is one, stores n, and records both changes
// for saving. The caller must have cloned t.entries, and must update the hash.
func (t *NominationTable) take(n SignedNomination, victim pki.TokenID) {
	id := n.TokenID()
	unsaved := &t.changes
	if i, ok := t.find(victim); ok {
		t.entries = slices.Delete(t.entries, i, i+1)
		t.ids = slices.Delete(t.ids, i, i+1)
		unsaved.drop = append(unsaved.drop, victim)
		if t.own(n.Nomination) {
			t.dropClaims()
		}
	}
	t.set(n)
	unsaved.put = append(unsaved.put, n)
	// If n was displaced since the last save, cancel that drop, because the store applies drops last.
	unsaved.drop = slices.DeleteFunc(unsaved.drop, func(dropped pki.TokenID) bool { return dropped == id })
}

// decide reports whether to store a nomination. If that requires dropping another one, victim is the
// ID of its token, and otherwise zero.
func (t *NominationTable) decide(now time.Time, n pki.Nomination) (victim pki.TokenID, ok bool) {
	own := t.own(n) // after a restore, peers may have a newer version
	authorized := own || t.mayNominate(n.Nominator)
	if !authorized || !timely(n, now) {
		return victim, false
	}

	// An update needs no capacity.
	if i, ok := t.find(n.TokenID()); ok {
		return victim, supersedes(n, t.entries[i].Nomination)
	}

	others := len(t.entries) - t.count(t.cfg.Identity.Key()) // MaxOfOne is reserved for this node's own
	nominatorFull := t.count(n.Nominator) >= MaxNominationsOfOne
	if !nominatorFull && (own || others < MaxNominations-MaxNominationsOfOne) {
		return victim, true
	}

	// There is no capacity. An unexpired nomination may displace an expired one of the same
	// nominator.
	if victim, ok := t.oldestExpired(now, n.Nominator); ok && now.Unix() < n.NotAfter {
		return victim, true
	}
	if nominatorFull {
		return victim, false
	}
	return t.fairShareVictim(n.Nominator)
}

// timely reports whether the nomination is neither outdated nor too far in the future.
func timely(n pki.Nomination, now time.Time) bool {
	postdated := n.NotBefore > now.Add(pki.MaxTokenLife).Unix()
	return !outdatedNomination(n.NotAfter, now) && !postdated
}

// supersedes reports whether n is a newer version of the stored nomination with its token ID. The
// nominators can differ only if two token IDs collide.
func supersedes(n, stored pki.Nomination) bool {
	return stored.Nominator == n.Nominator && stored.Version < n.Version
}

// mayNominate reports whether this node knows the member, and its chain allows it to nominate.
func (t *NominationTable) mayNominate(member pki.Key) bool {
	chain, _ := t.cfg.Member(member.ID()) // the zero chain of an unknown member may not nominate
	return chain.MayNominate()
}

func (t *NominationTable) knows(member pki.Key) bool {
	_, known := t.cfg.Member(member.ID())
	return known
}

// count returns the number of nominations of one nominator.
func (t *NominationTable) count(nominator pki.Key) (n int) {
	for i := range t.entries {
		if t.entries[i].Nominator == nominator {
			n++
		}
	}
	return n
}

// oldestExpired returns the token of a nominator that expired first, if any has expired, so that a
// valid one can displace it. Forget is not enough, because it drops nothing on a node that never
// runs for clockTrust.
func (t *NominationTable) oldestExpired(now time.Time, nominator pki.Key) (victim pki.TokenID, ok bool) {
	earliest := now.Unix() + 1
	for i, n := range t.entries {
		if n.Nominator == nominator && n.NotAfter < earliest {
			earliest = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}

// fairShareVictim selects the nomination to drop from a full table for a new one of the given
// nominator. It prefers those of unknown nominators. Otherwise, it takes one of the nominator with
// the most nominations, if that has at least two more than the given nominator. Among the
// candidates, it takes the earliest to expire. A member that issues thousands thus cannot displace
// the few of another, and every member in a view keeps some.
func (t *NominationTable) fairShareVictim(nominator pki.Key) (victim pki.TokenID, ok bool) {
	self := t.cfg.Identity.Key()
	// A nominator's weight is its number of nominations. That of this node stays 0, which protects
	// its own.
	weight := map[pki.Key]int{self: 0}
	for _, n := range t.entries {
		_, seen := weight[n.Nominator]
		switch {
		case n.Nominator == self:
		case !seen && !t.knows(n.Nominator):
			weight[n.Nominator] = MaxNominations // so that unknown nominators go first
		default:
			weight[n.Nominator]++
		}
	}

	// Find the greatest weight above this threshold, and the earliest expiry for that weight.
	maxWeight := weight[nominator] + 1
	earliest := int64(0)
	for i, n := range t.entries {
		w := weight[n.Nominator]
		winsTie := ok && w == maxWeight && n.NotAfter < earliest
		if w > maxWeight || winsTie {
			maxWeight = w
			earliest = n.NotAfter
			victim = t.ids[i]
			ok = true
		}
	}
	return victim, ok
}

const (
	nominationKeptFor = 24 * time.Hour // after a nomination expires
	clockTrust        = time.Hour      // how long after a start or a clock change nothing is dropped
)

// A clock detects changes of the wall clock, so that a wrong time does not drop valid records for
// good.
type clock struct {
	wall              time.Time     // the wall clock at the last reading
	uptime, changedAt time.Duration // monotonic time since the start, at the last reading and the last change
}

// steady records a reading of the wall clock and of the monotonic time since the start. It reports
// whether the two have advanced together, within pki.Tolerance per reading, for at least clockTrust.
func (c *clock) steady(wall time.Time, uptime time.Duration) bool {
	jump := wall.Sub(c.wall) - (uptime - c.uptime)
	if !c.wall.IsZero() && jump.Abs() > pki.Tolerance {
		c.changedAt = uptime
	}
	c.wall, c.uptime = wall, uptime
	return uptime-c.changedAt >= clockTrust
}

// outdatedNomination reports whether a nomination's expiry is more than nominationKeptFor ago, so that no member needs it.
func outdatedNomination(notAfter int64, now time.Time) bool {
	return now.Add(-nominationKeptFor).Unix() > notAfter
}

// Forget drops nominations that expired long ago, with their claims. It is called about once a minute.
func (t *NominationTable) Forget(now time.Time) {
	// This need not wait for a steady clock, because a refusal that is dropped early costs only one transfer.
	t.forgetRefusals(now)

	// Round(0) strips the monotonic reading, which leaves the wall clock.
	if !t.clock.steady(now.Round(0), now.Sub(t.began)) {
		return
	}
	kept := make([]SignedNomination, 0, len(t.entries))
	keptIDs := make([]pki.TokenID, 0, len(t.ids))
	for i, n := range t.entries {
		if outdatedNomination(n.NotAfter, now) {
			t.changes.drop = append(t.changes.drop, t.ids[i])
		} else {
			kept = append(kept, n)
			keptIDs = append(keptIDs, t.ids[i])
		}
	}
	if len(kept) < len(t.entries) {
		t.entries, t.ids = kept, keptIDs
		t.rehash()
		t.dropClaims()
	}
}

// dropClaims forgets the claims on tokens whose nominations are gone.
func (t *NominationTable) dropClaims() {
	maps.DeleteFunc(t.claims, func(k claimKey, _ ClaimRecord) bool {
		_, ok := t.find(k.token)
		return !ok
	})
}

// RevokeOutstanding revokes every token of this node that has uses left, and returns the new
// records. It is for a table restored from a backup, which may lack later uses and revocations. It
// first stores the nominations in newer, which come from the state that the backup replaces.
func (t *NominationTable) RevokeOutstanding(now time.Time, newer []SignedNomination) ([]pki.Nomination, error) {
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	for _, n := range newer {
		if victim, ok := t.decide(now, n.Nomination); ok {
			t.take(n, victim)
		}
	}
	t.rehash()
	var revoked []pki.Nomination
	for _, held := range t.Nominations() {
		if !t.outstanding(now, held.Nomination) {
			continue
		}
		n := finalRevocation(now, held.Nomination)
		if err := t.renew(n); err != nil {
			return nil, fmt.Errorf("revoke token %s: %w", n.TokenID(), err)
		}
		revoked = append(revoked, n)
	}
	return revoked, nil
}

// revokeIfLost returns the record to store for a new nomination from a peer: n itself, or its
// revocation if n is a token of this node that has uses left. A node saves its tokens before it
// reveals them. A peer can therefore have newer information about one only if this node has lost
// state, through a restore or with its state file, and may not know all uses of the token.
func (t *NominationTable) revokeIfLost(now time.Time, n SignedNomination) (SignedNomination, error) {
	if !t.outstanding(now, n.Nomination) {
		return n, nil
	}
	revoked := finalRevocation(now, n.Nomination)
	signed, err := revoked.Sign(t.cfg.Identity)
	return SignedNomination{revoked, signed}, err
}

// outstanding reports whether n is a token of this node that has uses left.
func (t *NominationTable) outstanding(now time.Time, n pki.Nomination) bool {
	return t.own(n) && n.RevokedAt == 0 && n.Used < n.Uses && !outdatedNomination(n.NotAfter, now)
}

// finalRevocation revokes n with a version above any that peers may hold. They may hold one more
// version for each remaining use, and the highest version wins.
func finalRevocation(now time.Time, n pki.Nomination) pki.Nomination {
	n.Version += uint64(n.Uses - n.Used)
	return n.Revoked(now)
}
