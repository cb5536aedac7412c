// Package memnet provides an in-memory network for tests, with hosts, listeners and connections
// that have configurable latency.
// This package is not meant for programs to import.
//
// It never opens a real socket and is not for use outside tests. A Network starts no goroutines and
// blocks only on timers, channels and condition variables, so it works inside a [testing/synctest]
// bubble, where its latencies are exact. Create and use each network within a single bubble. The
// bubble's clock stops when the test function returns, so on a network with latency, the test must
// first wait for any goroutine that needs to see a connection close.
package memnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	// backlog is the length of a listener's queue. When it is full, dials block as after a lost
	// SYN.
	backlog = 128
	// firstEphemeral is the lowest automatically assigned port (RFC 6335).
	firstEphemeral = 49152
)

// A Network connects hosts. It is safe for concurrent use, as are its listeners and connections.
type Network struct {
	latency func(from, to netip.Addr) time.Duration

	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	ports     map[netip.Addr]uint16 // the last port assigned on each host
}

// New returns a network. latency is called for each segment and returns the one-way delay between
// two hosts. If it is nil, there is no delay.
func New(latency func(from, to netip.Addr) time.Duration) *Network {
	if latency == nil {
		latency = func(netip.Addr, netip.Addr) time.Duration { return 0 }
	}
	return &Network{latency: latency, listeners: make(map[netip.AddrPort]*listener), ports: make(map[netip.Addr]uint16)}
}

// A Host is one address on a network.
type Host struct {
	network *Network
	address netip.Addr
}

// Host returns the host with the given IP address. It panics if ip is invalid.
func (n *Network) Host(ip string) *Host {
	return &Host{network: n, address: netip.MustParseAddr(ip).Unmap()}
}

// Listen opens a port. The IP in address may be empty, unspecified or the host's own. Port 0
// selects a free port.
func (h *Host) Listen(address string) (net.Listener, error) {
	host, port, err := split(address)
	otherHost := host.IsValid() && !host.IsUnspecified() && host != h.address
	if err != nil || otherHost {
		return nil, h.fail("listen", address, syscall.EADDRNOTAVAIL)
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == 0 {
		port = n.free(h.address)
	}
	at := netip.AddrPortFrom(h.address, port)
	if n.listeners[at] != nil {
		return nil, h.fail("listen", address, syscall.EADDRINUSE)
	}
	l := &listener{network: n, at: at, queue: make(chan *conn, backlog), closed: make(chan struct{})}
	n.listeners[at] = l
	return l, nil
}

// Dial connects to address, which must be an IP and port. It takes one round trip.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, port, err := split(address)
	if err != nil || !to.IsValid() {
		return nil, h.fail("dial", address, fmt.Errorf("no such host"))
	}

	n := h.network
	there := func() time.Duration { return n.latency(h.address, to) }
	back := func() time.Duration { return n.latency(to, h.address) }
	rtt := there() + back()
	interrupted := ctx.Err() != nil
	if !interrupted && rtt > 0 {
		interrupted = !base.Sleep(ctx, rtt)
	}
	if interrupted {
		return nil, h.fail("dial", address, ctx.Err())
	}

	n.mu.Lock()
	l := n.listeners[netip.AddrPortFrom(to, port)]
	local := netip.AddrPortFrom(h.address, n.free(h.address))
	n.mu.Unlock()
	if l == nil {
		return nil, h.fail("dial", address, syscall.ECONNREFUSED)
	}

	ours, theirs := pair(local, l.at, there, back)
	select {
	case l.queue <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, h.fail("dial", address, syscall.ECONNREFUSED)
	case <-ctx.Done():
		return nil, h.fail("dial", address, ctx.Err())
	}
}

func (h *Host) fail(op, address string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Err: fmt.Errorf("%q: %w", address, err)}
}

// free returns the next ephemeral port of host that has no listener. A connection's port may be reused after about
// 16,000 others. n.mu must be held.
func (n *Network) free(host netip.Addr) uint16 {
	for {
		port := max(n.ports[host]+1, firstEphemeral)
		n.ports[host] = port
		if n.listeners[netip.AddrPortFrom(host, port)] == nil {
			return port
		}
	}
}

// split parses host:port. The host may be empty.
func split(address string) (netip.Addr, uint16, error) {
	if len(address) > 0 && address[0] == ':' {
		address = "0.0.0.0" + address
	}
	at, err := netip.ParseAddrPort(address)
	return at.Addr().Unmap(), at.Port(), err
}
