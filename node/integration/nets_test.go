package integration

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/store"
)

// forgetAddresses clears the address cache of a stopped node.
func forgetAddresses(t *testing.T, a *testNode) {
	t.Helper()
	d, err := store.Open(a.dir)
	if err == nil {
		err = d.Save(gossip.Save{AddressCacheChanged: true})
	}
	if err == nil {
		err = d.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// runLoadBalancer runs a round-robin TCP load balancer at address until stop is called.
func runLoadBalancer(t *testing.T, nw *testNetwork, address string, backends []string) (stop func()) {
	t.Helper()
	ip, _, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	host := nw.net.Host(ip)
	l, err := host.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for i := 0; ; i++ {
			c, err := l.Accept()
			if err != nil {
				return
			}
			tasks.Go(func() { pipeTo(c, host.Dial, backends[i%len(backends)]) })
		}
	})
	return func() {
		_ = l.Close()
		tasks.Wait()
	}
}

// pipeTo copies between a connection and a backend until one side ends.
func pipeTo(c net.Conn, dial func(context.Context, string) (net.Conn, error), backend string) {
	to, err := dial(context.Background(), backend)
	if err != nil {
		_ = c.Close()
		return
	}
	var both sync.WaitGroup
	pump := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src)
		_ = dst.Close()
		_ = src.Close()
	}
	both.Go(func() { pump(to, c) })
	both.Go(func() { pump(c, to) })
	both.Wait()
}

// translate puts a node behind a NAT. Its dials come from the outside address. If forwarded is set, it accepts
// connections only at the outside address, as with a forwarded port.
func translate(nw *testNetwork, tn *testNode, outside string, forwarded bool) {
	outsideHost := nw.net.Host(outside)
	bind := tn.bind
	tn.dial = outsideHost.Dial
	tn.bind = func(address string) (net.Listener, error) {
		l, err := bind(address)
		if err != nil || !forwarded {
			return l, err
		}
		_, port, err := net.SplitHostPort(l.Addr().String())
		if err != nil {
			return l, err
		}
		public, err := outsideHost.Listen(":" + port)
		return forwardedListener{l, public}, err
	}
}

// A forwardedListener reports a node's private address, but accepts at its public one.
type forwardedListener struct {
	net.Listener
	public net.Listener
}

// Accept returns only connections that come through the NAT, because the private address is unreachable.
func (b forwardedListener) Accept() (net.Conn, error) { return b.public.Accept() }

func (b forwardedListener) Close() error {
	_ = b.public.Close()
	return b.Listener.Close()
}

// peerNamed returns the peer with the given name from a snapshot, or the zero Peer if there is none.
func peerNamed(p core.Snapshot, name string) gossip.Peer {
	for _, peer := range p.Gossip.Peers {
		if peer.Name == name {
			return peer
		}
	}
	return gossip.Peer{}
}
