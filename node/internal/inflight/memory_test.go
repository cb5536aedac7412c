package inflight

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

const testWindow, testLimit = 8, 100

// A client is a connection whose calls each hold some of a fake heap until they end.
type client struct {
	conn           *Conn
	aborted, calls atomic.Int64
	closed         atomic.Bool
}

// A fixture is a tracker with a fake heap.
type fixture struct {
	*testing.T
	tracker *Tracker
	rule    *Rule
	heap    atomic.Int64
	ends    []func()
	kind    Kind // of the next connection
}

// withFixture runs f in virtual time. It then ends all calls, and checks that the tracker has released everything.
func withFixture(t *testing.T, ownsHeap bool, f func(s *fixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &fixture{T: t}
		s.tracker = NewTracker(Config{Window: testWindow, MaxMessage: 4, OwnsHeap: ownsHeap, heap: func(bool) int64 { return s.heap.Load() }})
		s.tracker.SetMemory(testLimit)
		s.rule = s.tracker.NewRule(Client, "a.B", allow.List{})
		f(s)
		for _, end := range s.ends {
			end()
		}
		time.Sleep(time.Second)
		if s.tracker.watching.Load() {
			t.Error("an idle tracker still checks its memory")
		}
		for conn := range s.tracker.conns {
			conn.Closed()
			conn.Queued(1) // a handler can outlive its connection
		}
		if b := s.tracker.Budget(); !b.Fits(testLimit/8) || b.Fits(testLimit/8+1) {
			t.Error("closed connections have not returned exactly their backlogs to the budget")
		}
	})
}

// open adds a client with calls that hold size bytes each, and backlog bytes that only closing frees.
func (s *fixture) open(calls int, size int64, stalled bool, backlog int) *client {
	c := &client{}
	c.conn = s.tracker.Open(s.kind, func() {
		c.closed.Store(true)
		s.heap.Add(-c.calls.Swap(0)*size - int64(backlog))
		c.conn.Closed()
	})
	c.conn.Queued(backlog)
	s.heap.Add(int64(backlog))
	for range calls {
		call, err := s.rule.Begin(context.Background(), c.conn, pki.Member{}, func(why *status.Status) {
			if why.Code() == codes.ResourceExhausted {
				c.aborted.Add(1)
				c.calls.Add(-1)
				s.heap.Add(-size)
			}
		})
		if err != nil {
			s.Fatal(err)
		}
		if stalled {
			call.Sending(Response, 0)
		}
		c.calls.Add(1)
		s.heap.Add(size)
		s.ends = append(s.ends, func() { _ = call.End(nil) })
	}
	time.Sleep(time.Second)
	return c
}

// expectUnharmed checks that none of the clients was closed or had a call aborted.
func (s *fixture) expectUnharmed(clients ...*client) {
	s.Helper()
	if slices.ContainsFunc(clients, func(c *client) bool { return c.closed.Load() || c.aborted.Load() > 0 }) {
		s.Error("a client that did not cause the overload was closed or had a call aborted")
	}
}

func TestMemoryLimitHarmsOnlyTheCause(t *testing.T) {
	for name, cause := range map[string]func(s *fixture) *client{
		"streams that are not read":     func(s *fixture) *client { return s.open(30, testWindow, true, 0) },
		"responses that are not read":   func(s *fixture) *client { return s.open(1, 0, false, 2*testLimit) },
		"a few messages that never end": func(s *fixture) *client { return s.open(20, 12, false, 0) },
		"a member that reads no responses": func(s *fixture) *client {
			s.kind = Member
			return s.open(1, 0, false, 2*testLimit)
		},
		"messages that never end": func(s *fixture) *client { return s.open(100, 2, false, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, true, func(s *fixture) {
				busy := s.open(15, 0, false, 0)
				slow := s.open(2, testWindow, true, 0) // stalled for longer than the cause
				cause(s)
				s.expectUnharmed(busy, slow)
				if s.heap.Load() > testLimit {
					t.Errorf("%d bytes are in use, want at most %d", s.heap.Load(), testLimit)
				}
			})
		})
	}
}

// A member's connection also carries the calls of clients that do read.
func TestMemberConnectionOutlivesItsStalledCalls(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		s.kind = Member
		if c := s.open(12, testWindow, true, 60); c.closed.Load() || c.aborted.Load() == 0 {
			t.Errorf("got %d aborted calls and closed=%t, want aborted calls on an open connection",
				c.aborted.Load(), c.closed.Load())
		}
	})
}

func TestStalledCallsWithinTheLimitContinue(t *testing.T) {
	withFixture(t, true, func(s *fixture) { s.expectUnharmed(s.open(90, 1, true, 0)) })
}

// The heap of an application that embeds a node says nothing about the node's calls.
func TestApplicationHeapIsNotBlamedOnCalls(t *testing.T) {
	withFixture(t, false, func(s *fixture) {
		s.heap.Store(100 * testLimit)
		busy, slow := s.open(500, 0, false, 0), s.open(2, testWindow, true, 0)
		s.expectUnharmed(busy, slow)
		stuck := s.open(30, testWindow, true, 0)
		s.expectUnharmed(busy, slow)
		if (stuck.calls.Load()+2)*testWindow > testLimit {
			t.Errorf("%d stalled calls remain, more than fit within the memory limit", stuck.calls.Load())
		}
	})
}

// Ending all stalled calls does not free enough, and another call keeps a small request for a retry.
func TestCallThatHoldsLittleIsSpared(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		small := s.open(1, 0, false, 0)
		for call := range small.conn.tracked {
			call.Keep(1)
		}
		cause := s.open(testLimit/testWindow-1, testWindow, true, 0)
		s.heap.Add(testLimit)
		time.Sleep(2 * checkEvery)
		s.heap.Add(-testLimit)
		s.expectUnharmed(small)
		if cause.aborted.Load() == 0 {
			t.Error("no stalled call was ended")
		}
	})
}
