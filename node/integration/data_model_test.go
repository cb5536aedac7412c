package integration

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A valueSet is a set of samples, each of which has a single coordinate.
type valueSet map[float32]bool

// A dataOrigin is a node and what the model knows about the samples that it loaded.
type dataOrigin struct {
	*testNode
	id      node.ID
	must    valueSet    // every member has these
	may     valueSet    // a superset of must: a restore can lose changes that had not reached a peer
	ever    valueSet    // every sample that it has loaded
	spread  valueSet    // the part of must that every member had at the last check
	deleted valueSet    // since the last check
	ghosts  valueSet    // deleted before a restore; a load brings them back unless the node has caught up
	file    [][]float32 // the samples of its latest or next load
	backup  []byte
	purged  bool // at any time
}

// A dataModel runs random operations on real nodes, and predicts which samples they store. See TestDataModel.
type dataModel struct {
	*testNetwork
	random  *rand.Rand
	origins []*dataOrigin
	evicted *dataOrigin // it is stopped, and its samples are purged
}

// Whole nodes end up with the samples that are loaded somewhere, after random loads, replacements,
// deletions, crashes, partitions, restores, evictions and purges. TestSampleModel in package store
// adds the limits.
func TestDataModel(t *testing.T) {
	testenv.Long(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
				m := &dataModel{testNetwork: nw, random: rand.New(rand.NewPCG(seed, 4))}
				f := nw.startFounder()
				for _, a := range []*testNode{f, nw.joinServer(1, f), nw.joinServer(2, f), nw.joinServer(3, f)} {
					o := &dataOrigin{testNode: a, id: a.ID(), must: valueSet{}, may: valueSet{}, ever: valueSet{}, deleted: valueSet{}}
					m.origins = append(m.origins, o)
					m.change(o)
					m.backUp(o)
				}
				for range 20 {
					m.step()
					nw.advance(time.Duration(m.random.IntN(3000)) * time.Millisecond)
				}
				m.settle()
				nw.advance(30 * time.Second)
				if m.problem() != "" {
					t.Errorf("after settling, %s", m.problem())
				}
				stopAll(m.nodes())
			})
		})
	}
}

// members returns the origins that are not evicted.
func (m *dataModel) members() []*dataOrigin {
	return slices.DeleteFunc(slices.Clone(m.origins), func(o *dataOrigin) bool { return o == m.evicted })
}

func (m *dataModel) nodes() (nodes []*testNode) {
	for _, o := range m.members() {
		nodes = append(nodes, o.testNode)
	}
	return nodes
}

// step performs one random operation. The ranges of roll weight the operations.
func (m *dataModel) step() {
	members := m.members()
	switch o, roll := members[m.random.IntN(len(members))], m.random.IntN(20); {
	case roll < 8:
		m.change(o)
	case roll < 11:
		m.disturb(m.random, m.nodes())
	case roll < 14:
		m.backUp(o)
	case roll < 18:
		m.restore(o)
	case m.evicted == nil:
		m.evictAndPurge()
	default:
		// Reinstate the evicted node.
		m.settle()
		testutil.NoError(m.t, m.origins[0].Vouch(context.Background(), m.evicted.id))
		m.evicted.start()
		m.evicted = nil
		m.settle() // a restore of the signer could lose the record
	}
}

// change usually edits the origin's file, and then loads the file, replaces the origin's samples with it, or clears them.
func (m *dataModel) change(o *dataOrigin) {
	ctx := context.Background()
	op := m.random.IntN(7) // 0 to 3 load, 4 clears, 5 and 6 replace
	if o.file == nil || m.random.IntN(3) > 0 {
		o.file = o.file[:len(o.file)/2]
		for range 1 + m.random.IntN(60) {
			o.file = append(o.file, []float32{float32(m.random.IntN(1000))})
		}
	}
	if op < 4 {
		m.load(o)
		return
	}
	maps.Copy(o.deleted, o.may)
	o.must, o.may = valueSet{}, valueSet{}
	o.spread, o.ghosts = nil, nil
	if op == 4 {
		testutil.Must(o.parts.Replicator.Clear(false))
		return
	}
	testutil.Must(o.ReplaceData(ctx, o.readFile))
}

// load adds the samples of the origin's file to its data.
func (m *dataModel) load(o *dataOrigin) {
	maps.Copy(o.may, o.ghosts)
	testutil.Must(o.LoadData(context.Background(), o.readFile))
}

// readFile is the callback of a load. It returns the origin's file, and records its samples as loaded.
func (o *dataOrigin) readFile() ([][]float32, bool, error) {
	for _, sample := range o.file {
		o.must[sample[0]], o.may[sample[0]], o.ever[sample[0]] = true, true, true
	}
	return o.file, false, nil
}

// backUp replaces the origin's backup. One backup in four omits the samples.
func (m *dataModel) backUp(o *dataOrigin) {
	var archive bytes.Buffer
	testutil.NoError(m.t, o.parts.Backup(context.Background(), &archive, store.BackupOptions{SkipSamples: m.random.IntN(4) == 0}))
	o.backup = archive.Bytes()
}

// restore replaces a node's directory, and often changes its samples before it reaches a peer.
func (m *dataModel) restore(o *dataOrigin) {
	if m.evicted != nil || m.random.IntN(2) == 0 {
		m.settle()
	}
	o.kill()
	o.restore(o.backup)
	o.must, o.ghosts = valueSet{}, maps.Clone(o.ever)
	for v := range o.spread { // a replica has only one origin, so the node may not get a shared sample back as its own
		if !slices.ContainsFunc(m.origins, func(other *dataOrigin) bool { return other != o && other.ever[v] }) {
			o.must[v] = true
		}
	}
	maps.Copy(o.may, o.deleted)
	if o.purged { // overriding a purge has the effect of a load
		maps.Copy(o.may, o.ghosts)
	}
	o.partitioned.Store(true)
	o.start()
	if m.random.IntN(3) > 0 {
		m.change(o)
	}
	o.partitioned.Store(false)
}

// evictAndPurge evicts a node and purges its samples while it and another member are stopped. Those two then run alone,
// and the evicted node loads a new sample, which the other one fetches. At the end, only the evicted node is stopped.
func (m *dataModel) evictAndPurge() {
	m.settle()
	ctx, order := context.Background(), m.random.Perm(3)
	signer, target, cutOff, other := m.origins[0], m.origins[1+order[0]], m.origins[1+order[1]], m.origins[1+order[2]]
	stopAll([]*testNode{target.testNode, cutOff.testNode})
	m.waitForAlivePeers(time.Minute, []*testNode{signer.testNode, other.testNode}, 1)
	testutil.NoError(m.t, signer.Evict(ctx, target.id, "stolen"))
	m.waitFor(time.Minute, "the eviction spreads", func() bool { return other.hasRevocation(target.id) })
	testutil.Must(signer.purge(ctx, target.id))
	m.advance(time.Duration(m.random.IntN(3000)) * time.Millisecond)
	stopAll([]*testNode{signer.testNode, other.testNode})
	target.start()
	cutOff.start()
	target.file = [][]float32{{float32(1000 + len(target.ever))}} // a value that no other load uses
	m.load(target)
	m.waitFor(2*time.Minute, "the member that is cut off fetches the new sample", func() bool { return m.held(cutOff)[target.file[0][0]] })
	target.stop()
	signer.start()
	other.start()
	m.evicted, target.purged = target, true
}

// held returns the values of the samples that a node stores.
func (m *dataModel) held(o *dataOrigin) valueSet {
	values := valueSet{}
	for _, sample := range testutil.Must(o.DrawData(context.Background(), 1000)) {
		values[sample[0]] = true
	}
	return values
}

// problem describes a difference between the members and the model, or returns "".
func (m *dataModel) problem() string {
	members := m.members()
	have := m.held(members[0])
	for v := range have {
		if !slices.ContainsFunc(members, func(o *dataOrigin) bool { return o.may[v] }) {
			return fmt.Sprintf("%s has the deleted sample %v", members[0].name, v)
		}
	}
	for _, o := range members {
		for v := range o.must {
			if !have[v] {
				return fmt.Sprintf("%s lacks the sample %v of %s", members[0].name, v, o.name)
			}
		}
		if !maps.Equal(m.held(o), have) || o.parts.Dir.Samples().Hash() != members[0].parts.Dir.Samples().Hash() {
			return o.name + " differs from " + members[0].name
		}
	}
	return ""
}

// settle waits until the members match the model on two consecutive checks.
func (m *dataModel) settle() {
	m.t.Helper()
	m.waitForAlivePeers(2*time.Minute, m.nodes(), len(m.members())-1)
	for deadline, matches := time.Now().Add(3*time.Minute), 0; matches < 2; m.advance(2 * time.Second) {
		problem := m.problem()
		matches++
		if problem != "" {
			matches = 0
		}
		if problem != "" && time.Now().After(deadline) {
			stopAll(m.nodes())
			m.t.Fatal(problem)
		}
	}
	for _, o := range m.members() {
		o.spread = maps.Clone(o.must)
		o.deleted = valueSet{}
		o.ghosts = nil
	}
}

// A node whose samples were purged joins again and loads new ones. Every member stores them, including the purging node,
// which never saw it rejoin.
func TestRejoinedOriginLoadsAgain(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx, founder := context.Background(), nw.startFounder()
		purger := nw.joinServer(1, founder)
		origin := nw.joinServer(2, purger)
		id := origin.ID()
		origin.loadSamples(1, 30, 0)
		nw.waitForSamples(time.Minute, []*testNode{founder, purger}, 30)
		purger.evictAndWait(origin, founder, purger)
		testutil.Must(purger.purge(ctx, id))
		nw.waitForSamples(time.Minute, []*testNode{founder, purger}, 0)
		stopAll([]*testNode{purger, origin})

		// The origin keeps only its identity, and rejoins while the purger is stopped.
		key := testutil.Must(os.ReadFile(filepath.Join(origin.dir, store.IdentityFile)))
		origin.dir = t.TempDir()
		testutil.NoError(t, os.WriteFile(filepath.Join(origin.dir, store.IdentityFile), key, 0o600))
		origin.start()
		testutil.Must(origin.Join(ctx, founder.newToken(node.NominateRequest{}), ""))
		origin.loadSamples(2, 10, 0)
		nw.waitForSamples(time.Minute, []*testNode{founder}, 10)
		stopAll([]*testNode{origin, founder})
		founder.start() // its view no longer lists the origin
		purger.start()
		nw.waitForSamples(time.Minute, []*testNode{founder, purger}, 10)
		stopAll([]*testNode{founder, purger})
	})
}

// purge deletes the samples of a former member, with the node's own authority.
func (tn *testNode) purge(ctx context.Context, origin pki.ID) (removed int, err error) {
	return tn.parts.Replicator.Purge(ctx, origin, nil)
}
