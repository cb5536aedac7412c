// Package records holds a node's tables of signed records, with one family of files for each kind:
//
//   - nominations: the public records of join tokens, and the admission of nodes that present this node's tokens
//   - revocations: evictions, reinstatements and standing tokens
//   - grants: roles, and which of them an admission chain has
//   - broadcasts: recent ones, for members that missed them and for discarding duplicates
//   - cert_revocations: the member records that revoke certificates
//   - admissions: the admission chains of the members that the node has seen
//   - manifest: which of a node's samples exist
//
// A table decides which records to keep. The package does no I/O and keeps no token's secret. Package pki defines most
// of the formats, wire verifies the records, gossip spreads them, and store saves them.
package records

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/pki"
)

// MaxBatchBytes limits the total size of the records in one message.
const MaxBatchBytes = 48 << 10

// Limits of catching up, which the state machine and the code that admits calls both apply.
const (
	SuspendedAfter = 5 * time.Second  // without a turn of the event loop, which has one about every 2 s at least
	CatchUpLimit   = 10 * time.Second // how long a node waits for the records that it has missed

	// BriefCatchUp covers a pull from a running peer, without making a network that has lost a host wait for that host
	// at every restart.
	BriefCatchUp = 2 * time.Second
)

// ErrFull means that a change was refused because a table has no space for it.
var ErrFull = errors.New("the table is full")

// A Record reports an upper bound for its size in a message, in bytes.
type Record interface{ Size() int }

// Hash returns the hash of a table, given the sorted hashes of its records. It is 0 for an empty
// table.
func Hash(sorted []uint64) uint64 {
	if len(sorted) == 0 {
		return 0
	}
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, sorted) // a hash accepts every write
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// HashSet returns a set of the given hashes.
func HashSet(hashes []uint64) map[uint64]bool {
	set := make(map[uint64]bool, len(hashes))
	for _, h := range hashes {
		set[h] = true
	}
	return set
}

// Batch returns the longest prefix of list that fits into one message.
func Batch[R Record](list []R) []R {
	size := 0
	for i, r := range list {
		if size += r.Size(); size > MaxBatchBytes {
			return list[:i]
		}
	}
	return list
}

// Pick returns one batch of the records that skip does not match. It starts at a random position,
// so that records that the peer rejects cannot hide the others forever.
func Pick[R Record](all []R, random *rand.Rand, skip func(R) bool) []R {
	start := random.IntN(1 + len(all))
	return Batch(slices.DeleteFunc(slices.Concat(all[start:], all[:start]), skip))
}

// Limits of a [PushLimit].
const (
	PushBurst     = 64 // of one signer's records; then one per second
	maxPushLimits = 2048
)

// A PushLimit limits the pushes of each signer's records. Exchanges spread the rest of a flood. The
// zero value is ready to use.
type PushLimit struct{ bySigner map[pki.Key]*rate.Limiter }

// Allow reports whether a signer's new record may be pushed.
func (p *PushLimit) Allow(now time.Time, signer pki.Key) bool {
	if p.bySigner[signer] == nil {
		if p.bySigner == nil || len(p.bySigner) >= maxPushLimits {
			p.bySigner = map[pki.Key]*rate.Limiter{}
		}
		p.bySigner[signer] = rate.NewLimiter(1, PushBurst)
	}
	return p.bySigner[signer].AllowN(now, 1)
}

// An Audit describes a signed record for the audit trail.
type Audit struct {
	Signer  pki.ID
	Subject string // its ID if it is a known member, which then has a rate limit of its own
	Trusted bool   // the signer is this node or the founder key, so no rate limit applies
	Attrs   []any  // key-value pairs
}
