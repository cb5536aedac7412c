package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// fakeConn is a connection that has a remote address and records whether it was closed. Reads always succeed.
type fakeConn struct {
	net.Conn
	from   string
	closed atomic.Bool
}

func (s *fakeConn) RemoteAddr() net.Addr {
	if s.from == "" {
		return &net.UnixAddr{}
	}
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s.from))
}

func (s *fakeConn) Close() error {
	s.closed.Store(true)
	return nil
}

func (*fakeConn) Read(b []byte) (int, error) { return len(b), nil }

// arrive passes one fake connection from each address through the gate. It returns the fakes, which record whether they
// were closed, and the gate's wrappers of them.
func arrive(g *Gate, from ...string) (fakes []*fakeConn, conns []*gated) {
	for _, f := range from {
		s := &fakeConn{from: f}
		fakes = append(fakes, s)
		conns = append(conns, g.enterFrom(s, hostOf(s.RemoteAddr())))
	}
	return fakes, conns
}

// closed returns how many of the connections are closed.
func closed(fakes []*fakeConn) int {
	n := 0
	for _, s := range fakes {
		if s.closed.Load() {
			n++
		}
	}
	return n
}

// distinctAddresses returns n addresses in different /24 networks.
func distinctAddresses(n int) (from []string) {
	for i := range n {
		from = append(from, fmt.Sprintf("10.%d.%d.1:1", i>>8, i&255))
	}
	return from
}

// newGate returns a gate that treats the given IP addresses as those of members.
func newGate(known ...string) *Gate {
	return NewGate(GateConfig{
		Known: func(a netip.Addr) bool { return slices.Contains(known, a.String()) },
		Rand:  rand.New(rand.NewPCG(1, 2)),
	})
}

// The gate limits unauthenticated connections per IPv4 address or IPv6 /64, and keeps the newest.
func TestGateLimitsConnectionsPerAddress(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for _, c := range []struct {
			name string
			from []string
			open int // connections that stay open; MaxUnprovenPerAddress is 4
		}{
			{"one IPv4 address", slices.Repeat([]string{"192.0.2.1:1"}, 9), 4},
			{"IPv4 in IPv6", []string{"192.0.2.1:1", "[::ffff:192.0.2.1]:1", "192.0.2.1:2", "192.0.2.1:3", "[::ffff:192.0.2.1]:4"}, 4},
			{"neighbours", []string{"192.0.2.1:1", "192.0.2.2:1", "192.0.2.3:1", "192.0.2.4:1", "192.0.2.5:1"}, 5},
			{"one IPv6 /64", []string{"[2001:db8::1]:1", "[2001:db8::2]:1", "[2001:db8::3]:1", "[2001:db8::4:0:0:5]:1", "[2001:db8::6]:1"}, 4},
			{"two IPv6 /64", []string{"[2001:db8::1]:1", "[2001:db8::2]:1", "[2001:db8::3]:1", "[2001:db8::4]:1", "[2001:db8:0:1::1]:1"}, 5},
			{"no address", slices.Repeat([]string{""}, 9), 4},
		} {
			g := newGate()
			fakes, _ := arrive(g, c.from...)
			if got := g.Counts(); got.Unknown != c.open || closed(fakes) != len(c.from)-c.open || fakes[len(fakes)-1].closed.Load() {
				t.Errorf("%s: got %+v, %d closed, newest closed = %t; want %d open, including the newest",
					c.name, got, closed(fakes), fakes[len(fakes)-1].closed.Load(), c.open)
			}
		}
	})
}

// A full gate admits each new connection, and drops a random earlier one for it.
func TestFullGateDropsAtRandom(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate()
		fakes, _ := arrive(g, distinctAddresses(MaxUnproven+1)...)
		if got := g.Counts(); got != (GateCounts{Unknown: MaxUnproven, Dropped: 1}) || closed(fakes) != 1 {
			t.Errorf("got %+v and %d closed, want a full gate and 1 dropped", got, closed(fakes))
		}
		// Each of 1000 further connections displaces one, which makes 1001 closed in all.
		more, _ := arrive(g, distinctAddresses(1000)...)
		if got := g.Counts().Unknown; got != MaxUnproven || closed(fakes)+closed(more) != 1001 {
			t.Errorf("got %d unknown connections and %d closed, want MaxUnproven and 1001", got, closed(fakes)+closed(more))
		}
		// Random drops close about half of the last 100 connections. Always dropping the newest would close 99.
		if last := closed(more[900:]); last == 0 || last > 80 {
			t.Errorf("%d of the last 100 were closed, want 1 to 80", last)
		}
	})
}

// Connections from members' addresses have their own limit, so they do not compete with unknown addresses.
func TestKnownAddressesHaveTheirOwnLimit(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate("192.0.2.7")
		unknownFakes, _ := arrive(g, distinctAddresses(MaxUnproven)...)
		knownFakes, knownConns := arrive(g, slices.Repeat([]string{"192.0.2.7:1"}, MaxUnproven)...)
		if got := g.Counts(); got != (GateCounts{Unknown: MaxUnproven, Known: MaxUnproven}) {
			t.Errorf("got %+v, want MaxUnproven connections of each kind", got)
		}
		// One more connection from the known address displaces one of its own kind.
		arrive(g, "192.0.2.7:1")
		if got := g.Counts(); got.Known != MaxUnproven || closed(knownFakes) != 1 || closed(unknownFakes) != 0 {
			t.Errorf("got %+v with %d known and %d unknown connections closed, want 1 and 0",
				got, closed(knownFakes), closed(unknownFakes))
		}
		// All of these authenticate, except the displaced one. The newest connection stays unauthenticated.
		for _, c := range knownConns {
			_ = c.prove(false)
		}
		if got := g.Counts(); got.Known != 1 || got.Proven != MaxUnproven-1 {
			t.Errorf("after authentication: got %+v, want 1 known and MaxUnproven-1 proven", got)
		}
	})
}

// Several members can share an address: two nodes on one host, a client-mode program, or nodes behind a NAT. A flood from
// such an address displaces only its own connections, and none from another member's address.
func TestFloodFromAKnownAddress(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate("192.0.2.7", "192.0.2.8")
		defer func() { advance(UnprovenLife) }() // let the timers expire in virtual time
		// The flood comes from 192.0.2.7. It first leaves two slots for the other member, and then overruns the gate.
		arrive(g, slices.Repeat([]string{"192.0.2.7:1"}, MaxUnproven-2)...)
		otherMember, _ := arrive(g, "192.0.2.8:1", "192.0.2.8:2")
		arrive(g, slices.Repeat([]string{"192.0.2.7:1"}, 100*MaxUnproven)...)
		if n := closed(otherMember); n > 0 || g.Counts().Known != MaxUnproven {
			t.Errorf("%d connections of the other member were closed with counts %+v, want 0 and MaxUnproven known",
				n, g.Counts())
		}
	})
}

// An address counts as known once a connection from it has authenticated, until maxRecent others displace it.
func TestAuthenticatedAddressBecomesKnown(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate()
		// Two connections authenticate. The second has no IP address, so the gate has nothing to remember for it.
		_, conns := arrive(g, "192.0.2.7:1", "")
		for _, c := range conns {
			if err := c.prove(false); err != nil {
				t.Fatal(err)
			}
		}
		// 192.0.2.7 may now fill the slots for known addresses. The two other sources, with 9 connections each, may
		// not.
		knownFakes, _ := arrive(g, slices.Repeat([]string{"192.0.2.7:1"}, MaxUnproven)...)
		unknownFakes, _ := arrive(g, slices.Repeat([]string{"192.0.2.8:1", ""}, 9)...)
		if got := g.Counts(); got.Known != MaxUnproven || closed(knownFakes) != 0 ||
			got.Unknown != 2*MaxUnprovenPerAddress || closed(unknownFakes) != 18-2*MaxUnprovenPerAddress {
			t.Errorf("got %+v with %d known and %d unknown connections closed, want only the unknown addresses limited",
				got, closed(knownFakes), closed(unknownFakes))
		}
		_ = conns[0].Close()
		// Authenticate maxRecent other addresses. The last of them makes the gate forget 192.0.2.7.
		for i, from := range distinctAddresses(maxRecent) {
			_, conns := arrive(g, from)
			_ = conns[0].prove(false)
			_ = conns[0].Close()
			if i == maxRecent-2 {
				arrive(g, "192.0.2.7:1") // still known, so it displaces one of its own connections
			}
		}
		before := g.Counts()
		arrive(g, "192.0.2.7:1")
		if got := g.Counts(); g.recent.Len() != maxRecent || before.Known != MaxUnproven || got.Unknown != before.Unknown+1 {
			t.Errorf("%d addresses are remembered and the counts went from %+v to %+v, want maxRecent and one more unknown",
				g.recent.Len(), before, got)
		}
	})
}

// After UnprovenLife, the gate closes unauthenticated connections from both unknown and known addresses.
func TestUnauthenticatedConnectionsTimeOut(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate("192.0.2.7")
		fakes, conns := arrive(g, "192.0.2.1:1", "192.0.2.7:1", "192.0.2.2:1")
		advance(UnprovenLife - time.Second)
		// Only the third connection authenticates in time.
		if err := conns[2].prove(false); err != nil || closed(fakes) != 0 {
			t.Errorf("before the timeout: prove = %v with %d closed, want nil and 0", err, closed(fakes))
		}
		advance(time.Second)
		settle()
		if got := g.Counts(); got != (GateCounts{Proven: 1, Dropped: 2}) || closed(fakes) != 2 {
			t.Errorf("after the timeout: got %+v and %d closed, want 1 proven and 2 dropped", got, closed(fakes))
		}
		if err := conns[0].prove(false); !errors.Is(err, errDropped) {
			t.Errorf("prove on a dropped connection = %v, want errDropped", err)
		}
		// Closing a connection twice frees its slot only once.
		_, _ = conns[2].Close(), conns[2].Close()
		if got := g.Counts(); got.Proven != 0 {
			t.Errorf("after closing twice: got %+v, want 0 proven", got)
		}
	})
}

// At most MaxProven connections can be authenticated at once. Closing any of them frees a slot.
func TestProvenConnectionsAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate()
		var proven []*gated
		for _, from := range distinctAddresses(MaxProven) {
			_, arrived := arrive(g, from)
			if err := arrived[0].prove(false); err != nil {
				t.Fatal(err)
			}
			proven = append(proven, arrived...)
		}
		_, arrived := arrive(g, "192.0.2.1:1")
		if err := arrived[0].prove(false); !errors.Is(err, errTooMany) || err.Error() != "the node has too many open connections" {
			t.Errorf("prove beyond the limit = %v, want errTooMany", err)
		}
		_ = proven[5].Close()
		if err := arrived[0].prove(false); err != nil {
			t.Errorf("prove after another connection closed = %v, want nil", err)
		}
	})
}

// An attacker with an expired token starts registrations from many addresses, authenticates each and holds them open.
// Joiners have their own limit, so members can still connect.
func TestJoinersCannotExhaustMemberConnections(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate()
		defer func() { advance(UnprovenLife) }() // let the timers expire in virtual time
		var joiners []*gated
		// The argument of prove is true for a joiner, and false for a member.
		for _, from := range distinctAddresses(MaxProven) {
			_, arrived := arrive(g, from)
			if err := arrived[0].prove(true); err == nil {
				joiners = append(joiners, arrived...)
			}
		}
		_, arrived := arrive(g, "192.0.2.1:1", "192.0.2.2:1", "192.0.2.3:1")
		if err := arrived[0].prove(false); err != nil || len(joiners) != MaxJoiners {
			t.Errorf("got %d joiners and error %v for a member, want MaxJoiners and nil", len(joiners), err)
		}
		_ = arrived[0].Close()
		if err := arrived[1].prove(true); !errors.Is(err, errTooMany) {
			t.Errorf("joiner beyond the limit: got %v, want errTooMany", err)
		}
		_ = joiners[0].Close()
		if err := arrived[2].prove(true); err != nil {
			t.Errorf("joiner after another one closed: got %v, want nil", err)
		}
	})
}

// A connection is closed when it exceeds MaxUnprovenBytes, unless it has authenticated.
func TestUnauthenticatedConnectionsHaveByteLimit(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGate()
		fakes, conns := arrive(g, "192.0.2.1:1", "192.0.2.2:1")
		// Only the second connection authenticates.
		if err := conns[1].prove(false); err != nil {
			t.Fatal(err)
		}
		for i, c := range conns {
			if n, err := c.Read(make([]byte, MaxUnprovenBytes)); n != MaxUnprovenBytes || err != nil {
				t.Errorf("connection %d: Read within the limit = %d, %v; want MaxUnprovenBytes", i, n, err)
			}
		}
		if _, err := conns[0].Read(make([]byte, 1)); !errors.Is(err, errBudget) || !fakes[0].closed.Load() {
			t.Errorf("Read beyond the limit: got %v and closed = %t, want errBudget and true", err, fakes[0].closed.Load())
		}
		if _, err := conns[1].Read(make([]byte, 1)); err != nil || fakes[1].closed.Load() {
			t.Errorf("authenticated Read beyond the limit: got %v and closed = %t, want nil and false",
				err, fakes[1].closed.Load())
		}
	})
}

// Under a flood of unauthenticated connections, the server's memory stays bounded and a member can still connect.
func TestFloodDoesNotLockOutMembers(t *testing.T) {
	testenv.Medium(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		memberAddress := netip.MustParseAddr("10.0.0.2")
		nw.root.gate = NewGate(GateConfig{Known: func(a netip.Addr) bool { return a == memberAddress }})
		nw.root.serveGossip(stubGossipServer{})
		heapBefore := heap()
		// 5000 hosts each start a handshake and then stall.
		conns := make([]net.Conn, 0, 5000)
		for i := range 5000 {
			c, err := nw.net.Host(fmt.Sprintf("10.1.%d.%d", i>>8, i&255)).Dial(t.Context(), nw.root.address)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Write([]byte{22, 3, 1, 2, 0}) // the header of a TLS handshake record whose body never follows
			conns = append(conns, c)
		}
		synctest.Wait()
		if got := nw.root.gate.Counts(); got.Unknown != MaxUnproven || got.Dropped != 5000-MaxUnproven {
			t.Errorf("got %+v, want MaxUnproven unknown connections and the rest dropped", got)
		}
		expectStatus(t, callJoin(nw.newMember("10.0.0.2", pki.Server).gossipClient(nw.root)), codes.OK, "")
		grown := heap() - heapBefore
		t.Logf("the heap grew by %d KiB, both ends of all connections", grown>>10)
		if grown > 16<<20 {
			t.Errorf("the heap grew by %d MiB, want at most 16", grown>>20)
		}
		advance(UnprovenLife)
		settle()
		if got := nw.root.gate.Counts(); got.Unknown != 0 || got.Known != 0 || got.Proven != 1 {
			t.Errorf("after the timeout: got %+v, want only the member's connection", got)
		}
		for _, c := range conns {
			_ = c.Close()
		}
	})
}

// Non-members that complete the TLS handshake and then stay silent are closed after UnprovenLife.
func TestHalfOpenConnectionsEnd(t *testing.T) {
	testenv.Medium(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveGossip(stubGossipServer{})
		for i := range 200 {
			n := nw.newNonMember(fmt.Sprintf("10.1.0.%d", i))
			raw, err := n.host.Dial(t.Context(), nw.root.address)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = raw.Close() })
			_ = plainClient(insecureTLSConfig(n.Certificate().TLS))(&tlsEnd{raw})
		}
		if got := nw.root.gate.Counts(); got.Unknown > MaxUnproven || got.Proven != 0 {
			t.Errorf("got %+v, want at most MaxUnproven unknown connections and none proven", got)
		}
		// A member can connect meanwhile, and only its connection survives the timeout.
		expectStatus(t, callJoin(nw.newMember("10.0.0.2", pki.Server).gossipClient(nw.root)), codes.OK, "")
		advance(UnprovenLife)
		settle()
		if got, open := nw.root.gate.Counts(), nw.root.registry.Counts(); got.Unknown != 0 || open.Inbound != 1 {
			t.Errorf("after the timeout: got gate %+v and registry %+v, want only the member's connection", got, open)
		}
	})
}

// An unauthenticated client that keeps sending over one connection is cut off at the byte limit.
func TestByteLimitCutsOffUnauthenticatedStream(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		stream := nw.newNonMember("10.0.0.2").register(nw.root)
		// Pad the hello with an unknown field. The three bytes are the tag of field 3 and a length of 10 KiB.
		padding := make([]byte, 10<<10)
		aHello.GetHello().ProtoReflect().SetUnknown(append([]byte{0x1a, 0x80, 0x50}, padding...))
		defer aHello.GetHello().ProtoReflect().SetUnknown(nil)
		sent := 0
		// MaxUnprovenBytes is 32 KiB, which covers the handshake and at most three such messages.
		for ; sent < 10; sent++ {
			if _, err := ask(stream, aHello); err != nil {
				break
			}
		}
		if sent < 1 || sent > 3 {
			t.Errorf("%d messages of 10 KiB were accepted, want 1 to 3", sent)
		}
	})
}

// heap returns the size of the live heap in bytes.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// One gate counts the connections of all listeners that it guards.
func TestGateIsSharedByListeners(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := memnet.New(nil)
		g := newGate()
		for range 2 {
			l, err := n.Host("10.0.0.1").Listen(":0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			if _, err := n.Host("10.0.0.2").Dial(context.Background(), l.Addr().String()); err != nil {
				t.Fatal(err)
			}
			if _, err := g.Listen(l).Accept(); err != nil {
				t.Fatal(err)
			}
		}
		if got := g.Counts().Unknown; got != 2 {
			t.Errorf("got %d unknown connections, want 2", got)
		}
	})
}

// On a node that acts as a relay, the limit for known addresses rises to maxRelayKnown. The limit for unknown ones
// stays.
func TestRelayAdmitsMoreHandshakesOfMembers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := NewGate(GateConfig{Known: func(a netip.Addr) bool { return a.String() == "192.0.2.7" }})
		g.relays.Store(true)
		arrive(g, distinctAddresses(2*MaxUnproven)...)
		arrive(g, slices.Repeat([]string{"192.0.2.7:1"}, maxRelayKnown+1)...)
		if got := g.Counts(); got.Known != maxRelayKnown || got.Unknown != MaxUnproven {
			t.Errorf("got %+v, want maxRelayKnown known and MaxUnproven unknown connections", got)
		}
	})
}

// A backlogListener has one connection from each address waiting.
type backlogListener struct {
	net.Listener
	from []string
}

func (l *backlogListener) Accept() (net.Conn, error) {
	conn := &fakeConn{from: l.from[0]}
	l.from = l.from[1:]
	return conn, nil
}

// After a restart, a whole backlog arrives at once, from an address that the gate has forgotten. Only a paced gate keeps it all.
func TestPacedGateAdmitsABurst(t *testing.T) {
	const burst = 4 * MaxUnproven
	for _, pacedFor := range []time.Duration{0, 5 * time.Second} {
		testutil.Bubble(t, func(t *testing.T) {
			g := NewGate(GateConfig{PacedUntil: time.Now().Add(pacedFor)})
			l := &backlogListener{from: slices.Repeat([]string{"192.0.2.1:1"}, burst)}
			for range burst {
				conn := testutil.Must(g.accept(l))
				time.AfterFunc(100*time.Millisecond, func() { _ = conn.prove(false) })
			}

			<-time.After(UnprovenLife)
			if dropped := g.Counts().Dropped; (dropped == 0) != (pacedFor > 0) {
				t.Errorf("paced for %s: %d connections were dropped, want none only if the gate is paced", pacedFor, dropped)
			}
		})
	}
}

// A silent client delays the connections behind it by maxSlotWait, and none once the pacing has ended. Its limit still holds.
func TestPacedGateAdmitsOthersBehindASilentClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const pacedFor = 5 * time.Second
		began := time.Now()
		g := NewGate(GateConfig{PacedUntil: began.Add(pacedFor)})
		wantAdmittedBy := func(limit time.Duration, silent int) {
			t.Helper()
			l := &backlogListener{from: append(slices.Repeat([]string{"192.0.2.1:1"}, silent), "198.51.100.1:1")}
			for range silent {
				testutil.Must(g.accept(l))
			}
			err := testutil.Must(g.accept(l)).prove(false)
			if took, open := time.Since(began), g.Counts().Unknown; err != nil || took > limit || open != MaxUnprovenPerAddress {
				t.Errorf("behind %d silent connections: got %v after %s, and %d of them open; want admission within %s, and %d",
					silent, err, took, open, limit, MaxUnprovenPerAddress)
			}
		}
		wantAdmittedBy(maxSlotWait+slotPoll, MaxUnprovenPerAddress+1)
		wantAdmittedBy(pacedFor+slotPoll, 100)
	})
}
