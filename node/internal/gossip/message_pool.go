package gossip

import (
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/view"
)

// maxSpare limits the buffers of each type in a Spare.
const maxSpare = 1 << 10

// A Spare is a pool of message buffers and scratch memory. All machines of a simulation share one,
// which keeps the memory in the processor's cache. A nil Spare recycles nothing. Real nodes use
// nil, because the machine cannot know when their messages have been sent.
type Spare struct {
	digests        [][]view.Version
	heartbeatLists [][]IndexedHeartbeat
	held           [][]*view.Entry // the peers of digests
	sends          [][]Send
	work           scratch
}

// scratch is working memory whose content does not outlast a turn.
type scratch struct {
	latencies latency.TrackerScratch
	indexes   []int // view indexes of the peers that may be joined
	ids       []byte
	free      []int // indexes of active peers, to draw a partner from
	warm      []int
	fresh     []IndexedHeartbeat
	me        view.Entry // this node's own record
}

// Done recycles a turn's list of sends, once the driver has copied each of them.
func (s *Spare) Done(sends []Send) {
	if s == nil {
		return
	}
	clear(sends)
	s.sends = withBuffer(s.sends, sends)
}

// Take recycles the buffers of a completed exchange. No copy of either message may remain.
func (s *Spare) Take(req ExchangeRequest, resp ExchangeResponse) {
	if s == nil {
		return
	}
	s.digests = withBuffer(s.digests, req.Digest)
	s.heartbeatLists = withBuffer(withBuffer(s.heartbeatLists, req.Heartbeats), resp.Heartbeats)
}

// withBuffer returns the pool with buf added and emptied, unless buf has no capacity or the pool is full.
func withBuffer[T any](pool [][]T, buf []T) [][]T {
	if cap(buf) == 0 || len(pool) >= maxSpare {
		return pool
	}
	return append(pool, buf[:0])
}

// takeBuffer removes and returns the most recently used buffer in the pool, or nil if the pool is empty.
func takeBuffer[T any](pool *[][]T) (buf []T) {
	if n := len(*pool) - 1; n >= 0 {
		buf, *pool = (*pool)[n], (*pool)[:n]
	}
	return buf
}

// recycle takes back the buffer that held the view entries of a digest.
func (s *Spare) recycle(held []*view.Entry) {
	if s != nil {
		s.held = withBuffer(s.held, held)
	}
}

// heartbeats returns an empty buffer for n heartbeats.
func (s *Spare) heartbeats(n int) []IndexedHeartbeat {
	if s == nil {
		return make([]IndexedHeartbeat, 0, n)
	}
	if b := takeBuffer(&s.heartbeatLists); cap(b) >= n {
		return b
	}
	return make([]IndexedHeartbeat, 0, MaxHeartbeats)
}
