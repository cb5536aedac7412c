package relay

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// hello returns the first bytes that a TLS client sends.
func hello(name string) []byte {
	client, server := net.Pipe()
	go func() { _ = tls.Client(client, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake() }()
	defer server.Close()
	b := make([]byte, MaxRecord)
	n, _ := server.Read(b)
	return b[:n]
}

// A fixture is a hub under test, with the first TLS record that callers send for each attached member.
type fixture struct {
	*testing.T
	*Hub
	openings map[pki.ID]Opening
}

// withHub runs f in virtual time, with a hub that has no rate limit.
func withHub(t *testing.T, f func(fixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		h := fixture{t, new(Hub), map[pki.ID]Opening{}}
		h.Configure(true, 0)
		defer h.Close()
		f(h)
	})
}

// attach attaches member number n as an edge, which is a member that is reached through the relay.
func (f fixture) attach(n int) *Session {
	f.Helper()
	id := pki.ID{byte(n), byte(n >> 8)}
	s, err := f.Attach(Credentials{ID: id, Member: func() bool { return true }})
	if err == nil {
		f.openings[id], err = ReadOpening(bytes.NewReader(hello(ServerName(id, true))))
	}
	if err != nil {
		f.Fatal(err)
	}
	return s
}

// call returns the caller's end of a new connection, and its offer unless it was refused.
func (f fixture) call(s *Session, known bool) (conn net.Conn, offer Offer, offered bool) {
	conn, far := net.Pipe()
	go f.Pass(Caller{Conn: far, Opening: f.openings[s.edge.id], Known: known, Proven: func() {}})
	synctest.Wait()
	select {
	case offer = <-s.Offers:
		return conn, offer, true
	default:
		return conn, offer, false
	}
}

// join returns both ends of a new connection.
func (f fixture) join(s *Session) (caller, edge net.Conn, t Ticket) {
	f.Helper()
	caller, offer, _ := f.call(s, true)
	edge, far := net.Pipe()
	want := f.openings[s.edge.id].Bytes
	got := make([]byte, len(want))
	if !f.Pickup(offer.Ticket, far) {
		f.Fatal("the ticket was refused")
	}
	if _, err := io.ReadFull(edge, got); err != nil || !bytes.Equal(got, want) {
		f.Fatalf("the edge did not get the caller's first record: %v", err)
	}
	return caller, edge, offer.Ticket
}

// closedWithin reports whether the hub closes a silent connection in time.
func closedWithin(conn net.Conn, d time.Duration) bool {
	_ = conn.SetReadDeadline(time.Now().Add(d))
	_, err := conn.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

// While gossip waits for the rate, an edge gets one new gossip connection per congestedSpacing. Connections for
// programs are not affected.
func TestCongestedRelaySpacesOutGossipConnections(t *testing.T) {
	withHub(t, func(f fixture) {
		s, programEdge := f.attach(1), f.attach(2)
		// The fixture's connections are for programs. Make those to the first edge gossip connections.
		f.openings[s.edge.id] = Opening{named: true, edge: keyOf(s.edge.id)}
		expectOffered := func(s *Session, want ...bool) {
			t.Helper()
			for i := range want {
				if _, _, offered := f.call(s, true); offered != want[i] {
					f.Errorf("connection %d: got offered=%v, want %v", i, offered, want[i])
				}
			}
		}
		f.Configure(true, 32<<10)

		// A huge gossip request congests the relay until relieved is closed.
		relieved := make(chan struct{})
		go f.pacer.take(&s.edge.share, gossipClass, 1<<30, relieved)
		synctest.Wait()
		expectOffered(s, true, false)
		expectOffered(programEdge, true, true)
		<-time.After(congestedSpacing)
		expectOffered(s, true, false)
		close(relieved)
		synctest.Wait()
		expectOffered(s, true, true)
	})
}

// The relay refuses a ticket that has been used, was guessed, or has waited for longer than PickupTime.
func TestTicketWorksOnce(t *testing.T) {
	withHub(t, func(f fixture) {
		s := f.attach(1)
		_, _, used := f.join(s)
		waiting, offer, _ := f.call(s, true)
		guessed := offer.Ticket
		guessed[15]++
		conn, _ := net.Pipe()
		if f.Pickup(used, conn) || f.Pickup(guessed, conn) || f.Pickup(Ticket{}, conn) {
			f.Error("a used or guessed ticket was accepted")
		}
		if !closedWithin(waiting, PickupTime+time.Second) || f.Pickup(offer.Ticket, conn) {
			f.Error("the ticket did not expire")
		}
	})
}

// The relay closes a connection unless its own edge confirms in time that the caller is a member.
func TestOnlyItsEdgeProvesACaller(t *testing.T) {
	withHub(t, func(f fixture) {
		own, other := f.attach(1), f.attach(2)
		member, _, proven := f.join(own)
		outsider, _, unproven := f.join(own)
		own.Prove(proven)
		other.Prove(unproven)
		if !closedWithin(outsider, ProofTime+time.Second) || closedWithin(member, time.Hour) {
			f.Error("the unproven connection stayed open, or the proven one was closed")
		}
	})
}

// An edge can drop its own connections by their tickets, but not those of another edge. An empty ticket is ignored.
func TestOnlyItsEdgeDropsAConnection(t *testing.T) {
	withHub(t, func(f fixture) {
		own, other := f.attach(1), f.attach(2)
		dropped, _, droppedTicket := f.join(own)
		kept, _, keptTicket := f.join(own)
		own.Drop([][]byte{nil, droppedTicket[:]})
		other.Drop([][]byte{keptTicket[:]})
		if !closedWithin(dropped, time.Second) || closedWithin(kept, time.Second) {
			f.Error("the lost connection stayed open, or the other was closed")
		}
	})
}

// An unproven caller can send only UnprovenBytes. The rest passes once the edge has confirmed it.
func TestUnprovenCallerWaits(t *testing.T) {
	withHub(t, func(f fixture) {
		s := f.attach(1)
		caller, edge, ticket := f.join(s)
		const sent = 1 << 20
		go func() { _, _ = caller.Write(make([]byte, sent)) }()
		readForASecond := func() int {
			_ = edge.SetReadDeadline(time.Now().Add(time.Second))
			n, _ := io.Copy(io.Discard, edge)
			return int(n)
		}
		before := readForASecond()
		s.Prove(ticket)
		if after := readForASecond(); before+len(f.openings[s.edge.id].Bytes) != UnprovenBytes || before+after != sent {
			f.Errorf("%d bytes passed before the proof and %d after it, want UnprovenBytes including the first record, and %d in all",
				before, after, sent)
		}
	})
}

// An edge gets a burst of NewBurst connections each from unknown and from known callers, and MaxEdgeConnections in all.
// The hub holds at most MaxConnections.
func TestLimitsOnConnections(t *testing.T) {
	withHub(t, func(f fixture) {
		// countBurst opens connections at once until one is refused, and returns how many were offered.
		countBurst := func(s *Session, known bool) (n int) {
			for _, _, ok := f.call(s, known); ok; _, _, ok = f.call(s, known) {
				n++
			}
			return n
		}
		// fill opens and proves one connection per second, so that only the totals limit it, and returns their number.
		fill := func(s *Session) (n int) {
			for {
				caller, offer, ok := f.call(s, true)
				if !ok {
					return n
				}
				edge, far := net.Pipe()
				go func() { _, _ = io.Copy(io.Discard, edge) }()
				f.Pickup(offer.Ticket, far)
				s.Prove(offer.Ticket)
				closedWithin(caller, time.Second) // only to let a second pass
				n++
			}
		}
		first := f.attach(1)
		if unknown, known := countBurst(first, false), countBurst(first, true); unknown != NewBurst || known != NewBurst {
			f.Errorf("a burst admitted %d unknown and then %d known callers, want %v of each", unknown, known, NewBurst)
		}

		// Let the burst expire, and leave the hub capacity for the connections of exactly two edges.
		<-time.After(time.Minute)
		f.mu.Lock()
		for i := range MaxConnections - 2*MaxEdgeConnections { // those of other edges
			f.calls[Ticket{byte(i), byte(i >> 8)}] = &call{cancel: func() {}}
		}
		f.mu.Unlock()
		for i, want := range []int{MaxEdgeConnections, MaxEdgeConnections, 0} {
			if got := fill(f.attach(i + 1)); got != want {
				f.Errorf("edge %d got %d connections, want %d", i+1, got, want)
			}
		}
	})
}

// An edge can replace its session even if the hub has MaxEdges, and its connections outlive both sessions.
func TestNewSessionReplacesTheOld(t *testing.T) {
	withHub(t, func(f fixture) {
		old := f.attach(1)
		for i := 2; i <= MaxEdges; i++ {
			f.attach(i)
		}
		caller, _, ticket := f.join(old)
		next := f.attach(1)
		next.Prove(ticket)
		if !errors.Is(old.Err, ErrReplaced) || old.Close() || closedWithin(caller, time.Minute) {
			f.Errorf("the old session ended with %v; want ErrReplaced, with the edge still attached and its connection open",
				old.Err)
		}
		if _, err := f.Attach(Credentials{ID: pki.ID{99, 99}}); !errors.Is(err, ErrFull) {
			f.Errorf("Attach beyond MaxEdges: got %v, want ErrFull", err)
		}

		// Closing the new session detaches the edge, which frees its place for another.
		if !next.Close() || closedWithin(caller, time.Minute) {
			f.Error("the edge is still attached, or its connection was closed")
		}
		f.attach(999) // fails the test if the hub is still full
	})
}

// ReadOpening reads at most MaxRecord bytes and returns all of them. An opening with a ticket names no edge, and a
// plain pickup ends with its ticket.
func FuzzReadOpening(f *testing.F) {
	f.Add(hello(ServerName(pki.ID{1}, false)))
	f.Add(hello("example.com"))
	f.Add(Ticket{1}.Pickup())
	f.Add(hello(Ticket{1}.ServerName()))
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Add([]byte{recordType, 3, 1, 0xff, 0xff, 0})
	f.Fuzz(func(t *testing.T, input []byte) {
		r := bytes.NewReader(input)
		o, err := ReadOpening(r)
		if err != nil {
			return
		}
		rest, _ := io.ReadAll(r)
		if len(o.Bytes) > MaxRecord || !bytes.Equal(append(o.Bytes, rest...), input) {
			t.Errorf("%d bytes were read, or some were lost", len(o.Bytes))
		}
		if o.Ticket != nil && (o.named || !o.TLS && !bytes.HasSuffix(o.Bytes, o.Ticket[:])) {
			t.Errorf("the ticket %x does not match the input", *o.Ticket)
		}
	})
}
