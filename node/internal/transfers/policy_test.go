package transfers

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A simNode is a simulated node. It holds samples as indexes into a table of values that all nodes share.
type simNode struct {
	id                  pki.ID
	held                []bool
	sum                 signature.Sum
	published           signature.Signature // as its peers know it
	hash, publishedHash uint64
	chooser             *Chooser
	links               map[pki.ID]*Link
	peers               []*simNode
	next                time.Duration // time of the next transfer
	sent                int           // bytes
	liar                bool
}

// These parameters match a real node that replicates samples of 100 values.
const (
	sampleBytes    = 43 + 4*100
	headerBytes    = 39   // of a request
	maxNames       = 1000 // samples that a request lists
	bytesPerSecond = 256 << 10
	roundTrip      = 50 * time.Millisecond
	publishEvery   = 2 * time.Second // how often peers learn a node's data signature
	totalSamples   = 4000
)

// newNetwork returns nodes with up to 12 active peers each. The samples are sorted by their first value, and each node
// starts with one contiguous part.
func newNetwork(random *rand.Rand, nodes, liars int) (all []*simNode, values [][]float32) {
	values = make([][]float32, totalSamples)
	for i := range values {
		values[i] = make([]float32, 100)
		for k := range values[i] {
			values[i][k] = float32(random.NormFloat64()) + float32(k%7)
		}
	}
	slices.SortFunc(values, func(a, b []float32) int { return int(math.Copysign(1, float64(a[0]-b[0]))) })
	for i := range nodes {
		n := newSimNode(random, i, totalSamples)
		n.liar = i < liars
		for k := i * totalSamples / nodes; k < (i+1)*totalSamples/nodes; k++ {
			n.take(k, values)
		}
		all = append(all, n)
	}
	connect(random, all)
	return all, values
}

// newSimNode returns an empty node in a network with the given number of samples.
func newSimNode(random *rand.Rand, index, samples int) *simNode {
	return &simNode{
		id: pki.ID{byte(index >> 8), byte(index)}, held: make([]bool, samples), links: map[pki.ID]*Link{}, chooser: NewChooser(random),
	}
}

// connect gives each node up to 12 active peers, chosen at random.
func connect(random *rand.Rand, all []*simNode) {
	for _, n := range all {
		for _, i := range random.Perm(len(all)) {
			if p := all[i]; p != n && len(n.peers) < 12 {
				n.peers = append(n.peers, p)
				n.links[p.id] = &Link{}
			}
		}
	}
}

// take adds sample k to the node's data.
func (n *simNode) take(k int, values [][]float32) {
	n.held[k] = true
	n.hash ^= signature.Mix(uint64(k))
	if err := n.sum.Add(values[k]); err != nil {
		panic(err)
	}
}

// publish makes the node's current data signature visible to its peers.
func (n *simNode) publish() {
	n.published, n.publishedHash = n.sum.Signature(), n.hash
	if n.liar { // a liar always appears very divergent
		for i := range n.published.Mean {
			n.published.Mean[i] += 100
		}
	}
}

// candidates returns the node's peers, as their published data signatures describe them.
func (n *simNode) candidates() (candidates []Candidate) {
	for _, p := range n.peers {
		divergence, _ := signature.Divergence(n.published, p.published)
		candidates = append(candidates, Candidate{ID: p.id, Divergence: divergence, Same: n.publishedHash == p.publishedHash, Hash: p.publishedHash})
	}
	return candidates
}

// step chooses a peer and runs one transfer, as a real node does.
func (n *simNode) step(now time.Duration, values [][]float32) {
	at := time.Unix(0, 0).Add(now)
	with, ok := n.chooser.Next(at, n.candidates())
	if !ok {
		n.next = now + time.Second
		return
	}
	i := slices.IndexFunc(n.peers, func(p *simNode) bool { return p.id == with.ID })
	link := n.links[with.ID]
	bytes := headerBytes + 4*min(int(n.sum.Count()), maxNames) // the request: a header, and 4 bytes per listed sample
	fresh := 0
	if n.hash == n.peers[i].hash && !n.peers[i].liar { // only the manifests are compared
		bytes = headerBytes + 4*len(n.peers)
	}
	// An honest peer sends the samples that this node lacks, up to the batch size. A liar sends none.
	for k := range totalSamples {
		if n.peers[i].liar || fresh+sampleBytes > link.Batch() {
			break
		}
		if n.peers[i].held[k] && !n.held[k] {
			n.take(k, values)
			fresh += sampleBytes
		}
	}
	bytes += fresh
	n.sent += bytes
	link.Received(fresh, sampleBytes, roundTrip)
	n.chooser.Ended(at, with, bytes, fresh)
	n.next = now + max(roundTrip, time.Duration(bytes)*time.Second/bytesPerSecond)
}

// meanDivergence returns the mean divergence over all pairs of honest nodes.
func meanDivergence(all []*simNode) (mean float64) {
	n := 0
	for i, a := range all {
		for _, b := range all[:i] {
			if !a.liar && !b.liar {
				d, _ := signature.Divergence(a.sum.Signature(), b.sum.Signature())
				mean, n = mean+d, n+1
			}
		}
	}
	return mean / float64(n)
}

// simulate runs the nodes until their mean divergence has fallen to a tenth, and then for three more minutes. It returns
// the time to converge, the bytes per node until then, and the bytes per node and second in the last minute.
func simulate(t *testing.T, seed uint64, nodes, liars int) (converged time.Duration, bytesToConverge, laterRate int) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 1))
	all, values := newNetwork(random, nodes, liars)
	sentPerNode := func() (n int) {
		for _, a := range all {
			n += a.sent
		}
		return n / len(all)
	}
	initialDivergence, sentBeforeLastMinute := meanDivergence(all), 0
	const step = 10 * time.Millisecond
	for now := time.Duration(0); now < converged+3*time.Minute; now += step {
		if now%publishEvery == 0 {
			for _, a := range all {
				a.publish()
			}
		}
		for _, a := range all {
			if now >= a.next {
				a.step(now, values)
			}
		}
		if converged == 0 && now%(200*time.Millisecond) == 0 && meanDivergence(all) < initialDivergence/10 {
			converged, bytesToConverge = now, sentPerNode()
		}
		if converged != 0 && now == converged+2*time.Minute {
			sentBeforeLastMinute = sentPerNode()
		}
		if converged == 0 && now > 2*time.Minute {
			t.Fatalf("%d nodes, %d of them liars: not converged after %s", nodes, liars, now)
		}
	}
	return converged, bytesToConverge, (sentPerNode() - sentBeforeLastMinute) / 60
}

// Nodes converge quickly. Once in sync, they send nothing in the last minute of the run, or at most 200 B/s each if there
// are liars. Peers with false data signatures delay convergence but do not prevent it.
func TestPolicy(t *testing.T) {
	fmt.Println("nodes  liars  seconds to a tenth  MB a node until then  B/s a node later")
	for _, c := range []struct {
		nodes, liars int
		most         time.Duration // limit on the time to converge
	}{{4, 0, 15 * time.Second}, {32, 0, 15 * time.Second}, {32, 3, 30 * time.Second}} {
		if testenv.Quick() && c.nodes > 4 {
			continue
		}
		converged, bytesToConverge, laterRate := simulate(t, 1, c.nodes, c.liars)
		fmt.Printf("%5d  %5d  %18.1f  %20.2f  %16d\n", c.nodes, c.liars, converged.Seconds(), float64(bytesToConverge)/1e6, laterRate)
		tooMuchTraffic := laterRate > 200 || (c.liars == 0 && laterRate > 0)
		if converged > c.most || tooMuchTraffic {
			t.Errorf("%d nodes, %d liars: converged in %s, then sent %d B/s; want at most %s, and 200 B/s or none without liars",
				c.nodes, c.liars, converged, laterRate, c.most)
		}
	}
}
