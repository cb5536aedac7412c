// Package tokens maintains the public records (nominations) of the network's join tokens. It also
// issues this node's tokens and admits the nodes that present them.
package tokens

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

// Bounds of a table, and of what one message carries of it.
const (
	MaxNominations = 2048     // held here, of all members
	MaxOfOne       = 1024     // of one nominator
	MaxClaims      = 65_536   // of this node's own tokens
	MaxBatch       = 64       // nominations that one message brings
	maxBatchBytes  = 48 << 10 // of nominations that one message brings
)

// Config is what a table needs to know of its node.
type Config struct {
	Identity *pki.Identity
	Genesis  pki.Genesis
	Chain    pki.Chain
	Random   *rand.Rand // draws what an answer begins with
	Secrets  io.Reader  // makes tokens
	Restored bool       // the node's state comes from a backup

	// Member gives the chain of a member that this node knows, else none.
	Member func(pki.ID) (chain pki.Chain, known bool)
	// Out reports why a chain makes nobody a member; nil for a table whose network evicts nobody.
	Out func(pki.Chain) error
}

// Sealed is a nomination with the envelope that it came in.
type Sealed struct {
	pki.Nomination
	Sealed pki.Envelope
}

// A Version says which state of a nomination is held.
type Version struct {
	Token   pki.TokenID
	Version uint64
}

// A ClaimRecord is a use of a token of this node, with the admission that it led to.
type ClaimRecord struct {
	Token  pki.TokenID
	Joiner pki.ID
	At     int64  // Unix seconds
	Chain  []byte // pki.Chain of the joiner
}

// A Table holds the nominations of all members, and the claims on this node's own tokens. Like the machine that it belongs to it has no clock,
// file or goroutine, and is not safe for concurrent use.
//
//  1. entries are ordered by token ID, none twice, and ids are theirs.
//  2. The nominator of an ID never changes: another's nomination of the same token key has another ID.
//  3. hash is over every token ID and version.
type Table struct {
	cfg     Config
	entries []Sealed
	ids     []pki.TokenID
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

// changes are what is not on disk yet.
type changes struct {
	put    []Sealed
	drop   []pki.TokenID
	claims []ClaimRecord
}

// New makes the table of a node that starts now, from what was saved.
func New(cfg Config, now time.Time, nominations []Sealed, claims []ClaimRecord) *Table {
	t := &Table{cfg: cfg, began: now, claims: map[claimKey]ClaimRecord{}}
	for _, n := range nominations {
		t.set(n)
	}
	t.rehash()
	for _, c := range claims {
		t.claims[claimKey{c.Token, c.Joiner}] = c
	}
	return t
}

// Changes hands over what must be on disk before any other node hears of it: nominations by token ID, those to drop with their claims, and new
// claims.
func (t *Table) Changes() (put []Sealed, drop []pki.TokenID, claims []ClaimRecord) {
	c := t.changes
	t.changes = changes{}
	return c.put, c.drop, c.claims
}

// Nominations are all that are held, ordered by token ID. The list never changes.
func (t *Table) Nominations() []Sealed { return t.entries }

// Claims are all that are held on this node's own tokens, in no order.
func (t *Table) Claims() []ClaimRecord { return slices.Collect(maps.Values(t.claims)) }

// Nomination finds the statement behind a token, of this node or of another.
func (t *Table) Nomination(token pki.TokenID) (pki.Nomination, bool) {
	if i, ok := t.find(token); ok {
		return t.entries[i].Nomination, true
	}
	return pki.Nomination{}, false
}

// Hash differs where two tables do.
func (t *Table) Hash() uint64 { return t.hash }

// Versions are of all nominations held, for a member whose hash differs.
func (t *Table) Versions() []Version {
	out := make([]Version, 0, len(t.entries))
	for i, n := range t.entries {
		out = append(out, Version{t.ids[i], n.Version})
	}
	return out
}

// Newer gathers what the versions lack, as much as one message carries. It begins at a place drawn at random: what the other member has no use for
// must not stand before the rest for ever.
func (t *Table) Newer(versions []Version) (out []Sealed) {
	held := make(map[pki.TokenID]uint64, len(versions))
	for _, v := range versions {
		held[v.Token] = v.Version
	}
	start, size := t.cfg.Random.IntN(1+len(t.entries)), 0
	for k := range t.entries {
		i := (k + start) % len(t.entries)
		n := t.entries[i]
		if v, ok := held[t.ids[i]]; ok && v >= n.Version {
			continue
		}
		size += len(n.Sealed.Payload) + 128
		if len(out) == MaxBatch || size > maxBatchBytes {
			break
		}
		out = append(out, n)
	}
	return out
}

func (t *Table) own(n pki.Nomination) bool { return n.Nominator == t.cfg.Identity.Key() }

func (t *Table) find(id pki.TokenID) (int, bool) {
	return slices.BinarySearchFunc(t.ids, id, func(a, b pki.TokenID) int { return strings.Compare(string(a[:]), string(b[:])) })
}

// set leaves the hash as it is, and nobody else may hold the entries.
func (t *Table) set(n Sealed) {
	id := n.TokenID()
	i, ok := t.find(id)
	if ok {
		t.entries[i] = n
		return
	}
	t.entries, t.ids = slices.Insert(t.entries, i, n), slices.Insert(t.ids, i, id)
}

func (t *Table) rehash() {
	h := sha256.New()
	for i, n := range t.entries {
		h.Write(t.ids[i][:])
		_ = binary.Write(h, binary.BigEndian, n.Version)
	}
	t.hash = binary.BigEndian.Uint64(h.Sum(nil))
}
