package direct

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var (
	edgeAt   = netip.MustParseAddrPort("198.51.100.1:40000")
	callerAt = netip.MustParseAddrPort("203.0.113.1:50000")
)

// A refusing manager counts its dials, which all fail at once and send nothing.
type refusing struct {
	Manager
	dials atomic.Int32
}

func newRefusing() *refusing {
	m := &refusing{}
	m.Obstacle, m.Lost = func() State { return Trying }, func(pki.ID) {}
	m.Dial = func(context.Context, net.Conn, netip.AddrPort) (net.Conn, error) {
		m.dials.Add(1)
		return nil, syscall.ECONNREFUSED
	}
	return m
}

// session returns a relayed session with the given peer. Peer 0 is not a member.
func (m *refusing) session(t *testing.T, peer byte, o Origin) *Session {
	o.Via, o.Tune = "relay", func(net.Conn) {}
	s := m.Wrap(memoryPair(t, 0)[0], o, 0)
	s.peer = pki.ID{peer}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// offer returns the state and address that an edge sends.
func offer(s *Session) (State, netip.AddrPort) {
	var b bytes.Buffer
	_ = s.sendOffer(&b)
	return State(b.Next(1)[0]), ParseAddress([AddressSize]byte(b.Bytes()))
}

// Neither a caller nor an edge dials a private or reserved address, or a port below minPort, when its peer or relay
// names one.
func TestOnlyPublicAddressesAreDialed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		allowed := []string{"203.0.113.9:1024", "[2001:db8::1]:65535", "[::ffff:203.0.113.9]:5000"}
		for _, text := range append(allowed, "203.0.113.9:1023", "203.0.113.9:0", "127.0.0.1:5000", "0.0.0.0:5000", "0.1.2.3:5000",
			"10.0.0.1:5000", "172.16.0.1:5000", "192.168.0.1:5000", "100.64.0.1:5000", "169.254.0.1:5000", "224.0.0.1:5000",
			"255.255.255.255:5000", "198.18.0.1:5000", "[::]:5000", "[::1]:5000", "[fe80::1]:5000", "[fd00::1]:5000", "[fec0::1]:5000",
			"[ff02::1]:5000", "[::ffff:10.0.0.1]:5000", "[64:ff9b::a00:1]:5000", "[2002:a00:1::]:5000",
		) {
			wire := AppendAddress([]byte{byte(Trying)}, netip.MustParseAddrPort(text))
			caller, edge := newRefusing(), newRefusing()
			o := Origin{Caller: ParseAddress([AddressSize]byte(wire[1:])), Edge: edgeAt}
			if o.Caller.Addr().Is6() {
				o.Edge = netip.MustParseAddrPort("[2001:db8::2]:5000")
			}
			// The caller gets the address in the edge's offer. The edge gets it from the relay, as the caller's
			// address.
			_ = caller.session(t, 1, Origin{Path: "path"}).receiveOffer(bytes.NewReader(wire))
			offer(edge.session(t, 1, o))
			<-time.After(time.Minute)
			if want := slices.Contains(allowed, text); caller.dials.Load() > 0 != want || edge.dials.Load() > 0 != want {
				t.Errorf("%s: the caller dialed %d times and the edge %d times, want dials: %t",
					text, caller.dials.Load(), edge.dials.Load(), want)
			}
		}
	})
}

// Failed attempts count toward maxAttempts for a minute. Gossip can use half of the limit, and programs the rest. The
// limit keeps a peer from making the node flood a third party.
func TestAttemptsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newRefusing()
		// flood opens sessions with 200 peers, and returns how many of them start an attempt.
		flood := func(programs bool) (tried int) {
			for peer := range byte(200) {
				s := m.session(t, peer+1, Origin{Caller: callerAt, Edge: edgeAt})
				s.programs = programs
				if state, _ := offer(s); state == Trying {
					tried++
				}
			}
			<-time.After(2 * AttemptTime)
			return tried
		}
		if got := []int{flood(false), flood(true), flood(true)}; !slices.Equal(got, []int{maxAttempts / 2, maxAttempts / 2, 0}) {
			t.Errorf("attempts for gossip, programs and programs again: got %v, want half of maxAttempts twice and then 0", got)
		}
		if n := m.dials.Load(); n > maxAttempts*maxDials {
			t.Errorf("got %d dials, want at most %d", n, maxAttempts*maxDials)
		}
		<-time.After(time.Minute)
		if flood(true) != maxAttempts {
			t.Error("the limit has not recovered after a minute")
		}
	})
}

// Failed attempts with a peer back off exponentially, even if its port changes. The backoff does not apply to another
// peer, or once either end has another IP address.
func TestBackoffLastsUntilAnAddressChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tried := newRefusing(), 0
		for i := range uint16(360) { // an hour, with a new port each time
			if state, _ := offer(m.session(t, 1, Origin{Caller: netip.AddrPortFrom(callerAt.Addr(), minPort+i), Edge: edgeAt})); state == Trying {
				tried++
			}
			<-time.After(10 * time.Second)
		}
		// The delay doubles from minBackoff, so the first seven delays add up to about 32 minutes, and the eighth ends
		// after the hour.
		if tried != 8 {
			t.Errorf("got %d attempts in an hour, want 8", tried)
		}
		moved := netip.MustParseAddrPort("203.0.113.2:50000")
		for i, s := range []*Session{
			m.session(t, 2, Origin{Caller: callerAt, Edge: edgeAt}),
			m.session(t, 1, Origin{Caller: moved, Edge: edgeAt}),
			m.session(t, 1, Origin{Caller: callerAt, Edge: moved}),
		} {
			if state, _ := offer(s); state != Trying {
				t.Errorf("change %d: got state %d, want Trying", i, state)
			}
		}
	})
}

// A failed attempt starts no backoff if another session with the peer began at about the same time and is direct. The
// second failure comes later and does, so the third connection makes no attempt.
func TestExistingDirectSessionDelaysBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, o := newRefusing(), Origin{Caller: callerAt, Edge: edgeAt}
		succeeded := m.session(t, 1, Origin{})
		succeeded.direct.Store(true)
		offer(succeeded) // makes the manager track the session
		for i, want := range []State{Trying, Trying, Failed} {
			if state, _ := offer(m.session(t, 1, o)); state != want {
				t.Errorf("connection %d: state %d, want %d", i, state, want)
			}
			<-time.After(2 * AttemptTime)
		}
	})
}

// An edge makes no attempt with a caller that is not a member, which is peer 0, and does not reveal its address.
func TestNonMemberLearnsNoAddress(t *testing.T) {
	if state, at := offer(newRefusing().session(t, 0, Origin{Caller: callerAt, Edge: edgeAt})); state == Trying || at == edgeAt {
		t.Errorf("offered state %d and address %s, want no attempt and no address", state, at)
	}
}

// When a peer reports lost sessions, only its own sessions are closed, and it learns nothing about those of other
// peers.
func TestPeerClosesOnlyItsOwnSessions(t *testing.T) {
	m := newRefusing()
	var sessions []*Session
	for i, peer := range []byte{1, 1, 2} {
		s := m.session(t, peer, Origin{})
		s.id = uint64(i)
		sessions = append(sessions, s)
		s.direct.Store(true)
		_ = s.sendOffer(io.Discard) // makes the manager track the session
	}

	// This node has lost session 2, which belongs to peer 2. Peer 1 claims to have lost sessions 0 and 2.
	m.Lose(sessions[2])
	if lost := m.Reconcile(pki.ID{1}, []uint64{0, 2}); lost != nil {
		t.Errorf("Reconcile returned the lost sessions %v, want none for this peer", lost)
	}
	for i, s := range sessions {
		if closed := s.open.Err() != nil; closed != (i == 0) {
			t.Errorf("session %d: closed is %v, want only session 0 closed", i, closed)
		}
	}
}

func TestDialFromSharesThePort(t *testing.T) {
	var at [2]netip.AddrPort
	for i := range at {
		l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
		t.Cleanup(func() { _ = l.Close() })
		at[i] = netip.MustParseAddrPort(l.Addr().String())
	}
	first := testutil.Must(Dial(WithOwnPort(t.Context()), at[0].String()))
	next := testutil.Must(DialFrom(t.Context(), first, at[1]))
	defer ends{first, next}.close()
	if first.LocalAddr().String() != next.LocalAddr().String() {
		t.Errorf("dialed from %s and %s, want the same address", first.LocalAddr(), next.LocalAddr())
	}
}

// A caller accepts any offer of full length, and no offer can make its connection count as direct.
func FuzzOffer(f *testing.F) {
	f.Add(AppendAddress([]byte{byte(Trying)}, edgeAt))
	f.Add(AppendAddress([]byte{byte(Direct)}, edgeAt))
	f.Fuzz(func(t *testing.T, input []byte) {
		s := newRefusing().session(t, 1, Origin{Path: "path"})
		if err := s.receiveOffer(bytes.NewReader(input)); (err == nil) != (len(input) > AddressSize) || s.Outcome().Reason() == "" {
			t.Errorf("got outcome %+v and error %v; want a reason, and an error only for short input", s.Outcome(), err)
		}
	})
}
