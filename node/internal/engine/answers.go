package engine

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// Ranks of ordinary answers. A peer's own answer replaces one that others relayed in its name. A node
// that refused an unsigned copy of a query may also have answered the signed one.
const (
	refused uint64 = iota
	relayed
	firsthand
)

// An answerSet holds one answer per node, within a limit on their number and total size. Of two
// answers for the same node, it keeps the one with the higher rank, or else the first.
type answerSet struct {
	maxCount int
	maxBytes int

	answers []fanout.Answer
	ranks   []uint64       // parallel to answers
	at      map[pki.ID]int // index into answers
	size    int
	leftOut int
}

// add stores a, unless the set has an answer of at least that rank for the same node. It returns false
// only if a does not fit, and then counts it in leftOut. An answer of lower rank is removed even then.
func (s *answerSet) add(a fanout.Answer, rank uint64) bool {
	i, known := s.at[a.ID]
	if known && rank <= s.ranks[i] {
		return true
	}
	if known {
		s.remove(i)
	}
	if len(s.answers) >= s.maxCount || s.size+answerSize(a) > s.maxBytes {
		s.leaveOut(1)
		return false
	}
	if s.at == nil {
		s.at = map[pki.ID]int{}
	}
	s.at[a.ID] = len(s.answers)
	s.answers = append(s.answers, a)
	s.ranks = append(s.ranks, rank)
	s.size += answerSize(a)
	return true
}

// remove deletes the answer at index i by moving the last answer into its place.
func (s *answerSet) remove(i int) {
	gone, last := s.answers[i], len(s.answers)-1
	s.answers[i], s.ranks[i] = s.answers[last], s.ranks[last]
	s.at[s.answers[i].ID] = i
	s.answers, s.ranks = s.answers[:last], s.ranks[:last]
	delete(s.at, gone.ID)
	s.size -= answerSize(gone)
}

func (s *answerSet) has(id pki.ID) bool {
	_, ok := s.at[id]
	return ok
}

func (s *answerSet) leaveOut(n int) { s.leftOut = min(s.leftOut+n, MaxLeftOut) }

// sorted returns the answers by hop count, then by elapsed time.
func (s *answerSet) sorted() []fanout.Answer {
	out := slices.Clone(s.answers)
	slices.SortStableFunc(out, func(a, b fanout.Answer) int {
		return cmp.Or(cmp.Compare(a.Hops, b.Hops), cmp.Compare(a.Elapsed, b.Elapsed))
	})
	return out
}
