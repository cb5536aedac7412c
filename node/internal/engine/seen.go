package engine

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// sweepEvery is how often expired IDs are removed.
const sweepEvery = time.Second

// seen remembers the IDs of up to MaxSeen queries, so that the node processes each query once.
//
// A full table forgets the oldest finished query of the sender that has the most. Finished queries
// therefore never block new ones, and one sender cannot displace the IDs of the others. A running
// query is never forgotten.
type seen struct {
	until    map[ID]time.Time
	finished map[pki.ID][]ID // by sender, oldest first
	swept    time.Time
}

func newSeen() *seen { return &seen{until: map[ID]time.Time{}, finished: map[pki.ID][]ID{}} }

func (s *seen) knows(id ID) bool {
	_, ok := s.until[id]
	return ok
}

// add records a query that starts now. The caller must call finish when it ends.
func (s *seen) add(id ID, until time.Time) {
	if len(s.until) >= MaxSeen {
		s.evictOne()
	}
	s.until[id] = until
}

// finish records that a query from a sender has ended, so its ID may be evicted or expire.
func (s *seen) finish(id ID, from pki.ID) { s.finished[from] = append(s.finished[from], id) }

// evictOne forgets one finished query. There always is one, because MaxSeen exceeds MaxRunning.
func (s *seen) evictOne() {
	var sender pki.ID
	var longest []ID
	for from, ids := range s.finished { // the order only breaks ties
		if len(ids) > len(longest) {
			sender, longest = from, ids
		}
	}
	delete(s.until, longest[0])
	s.keep(sender, longest[1:])
}

// sweep forgets the finished queries that have expired.
func (s *seen) sweep(now time.Time) {
	if now.Sub(s.swept) < sweepEvery {
		return
	}
	s.swept = now
	for from, ids := range s.finished { // the order does not matter
		s.keep(from, slices.DeleteFunc(ids, func(id ID) bool {
			expired := !now.Before(s.until[id])
			if expired {
				delete(s.until, id)
			}
			return expired
		}))
	}
}

// keep replaces the list of a sender's finished queries, and forgets the sender if the list is empty.
func (s *seen) keep(from pki.ID, ids []ID) {
	if len(ids) == 0 {
		delete(s.finished, from)
	} else {
		s.finished[from] = ids
	}
}
