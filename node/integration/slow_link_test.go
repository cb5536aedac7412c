package integration

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const packetSize = 1400

// A slowConn receives at the rate of a link that it shares with other connections.
type slowConn struct {
	net.Conn
	link *rate.Limiter
	open context.Context
	end  func()
}

func newSlowConn(c net.Conn, link *rate.Limiter) slowConn {
	open, end := context.WithCancel(context.Background())
	return slowConn{c, link, open, end}
}

// Close interrupts Read, as that of a socket does.
func (c slowConn) Close() error {
	c.end()
	return c.Conn.Close()
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), packetSize)])
	_ = c.link.WaitN(c.open, n) // after Close, the next Read fails
	return n, err
}

type slowListener struct {
	net.Listener
	link *rate.Limiter
}

func (l slowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return newSlowConn(c, l.link), err
}

// behind makes all of a node's connections receive through a link.
func (tn *testNode) behind(link *rate.Limiter) {
	dial, bind := tn.dial, tn.bind
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		return newSlowConn(c, link), err
	}
	tn.bind = func(address string) (net.Listener, error) {
		l, err := bind(address)
		return slowListener{l, link}, err
	}
}

// A program that always offers its whole set in the same order converges if the set fits in the
// largest batch, even on a link that calls for smaller ones.
func TestWholeSetArrivesOnASlowLink(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		senderItems, receiverItems := &itemSet{items: map[string]bool{}}, &itemSet{items: map[string]bool{}}
		for i := range 400 {
			senderItems.items[fmt.Sprintf("%0100d", i)] = true
		}
		f := nw.startFounder(program(0, senderItems, nil))
		link := rate.NewLimiter(64_000, packetSize)
		n := nw.joinServer(1, f, func(n *testNode) { program(1, receiverItems, nil)(n); n.behind(link) })
		nw.waitFor(time.Minute, "all items arrive", func() bool { return len(receiverItems.list()) == 400 })
		link.SetLimit(rate.Inf)
		stopAll([]*testNode{f, n})
		nw.advance(time.Second)
	})
}

// At 128 kbit/s, samples arrive at a fair share of the link's rate and gossip keeps working.
func TestSlowLink(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		link := rate.NewLimiter(rate.Inf, packetSize)
		slow := nw.joinServer(2, f, func(tn *testNode) { tn.behind(link) })
		nodes := []*testNode{f, nw.joinServer(1, f), slow}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		link.SetLimit(16_000) // bytes per second
		nw.advance(10 * time.Second)
		f.loadSamples(1, 5000, 0)
		nw.advance(40 * time.Second)
		if got := slow.sampleCount(); got < 500 || got > 2000 { // the link can carry 2,600
			t.Errorf("%d samples arrived, want 500 to 2000", got)
		}
		for _, n := range nodes {
			if dead := n.eventDetails(gossip.KindDead); len(dead) > 0 {
				t.Errorf("%s reported %q", n.name, dead)
			}
		}
		link.SetLimit(rate.Inf)
		stopAll(nodes)
		nw.advance(time.Second) // for the reads that are still waiting for the link
	})
}
