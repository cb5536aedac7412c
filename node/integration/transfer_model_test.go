package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// An itemSet is an application's durable store. If moves is set, it offers random items and deletes those that a peer
// has accepted, after a delay.
type itemSet struct {
	nw       *testNetwork
	mu       sync.Mutex
	items    map[string]bool
	moves    bool
	hashed   bool // whether program publishes a content hash for it
	released int  // how many items it has deleted after a move
}

func (s *itemSet) list() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.items))
}

func (s *itemSet) Have(context.Context, pki.ID) ([]byte, error) { return nil, nil }

func (s *itemSet) Offer(context.Context, pki.ID, []byte, int) (items [][]byte, err error) {
	for _, item := range s.list() {
		if !s.moves || rand.IntN(3) == 0 {
			items = append(items, []byte(item))
		}
	}
	return items, nil
}

func (s *itemSet) Accept(_ context.Context, _ pki.ID, items [][]byte) (fresh int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.items)
	for _, item := range items {
		s.items[string(item)] = true
	}
	return len(s.items) - before, nil
}

func (s *itemSet) Accepted(_ pki.ID, items [][]byte) {
	if !s.moves {
		return
	}
	s.nw.advance(rand.N(1500 * time.Millisecond))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, item := range items {
		delete(s.items, string(item))
		s.released++
	}
}

// program configures a node to replicate items, and to publish a constant data signature with the given mean every second.
// For an itemSet with hashed set, it also publishes a content hash that follows the number of items. log may be nil.
func program(mean float64, items node.Items, log *slog.Logger) func(*testNode) {
	return func(tn *testNode) {
		tn.cfg.Signature.Source = config.SourceApplication
		tn.editOptions = func(o *instance.Options) { o.Items, o.Log = items, log }
		tn.onStart = func(n *node.Node, _ *instance.Instance) {
			for {
				summary := node.Summary{Mean: []float64{mean}, Histogram: []float64{1}, Count: 1}
				if s, ok := items.(*itemSet); ok && s.hashed {
					summary.Hash = uint64(1 + len(s.list()))
				}
				_, _ = n.PublishSummary(context.Background(), summary)
				select {
				case <-time.After(time.Second):
				case <-n.Stopping():
					return
				}
			}
		}
	}
}

// disturb crashes or partitions a random node for a while.
func (nw *testNetwork) disturb(random *rand.Rand, nodes []*testNode) {
	n := nodes[random.IntN(len(nodes))]
	outage := time.Duration(random.IntN(8000)) * time.Millisecond
	if random.IntN(2) == 0 {
		n.kill()
		nw.advance(outage)
		n.start()
		return
	}
	n.partitioned.Store(true)
	nw.advance(outage)
	n.partitioned.Store(false)
}

// Items that all nodes keep moving survive crashes, partitions and lost acknowledgments.
func TestMovedItemsSurvive(t *testing.T) {
	testenv.Long(t)
	for seed := range *modelSeeds {
		runNetwork(t, 100*time.Millisecond, func(nw *testNetwork) {
			random := rand.New(rand.NewPCG(seed, 3))
			var nodes []*testNode
			var sets []*itemSet
			for i := range 3 {
				s := &itemSet{nw: nw, items: map[string]bool{}, moves: true}
				for k := range 50 {
					s.items[fmt.Sprint(i, "-", k)] = true
				}
				sets = append(sets, s)
				if i == 0 {
					nodes = append(nodes, nw.startFounder(program(0, s, nil)))
				} else {
					nodes = append(nodes, nw.joinServer(i, nodes[0], program(float64(i), s, nil)))
				}
			}
			for range 6 {
				nw.advance(time.Duration(random.IntN(15_000)) * time.Millisecond)
				nw.disturb(random, nodes)
			}
			stopAll(nodes)
			surviving, moved := map[string]bool{}, 0
			for _, s := range sets {
				maps.Copy(surviving, s.items)
				moved += s.released
			}
			if len(surviving) != 150 || moved < 150 {
				t.Errorf("seed %d: %d of 150 items are left after %d moves", seed, len(surviving), moved)
			}
		})
	}
}

// A change that leaves the data signature the same spreads at once with a content hash, and by
// polling without one.
func TestEqualSignaturesStillExchange(t *testing.T) {
	testenv.Long(t)
	for hashed, limit := range map[bool]time.Duration{true: 10 * time.Second, false: 70 * time.Second} {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			a, b := &itemSet{items: map[string]bool{}, hashed: hashed}, &itemSet{items: map[string]bool{}, hashed: hashed}
			f := nw.startFounder(program(0, a, nil))
			n := nw.joinServer(1, f, program(0, b, nil))
			nw.advance(5 * time.Minute)
			_, _ = a.Accept(context.Background(), pki.ID{}, [][]byte{[]byte("a new label")})
			nw.waitFor(limit, "the item arrives", func() bool { return len(b.list()) == 1 })
			stopAll([]*testNode{f, n})
		})
	}
}

// A syncBuffer collects the log of a running node.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) count(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.b.String(), text)
}

// An item of the maximum size arrives. A larger one is reported, and does not hold back the others.
func TestLargeItems(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var log syncBuffer
		large, tooLarge := strings.Repeat("b", transport.MaxRoom), strings.Repeat("a", transport.MaxRoom+1)
		a, b := &itemSet{items: map[string]bool{large: true, tooLarge: true}}, &itemSet{items: map[string]bool{}}
		f := nw.startFounder(program(0, a, slog.New(slog.NewTextHandler(&log, nil))))
		n := nw.joinServer(1, f, program(1, b, nil))
		nw.waitFor(20*time.Second, "the item arrives", func() bool { return slices.Equal(b.list(), []string{large}) })
		if log.count("too large to replicate") != 1 {
			t.Error("the skipped item was not reported exactly once")
		}
		stopAll([]*testNode{f, n})
	})
}

// An Offer fails or hangs. Both nodes log that once, and the attempts count against the receiver's data.rate.
func TestFailedOffersAreReported(t *testing.T) {
	for want, items := range map[string]*fakeItems{
		"the index is corrupt": {offer: func([]byte, int) ([][]byte, error) { return nil, errors.New("the index is corrupt") }},
		"deadline exceeded":    {}, // without an offer function, Offer hangs
	} {
		runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
			var senderLog, receiverLog syncBuffer
			f := nw.startFounder(program(0, items, slog.New(slog.NewTextHandler(&senderLog, nil))))
			n := nw.joinServer(1, f, func(tn *testNode) {
				program(1, &itemSet{}, slog.New(slog.NewTextHandler(&receiverLog, nil)))(tn)
				tn.cfg.Data.Rate = 1 << 10
			})
			nw.waitFor(time.Minute, "the receiver warns", func() bool { return receiverLog.count(want) > 0 })
			nw.advance(10 * time.Second)
			if senderLog.count("data to a peer") != 1 || receiverLog.count(want) != 1 {
				t.Errorf("%s: each node should warn once", want)
			}
			if left := n.parts.Replicator.InboundBudget(); left > transport.MaxMessage-(4<<10) {
				t.Errorf("%s: %.0f bytes of the budget are left, want the failed attempts charged to it", want, left)
			}
			stopAll([]*testNode{f, n})
		})
	}
}

// A purge reaches a node that was away, and is refused for a member, without authority, and wherever it would have no effect.
func TestPurgeData(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		f := nw.startFounder()
		retired, away := nw.joinServer(1, f), nw.joinServer(2, f)
		nonReplicating := nw.joinServer(3, f, func(tn *testNode) { tn.cfg.Data.Rate = 0 })
		retiredID := retired.ID()
		retired.loadSamples(1, 30, 0)
		f.loadSamples(2, 10, 0)
		nw.waitForSamples(time.Minute, []*testNode{f, retired, away}, 40)
		expectPurgeError := func(what string, purger *testNode, origin node.ID, want error) {
			t.Helper()
			if _, err := purger.purge(ctx, origin); !errors.Is(err, want) {
				t.Errorf("purging %s: got %v, want %v", what, err, want)
			}
		}
		expectPurgeError("a running node", f, retiredID, node.ErrInvalid)
		expectPurgeError("the node itself", f, f.ID(), node.ErrInvalid)
		retired.stop()
		nw.waitForAlivePeers(time.Minute, []*testNode{f, away, nonReplicating}, 2)
		expectPurgeError("an absent member", f, retiredID, node.ErrInvalid)

		testutil.NoError(t, f.Evict(ctx, retiredID, "retired"))
		nw.waitFor(time.Minute, "the eviction spreads", func() bool { return away.hasRevocation(retiredID) })
		expectPurgeError("without the authority to evict", away, retiredID, node.ErrRefused)
		expectPurgeError("an unknown origin below a root", away, node.ID{}, node.ErrRefused)
		expectPurgeError("on a node that does not replicate", nonReplicating, retiredID, node.ErrInvalid)
		if _, err := away.parts.Replicator.Purge(ctx, retiredID, make([]byte, pki.SignatureSize)); !errors.Is(err, node.ErrRefused) {
			t.Errorf("purging with a forged signature: got %v, want ErrRefused", err)
		}

		away.stop()
		if removed, err := f.purge(ctx, retiredID); removed != 30 || err != nil {
			t.Errorf("PurgeData = %d, %v; want 30 samples removed", removed, err)
		}
		away.start()
		nw.waitForSamples(time.Minute, []*testNode{f, away}, 10)
		if origins, err := away.parts.Replicator.Origins(); err != nil || !slices.Equal(origins, []store.Origin{{ID: f.ID(), Count: 10}}) {
			t.Errorf("DataOrigins = %v, %v; want only the founder, with 10 samples", origins, err)
		}
		if err := f.Evict(ctx, away.ID(), "stolen"); err != nil {
			t.Error(err)
		}
		nw.waitFor(time.Minute, "the evicted node refuses to purge", func() bool {
			_, err := away.purge(ctx, retiredID)
			return errors.Is(err, node.ErrRefused)
		})
		stopAll([]*testNode{f, away, nonReplicating})
	})
}

// A member that runs 0.8 or a modified program can purge any origin in its own store. The others keep the samples, and
// a new node gets them, until the origin is evicted. The purge then applies, even if its author has gone.
func TestPurgeWaitsForTheEviction(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		origin, purger := nw.joinServer(1, f), nw.joinServer(2, f)
		originID := origin.ID()
		origin.loadSamples(1, 30, 0)
		nw.waitForSamples(time.Minute, []*testNode{f, purger}, 30)
		origin.stop()

		testutil.Must(purger.parts.Dir.Samples().Purge(time.Now(), originID))
		holders := []*testNode{f, nw.joinServer(3, purger)}
		nw.advance(3 * time.Minute)
		nw.waitForSamples(time.Minute, holders, 30)

		purger.stop()
		testutil.NoError(t, f.Evict(context.Background(), originID, "retired"))
		nw.waitForSamples(2*time.Minute, holders, 0)
		stopAll(holders)
	})
}

// The purge of an expired pod reaches every member of a network that is larger than the view, also those that joined
// after the pod had gone and never knew it.
func TestPurgeOfAnExpiredPodBeyondTheView(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const viewSize = gossip.MaxActive + 8 // a much smaller view can leave a member without an active peer
		configure := func(tn *testNode) { tn.cfg.View.Size = viewSize }
		root := nw.startFounder(configure)
		pod := nw.joinManyWithToken(1, 1, root.newStandingToken(time.Minute), root, configure)[0]
		podID := pod.ID()
		pod.loadSamples(1, 30, 0)
		nw.waitForSamples(time.Minute, []*testNode{root}, 30)
		pod.stop()
		nw.advance(15 * time.Minute)

		members := []*testNode{root}
		for i := range viewSize + 4 {
			members = append(members, nw.joinServer(2+i, root, configure))
		}
		nw.waitForSamples(5*time.Minute, members, 30)

		testutil.Must(root.purge(context.Background(), podID))
		nw.waitForSamples(10*time.Minute, members, 0)
		stopAll(members)
	})
}
