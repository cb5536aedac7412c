package store

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var modelSeeds = flag.Uint64("model-seeds", 9, "number of random histories in each model test")

// modelHistories returns how many random histories a model runs.
func modelHistories() uint64 {
	if testenv.Race || testenv.Quick() {
		return 1
	}
	return *modelSeeds
}

// A modelNode is a store and the samples that the model says were loaded there.
type modelNode struct {
	dir     *Dir
	id      pki.ID
	own     map[int]bool
	pulls   map[*modelNode]*Pull
	retired bool
}

type sampleModel struct {
	t      *testing.T
	random *rand.Rand
	limits sampleLimits
	now    time.Time
	nodes  []*modelNode
}

const modelValues = 300 // few enough that nodes load the same samples, and load them again

// TestSampleModel runs random loads, replacements, deletions, purges and partial transfers, and
// crashes nodes at random writes. Once the nodes have settled, each must hold exactly the samples
// that the remaining nodes loaded, or as many of them as fit.
func TestSampleModel(t *testing.T) {
	for seed := range modelHistories() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &sampleModel{t: t, random: rand.New(rand.NewPCG(seed, 34)), now: sampleTime}
			m.limits = sampleLimits{
				samples: modelValues, tombstones: 5, batch: 16, relabels: 8, setBytes: 24, manifestBytes: MaxManifestBytes, scanned: 20, uncompared: 10,
			}
			if seed%3 == 0 { // in every third history, the stores can become full
				m.limits.samples = 70
			}
			for range 4 {
				n := &modelNode{own: map[int]bool{}}
				m.open(n, t.TempDir())
				n.id = testutil.Must(n.dir.EnsureIdentity(rand.NewChaCha8([32]byte{byte(seed), byte(len(m.nodes))}))).ID()
				m.nodes = append(m.nodes, n)
			}
			for range 3 {
				for range 40 {
					m.step()
				}
				m.settle()
				m.check()
			}
		})
	}
}

// open opens a node's directory as after a restart, without any pulls in progress.
func (m *sampleModel) open(n *modelNode, path string) {
	n.dir, n.pulls = openDir(m.t, path), map[*modelNode]*Pull{}
	n.dir.samples.limits = m.limits
}

func (m *sampleModel) running() []*modelNode {
	return slices.DeleteFunc(slices.Clone(m.nodes), func(n *modelNode) bool { return n.retired })
}

// announce tells a node that all origins hold their samples, so that a full store can drop any replica.
func (m *sampleModel) announce(n *modelNode) {
	assumeHeld(m.t, n.dir.Samples(), lists.Map(m.nodes, func(origin *modelNode) pki.ID { return origin.id })...)
}

// step advances the clock and runs one random operation on a random node.
func (m *sampleModel) step() {
	m.now = m.now.Add(time.Duration(m.random.IntN(2000)) * time.Microsecond)
	nodes := m.running()
	n, peer := nodes[m.random.IntN(len(nodes))], nodes[m.random.IntN(len(nodes))]
	s := n.dir.Samples()
	m.announce(n)
	testutil.Must(s.Pass()) // the changes happen at any point of a scan, which must not mistake them for damage
	switch op := m.random.IntN(100); {
	case op < 25: // a load, which replaces the earlier ones if op < 15
		m.load(n, op < 15)
	case op < 30:
		m.change(n, map[int]bool{}, func() error { _, err := s.Clear(m.now, ownSamples); return err })
	case op < 33:
		m.change(n, n.own, func() error { _, err := s.Clear(m.now, receivedSamples); return err })
	case op < 37 && n != peer: // the peer keeps running, so it overrides the purge
		m.change(n, n.own, func() error { _, err := s.Purge(m.now, peer.id); return err })
	case op < 39 && n != peer && len(nodes) > 3: // the peer stops permanently, so its purge stands
		peer.retired = true
		m.now = m.now.Add(time.Second)
		testutil.Must(s.Purge(m.now, peer.id))
	case n != peer: // pairs that are not drawn are partitioned, and a round may be left unfinished
		m.change(n, n.own, func() (err error) {
			for i := m.random.IntN(8); i >= 0 && err == nil; i-- {
				_, err = m.transfer(n, peer, 400+m.random.IntN(2000))
			}
			return err
		})
	}
}

// load runs a random load on n, and checks that its dry run predicts the result. A replacing load repeats about two
// thirds of the node's own samples.
func (m *sampleModel) load(n *modelNode, replace bool) {
	wantOwn, file := map[int]bool{}, [][]float32{}
	for _, v := range slices.Sorted(maps.Keys(n.own)) {
		if !replace {
			wantOwn[v] = true
		} else if m.random.IntN(3) > 0 {
			wantOwn[v], file = true, append(file, []float32{float32(v)})
		}
	}
	for range m.random.IntN(45) {
		v := m.random.IntN(modelValues)
		wantOwn[v], file = true, append(file, []float32{float32(v)})
	}
	load := func(dryRun bool) (result string, err error) {
		l, err := n.dir.Samples().Begin(m.now, LoadOptions{Replace: replace, DryRun: dryRun})
		if err != nil {
			return "", err
		}
		for _, sample := range file {
			_ = l.Add(sample) // Commit returns the error too
			if m.random.IntN(20) == 0 {
				testutil.Must(n.dir.Samples().Pass())
			}
		}
		stat, err := l.Commit()
		return fmt.Sprint(l.Added, l.Duplicate, l.Removed, l.Displaced, stat.Count, stat.Received, stat.Dimension), err
	}
	predicted, err := load(true)
	if len(wantOwn) > m.limits.samples {
		if _, errLoad := load(false); !errors.Is(err, ErrFull) || !errors.Is(errLoad, ErrFull) {
			m.t.Fatalf("a load of %d samples returned %v, and its dry run %v", len(wantOwn), errLoad, err)
		}
		return
	}
	testutil.NoError(m.t, err)
	m.change(n, wantOwn, func() error {
		result, err := load(false)
		if err == nil && result != predicted {
			m.t.Fatalf("the load returned %s, but its dry run %s", result, predicted)
		}
		return err
	})
}

var errCrash = errors.New("crashed")

// change runs an operation, sometimes with a crash. The node's own samples must then be those in
// after or, if the operation failed, those from before.
func (m *sampleModel) change(n *modelNode, after map[int]bool, op func() error) {
	m.t.Helper()
	stepsUntilCrash, path := m.random.IntN(120), n.dir.Path()
	undo := InjectFaults(path, func(dir, _ string) error {
		if dir == path {
			if stepsUntilCrash--; stepsUntilCrash < 0 {
				return errCrash
			}
		}
		return nil
	})
	err := op()
	undo()
	if err != nil && !errors.Is(err, errCrash) {
		m.t.Fatal(err)
	}
	if stepsUntilCrash < 0 {
		testutil.NoError(m.t, n.dir.Close())
		m.open(n, path)
		m.announce(n)
		testutil.Must(n.dir.Samples().Trim(m.t.Context(), m.now)) // an interrupted load keeps all replicas
	}
	if own := m.loadedAt(n); maps.Equal(own, after) {
		n.own = after
	} else if err == nil || !maps.Equal(own, n.own) {
		m.t.Fatalf("the node has %d own samples after error %v, want %d, or %d as before", len(own), err, len(after), len(n.own))
	}
}

// loadedAt returns a node's own samples, and checks its index against its contents.
func (m *sampleModel) loadedAt(n *modelNode) map[int]bool {
	m.t.Helper()
	own := map[int]bool{}
	testutil.NoError(m.t, n.dir.Samples().inspect("check", m.now, func(tx *sampleTx) error {
		var hash uint64
		var ranges rangeHashes
		count := 0
		tx.walk(0, nil, func(e entry) bool {
			if e.values == nil {
				return true
			}
			hash, count = hash^hashOf(e.key), count+1
			ranges.toggle(e.prefix())
			if !testutil.Must(tx.isLive(e.label)) {
				m.t.Errorf("a sample's label is not in its manifest")
			}
			if !tx.isReceived(e.key) {
				own[int(decodeValues(e.values)[0])] = true
			}
			return true
		})
		labels, rows := tx.bucket(bucketLabels).Stats().KeyN, tx.bucket(bucketSamples).Stats().KeyN
		// The stored totals must match what the walk found, every sample must have a label, and the limits must hold.
		if hash != tx.index.SampleHash || count != tx.stat.Count || labels != count || rows != count || count > m.limits.samples ||
			tx.index.Unlabeled != 0 || tx.deletions > uint64(m.limits.tombstones) || count-len(own) != tx.stat.Received {
			m.t.Errorf("%d samples in %d rows with %d labels do not match %+v", count, rows, labels, tx.index)
		}
		if *tx.rangeHashes() != ranges {
			m.t.Errorf("the hashes of the ranges do not match the samples")
		}
		return nil
	}))
	return own
}

// transfer runs one request of n's pull from peer, with messages of at most limit bytes.
func (m *sampleModel) transfer(n, peer *modelNode, limit int) (Accepted, error) {
	if n.pulls[peer] == nil {
		n.pulls[peer] = &Pull{}
	}
	request, err := n.dir.Samples().Request(m.now, n.pulls[peer], limit)
	if err != nil {
		return Accepted{}, err
	}
	took, err := n.dir.Samples().Accept(m.now, n.pulls[peer], testutil.Must(peer.dir.Samples().Answer(m.now, request, limit)))
	for _, d := range took.Disputes {
		if err == nil {
			_, err = n.dir.Samples().Resolve(m.now, d, assumedEnd(d, m.now))
		}
	}
	return took, err
}

// settle replicates around a ring, so that most changes must be relayed.
func (m *sampleModel) settle() {
	nodes := m.running()
	for range 4 * len(nodes) {
		for i, n := range nodes {
			for testutil.Must(m.transfer(n, nodes[(i+1)%len(nodes)], 4096)).More {
			}
		}
	}
}

// check verifies that each running node holds its own samples, no deleted ones, and as many of the others as fit. If
// all samples fit, the nodes must also have the same hash.
func (m *sampleModel) check() {
	all := map[int]bool{}
	for _, n := range m.running() {
		maps.Copy(all, n.own)
	}
	hashes := map[uint64]bool{}
	for i, n := range m.running() {
		s := n.dir.Samples()
		got := firstValues(m.t, s)
		for v := range got {
			if !all[v] {
				m.t.Fatalf("node %d has the deleted sample %d", i, v)
			}
		}
		if want := min(len(all), m.limits.samples); len(got) != want || !maps.Equal(m.loadedAt(n), n.own) {
			m.t.Fatalf("node %d has %d samples, want %d including its own", i, len(got), want)
		}
		testutil.NoError(m.t, errors.Join(scanSamples(s), scanSamples(s)))
		hashes[s.Hash()] = true
	}
	if len(all) <= m.limits.samples && len(hashes) != 1 {
		m.t.Errorf("nodes with the same samples have %d different hashes", len(hashes))
	}
}
