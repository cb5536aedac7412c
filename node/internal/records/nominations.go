package records

import (
	"crypto/sha256"
	"encoding/binary"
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
