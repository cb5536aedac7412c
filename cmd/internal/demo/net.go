package demo

import (
	"context"
	"math"
	"math/bits"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
)

const (
	maxRegions = 8
	// withinRegion is the RTT within a region. It is typical of a data center, and large enough
	// that local delays do not split a region into two latency groups.
	withinRegion = time.Millisecond
	// Round trips between regions, in milliseconds.
	nearestRegion  = 8.0
	farthestRegion = 240.0
	// demoJitter is the mean extra delay, as a fraction of the one-way latency.
	demoJitter = 0.03
	// demoConnect is how long a demo's node waits for a connection.
	demoConnect = time.Second
)

// A demoNet is the simulated network of a demo. Nodes dial all connections through it, so that it
// can delay or block both directions. It knows every port that a node has opened.
type demoNet struct {
	seed uint64
	rtt  [][]time.Duration // between regions

	mu         sync.Mutex
	random     *rand.Rand
	nodeAt     map[string]int // node index by listen address
	cutNodes   map[int]bool   // nodes whose traffic is blocked
	cutRegions map[int]bool   // regions that are cut off from the others
	healed     chan struct{}  // closed and replaced when a cut ends
}

// newDemoNet picks random RTTs between the regions. The RTT of regions a and b depends only on a
// xor b, so every region sees each other one at a different distance and can distinguish the
// latency groups. No geometry has such distances, but RTTs need not follow one.
func newDemoNet(regions int, seed uint64) *demoNet {
	n := &demoNet{
		seed: seed, random: rand.New(rand.NewPCG(seed, 0)), nodeAt: map[string]int{},
		cutNodes: map[int]bool{}, cutRegions: map[int]bool{}, healed: make(chan struct{}),
	}
	// There is one RTT, in milliseconds, for each nonzero value of a xor b. They are spread almost evenly on a
	// logarithmic scale from nearestRegion to farthestRegion.
	rttByXor := make([]float64, 1<<bits.Len(uint(regions-1))-1)
	for i := range rttByXor {
		position := (float64(i) + 0.5 + 0.03*n.random.NormFloat64()) / float64(len(rttByXor))
		rttByXor[i] = nearestRegion * math.Pow(farthestRegion/nearestRegion, min(max(position, 0), 1))
	}
	n.random.Shuffle(len(rttByXor), func(i, j int) { rttByXor[i], rttByXor[j] = rttByXor[j], rttByXor[i] })
	for a := range regions {
		row := make([]time.Duration, regions)
		row[a] = withinRegion
		for b := range regions {
			if a != b {
				row[b] = time.Duration(rttByXor[(a^b)-1] * float64(time.Millisecond))
			}
		}
		n.rtt = append(n.rtt, row)
	}
	return n
}

// region returns the region of the node with the given index.
func (n *demoNet) region(index int) int { return index % len(n.rtt) }

// latency returns a one-way delay between two nodes, including jitter.
func (n *demoNet) latency(from, to int) time.Duration {
	half := float64(n.rtt[n.region(from)][n.region(to)]) / 2
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(half * (1 + demoJitter*n.random.ExpFloat64()))
}

// options returns the options that attach a node to the simulated network.
func (d *demo) options(member *demoNode) host.Options {
	return host.Options{
		Log: local.QuietLog(), Stalled: member.stalled.Load,
		Listen: func(network, address string) (net.Listener, error) {
			l, err := net.Listen(network, address)
			if err == nil {
				d.net.mu.Lock()
				d.net.nodeAt[l.Addr().String()] = member.index
				d.net.mu.Unlock()
			}
			return l, err
		},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return d.net.dial(ctx, member.index, address)
		},
	}
}

// dial connects the node with index from to an address. If the address is another node's, dial waits while either
// end is cut off, takes one round trip, and returns a connection with simulated latency.
func (n *demoNet) dial(ctx context.Context, from int, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, demoConnect)
	defer cancel()
	n.mu.Lock()
	to, known := n.nodeAt[address]
	n.mu.Unlock()
	if known {
		if err := n.awaitUnblocked(ctx.Done(), from, to); err != nil {
			return nil, err
		}
		cli.Pause(ctx, n.latency(from, to)+n.latency(to, from))
	}
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil || !known {
		return c, err
	}
	held := &heldConn{Conn: c, net: n, from: from, to: to, closed: make(chan struct{})}
	there := func() time.Duration { return n.latency(from, to) }
	back := func() time.Duration { return n.latency(to, from) }
	return memnet.Slow(held, there, back), nil
}

// blocked reports whether traffic between two nodes is blocked. The caller holds mu.
func (n *demoNet) blocked(a, b int) bool {
	regionA, regionB := n.region(a), n.region(b)
	partitioned := regionA != regionB && (n.cutRegions[regionA] || n.cutRegions[regionB])
	return n.cutNodes[a] || n.cutNodes[b] || partitioned
}

// awaitUnblocked waits until traffic between the nodes a and b is not blocked. It fails if done is closed first.
func (n *demoNet) awaitUnblocked(done <-chan struct{}, a, b int) error {
	for {
		n.mu.Lock()
		held, healed := n.blocked(a, b), n.healed
		n.mu.Unlock()
		if !held {
			return nil
		}
		select {
		case <-healed:
		case <-done:
			return context.DeadlineExceeded
		}
	}
}

// setCut blocks or unblocks all traffic of a node.
func (n *demoNet) setCut(index int, cut bool) { n.set(n.cutNodes, index, cut) }

// cutRegion blocks or unblocks the traffic between a region and the others.
func (n *demoNet) cutRegion(region int, cut bool) { n.set(n.cutRegions, region, cut) }

// set cuts or heals one entry of cuts, which is n.cutNodes or n.cutRegions. Healing wakes the callers of
// awaitUnblocked.
func (n *demoNet) set(cuts map[int]bool, index int, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	cuts[index] = cut
	if !cut {
		close(n.healed)
		n.healed = make(chan struct{})
	}
}

// A heldConn delays its data while one end is cut off, like TCP retransmitting lost packets.
type heldConn struct {
	net.Conn
	net      *demoNet
	from, to int
	once     sync.Once
	closed   chan struct{}
}

// Read blocks after reading while the connection is cut.
func (c *heldConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if waitErr := c.net.awaitUnblocked(c.closed, c.from, c.to); waitErr != nil {
		return 0, net.ErrClosed
	}
	return n, err
}

// Write blocks while the connection is cut.
func (c *heldConn) Write(b []byte) (int, error) {
	if err := c.net.awaitUnblocked(c.closed, c.from, c.to); err != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// Close also unblocks Read and Write.
func (c *heldConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
