package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// onDisk is what a crashed node has left in its data directory.
type onDisk struct {
	gossip.Saved
	revocations []records.SignedRevocation
}

func (d onDisk) nomination(id pki.TokenID) (n pki.Nomination) {
	if i := slices.IndexFunc(d.Nominations, func(n records.SignedNomination) bool { return n.TokenID() == id }); i >= 0 {
		n = d.Nominations[i].Nomination
	}
	return n
}

func (d onDisk) evicts(id pki.ID) bool {
	return slices.ContainsFunc(d.revocations, func(r records.SignedRevocation) bool { return r.Node == id })
}

// A diskSubject is a node whose disk is slow at random.
type diskSubject struct {
	*testNode
	crashes   []time.Time
	delivered []string // in earlier runs
	evictions []pki.ID // attempted

	mu           sync.Mutex
	acknowledged map[string]func(onDisk) bool // operations, and how to find them on disk
	broadcasts   map[string]time.Time         // when they were acknowledged
}

// A diskModel applies random operations, disk delays and crashes to three nodes.
type diskModel struct {
	nw      *testNetwork
	random  *rand.Rand
	nodes   []*diskSubject // the first never crashes
	joiners []*testNode
	running sync.WaitGroup
}

// run starts an operation on s in the background. The operation returns a check for its effect on disk. If the operation
// succeeds, that check must hold at the next crash of s.
func (m *diskModel) run(s *diskSubject, name string, op func(context.Context, *node.Node) (func(onDisk) bool, error)) {
	n := s.Node
	m.running.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		if check, err := op(ctx, n.Node); err == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.acknowledged[name] = check
		}
	})
}

// step applies one random action to a random node. The step number i makes names and IDs unique.
func (m *diskModel) step(i int) {
	s := m.nodes[m.random.IntN(len(m.nodes))]
	switch m.random.IntN(9) {
	case 0, 1: // change the disk's delay
		s.slowDisk([]time.Duration{0, 30 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second, hung}[m.random.IntN(5)])
	case 2, 3: // broadcast; finish checks the delivery, so there is no check on disk
		name := fmt.Sprint("broadcast-", i)
		m.run(s, name, func(ctx context.Context, n *node.Node) (func(onDisk) bool, error) {
			err := n.Broadcast(ctx, name, nil)
			if err == nil {
				s.mu.Lock()
				s.broadcasts[name] = time.Now()
				s.mu.Unlock()
			}
			return func(onDisk) bool { return true }, err
		})
	case 4:
		m.join(s, i)
	case 5:
		revoke := m.random.IntN(2) == 0
		m.run(s, fmt.Sprint("rotation ", i), func(ctx context.Context, n *node.Node) (func(onDisk) bool, error) {
			r, err := n.Rotate(ctx, revoke)
			return func(d onDisk) bool { return d.Own.Epoch >= r.Certificate.Epoch && d.Own.MinEpoch >= r.MinEpoch }, err
		})
	case 6: // evict an invented ID
		id := pki.ID{1, byte(i)}
		s.evictions = append(s.evictions, id)
		evictor := s.parts.Evictor
		m.run(s, fmt.Sprint("eviction ", i), func(ctx context.Context, _ *node.Node) (func(onDisk) bool, error) {
			_, err := evictor.RuleAndLog(ctx, gossip.RevocationRequest{Peer: id, Force: true})
			return func(d onDisk) bool { return d.evicts(id) }, err
		})
	case 7:
		testutil.NoError(m.nw.t, s.SetTags(context.Background(), map[string]string{"step": fmt.Sprint(i)}))
	case 8:
		if s != m.nodes[0] {
			m.crash(s)
			s.start()
		}
	}
}

// join issues a token on s. The first two tokens of a run are also used by a new node.
func (m *diskModel) join(s *diskSubject, i int) {
	var joiner *testNode
	if len(m.joiners) < 2 {
		joiner = m.nw.startUnjoined(10 + i)
		m.joiners = append(m.joiners, joiner)
	}
	m.run(s, fmt.Sprint("token ", i), func(ctx context.Context, n *node.Node) (func(onDisk) bool, error) {
		token, _, err := n.Nominate(ctx, node.NominateRequest{})
		var uses uint32
		if err == nil && joiner != nil && joiner.JoinUntil(ctx, token, "") == nil {
			uses = 1
		}
		return func(d onDisk) bool { n := d.nomination(token.ID()); return n.Version > 0 && n.Used >= uses }, err
	})
}

// crash crashes a node, and checks that its disk has everything that it acknowledged to callers or sent to peers.
func (m *diskModel) crash(s *diskSubject) {
	t, id, genesis := m.nw.t, s.ID(), s.genesis()
	synctest.Wait()
	s.mu.Lock()
	acknowledged := s.acknowledged
	s.acknowledged = map[string]func(onDisk) bool{}
	for name, at := range s.broadcasts {
		if time.Since(at) < time.Second { // it may not have left the node
			delete(s.broadcasts, name)
		}
	}
	s.mu.Unlock()
	m.checkSuspicions(s)
	s.crashes = append(s.crashes, time.Now())
	s.delivered = append(s.delivered, s.crash()...)

	dir := testutil.Must(store.Open(s.dir))
	d := onDisk{testutil.Must(dir.Load()), testutil.Must(dir.Revocations(genesis))}
	testutil.NoError(t, dir.Close())
	for name, saved := range acknowledged {
		if !saved(d) {
			t.Errorf("%s lost %s", s.name, name)
		}
	}
	for _, peer := range m.nodes {
		if peer.Node == nil {
			continue
		}
		for _, n := range peer.gossipSnapshot().Nominations {
			if n.Nominator.ID() == id && n.Version > d.nomination(n.TokenID()).Version {
				t.Errorf("%s has a nomination that %s had not saved", peer.name, s.name)
			}
		}
		if slices.ContainsFunc(s.evictions, func(id pki.ID) bool { return peer.hasRevocation(id) && !d.evicts(id) }) {
			t.Errorf("%s has an eviction that %s had not saved", peer.name, s.name)
		}
	}
}

// checkSuspicions fails the test if the observer has reported a peer as late or dead, unless the observer or that peer
// crashed within 15 s of the report.
func (m *diskModel) checkSuspicions(observer *diskSubject) {
	for _, e := range observer.parts.Events.Ring.Since(0, time.Now()) {
		if e.Kind != gossip.KindLate && e.Kind != gossip.KindDead {
			continue
		}
		recent := func(crash time.Time) bool { return e.Time.Sub(crash).Abs() < 15*time.Second }
		if !slices.ContainsFunc(m.nodes, func(s *diskSubject) bool {
			return (s == observer || s.name == e.Name) && slices.ContainsFunc(s.crashes, recent)
		}) {
			m.nw.t.Errorf("%s reported %s as %s: %s", observer.name, e.Name, e.Kind, e.Detail)
		}
	}
}

// finish lets all disks recover, and checks the state that the network settles in.
func (m *diskModel) finish() {
	t := m.nw.t
	all := []*testNode{}
	for _, s := range m.nodes {
		s.slowDisk(0)
		all = append(all, s.testNode)
	}
	m.running.Wait()
	m.nw.waitFor(rejoinTimeout, "the nodes list each other", func() bool {
		return seesAlive(all[0], all[1], all[2]) && seesAlive(all[1], all[0], all[2]) && seesAlive(all[2], all[0], all[1])
	})
	m.nw.advance(5 * time.Second)
	received := m.nodes[0].deliveries()
	for _, s := range m.nodes {
		for name := range s.broadcasts {
			if !slices.Contains(received, name) {
				t.Errorf("%s from %s was not delivered", name, s.name)
			}
		}
	}
	stopAll(m.joiners)
	for _, s := range m.nodes {
		m.crash(s)
		slices.Sort(s.delivered)
		if n := len(s.delivered); len(slices.Compact(slices.Clone(s.delivered))) != n {
			t.Errorf("%s delivered a broadcast twice: %q", s.name, s.delivered)
		}
	}
}

// However slow their disks are, nodes stay alive for their peers. A crash loses nothing that was acknowledged to a
// caller or sent to a peer, and no broadcast is delivered twice.
func TestRandomDiskDelaysAndCrashes(t *testing.T) {
	testenv.Medium(t)
	parallel(t)
	seeds := uint64(3)
	if testenv.Quick() || testenv.Race {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				m := &diskModel{nw: nw, random: rand.New(rand.NewPCG(seed, 1))}
				f, a, b := nw.threeNodes()
				for _, a := range []*testNode{f, a, b} {
					m.nodes = append(m.nodes, &diskSubject{
						testNode: a, acknowledged: map[string]func(onDisk) bool{}, broadcasts: map[string]time.Time{},
					})
				}
				for i := range 80 {
					m.step(i)
					nw.advance(time.Duration(m.random.IntN(1500)) * time.Millisecond)
				}
				m.finish()
			})
		})
	}
}
