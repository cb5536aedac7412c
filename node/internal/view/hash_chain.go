package view

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	// HashChainLength is the number of heartbeats that one hash chain can authenticate. After that, a
	// node needs a new chain and therefore a new member record.
	HashChainLength   = 4096
	checkpointSpacing = 64

	// maxTrialSteps limits the hashes spent on a heartbeat that may belong to another hash chain. Honest
	// peers forward those for a while after a restart, and must not use up a message's hash budget.
	maxTrialSteps = 256
)

// A Link authenticates one heartbeat. Hashing it as many times as the heartbeat's sequence number
// yields the anchor in the signed member record. See Lamport, "Password authentication with
// insecure communication", CACM 1981.
type Link [16]byte

// next returns the link one step closer to the anchor.
func (l Link) next(id pki.ID, incarnation uint64) Link {
	// The hash covers a domain label, the ID, the incarnation and the link.
	var b [len("g2g/ladder/v1") + 32 + 8 + 16]byte
	n := copy(b[:], "g2g/ladder/v1")
	n += copy(b[n:], id[:])
	binary.BigEndian.PutUint64(b[n:], incarnation)
	copy(b[n+8:], l[:])
	sum := sha256.Sum256(b[:])
	return Link(sum[:16])
}

// steps hashes the link n times.
func (l Link) steps(id pki.ID, incarnation, n uint64) Link {
	for range n {
		l = l.next(id, incarnation)
	}
	return l
}

// A HashChain is a node's own hash chain. It can produce the links from 1 to HashChainLength, but stores
// only one in every checkpointSpacing.
type HashChain struct {
	id          pki.ID
	incarnation uint64
	checkpoints [HashChainLength/checkpointSpacing + 1]Link // links at multiples of the spacing; [0] is the anchor
	segment     [checkpointSpacing]Link                     // the links up to checkpoint segmentEnd
	segmentEnd  uint64                                      // 0 until segment is filled
}

// NewHashChain generates a hash chain. Outside of tests and simulations, random must be
// cryptographically secure.
func NewHashChain(random io.Reader, id pki.ID, incarnation uint64) (*HashChain, error) {
	l := &HashChain{id: id, incarnation: incarnation}
	top := &l.checkpoints[len(l.checkpoints)-1]
	if _, err := io.ReadFull(random, top[:]); err != nil {
		return nil, fmt.Errorf("generate heartbeat hash chain: %w", err)
	}
	for i := len(l.checkpoints) - 2; i >= 0; i-- {
		l.checkpoints[i] = l.checkpoints[i+1].steps(id, incarnation, checkpointSpacing)
	}
	return l, nil
}

// Anchor returns the end of the chain, which goes in the member record.
func (l *HashChain) Anchor() Link { return l.checkpoints[0] }

// Link returns the link for a sequence number from 1 to HashChainLength. It computes and caches a
// segment at a time, because callers ask for consecutive links.
func (l *HashChain) Link(sequence uint64) Link {
	segmentEnd := (sequence + checkpointSpacing - 1) / checkpointSpacing
	if l.segmentEnd != segmentEnd {
		l.segmentEnd = segmentEnd
		link := l.checkpoints[segmentEnd]
		for i := len(l.segment) - 1; i >= 0; i-- {
			l.segment[i] = link
			link = link.next(l.id, l.incarnation)
		}
	}
	return l.segment[(sequence-1)%checkpointSpacing]
}

// A Heartbeat is a heartbeat: proof of a peer's progress, sent along with the version of its member
// record. A node produces one only by publishing its data signature.
type Heartbeat struct {
	Sequence uint64 // 1 to HashChainLength
	Age      time.Duration
	Link     Link
}

// proofs caches the recently verified links of one hash chain, indexed by sequence number modulo
// the array's length.
type proofs [256]proof

type proof struct {
	sequence uint64 // 0 if empty
	link     Link
}

// Proved caches the link of b as verified if the record is shared. See [MemberRecord.Share].
func (c *MemberRecord) Proved(b Heartbeat) {
	if c.shared != nil {
		*c.shared.proofs.at(b) = proof{b.Sequence, b.Link}
	}
}

// at returns the cache slot for b.
func (p *proofs) at(b Heartbeat) *proof { return &p[b.Sequence%uint64(len(p))] }

// verifyLink reports whether the link of b hashes to the last verified link, and so to the anchor.
// b must be newer than the stored heartbeat.
func (e *Entry) verifyLink(b Heartbeat) bool {
	if e.shared != nil && *e.shared.proofs.at(b) == (proof{b.Sequence, b.Link}) {
		return true
	}
	if b.Link.steps(e.ID, e.Incarnation, b.Sequence-e.HeartbeatSequence) != e.heartbeats.link {
		return false
	}
	e.Proved(b)
	return true
}
