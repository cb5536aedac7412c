package integration

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

// modelLinks partitions a test network and suspends its nodes. It is safe for concurrent use.
type modelLinks struct {
	mu     sync.Mutex
	side   map[string]int           // by IP address; hosts reach only those on the same side
	frozen map[string]chan struct{} // closed when the host resumes
	silent map[string]chan struct{} // closed when the host's outage ends
	conns  map[*modelConn]bool
	sides  int
}

func newModelLinks() *modelLinks {
	return &modelLinks{
		side: map[string]int{}, frozen: map[string]chan struct{}{}, silent: map[string]chan struct{}{}, conns: map[*modelConn]bool{},
	}
}

// hostPart returns the host of a host:port address, or "" if the address is malformed.
func hostPart(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// attach puts a node's connections under the control of l.
func (l *modelLinks) attach(tn *testNode) {
	dial, bind, host := tn.dial, tn.bind, hostPart(tn.cfg.Gossip.Listen)
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if !l.reaches(host, hostPart(address)) {
			return nil, net.ErrClosed
		}
		c, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return l.track(c, host), nil
	}
	tn.bind = func(address string) (net.Listener, error) {
		inner, err := bind(address)
		return modelListener{inner, l, host}, err
	}
}

// reaches reports whether one host can dial another. Every host reaches the backend on the loopback address.
func (l *modelLinks) reaches(from, to string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return to == "127.0.0.1" || l.side[from] == l.side[to]
}

// track wraps a connection between nodes so that l can break or pause it.
func (l *modelLinks) track(inner net.Conn, host string) net.Conn {
	c := &modelConn{Conn: inner, links: l, host: host, peer: hostPart(inner.RemoteAddr().String()), closed: make(chan struct{})}
	if c.peer == "127.0.0.1" { // a backend, or the client of a forward
		return inner
	}
	l.change(func() { l.conns[c] = true })
	return c
}

// change calls f under the lock, and then breaks the connections between different sides.
func (l *modelLinks) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	for c := range l.conns {
		if l.side[c.host] != l.side[c.peer] {
			_ = c.Conn.Close()
		}
	}
}

// isolate lets the members reach each other and no one else.
func (l *modelLinks) isolate(members ...*removalMember) {
	l.change(func() {
		l.sides++
		for _, x := range members {
			l.side[hostPart(x.cfg.Gossip.Listen)] = l.sides
		}
	})
}

// reconnect returns members to the main network.
func (l *modelLinks) reconnect(members ...*removalMember) {
	l.change(func() {
		for _, x := range members {
			delete(l.side, hostPart(x.cfg.Gossip.Listen))
		}
	})
}

// freeze stops a node's event loop and its reads. As after SIGSTOP, what peers send waits in its sockets.
func (l *modelLinks) freeze(tn *testNode) (resume func()) {
	resumed, loop := make(chan struct{}), tn.parts.Loop
	l.change(func() { l.frozen[hostPart(tn.cfg.Gossip.Listen)] = resumed })
	go func() { _ = loop.Do(context.Background(), func(time.Time, *gossip.Machine) { <-resumed }) }()
	return sync.OnceFunc(func() { close(resumed) })
}

// silence delays everything that members send or receive, as an outage does on connections that survive it.
func (l *modelLinks) silence(members ...*removalMember) (end func()) {
	ended := make(chan struct{})
	l.change(func() {
		for _, x := range members {
			l.silent[hostPart(x.cfg.Gossip.Listen)] = ended
		}
	})
	return sync.OnceFunc(func() { close(ended) })
}

// A modelListener puts the connections that it accepts under the control of links.
type modelListener struct {
	net.Listener
	links *modelLinks
	host  string
}

func (l modelListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.links.track(c, l.host), nil
}

// A modelConn is a connection whose reads block while its host is frozen or either end is silenced.
type modelConn struct {
	net.Conn
	links      *modelLinks
	host, peer string
	closed     chan struct{}
}

// Read holds back the data that it has read until every pause of the connection has ended.
func (c *modelConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.links.mu.Lock()
	pauses := []chan struct{}{c.links.frozen[c.host], c.links.silent[c.host], c.links.silent[c.peer]}
	c.links.mu.Unlock()
	for _, resumed := range pauses {
		if resumed == nil {
			continue
		}
		select {
		case <-resumed:
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
	return n, err
}

func (c *modelConn) Close() error {
	c.links.mu.Lock()
	defer c.links.mu.Unlock()
	if c.links.conns[c] {
		delete(c.links.conns, c)
		close(c.closed)
	}
	return c.Conn.Close()
}
