package engine

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits of a [ReplayGuard].
const (
	MaxReplaySenders    = 1024 // with a recent query
	MaxReplaysPerSender = 256  // queries that are remembered individually

	// SignedQueryLife is how long a signed query is valid: the longest budget, plus the clock tolerance.
	SignedQueryLife = 30*time.Second + pki.Tolerance
)

// lease is how far a saved mark is ahead of its sender's latest query. It limits the writes to ten a
// second per sender.
const lease = 100 * time.Millisecond

// Errors returned by [ReplayGuard.Accept].
var (
	ErrExpired  = errors.New("the query has expired; check the clocks of both nodes")
	ErrReplayed = errors.New("the query has been received before, or is older than those that have")
)

// ReplayMarks maps each sender to a time, in Unix milliseconds on its clock. No query that it sent later
// has been accepted. The mark of the zero ID applies to all senders.
type ReplayMarks map[pki.ID]int64

type query struct {
	id   [16]byte
	time int64
}

type sender struct {
	floor  int64 // queries up to this time are rejected
	mark   int64
	recent []query
}

// A ReplayGuard remembers the queries that a node has accepted. It is safe for concurrent use.
type ReplayGuard struct {
	save func(ReplayMarks) error

	mu      sync.Mutex
	senders map[pki.ID]*sender
}

// NewReplayGuard returns a guard that rejects all queries up to the saved marks. It calls save before it
// accepts a query that the saved marks do not cover.
func NewReplayGuard(saved ReplayMarks, save func(ReplayMarks) error) *ReplayGuard {
	g := &ReplayGuard{save: save, senders: map[pki.ID]*sender{}}
	for id, mark := range saved {
		g.senders[id] = &sender{floor: mark, mark: mark}
	}
	return g
}

// CheckQueryTime returns [ErrExpired] if a query with the given time is not valid now.
func CheckQueryTime(now time.Time, sent int64) error {
	if sent < now.Add(-SignedQueryLife).UnixMilli() || sent > now.Add(pki.Tolerance).UnixMilli() {
		return ErrExpired
	}
	return nil
}

// Accept records a query, or returns an error if it must not be acted on.
func (g *ReplayGuard) Accept(now time.Time, from pki.ID, id [16]byte, sent int64) error {
	if err := CheckQueryTime(now, sent); err != nil {
		return err
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	if all := g.senders[pki.ID{}]; all != nil && sent <= all.floor {
		return ErrReplayed
	}
	s := cmp.Or(g.senders[from], &sender{})
	q := query{id, sent}
	if sent <= s.floor || slices.Contains(s.recent, q) {
		return ErrReplayed
	}

	if sent > s.mark {
		if err := g.advance(now, from, sent+lease.Milliseconds()); err != nil {
			return err
		}
		s.mark = sent + lease.Milliseconds()
		g.senders[from] = s
	}

	s.recent = append(s.recent, q)
	if len(s.recent) > MaxReplaysPerSender {
		// Raising the floor keeps the forgotten query from being accepted again.
		s.floor = max(s.floor, s.recent[0].time)
		s.recent = s.recent[1:]
	}
	return nil
}

// advance saves a new mark for a sender, and forgets the senders whose queries have all expired.
func (g *ReplayGuard) advance(now time.Time, from pki.ID, mark int64) error {
	maps.DeleteFunc(g.senders, func(_ pki.ID, s *sender) bool { return s.mark < now.Add(-SignedQueryLife).UnixMilli() })
	marks := ReplayMarks{}
	for id, s := range g.senders {
		marks[id] = s.mark
	}
	marks[from] = mark
	if len(marks) > MaxReplaySenders {
		return fmt.Errorf("more than %d members have sent a signed query recently", MaxReplaySenders)
	}
	if err := g.save(marks); err != nil {
		return fmt.Errorf("cannot record the query: %w", err)
	}
	return nil
}
