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

// A trader is a simulated node with samples, each of which is a number that stands for the same values everywhere.
type trader struct {
	id             pki.ID
	held           map[int]bool
	sum            signature.Sum
	said           signature.Signature // as its peers know it
	hash, saidHash uint64
	chooser        *Chooser
	links          map[pki.ID]*Link
	peers          []*trader
	next           time.Duration // transfer
	sent           int           // bytes
	liar           bool
}

// What the simulation takes for a transfer: as a node does it with samples of 100 values.
const (
	sampleBytes  = 43 + 4*100
	rateOfAll    = 256 << 10 // bytes a second
	roundTrip    = 50 * time.Millisecond
	tellEvery    = 2 * time.Second // that peers hear of a signature
	samplesOfAll = 4000
)

// market makes nodes that hold a part each of samples that were sorted by one value, with up to 12 active peers.
func market(random *rand.Rand, nodes, liars int) (all []*trader, values [][]float32) {
	values = make([][]float32, samplesOfAll)
	for i := range values {
		values[i] = make([]float32, 100)
		for k := range values[i] {
			values[i][k] = float32(random.NormFloat64()) + float32(k%7)
		}
	}
	slices.SortFunc(values, func(a, b []float32) int { return int(math.Copysign(1, float64(a[0]-b[0]))) })
	for i := range nodes {
		t := &trader{id: pki.ID{byte(i >> 8), byte(i)}, held: map[int]bool{}, links: map[pki.ID]*Link{}, chooser: NewChooser(random), liar: i < liars}
		for k := i * samplesOfAll / nodes; k < (i+1)*samplesOfAll/nodes; k++ {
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

func (t *trader) take(k int, values [][]float32) {
	t.held[k] = true
	t.hash ^= signature.Mix(uint64(k))
	if err := t.sum.Add(values[k]); err != nil {
		panic(err)
	}
}

func (t *trader) tell() {
	t.said, t.saidHash = t.sum.Signature(), t.hash
	if t.liar { // whatever its data are, it seems to be far away
		for i := range t.said.Mean {
			t.said.Mean[i] += 100
		}
	}
}

// step has a node do what is due at a time, as node/transfer.go does.
func (t *trader) step(now time.Duration, values [][]float32) {
	var givers []Candidate
	for _, p := range t.peers {
		distance, _ := signature.Distance(t.said, p.said)
		givers = append(givers, Candidate{ID: p.id, Distance: distance, Same: t.saidHash == p.saidHash, Hash: p.saidHash})
	}
	at := time.Unix(0, 0).Add(now)
	with, ok := t.chooser.Next(at, givers)
	if !ok {
		t.next = now + time.Second
		return
	}
	i := slices.IndexFunc(t.peers, func(p *trader) bool { return p.id == with.ID })
	link, bytes, fresh := t.links[with.ID], 39+4*min(len(t.held), 1000), 0
	if t.hash == t.peers[i].hash && !t.peers[i].liar { // only the manifests are compared
		bytes = 39 + 4*len(t.peers)
	}
	for k := range samplesOfAll {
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
	t.next = now + max(roundTrip, time.Duration(bytes)*time.Second/rateOfAll)
}

// meanDistance is over all pairs of honest nodes.
func meanDistance(all []*trader) (mean float64) {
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

// trade runs nodes until a time after their mean distance has fallen to a tenth. It returns when that was, and the bytes a node sent until then, and a
// second in the last minute of three.
func trade(t *testing.T, seed uint64, nodes, liars int) (alike time.Duration, until, later int) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 1))
	all, values := market(random, nodes, liars)
	sent := func() (n int) {
		for _, a := range all {
			n += a.sent
		}
		return n / len(all)
	}
	first, before := meanDistance(all), 0
	const step = 10 * time.Millisecond
	for now := time.Duration(0); now < alike+3*time.Minute; now += step {
		if now%tellEvery == 0 {
			for _, a := range all {
				a.tell()
			}
		}
		for _, a := range all {
			if now >= a.next {
				a.step(now, values)
			}
		}
		if alike == 0 && now%(200*time.Millisecond) == 0 && meanDistance(all) < first/10 {
			alike, until = now, sent()
		}
		if alike != 0 && now == alike+2*time.Minute {
			before = sent()
		}
		if alike == 0 && now > 2*time.Minute {
			t.Fatalf("%d nodes, %d of them liars: still apart after %s", nodes, liars, now)
		}
	}
	return alike, until, (sent() - before) / 60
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
		alike, until, later := trade(t, 1, c.nodes, c.liars)
		fmt.Printf("%5d  %5d  %18.1f  %20.2f  %16d\n", c.nodes, c.liars, alike.Seconds(), float64(until)/1e6, later)
		if alike > c.most || later > 200 || c.liars == 0 && later > 0 {
			t.Errorf("%d nodes, %d liars: %s to a tenth, %d B/s later", c.nodes, c.liars, alike, later)
		}
	}
}
