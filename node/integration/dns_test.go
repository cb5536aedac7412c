package integration

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// resolver returns a DNS resolver that responds after a delay. It resolves mesh.example to the addresses, in that
// order, and no other name.
func resolver(takes time.Duration, addresses ...string) func(context.Context, string) ([]netip.Addr, error) {
	return func(ctx context.Context, host string) (found []netip.Addr, err error) {
		select {
		case <-time.After(takes):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if host != "mesh.example" {
			return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
		for _, a := range addresses {
			found = append(found, netip.MustParseAddr(a))
		}
		return found, nil
	}
}

// silentAt makes the node's dials to the given hosts hang.
func (tn *testNode) silentAt(hosts ...string) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		for _, h := range hosts {
			if host, _, _ := net.SplitHostPort(address); host == h {
				<-ctx.Done()
				return nil, ctx.Err()
			}
		}
		return dial(ctx, address)
	}
}

// A node joins, contacts a seed address and reaches a peer by name, although a DNS lookup takes longer than a call, as
// when the first name server is down, and some of the name's addresses do not respond.
func TestSlowNamesWithSilentAddresses(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		slowDNS := func(tn *testNode) {
			// Only the last address, the founder's, responds.
			tn.resolve = resolver(5*time.Second, "10.99.0.1", "10.99.0.2", "10.0.0.1")
			tn.silentAt("10.99.0.1", "10.99.0.2")
		}
		f := nw.startFounder(slowDNS)
		byName := func(bound string) string {
			_, port, _ := net.SplitHostPort(bound)
			return "mesh.example:" + port
		}
		f.cfg.Gossip.Advertise = []string{byName(f.Info().Gossip)}
		f.reload(f.cfg)
		n := nw.newNode(1)
		slowDNS(n)
		n.start()
		if _, err := n.Join(context.Background(), f.newToken(node.NominateRequest{}), byName(f.Info().Register)); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(20*time.Second, []*testNode{f, n}, 1)

		// After a restart without cached addresses, the node has only the name as a seed address.
		n.stop()
		forgetAddresses(t, n)
		n.cfg.Seeds = f.cfg.Gossip.Advertise
		n.start()
		nw.waitFor(15*time.Second, "the seed address leads to the founder", func() bool {
			list, err := n.parts.Dialer.Seeds(context.Background())
			return err == nil && list[0].Last == f.ID()
		})
		nw.waitForAlivePeers(20*time.Second, []*testNode{f, n}, 1)
		stopAll([]*testNode{f, n})
	})
}

// Two nodes know only a name that resolves to both of them. They find each other, although each gets its own address
// first.
func TestSharedNameLeadsToOthers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		listenAt := func(own, other string) func(*testNode) {
			return func(tn *testNode) {
				tn.resolve = resolver(time.Millisecond, own, other)
				tn.cfg.Gossip.Listen = own + ":7401"
			}
		}
		founder := nw.startFounder(listenAt("10.0.0.1", "10.0.0.2"))
		n := nw.joinServer(1, founder, listenAt("10.0.0.2", "10.0.0.1"))
		nodes := []*testNode{founder, n}
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		stopAll(nodes)
		for _, a := range nodes {
			forgetAddresses(t, a)
			a.cfg.Seeds = []string{"mesh.example:7401"}
			a.start()
		}
		took := nw.waitForAlivePeers(3*time.Second, nodes, 1)
		t.Logf("they meet after %s", took)

		// With its peer gone, the node gets its own address as a second seed.
		founder.stop()
		if err := n.parts.Dialer.AddSeed(context.Background(), "10.0.0.2:7401"); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(2*time.Minute, "the isolated node reports one seed address as itself and the shared name as failing", func() bool {
			list, err := n.parts.Dialer.Seeds(context.Background())
			return err == nil && list[0].Self && !list[1].Self && list[1].Error != ""
		})
		n.stop()
	})
}

// When a peer's name or a seed's name does not resolve, the isolated node says so once, and does not
// blame a firewall.
func TestIsolationNamesDNS(t *testing.T) {
	testenv.Medium(t)
	for name, failure := range map[string]func(context.Context, string) error{
		"silent": func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() },
		"no such host": func(_ context.Context, host string) error {
			return &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		},
	} {
		for _, whoseName := range []string{"peer", "seed"} {
			t.Run(name+" "+whoseName, func(t *testing.T) {
				runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
					resolves := func(tn *testNode) { tn.resolve = resolver(time.Millisecond, "10.0.0.1") }
					founder := nw.startFounder(resolves)
					_, port, _ := net.SplitHostPort(founder.Info().Gossip)
					named := []string{"mesh.example:" + port}
					if whoseName == "peer" {
						founder.cfg.Gossip.Advertise = named
						founder.reload(founder.cfg)
					}
					n := nw.joinServer(1, founder, resolves)
					nw.waitForAlivePeers(20*time.Second, []*testNode{founder, n}, 1)
					stopAll([]*testNode{n, founder})
					if whoseName == "seed" {
						n.cfg.Seeds = named
					}
					n.resolve = func(ctx context.Context, host string) ([]netip.Addr, error) { return nil, failure(ctx, host) }
					n.start()
					nw.advance(3 * time.Minute)
					if events := n.eventDetails(gossip.KindIsolated); len(events) != 1 || !strings.HasSuffix(events[0], network.DNSAdvice) {
						t.Errorf("got isolation events %q, want one that ends with the DNS advice", events)
					}
					n.stop()
				})
			})
		}
	}
}
