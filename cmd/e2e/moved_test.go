package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// While one node is down, all others rotate their certificates ten times and restart on new ports. When it returns, they find it
// through their address caches. If its own port has changed too, it finds them through a seed address.
func TestAllOthersMovedProcesses(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	sites := make([]*site, 4)
	for i := range sites {
		sites[i] = newSite(t, fmt.Sprint("n", i))
	}
	network(t, sites)
	gone, others := sites[1], []*site{sites[0], sites[2], sites[3]}
	for _, s := range sites { // a graceful stop saves the address cache
		s.stop()
		s.start()
	}
	await(t, sites, "alive==3")
	gone.end(syscall.SIGKILL)
	moveAll(t, others)
	gone.start()
	took := await(t, sites, "alive==3")
	t.Logf("through the address caches: converged after %s", took)

	gone.end(syscall.SIGKILL)
	moveAll(t, others)
	gone.occupyPort()
	seedAddress := startBalancer(t, others)
	gone.start("--seed", seedAddress)
	took = await(t, sites, "alive==3")
	t.Logf("through a seed address: converged after %s", took)
	for _, s := range sites {
		if p := s.snapshot(); fmt.Sprint(p.Self.Status.Advertised) != fmt.Sprintf("[%s]", s.ready["gossip"]) {
			t.Errorf("%s advertises %v, want only %s", s.name, p.Self.Status.Advertised, s.ready["gossip"])
		}
	}
}

// moveAll rotates each node's certificate ten times, and then restarts each on a new port.
func moveAll(t *testing.T, sites []*site) {
	t.Helper()
	for range 10 {
		for _, s := range sites {
			s.ask(func(ctx context.Context, c *api.Client) error {
				_, err := c.Rotate(ctx, false)
				return err
			})
		}
	}
	for _, s := range sites {
		was := s.ready["gossip"]
		s.stop()
		s.occupyPort()
		s.start()
		if s.ready["gossip"] == was {
			t.Fatalf("%s did not move from %s", s.name, was)
		}
		await(t, sites, fmt.Sprintf("alive==%d", len(sites)-1))
	}
}

// occupyPort listens on a stopped node's gossip port until the test ends, so that the node must choose another port at its
// next start. If another process has already taken the port, the effect is the same.
func (s *site) occupyPort() {
	s.t.Helper()
	l, err := net.Listen("tcp", s.ready["gossip"])
	if errors.Is(err, syscall.EADDRINUSE) {
		return
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = l.Close() })
}

// startBalancer proxies connections round-robin to the nodes' gossip ports until the test ends, and returns its address.
func startBalancer(t *testing.T, to []*site) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for i := 0; ; i++ {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go proxyConn(c, to[i%len(to)].ready["gossip"])
		}
	}()
	return l.Addr().String()
}

// proxyConn copies data between a connection and an address until either side closes.
func proxyConn(c net.Conn, address string) {
	defer c.Close()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer to.Close()
	ended := make(chan struct{}, 2)
	pump := func(dst io.Writer, src io.Reader) {
		_, _ = io.Copy(dst, src)
		ended <- struct{}{}
	}
	go pump(to, c)
	go pump(c, to)
	<-ended
}
