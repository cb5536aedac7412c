package direct

import (
	"bytes"
	"crypto/tls"
	"math"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// direct returns a direct session with peer 1 that has carried some data, as the edge or else as the caller.
func (m *refusing) direct(t *testing.T, edge, programs bool) *Session {
	o := Origin{Path: "path"}
	if edge {
		o = Origin{Caller: callerAt, Edge: edgeAt}
	}
	s := m.session(t, 1, o)
	s.programs = programs
	s.remote = callerAt.Addr()
	m.start(s, Direct, callerAt)
	s.direct.Store(true)
	s.traffic.Store(8000)
	return s
}

// negotiate returns the state of a new outbound session with peer 1, and checks that it asks for an attempt only in
// the state Trying.
func (m *refusing) negotiate(t *testing.T) State {
	s, config := m.session(t, 1, Origin{Path: "path"}), &tls.Config{}
	s.Negotiate(config, pki.ID{1}, true)
	if asks := slices.Contains(config.NextProtos, Protocol); asks != (s.outcome.State == Trying) {
		t.Errorf("in state %d, the caller asks for an attempt: %t", s.outcome.State, asks)
	}
	return s.outcome.State
}

// Each row describes what happens after the last byte of a direct connection, which is reviewed once per second. It
// gives the second at which the connection counts as stalled, or 0 for never.
func TestWhenADirectConnectionHasStalled(t *testing.T) {
	for name, c := range map[string]struct {
		gossip    bool
		rtt       time.Duration
		reconnect int  // when another connection with the peer begins
		outage    int  // until when the peer is silent on all connections
		noticed   bool // gossip notices that outage
		data      int  // when other data than an answer arrives
		answer    int  // when the answer arrives
		want      int
	}{
		"flow dropped":                   {want: 6},
		"one direction dropped":          {data: 4, want: 12},
		"one direction resumes first":    {outage: 8, data: 8, answer: 16},
		"answered":                       {answer: 2},
		"answered on a slow path":        {rtt: 3 * time.Second, answer: 12},
		"outage and TCP's backoff":       {outage: 15, answer: 30},
		"closed during an outage":        {outage: 8, noticed: true},
		"peer gone":                      {outage: 100},
		"idle gossip":                    {gossip: true},
		"gossip that had to reconnect":   {gossip: true, reconnect: 3, want: 10},
		"idle flow that a NAT has ended": {gossip: true, reconnect: 31},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newRefusing()
			s := m.direct(t, true, !c.gossip)
			signs, got := Signs{LastRead: time.Now(), RTT: c.rtt}, 0
			for second := 1; second < 90 && got == 0; second++ {
				time.Sleep(time.Second)
				switch second {
				case c.reconnect:
					m.direct(t, true, false)
				case c.data:
					signs.LastRead = time.Now()
				case c.answer:
					s.Answered()
				}
				if c.answer > 0 && second >= c.answer {
					signs.LastRead = time.Now()
				}
				signs.Outage = c.noticed && second < c.outage
				if second >= c.outage {
					signs.PeerHeard = time.Now()
				}
				if s.Review(time.Now(), signs) == FallBack {
					got = second
				}
			}
			if got != c.want {
				t.Errorf("%s: stalled after %d s, want %d", name, got, c.want)
			}
		})
	}
}

// The probes after a use become rarer, until they only stand in for missing keepalive pings.
func TestProbesOfAnUnusedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, signs := newRefusing().direct(t, false, true), Signs{LastRead: time.Now()}
		var probes []int
		for second := 1; second <= 60; second++ {
			time.Sleep(time.Second)
			if s.Review(time.Now(), signs) == Probe {
				probes = append(probes, second)
				s.Answered()
				signs.LastRead = time.Now()
			}
		}
		if want := []int{1, 4, 13, 35, 57}; !slices.Equal(probes, want) {
			t.Errorf("probed at the seconds %v, want %v", probes, want)
		}
	})
}

// The backoff grows with each stall although the attempts in between succeed, and applies to calls in both directions.
func TestStallBackoffGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newRefusing()
		for _, want := range []time.Duration{time.Minute, 4 * time.Minute, 16 * time.Minute, time.Hour, time.Hour} {
			first, second := m.direct(t, true, true), m.direct(t, false, true)
			time.Sleep(time.Second)
			if !m.recordStall(first) || m.recordStall(second) {
				t.Fatal("two connections that stall together must start exactly one backoff")
			}
			time.Sleep(want - time.Second)
			state, _ := offer(m.session(t, 1, Origin{Caller: callerAt, Edge: edgeAt}))
			if asCaller := m.negotiate(t); state != Failed || asCaller != Stalled {
				t.Errorf("just before %s: offered state %d and called in state %d, want Failed and Stalled", want, state, asCaller)
			}
			time.Sleep(time.Second)
			if state := m.negotiate(t); state != Trying {
				t.Errorf("after %s: got state %d, want Trying", want, state)
			}
		}
	})
}

func TestStallBackoffEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newRefusing()
		s := m.direct(t, true, true)
		s.watch.stalled = m.recordStall(s)
		moved := Origin{Caller: netip.MustParseAddrPort("203.0.113.2:50000"), Edge: edgeAt}
		if state, _ := offer(m.session(t, 1, moved)); state != Trying {
			t.Errorf("the caller has another address: got state %d, want Trying", state)
		}
		s.Answered()
		s.Review(time.Now(), Signs{})
		if state := m.negotiate(t); state != Trying {
			t.Errorf("the connection has recovered: got state %d, want Trying", state)
		}
		m.recordStall(s)
		m.Moved(s.peer)
		if state := m.negotiate(t); state != Trying {
			t.Errorf("the edge has another address: got state %d, want Trying", state)
		}
	})
}

// The silence of a peer that has moved starts no backoff, whether the caller learns of the move before or after it.
func TestMoveIsNoStall(t *testing.T) {
	for _, newsFirst := range []bool{true, false} {
		m := newRefusing()
		s := m.direct(t, false, true)
		if newsFirst {
			m.Moved(s.peer)
			s.Suspect()
		} else {
			s.Suspect()
			m.Moved(s.peer)
		}
		if state := m.negotiate(t); state != Trying {
			t.Errorf("news first %t: got state %d, want Trying", newsFirst, state)
		}
	}
}

// A caller learns of the edge's backoff from the offer, and retries once when it ends.
func TestCallerFollowsTheStallOfTheEdge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edge, caller := newRefusing(), newRefusing()
		edge.recordStall(edge.direct(t, true, true))
		var wire bytes.Buffer
		_ = edge.session(t, 1, Origin{Caller: callerAt, Edge: edgeAt}).sendOffer(&wire)
		s := caller.session(t, 1, Origin{Path: "path"})
		s.programs = true
		_ = s.receiveOffer(&wire)
		if got := s.Outcome().State; got != Stalled {
			t.Errorf("got state %d, want Stalled", got)
		}
		early := caller.Retry(s.peer, true)
		time.Sleep(minStallBackoff + time.Second)
		if got := []bool{early, caller.Retry(s.peer, false), caller.Retry(s.peer, true)}; !slices.Equal(got, []bool{false, true, false}) {
			t.Errorf("retries during the backoff, after it, and again: got %v, want only the second", got)
		}
	})
}

// A peer cannot report a pause of more than an hour, and a node remembers only the latest 1,024 stalls. A stall affects
// only the connections with the peer that reported it.
func TestStallLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newRefusing()
		s := m.session(t, 1, Origin{Path: "path"})
		s.programs = true
		longestPause := AppendAddress([]byte{byte(Failed)}, netip.AddrPortFrom(netip.Addr{}, math.MaxUint16))
		testutil.NoError(t, s.receiveOffer(bytes.NewReader(longestPause)))
		time.Sleep(time.Hour - time.Second)
		if m.Retry(s.peer, false) {
			t.Error("got a retry during the reported pause")
		}
		time.Sleep(time.Second)
		if !m.Retry(s.peer, false) {
			t.Error("got no retry an hour after the peer reported a longer pause")
		}

		stalled := m.direct(t, true, true)
		for range 1100 {
			stalled.remote = stalled.remote.Next() // each address is another route
			m.recordStall(stalled)
		}
		if got := len(m.stalls); got != 1024 {
			t.Errorf("got %d remembered stalls, want 1024", got)
		}
		latestRoute := Origin{Caller: netip.AddrPortFrom(stalled.remote, 50000), Edge: edgeAt}
		if state, _ := offer(m.session(t, 1, latestRoute)); state != Failed {
			t.Errorf("on the route of the latest stall: offered state %d, want Failed", state)
		}
	})
}

// A node does not reconnect while its own settings forbid direct connections.
func TestNoRetryWhileDisabled(t *testing.T) {
	m, obstacle := newRefusing(), Disabled
	m.Obstacle = func() State { return obstacle }
	s := m.session(t, 1, Origin{Path: "path"})
	s.programs = true
	m.start(s, Unsupported, netip.AddrPort{})
	if m.Retry(s.peer, true) {
		t.Error("got a retry while relay.direct is off")
	}
	obstacle = Trying
	if !m.Retry(s.peer, true) {
		t.Error("got no retry after relay.direct was turned on")
	}
}
