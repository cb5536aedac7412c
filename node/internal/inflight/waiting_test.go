package inflight

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Memory pressure closes the connection that has waited longest, before any call of a caller that is present. It spares
// an idle session, which holds nothing.
func TestMemoryLimitClosesTheLongestWaitingConnection(t *testing.T) {
	withFixture(t, true, func(s *fixture) {
		s.kind = Member
		idle, longest, shorter := s.open(workload{calls: 1}), s.open(workload{calls: 1, size: 40}), s.open(workload{calls: 1, size: 40})
		idle.conn.SetWaiting(time.Now().Add(-time.Hour), 100)
		longest.conn.SetWaiting(time.Now().Add(-time.Minute), leastWaiting)
		shorter.conn.SetWaiting(time.Now(), 2*leastWaiting)
		present := s.open(workload{calls: 3, size: 10, stalled: true})
		if !longest.closed.Load() {
			t.Error("the connection that has waited longest is still open")
		}
		s.expectUnharmed(idle, shorter, present)
	})
}

// At a limit on calls, a new call displaces those of the connection that has waited longest. A member displaces only its own.
func TestNewCallsDisplaceWaitingOnes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		tracker := NewTracker(Config{})
		rule := tracker.NewRule(Server, "ssh", allow.Of(config.Allow("*")))
		open := func(member byte, calls int) (conn *Conn, closed *atomic.Bool, err error) {
			closed = new(atomic.Bool)
			conn = tracker.Open(Member, func() { closed.Store(true) })
			for range calls {
				_, err = rule.Begin(t.Context(), conn, pki.Member{ID: pki.ID{member}}, func(*status.Status) {})
			}
			synctest.Wait()
			return conn, closed, err
		}

		var closed []*atomic.Bool
		for member := range byte(MaxInbound / MaxPerMember) {
			conn, isClosed, err := open(1+member, MaxPerMember)
			testutil.NoError(t, err)
			if closed = append(closed, isClosed); member > 0 {
				conn.SetWaiting(time.Now().Add(-time.Duration(member)*time.Second), 0)
			}
		}

		if _, _, err := open(1, 1); err == nil {
			t.Error("a member at its own limit has displaced another")
		}
		if _, _, err := open(9, 1); err != nil || closed[0].Load() || closed[1].Load() || closed[2].Load() || !closed[3].Load() {
			t.Errorf("got %v, want the call to displace only the connection that has waited longest", err)
		}
	})
}
