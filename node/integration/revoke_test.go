package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A thief has stolen a node's certificate and its key from the node's memory.
type thief struct {
	transport.Source
	stolen *pki.Certificate
}

func (t thief) Certificate() *pki.Certificate { return t.stolen }

// call pings the victim with the stolen certificate, on a pooled connection that stays open.
func (t thief) call(victim *testNode, pool *transport.Pool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	c := victim.parts.Self.MemberRecord()
	conn, err := pool.Conn(c.ID, c.Paths())
	if err == nil {
		_, err = transport.Ping(ctx, conn)
	}
	// Every five seconds, a node closes the connections of evicted members. If that happened
	// before the reason for the refusal arrived, a second call gets the reason.
	if transport.Unreached(err) {
		_, err = transport.Ping(ctx, conn)
	}
	return err
}

// A thief uses the certificate of one of 8 nodes at all others. When the owner rotates with revocation, every node
// refuses the stolen certificate within two seconds, on open and new connections, and the owner stays alive. A
// restarted node refuses it too.
func TestRevokedCertificateIsRefused(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 10*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 8; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 7)
		owner := nodes[3]
		nw.advance(2 * time.Second) // epochs are Unix times, so let the next one differ
		th := thief{owner.parts.Self, owner.parts.Self.Certificate()}
		pool := transport.NewPool(transport.PoolConfig{Source: th, Registry: transport.NewRegistry(), Dial: nw.net.Host("10.9.9.9").Dial})
		defer pool.Close()
		others := append(append([]*testNode{}, nodes[:3]...), nodes[4:]...)
		for _, a := range others {
			if err := th.call(a, pool); err != nil {
				t.Fatalf("call to %s with the stolen certificate, before the revocation: %v", a.name, err)
			}
		}
		rotated, err := owner.Rotate(context.Background(), true)
		if err != nil {
			t.Fatal(err)
		}
		if rotated.MinEpoch != rotated.Certificate.Epoch || rotated.Redialled == 0 {
			t.Errorf("Rotate = %+v, want the minimum epoch raised to the new one, and connections redialed", rotated)
		}
		took := nw.waitFor(2*time.Second, "every other node refuses the stolen certificate", func() bool {
			for _, a := range others {
				if th.call(a, pool) == nil {
					return false
				}
			}
			return true
		})
		t.Logf("refused by all on open connections after %s", took)

		// New connections are refused too.
		fresh := transport.NewPool(transport.PoolConfig{Source: th, Registry: transport.NewRegistry(), Dial: nw.net.Host("10.9.9.10").Dial})
		for _, a := range others {
			expectRevoked(t, th.call(a, fresh), a)
		}
		fresh.Close()
		nw.waitForAlivePeers(time.Second, nodes, 7)
		restarted := others[0]
		restarted.stop()
		restarted.start()
		nw.waitForAlivePeers(10*time.Second, nodes, 7)
		poolAfterRestart := transport.NewPool(transport.PoolConfig{Source: th, Registry: transport.NewRegistry(), Dial: nw.net.Host("10.9.9.11").Dial})
		expectRevoked(t, th.call(restarted, poolAfterRestart), restarted)
		poolAfterRestart.Close()
		pool.Close()
		nw.advance(time.Second) // the closes arrive
		stopAll(nodes)
	})
}

// expectRevoked checks that err is a node's refusal of a revoked certificate.
func expectRevoked(t *testing.T, err error, by *testNode) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "is revoked") {
		t.Errorf("call to %s with the stolen certificate: got %v, want it refused as revoked", by.name, err)
	}
}

// After a rotation without revocation, peers learn the new epoch, and the node stays alive.
func TestRotationReachesPeers(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b := nw.joinServer(1, a)
		nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		before := b.parts.Self.Certificate().Claims
		nw.advance(2 * time.Second)
		out, err := b.Rotate(context.Background(), false)
		if err != nil {
			t.Fatal(err)
		}
		if out.Certificate.Epoch <= before.Epoch || out.Certificate.Hash == before.Hash || out.MinEpoch != 0 {
			t.Errorf("Rotate = %+v, want a new certificate with an epoch above %d, and no minimum epoch", out, before.Epoch)
		}
		nw.waitFor(2*time.Second, "the peer sees the new epoch", func() bool {
			p, err := a.Snapshot(context.Background())
			return err == nil && p.Gossip.Peers[0].Epoch == out.Certificate.Epoch
		})
		if got := a.alivePeers(); got != 1 {
			t.Errorf("got %d alive peers after a rotation, want 1", got)
		}
		stopAll([]*testNode{a, b})
	})
}

// A node is restored from a backup that is ten revoking rotations old. It rejoins promptly, by continuing from the
// higher counters that its peers hold.
func TestRestoredBackup(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b := nw.joinServer(1, a)
		nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		b.stop()
		backup := copyDataDir(t, b.dir)
		b.start()
		nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		for range 10 {
			nw.advance(3 * time.Second)
			if _, err := b.Rotate(context.Background(), true); err != nil {
				t.Fatal(err)
			}
		}
		nw.advance(3 * time.Second)
		b.stop()
		b.dir = backup
		b.start()
		took := nw.waitForAlivePeers(10*time.Second, []*testNode{a, b}, 1)
		t.Logf("alive again after %s", took)
		nw.advance(time.Minute)
		nw.waitForAlivePeers(time.Second, []*testNode{a, b}, 1)
		stopAll([]*testNode{a, b})
	})
}

// Six nodes know only one seed address: a round-robin load balancer, which sometimes leads a node to itself. They find
// each other, no node lists itself, and none advertises the load balancer's address.
func TestDiscoveryThroughALoadBalancer(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const seedAddress = "10.8.0.1:7401"
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 5)
		var backends []string
		for _, a := range nodes {
			backends = append(backends, a.parts.Self.MemberRecord().Addresses[0])
		}
		stopAll(nodes)
		stop := runLoadBalancer(t, nw, seedAddress, backends)
		for _, a := range nodes {
			forgetAddresses(t, a)
			a.cfg.Seeds = []string{seedAddress}
			a.start()
		}
		took := nw.waitForAlivePeers(2*time.Minute, nodes, 5)
		t.Logf("complete after %s", took)
		selfVisits := 0
		for range 20 {
			nw.advance(30 * time.Second)
			for _, a := range nodes {
				selfVisits += checkSeed(t, a, seedAddress)
			}
		}
		if selfVisits == 0 {
			t.Error("no node ever reached itself through the load balancer, so the test shows nothing")
		}
		stopAll(nodes)
		stop()
		nw.advance(time.Second)
	})
}

// checkSeed checks a node's seed address, and that no peer is listed under it. It returns 1 if the seed's last visit
// led to the node itself, and otherwise 0.
func checkSeed(t *testing.T, a *testNode, seedAddress string) (self int) {
	t.Helper()
	p, err := a.Snapshot(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	for _, peer := range p.Gossip.Peers {
		if peer.ID == a.ID() {
			t.Errorf("%s lists itself", a.name)
		}
		for _, address := range peer.Addresses {
			if address == seedAddress {
				t.Errorf("%s lists the load balancer as the address of %s", a.name, peer.Name)
			}
		}
	}
	list, err := a.parts.Dialer.Seeds(context.Background())
	if err != nil || len(list) != 1 || list[0].Address != seedAddress || list[0].Origin != "config" || list[0].Visits == 0 || list[0].Error != "" {
		t.Errorf("%s: got seed addresses %+v, %v; want the configured one, visited without an error", a.name, list, err)
		return 0
	}
	if list[0].Self {
		return 1
	}
	return 0
}

// Peers list a seed address that is added at run time until it is removed. It survives a restart.
func TestSeedAddedAtRunTime(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		const seedAddress = "10.8.0.2:7401"
		a := nw.startFounder()
		b := nw.joinServer(1, a)
		nodes := []*testNode{a, b}
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		if err := a.parts.Dialer.AddSeed(context.Background(), seedAddress); err != nil {
			t.Fatal(err)
		}
		// peerLists returns a condition that holds when b lists want seed addresses, which it has learned from a.
		peerLists := func(want int) func() bool {
			return func() bool {
				list, err := b.parts.Dialer.Seeds(context.Background())
				return err == nil && len(list) == want && (want == 0 || list[0].Origin == "peers" && list[0].ToldBy[0] == a.ID())
			}
		}
		nw.waitFor(3*time.Second, "the peer lists the seed address", peerLists(1))
		a.stop()
		a.start()
		nw.waitForAlivePeers(10*time.Second, nodes, 1)
		nw.waitFor(3*time.Second, "the peer lists the seed address after a restart", peerLists(1))
		if err := a.parts.Dialer.RemoveSeed(context.Background(), seedAddress); err != nil {
			t.Fatal(err)
		}
		nw.waitFor(3*time.Second, "the peer no longer lists the seed address", peerLists(0))
		if err := a.parts.Dialer.RemoveSeed(context.Background(), seedAddress); err == nil || !strings.Contains(err.Error(), "not a seed address that was added to this node at run time") {
			t.Errorf("removing the seed address again: got %v, want an error", err)
		}
		stopAll(nodes)
	})
}

// Peers see a node behind a NAT at an address that it does not know. It advertises that address only after a peer has
// dialed it back there.
func TestObservedAddress(t *testing.T) {
	for _, forwarded := range []bool{true, false} {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			const outside = "203.0.113.7"
			a := nw.startFounder()
			b := nw.joinServer(1, a)
			inner := nw.joinServer(2, a, func(c *testNode) { translate(nw, c, outside, forwarded) })
			nodes := []*testNode{a, b, inner}
			nw.waitForAlivePeers(30*time.Second, nodes, 2)
			nw.advance(10 * time.Second)
			privateAddress := inner.parts.Self.MemberRecord().Addresses[0]
			want := outside + privateAddress[strings.LastIndexByte(privateAddress, ':'):]
			got := strings.Join(inner.parts.Self.MemberRecord().Addresses, " ")
			if strings.Contains(got, want) != forwarded {
				t.Errorf("port forwarded: %t, but the node advertises %s", forwarded, got)
			}
			// If the dial back fails, one event says so.
			events := strings.Join(inner.eventDetails(gossip.KindAddress), "; ")
			if notAdvertised := want + " is not advertised"; forwarded == strings.Contains(events, notAdvertised) || strings.Count(events, notAdvertised) > 1 {
				t.Errorf("port forwarded: %t, but the address events are %q", forwarded, events)
			}
			if forwarded {
				nw.waitFor(5*time.Second, "a peer holds the outside address", func() bool {
					p, err := b.Snapshot(context.Background())
					return err == nil && strings.Contains(strings.Join(peerNamed(p, "n2").Addresses, " "), want)
				})
			}
			stopAll(nodes)
			nw.advance(time.Second)
		})
	}
}

// A joiner that cannot be dialed back still becomes a member. Both it and the acceptor report the problem.
func TestDialBackFails(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.startUnjoined(1)
		cfg := n.cfg
		cfg.Gossip.Advertise = []string{"nowhere.example:7401"}
		n.reload(cfg)
		joined, err := n.Join(context.Background(), f.newToken(node.NominateRequest{}), "")
		if err != nil || !strings.HasPrefix(joined.Warning, "dial back to [nowhere.example:7401]: ") {
			t.Errorf("Join: got %v and the warning %q, want a warning about the dial back", err, joined.Warning)
		}
		events := strings.Join(f.eventDetails(gossip.KindUnreached), "; ")
		if !strings.Contains(events, "joined through this node but is not reachable: dial back to [nowhere.example:7401]: ") {
			t.Errorf("the acceptor has the events %q, want one about the dial back", events)
		}
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n}, 1) // the joiner's outgoing calls suffice
		stopAll([]*testNode{f, n})
	})
}

// A revocation reaches a node that was offline, even after its author has stopped and been
// forgotten, and survives restarts. This holds for the certificate of a client too. Every member stores every
// revocation and fetches those that it missed, so it need not list the certificate's owner.
func TestRevocationReachesAnOfflineNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		founder, offline := nodes[0], nodes[1]
		offline.stop()
		owners := []*testNode{nodes[2], nw.joinClient(9, founder)}
		nw.advance(2 * time.Second) // epochs are Unix times, so let the next one differ
		var thieves []thief
		for _, owner := range owners {
			thieves = append(thieves, thief{owner.parts.Self, owner.parts.Self.Certificate()})
			if _, err := owner.Rotate(context.Background(), true); err != nil {
				t.Fatal(err)
			}
		}
		nw.advance(time.Second)
		stopAll(owners)
		founder.stop()
		founder.start() // its view is empty now
		offline.start()
		nw.waitForAlivePeers(30*time.Second, nodes[:2], 1)
		nw.advance(3 * time.Second)

		// The node restarts alone, so it can have the revocations only from its disk.
		stopAll(nodes[:2])
		offline.start()
		for _, th := range thieves {
			pool := transport.NewPool(transport.PoolConfig{Source: th, Registry: transport.NewRegistry(), Dial: nw.net.Host("10.9.9.9").Dial})
			expectRevoked(t, th.call(offline, pool), offline)
			pool.Close()
		}
		nw.advance(time.Second) // the closes arrive
		offline.stop()
	})
}
