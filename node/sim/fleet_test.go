package sim

import (
	"context"
	crand "crypto/rand"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// A fleet adds real query engines and lookups to the nodes of a simulated world. It must run in a
// synctest bubble, whose clock drives the world.
//
// Query calls have the world's latencies. A call on a new connection takes two more round trips,
// and a connection closes after a minute without calls. Bandwidth and CPU time are not modeled.
type fleet struct {
	mu      sync.Mutex // guards w, members, records and each member's used map
	w       *world
	members map[pki.ID]*member
	records map[string]*view.MemberRecord // by payload; simulated records have no signature
	calls   atomic.Int64                  // query and lookup calls
	inbound map[pki.ID]int                // gossip calls received
}

// A member is a simulated node with its query engine. It is the engine's engine.Carrier.
type member struct {
	*node
	*lookup.ViewCache
	f      *fleet
	engine *engine.Engine
	finder *lookup.Finder
	record *view.MemberRecord
	used   map[pki.ID]time.Time // connections for queries
}

// newFleet creates a world for the plan, and advances it in step with the bubble's clock until the test ends. It then
// fails the test if any of the simulator's checks failed.
func newFleet(t *testing.T, p Plan, seed uint64) *fleet {
	w, err := newWorld(p, seed)
	if err != nil {
		t.Fatal(err)
	}
	w.savesAddresses = true
	f := &fleet{w: w, members: map[pki.ID]*member{}, records: map[string]*view.MemberRecord{}, inbound: map[pki.ID]int{}}
	w.observe = f.observe
	var clock sync.WaitGroup
	clock.Go(func() {
		const tick = 2 * time.Millisecond
		for t.Context().Err() == nil {
			sleep(context.Background(), tick)
			f.locked(func() { w.run(time.Duration(w.now) + tick) })
		}
	})
	t.Cleanup(func() {
		clock.Wait()
		sleep(context.Background(), fanout.MaxBudget) // until the last calls have ended
		if w.checks.failed > 0 {
			t.Errorf("%d checks failed: %q", w.checks.failed, w.checks.failures)
		}
	})
	return f
}

func (f *fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// observe receives the effects of every step of a node. It creates the node's member at the first step, and keeps the
// member records and call counts up to date.
func (f *fleet) observe(n *node, e gossip.Effects) {
	m := f.members[n.id]
	if m == nil {
		m = &member{node: n, f: f, used: map[pki.ID]time.Time{}}
		m.ViewCache = lookup.NewViewCache(m.loop)
		directory := lookup.NewDirectory(m.ViewCache, f.verify, nil)
		m.engine = engine.New(engine.Config{
			ID: n.id, Carrier: m, Random: rand.New(rand.NewPCG(uint64(n.index), 3)), IDs: crand.Reader, Directory: directory,
		})
		m.finder = lookup.NewFinder(directory, m.engine, m.loop)
		f.members[n.id] = m
	}
	m.Observe(e)
	if c := n.machine.MemberRecord(); c != m.record {
		m.record = c
		f.records[string(c.Envelope.Payload)] = c
	}
	for _, s := range e.Sends {
		f.inbound[s.To]++
	}
}

// verify simulates a signature check: it accepts the member records that some node has published.
func (f *fleet) verify(e pki.Envelope) (c *view.MemberRecord, err error) {
	f.locked(func() { c = f.records[string(e.Payload)] })
	if c == nil {
		return nil, errors.New("no node published this record")
	}
	return c, nil
}

// running returns the members that are up, in the order in which they started.
func (f *fleet) running() (members []*member) {
	f.locked(func() {
		for _, n := range f.w.nodes {
			if n.up() {
				members = append(members, f.members[n.id])
			}
		}
	})
	return members
}

// count returns for how many running nodes the condition holds.
func (f *fleet) count(holds func(*gossip.Machine) bool) (count int) {
	f.locked(func() {
		for _, n := range f.w.nodes {
			if n.up() && holds(n.machine) {
				count++
			}
		}
	})
	return count
}

var errDown = errors.New("the node is down")

// loop calls do with the node's clock and machine, as a real node's event loop would. It returns errDown if the node is
// not up.
func (m *member) loop(_ context.Context, do func(time.Time, *gossip.Machine)) (err error) {
	m.f.locked(func() {
		if !m.up() {
			err = errDown
			return
		}
		m.do(func(now time.Time) { do(now, m.machine) })
	})
	return err
}

func (m *member) Peers() []engine.Peer { return nil }
func (m *member) Warm(pki.ID) bool     { return true }
func (m *member) Links() []fanout.Link { return nil }
func (m *member) Name() string         { return m.name }

// Ask carries a request and its response through the wire format.
func (m *member) Ask(ctx context.Context, to pki.ID, r engine.Request, accepted func(bool)) (engine.Response, error) {
	m.f.calls.Add(1)
	var peer *member
	var delay time.Duration
	var cold, silent, down bool
	m.f.locked(func() {
		w := m.f.w
		peer = m.f.members[to]
		delay = time.Duration(w.travel(m.node, peer.node))
		silent = peer.stopped || w.partitioned(m.node, peer.node)
		down = peer.machine == nil
		if !r.IsFind() {
			cold = time.Since(m.used[to]) > time.Minute
			m.used[to] = time.Now()
		}
	})
	switch {
	case silent:
		<-ctx.Done()
		return engine.Response{}, ctx.Err()
	case down:
		sleep(ctx, 2*delay)
		return engine.Response{}, errDown
	case cold && !sleep(ctx, 4*delay): // a new connection takes two round trips
		return engine.Response{}, ctx.Err()
	}
	received, err := wire.Query(wire.EncodeQuery(r.Remaining()))
	if err != nil || !sleep(ctx, delay) {
		return engine.Response{}, errors.Join(err, ctx.Err())
	}
	// The peer learns of a cancellation only after the one-way delay.
	remote, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(delay, cancel) })()
	seen := false
	response, err := peer.engine.Serve(remote, m.id, received, func(duplicate bool) error { seen = duplicate; return nil })
	if !sleep(ctx, delay) || err != nil {
		return engine.Response{}, errors.Join(err, ctx.Err())
	}
	accepted(seen)
	gathered := r.Gather()
	for part := range wire.EncodeQueryAnswers(response) {
		if err := wire.QueryAnswers(part, gathered); err != nil {
			return engine.Response{}, err
		}
	}
	return gathered.Response()
}

// sleep waits for d, and reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
