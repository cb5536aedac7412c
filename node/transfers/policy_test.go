package transfers

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A simNode is a simulated node. It holds samples as indexes into a table of values that all nodes share.
type simNode struct {
	id                  pki.ID
	held                map[int]bool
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
		t := &simNode{id: pki.ID{byte(i >> 8), byte(i)}, held: map[int]bool{}, links: map[pki.ID]*Link{}, chooser: NewChooser(random), liar: i < liars}
		for k := i * totalSamples / nodes; k < (i+1)*totalSamples/nodes; k++ {
			t.take(k, values)
		}
		all = append(all, t)
	}
	for _, t := range all {
		for _, i := range random.Perm(nodes) {
			if p := all[i]; p != t && len(t.peers) < 12 {
				t.peers, t.links[p.id] = append(t.peers, p), &Link{}
			}
		}
	}
	return all, values
}

// take adds sample k to the node's data.
func (t *simNode) take(k int, values [][]float32) {
	t.held[k] = true
	t.hash ^= signature.Mix(uint64(k))
	if err := t.sum.Add(values[k]); err != nil {
		panic(err)
	}
}

// publish makes the node's current data signature visible to its peers.
func (t *simNode) publish() {
	t.published, t.publishedHash = t.sum.Signature(), t.hash
	if t.liar { // a liar always appears very divergent
		for i := range t.published.Mean {
			t.published.Mean[i] += 100
		}
	}
}

// step chooses a peer and runs one transfer, as a real node does.
func (t *simNode) step(now time.Duration, values [][]float32) {
	var candidates []Candidate
	for _, p := range t.peers {
		distance, _ := signature.Distance(t.published, p.published)
		candidates = append(candidates, Candidate{ID: p.id, Distance: distance, Same: t.publishedHash == p.publishedHash, Hash: p.publishedHash})
	}
	at := time.Unix(0, 0).Add(now)
	with, ok := t.chooser.Next(at, candidates)
	if !ok {
		t.next = now + time.Second
		return
	}
	i := slices.IndexFunc(t.peers, func(p *simNode) bool { return p.id == with.ID })
	link, bytes, fresh := t.links[with.ID], 39+4*min(len(t.held), 1000), 0
	if t.hash == t.peers[i].hash && !t.peers[i].liar { // only the manifests are compared
		bytes = 39 + 4*len(t.peers)
	}
	for k := range totalSamples {
		if t.peers[i].liar || fresh+sampleBytes > link.Batch() {
			break
		}
		if t.peers[i].held[k] && !t.held[k] {
			t.take(k, values)
			fresh += sampleBytes
		}
	}
	bytes += fresh
	t.sent += bytes
	link.Received(fresh, sampleBytes, roundTrip)
	t.chooser.Ended(at, with, bytes, fresh)
	t.next = now + max(roundTrip, time.Duration(bytes)*time.Second/bytesPerSecond)
}

// meanDistance returns the mean divergence over all pairs of honest nodes.
func meanDistance(all []*simNode) (mean float64) {
	n := 0
	for i, a := range all {
		for _, b := range all[:i] {
			if !a.liar && !b.liar {
				d, _ := signature.Distance(a.sum.Signature(), b.sum.Signature())
				mean, n = mean+d, n+1
			}
		}
	}
	return mean / float64(n)
}

// simulate runs the nodes until their mean divergence has fallen to a tenth, and then for three more minutes. It returns
// the time to converge, the bytes per node until then, and the bytes per node and second in the last minute.
func simulate(t *testing.T, seed uint64, nodes, liars int) (converged time.Duration, until, later int) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 1))
	all, values := newNetwork(random, nodes, liars)
	sent := func() (n int) {
		for _, a := range all {
			n += a.sent
		}
		return n / len(all)
	}
	first, before := meanDistance(all), 0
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
		if converged == 0 && now%(200*time.Millisecond) == 0 && meanDistance(all) < first/10 {
			converged, until = now, sent()
		}
		if converged != 0 && now == converged+2*time.Minute {
			before = sent()
		}
		if converged == 0 && now > 2*time.Minute {
			t.Fatalf("%d nodes, %d of them liars: not converged after %s", nodes, liars, now)
		}
	}
	return converged, until, (sent() - before) / 60
}

// Nodes converge quickly, send little more than the data itself, and stay quiet between polls once they
// are in sync. Peers with false data signatures delay convergence but do not prevent it.
func TestPolicy(t *testing.T) {
	fmt.Println("nodes  liars  seconds to a tenth  MB a node until then  B/s a node later")
	for _, c := range []struct {
		nodes, liars int
		most         time.Duration
	}{{4, 0, 15 * time.Second}, {32, 0, 15 * time.Second}, {32, 3, 30 * time.Second}} {
		if testenv.Quick() && c.nodes > 4 {
			continue
		}
		converged, until, later := simulate(t, 1, c.nodes, c.liars)
		fmt.Printf("%5d  %5d  %18.1f  %20.2f  %16d\n", c.nodes, c.liars, converged.Seconds(), float64(until)/1e6, later)
		if converged > c.most || later > 200 || c.liars == 0 && later > 0 {
			t.Errorf("%d nodes, %d liars: converged in %s, then sent %d B/s; want at most %s, and 200 B/s or none without liars",
				c.nodes, c.liars, converged, later, c.most)
		}
	}
}
