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

const (
	testWindow = 8   // bytes that the tracker assumes a stalled call to hold
	testLimit  = 100 // the memory limit, in bytes
)

// A client is a connection whose calls each hold some of a fake heap until they end.
type client struct {
	conn           *Conn
	aborted, calls atomic.Int64
	closed         atomic.Bool
}

// A fixture is a tracker with a fake heap.
type fixture struct {
	*testing.T
	tracker  *Tracker
	rule     *Rule
	heap     atomic.Int64
	overhead atomic.Int64
	ends     []func()
	kind     Kind // of the next connection
}

// withFixture runs f in virtual time. It then ends all calls, and checks that the tracker has released everything.
// ownsHeap is false for a node that shares its heap with an application.
func withFixture(t *testing.T, ownsHeap bool, f func(s *fixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &fixture{T: t}
		s.tracker = NewTracker(Config{
			Window: testWindow, MaxMessage: 4, OwnsHeap: ownsHeap,
			heap: func(bool) int64 { return s.heap.Load() }, overhead: s.overhead.Load,
		})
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
		// Messages may use an eighth of the limit, so exactly that much fits if nothing is reserved.
		if b := s.tracker.Budget(); !b.Fits(testLimit/8) || b.Fits(testLimit/8+1) {
			t.Error("closed connections have not returned exactly their backlogs to the budget")
		}
	})
}

// A workload describes the calls of one client.
type workload struct {
	calls   int
	size    int64 // bytes of the heap that each call holds
	stalled bool  // each call is blocked in sending a response
	backlog int   // bytes of queued responses, which only closing the connection frees
}

// open adds a client with a workload, and lets the tracker check its memory for a second.
func (s *fixture) open(w workload) *client {
	c := &client{}
	c.conn = s.tracker.Open(s.kind, func() {
		c.closed.Store(true)
		s.heap.Add(-c.calls.Swap(0)*w.size - int64(w.backlog))
		c.conn.Closed()
	})
	c.conn.Queued(w.backlog)
	s.heap.Add(int64(w.backlog))
	for range w.calls {
		call, err := s.rule.Begin(context.Background(), c.conn, pki.Member{}, func(why *status.Status) {
			if why.Code() == codes.ResourceExhausted {
				c.aborted.Add(1)
				c.calls.Add(-1)
				s.heap.Add(-w.size)
			}
		})
		if err != nil {
			s.Fatal(err)
		}
		if w.stalled {
			call.Sending(Response, 0)
		}
		c.calls.Add(1)
		s.heap.Add(w.size)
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

// Whichever way a client exceeds the memory limit, the heap returns below the limit, and other clients are unharmed.
func TestMemoryLimitHarmsOnlyTheCause(t *testing.T) {
	for name, cause := range map[string]func(s *fixture) *client{
		"streams that are not read": func(s *fixture) *client {
			return s.open(workload{calls: 30, size: testWindow, stalled: true})
		},
		"responses that are not read": func(s *fixture) *client {
			return s.open(workload{calls: 1, backlog: 2 * testLimit})
		},
		"a few messages that never end": func(s *fixture) *client {
			return s.open(workload{calls: 20, size: 12})
		},
		"a member that reads no responses": func(s *fixture) *client {
			s.kind = Member
			return s.open(workload{calls: 1, backlog: 2 * testLimit})
		},
		"messages that never end": func(s *fixture) *client {
			return s.open(workload{calls: 100, size: 2})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, true, func(s *fixture) {
				busy := s.open(workload{calls: 15})
				slow := s.open(workload{calls: 2, size: testWindow, stalled: true}) // stalled for longer than the cause
				cause(s)
				s.expectUnharmed(busy, slow)
				if s.heap.Load() > testLimit {
					t.Errorf("%d bytes are in use, want at most %d", s.heap.Load(), testLimit)
				}
			})
		})
	}
}

// A large overhead of the runtime leaves less memory for stalled calls, but harms no others.
func TestRuntimeOverheadEndsOnlyStalledCalls(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		idle := s.open(workload{calls: 60, size: 1})
		slow := s.open(workload{calls: 4, size: testWindow, stalled: true})
		s.expectUnharmed(idle, slow)

		s.overhead.Store(testLimit)
		time.Sleep(time.Second)
		s.expectUnharmed(idle)
		if slow.aborted.Load() == 0 {
			s.Error("got no aborted calls, want some of the stalled ones")
		}
	})
}

// Over the limit, a member's stalled calls are ended but its connection stays open, because that connection also
// carries the calls of clients that do read.
func TestMemberConnectionOutlivesItsStalledCalls(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		s.kind = Member
		if c := s.open(workload{calls: 12, size: testWindow, stalled: true, backlog: 60}); c.closed.Load() || c.aborted.Load() == 0 {
			t.Errorf("got %d aborted calls and closed=%t, want aborted calls on an open connection",
				c.aborted.Load(), c.closed.Load())
		}
	})
}

// The client's backlog exceeds the estimate for its stalled calls, but ending some of those frees enough.
func TestClientConnectionOutlivesItsStalledCalls(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		c := s.open(workload{calls: 5, size: 2 * testWindow, stalled: true, backlog: 45})
		if c.closed.Load() || c.calls.Load() == 0 || s.heap.Load() > testLimit {
			t.Errorf("got closed=%t, %d calls and %d bytes, want an open connection with calls, within the limit",
				c.closed.Load(), c.calls.Load(), s.heap.Load())
		}
	})
}

// Each tunnel has a client of its own, so the loopback that they share is the largest holder.
func TestCallsToOwnRoutesEndAtTheirClients(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		const tunnels = 7
		s.kind = Loopback
		loopback := s.open(workload{calls: tunnels, size: testWindow, stalled: true})
		s.kind = Local
		for range tunnels {
			s.open(workload{calls: 1, size: testWindow, stalled: true})
		}

		s.expectUnharmed(loopback)
		if s.heap.Load() > testLimit {
			t.Errorf("%d bytes are in use, want at most %d", s.heap.Load(), testLimit)
		}
	})
}

// The 90 stalled calls hold one byte each. They continue, although the tracker estimates a whole window for each.
func TestStalledCallsWithinTheLimitContinue(t *testing.T) {
	withFixture(t, true, func(s *fixture) { s.expectUnharmed(s.open(workload{calls: 90, size: 1, stalled: true})) })
}

// The heap of an application that embeds a node says nothing about the node's calls. Calls are ended only if their own
// estimates exceed the limit.
func TestApplicationHeapIsNotBlamedOnCalls(t *testing.T) {
	withFixture(t, false, func(s *fixture) {
		s.heap.Store(100 * testLimit)
		busy := s.open(workload{calls: 500})
		slow := s.open(workload{calls: 2, size: testWindow, stalled: true})
		s.expectUnharmed(busy, slow)
		stuck := s.open(workload{calls: 30, size: testWindow, stalled: true})
		s.expectUnharmed(busy, slow)
		if (stuck.calls.Load()+2)*testWindow > testLimit { // slow has the other two stalled calls
			t.Errorf("%d stalled calls remain, more than fit within the memory limit", stuck.calls.Load())
		}
	})
}

// A call that only keeps a small request for a retry is not ended, even if ending all stalled calls does not free
// enough.
func TestCallThatHoldsLittleIsSpared(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		small := s.open(workload{calls: 1})
		for call := range small.conn.tracked {
			call.Keep(1)
		}
		// The stalled calls fit within the limit, until the heap grows for two checks by memory that no call holds.
		cause := s.open(workload{calls: testLimit/testWindow - 1, size: testWindow, stalled: true})
		s.heap.Add(testLimit)
		time.Sleep(2 * checkEvery)
		s.heap.Add(-testLimit)
		s.expectUnharmed(small)
		if cause.aborted.Load() == 0 {
			t.Error("no stalled call was ended")
		}
	})
}

// A restart reports the calls that the node ends for lack of memory: all of them before the replacement, and afterward those
// that continue a tunnel.
func TestShedCallsAreCounted(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		fresh := s.open(workload{calls: 20, size: testWindow, stalled: true})
		if got, want := s.tracker.ShedCount(), int(fresh.aborted.Load()); want == 0 || got != want || s.tracker.ShedInherited() != 0 {
			s.Errorf("got %d calls and %d inherited ones, want %d and none", got, s.tracker.ShedInherited(), want)
		}

		before := s.tracker.ShedCount()
		s.tracker.mu.Lock()
		for call := range fresh.conn.tracked {
			call.SetInherited(true)
		}
		s.tracker.mu.Unlock()
		s.heap.Add(testLimit / 2)
		time.Sleep(time.Second)
		if got, want := s.tracker.ShedInherited(), int(fresh.aborted.Load())-before; want == 0 || got != want {
			s.Errorf("got %d inherited calls, want %d", got, want)
		}
	})
}
