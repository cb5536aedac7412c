package integration

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A fence partitions a test network. While it is up, a dial to the other side hangs until it times out, as when packets
// are lost.
type fence struct {
	up    atomic.Bool
	sides map[netip.Addr]int

	mu      sync.Mutex
	crosses []net.Conn // the connections between the sides
}

// around assigns a node to one side of the fence. Call it before the node starts.
func (f *fence) around(tn *testNode, side int) {
	here := netip.MustParseAddrPort(tn.cfg.Gossip.Listen).Addr()
	f.sides[here] = side
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		there := netip.MustParseAddrPort(address).Addr()
		if f.sides[here] == f.sides[there] {
			return dial(ctx, address)
		}
		var conn net.Conn
		var err error
		if !f.up.Load() {
			conn, err = dial(ctx, address)
		}
		f.mu.Lock()
		up := f.up.Load()
		if conn != nil && !up {
			f.crosses = append(f.crosses, conn)
		}
		f.mu.Unlock()
		if !up {
			return conn, err
		}
		if conn != nil {
			_ = conn.Close()
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
}

// raise starts the partition and closes all connections; those within a side reconnect at once. It closes the crossing
// ones itself, because a registry does not know of connections that are still in their handshake.
func (f *fence) raise(nodes []*testNode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.up.Store(true)
	for _, a := range nodes {
		a.parts.Self.Member().Registry.CloseAll()
	}
	for _, c := range f.crosses {
		_ = c.Close()
	}
	f.crosses = nil
}

// fenced starts n nodes with a fence that is not up yet. The last farSide of them are on its far side.
func fenced(nw *testNetwork, n, farSide int) (*fence, []*testNode) {
	f := &fence{sides: map[netip.Addr]int{}}
	nodes := []*testNode{nw.startFounder(func(tn *testNode) { f.around(tn, 0) })}
	for i := 1; i < n; i++ {
		side := 0
		if i >= n-farSide {
			side = 1
		}
		nodes = append(nodes, nw.joinServer(i, nodes[0], func(tn *testNode) { f.around(tn, side) }))
	}
	nw.waitForAlivePeers(30*time.Second, nodes, n-1)
	return f, nodes
}

// halfSize is the number of nodes on each side of a split. The cost of a test grows with its square.
func halfSize() int { return testenv.ByTier(4, 4, 8) }

// One of 16 nodes is cut off for ten minutes. Within three seconds of the healing, all nodes see each other again.
func TestCutOffNodeRejoins(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	splitAndHeal(t, 16, 1, shorter(10*time.Minute))
}

// shorter shortens a virtual duration under the race detector, which is much slower.
func shorter(d time.Duration) time.Duration {
	if testenv.Race {
		return d / 10
	}
	return d
}

// A network is split in halves: briefly, until each side sees the other as dead, and until it has forgotten it. Within
// three seconds of the healing, all nodes see each other again.
func TestPartitionHeals(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, cut := range []time.Duration{5 * time.Second, time.Minute, shorter(15 * time.Minute)} {
		t.Run(cut.String(), func(t *testing.T) { splitAndHeal(t, 2*halfSize(), halfSize(), cut) })
	}
}

// splitAndHeal starts size nodes, cuts the last farSide of them off for the duration cut, and checks that the network
// heals within three seconds afterward.
func splitAndHeal(t *testing.T, size, farSide int, cut time.Duration) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, nodes := fenced(nw, size, farSide)
		f.raise(nodes)
		nw.advance(cut)
		if cut > 30*time.Second { // long enough for each side to declare the other dead
			for i, a := range nodes {
				want := size - 1 - farSide
				if i >= size-farSide {
					want = farSide - 1
				}
				if got := a.alivePeers(); got != want {
					t.Fatalf("%s lists %d others while the network is split, want %d", a.name, got, want)
				}
			}
		}
		f.up.Store(false)
		took := nw.waitForAlivePeers(3*time.Second, nodes, len(nodes)-1)
		t.Logf("healed after %s", took)
		stopAll(nodes)
	})
}

// The network is split three times for 40 seconds each, as by a bad link. It heals within three seconds every time,
// because a peer that fails every 40 seconds does not count as flapping.
func TestRepeatedPartitionsHeal(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, nodes := fenced(nw, 2*halfSize(), halfSize())
		for range 3 {
			f.raise(nodes)
			nw.advance(40 * time.Second)
			f.up.Store(false)
			took := nw.waitForAlivePeers(3*time.Second, nodes, len(nodes)-1)
			t.Logf("healed after %s", took)
		}
		stopAll(nodes)
	})
}
