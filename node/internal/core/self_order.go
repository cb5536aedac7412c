package core

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// OrderSpacing is the minimum time between two published orders. Without it, every turn would build
// one while many peers join.
const OrderSpacing = 200 * time.Millisecond

// snapshotPatience is how long a snapshot waits for the disk. Health checks must work while it hangs.
const snapshotPatience = 500 * time.Millisecond

// maxCachedServices limits the services whose providers are cached for one order.
const maxCachedServices = 64

// A QueryOrder is one published order. It is immutable except for its cache.
type QueryOrder struct {
	places      []gossip.Place
	own         ownState
	lastResorts []*LastResort        // sorted by ID
	dead        []pki.ID             // the other dead peers, sorted
	evictedAt   map[pki.ID]int64     // of the peers in both lists that have evaded an eviction; see allow.Member
	chains      map[pki.ID]pki.Chain // of the peers in both lists, and of the node itself
	before      map[pki.ID]pki.Chain // the chains of the previous order
	absent      []*view.MemberRecord // see Absent
	servers     []Server             // see Servers
	complete    bool                 // see Servers
	replaced    chan struct{}        // closed when a newer order is published

	mu      sync.Mutex
	serving map[string][]gossip.Place // cached results of Serving
	derived map[any]any               // see Derive
}

func newQueryOrder(places []gossip.Place) *QueryOrder {
	return &QueryOrder{
		places: places, evictedAt: map[pki.ID]int64{}, chains: make(map[pki.ID]pki.Chain, len(places)),
		replaced: make(chan struct{}), serving: map[string][]gossip.Place{}, derived: map[any]any{},
	}
}

// Order implements [upstream.Snapshot].
func (q *QueryOrder) Order() []gossip.Place { return q.places }

// LastResorts implements [upstream.Snapshot].
func (q *QueryOrder) LastResorts() []upstream.LastResort {
	return lists.Map(q.lastResorts, func(r *LastResort) upstream.LastResort { return upstream.LastResort{Place: r.Place, Doubt: r.Doubt} })
}

// Absent implements [upstream.Snapshot].
func (q *QueryOrder) Absent() []gossip.Place { return lists.Map(q.absent, upstream.PlaceOf) }

// Serving implements [upstream.Snapshot].
func (q *QueryOrder) Serving(service string) []gossip.Place {
	q.mu.Lock()
	defer q.mu.Unlock()
	if part, ok := q.serving[service]; ok {
		return part
	}
	part := upstream.Serving(q.places, service)
	if len(q.serving) < maxCachedServices {
		q.serving[service] = part
	}
	return part
}

// Derive returns the result of build, which it caches under key until the order is replaced.
func Derive[T any](q *QueryOrder, key any, build func() T) T {
	q.mu.Lock()
	cached, ok := q.derived[key].(T)
	q.mu.Unlock()
	if ok {
		return cached
	}

	value := build() // without the lock, because it may call Serving
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.derived) < maxCachedServices {
		q.derived[key] = value
	}
	return value
}

// A publishedOrder holds the current order. Any goroutine may load the atomic fields, but only the event loop writes.
type publishedOrder struct {
	now     atomic.Pointer[QueryOrder] // never nil
	at      time.Time                  // when it was published
	changed atomic.Bool                // the machine has a newer order
}

// next returns when another order may be published.
func (o *publishedOrder) next() time.Time { return o.at.Add(OrderSpacing) }

// deadline returns when a changed order is due to be published, or zero if the order has not changed.
func (o *publishedOrder) deadline() time.Time {
	if !o.changed.Load() {
		return time.Time{}
	}
	return o.next()
}

// Order returns the virtual query order. Callers must not modify it.
func (s *Self) Order() []gossip.Place { return s.order.now.Load().places }

// Serving returns the peers that match a service selector, in query order.
func (s *Self) Serving(service string) []gossip.Place { return s.order.now.Load().Serving(service) }

// ChainOf returns the chain in the member record of this node, a last resort or a peer in the query order, or the
// zero chain. The previous order counts too, because a balancer can still pick from it for a moment.
func (s *Self) ChainOf(id pki.ID) pki.Chain {
	order := s.order.now.Load()
	if chain, ok := order.chains[id]; ok {
		return chain
	}
	return order.before[id]
}

// OrderReplaced returns a channel that is closed when the query order next changes.
func (s *Self) OrderReplaced() <-chan struct{} { return s.order.now.Load().replaced }

// publishOrder replaces the order, and passes the peers' RTTs to the connection pool.
func (s *Self) publishOrder(now time.Time, machine *gossip.Machine) {
	places := machine.Order(now)
	next := newQueryOrder(places)
	history := machine.EvictionHistory()
	next.before = s.order.now.Load().chains
	historyChanged := s.history.Swap(history) != history
	next.lastResorts, next.dead = s.findLastResorts(now, machine)
	next.absent = absentServers(machine)
	next.servers = s.runningServers(machine)
	next.complete = s.isComplete(now, machine)

	for _, p := range slices.Concat(places, lists.Map(next.lastResorts, func(r *LastResort) gossip.Place { return r.Place })) {
		e := machine.Held(p.ID)
		if e == nil || e.Chain.IsZero() {
			continue
		}
		next.chains[p.ID] = e.Chain
		if at := s.Identify(p.ID, e.Chain).EvictedAt; at != 0 {
			next.evictedAt[p.ID] = at
			if s.order.now.Load().evictedAt[p.ID] == 0 { // the previous order did not know, so this is reported once
				s.Events.Emit(gossip.Event{
					Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: p.ID, Name: p.Name,
					Detail: "was evicted and has joined again; it is a member, but allow lists that name its ID refuse it",
				})
			}
		}
	}

	next.own = ownStateOf(now, machine)
	next.chains[s.ID()] = next.own.record.Chain
	s.order.at = now
	previous := s.order.now.Swap(next)
	s.order.changed.Store(false) // after the swap, or Current could return the previous order
	close(previous.replaced)

	lostMembership := previous.own.isMember() && !next.own.isMember()
	if historyChanged || len(next.evictedAt) > 0 || lostMembership {
		s.RecheckAccess()
	}

	m := s.Member()
	if m == nil {
		return // the machine's first turn precedes the pool
	}
	if lostMembership {
		m.Registry.CloseCalls(s.ID()) // the node may lack the revocation record, which would close them
	}
	giveUp(now, machine, m.Registry, previous.lastResorts)
	for _, p := range places {
		m.Pool.Note(p.ID, p.Estimate)
	}
}

// absentServers returns the records of the servers that are out of the query order, unless they were evicted.
func absentServers(machine *gossip.Machine) (records []*view.MemberRecord) {
	for _, e := range machine.Entries() {
		available := e.State == view.Alive && !e.Unreachable
		if e.Server() && !available && e.State != view.Evicted {
			records = append(records, e.MemberRecord)
		}
	}
	return records
}

// Snapshot returns the machine's state. It also publishes a pending order, so that a peer in the
// snapshot is in the order too, and gives the removals in it a moment to reach the disk.
func (s *Self) Snapshot(ctx context.Context) (snapshot gossip.Snapshot, err error) {
	err = s.read(ctx, func(now time.Time, m *gossip.Machine) { snapshot = m.Snapshot(now) })
	return snapshot, err
}

// A Listing holds the members that a node knows.
type Listing struct {
	Own      gossip.Overview
	Peers    []gossip.Overview // sorted by ID
	Complete bool              // whether Peers holds every running server
	Evicted  string            // why this node lost its membership; empty if it has not
}

// List is like Snapshot, but returns only the members, which is much cheaper.
func (s *Self) List(ctx context.Context) (l Listing, err error) {
	err = s.read(ctx, func(now time.Time, m *gossip.Machine) {
		l = Listing{Own: m.OwnOverview(now), Peers: m.Overviews(now), Complete: s.isComplete(now, m), Evicted: m.Evicted(now)}
	})
	return l, err
}

// read runs f in the event loop, with the guarantees of Snapshot.
func (s *Self) read(ctx context.Context, f LoopFunc) error {
	do := s.Loop.Saved(s.Loop.Do, snapshotPatience, new(error)) // the status has its own findings for a slow or full disk
	return do(ctx, func(now time.Time, m *gossip.Machine) {
		f(now, m)
		s.order.at = time.Time{} // lifts OrderSpacing, so that this turn publishes a pending order
	})
}

// Current returns the order after it has published a pending one, so that the order is at least as new as every event
// so far. It waits for the event loop only in that case. With an error, it returns the last order.
func (s *Self) Current(ctx context.Context) (order *QueryOrder, err error) {
	if s.order.changed.Load() {
		err = s.DoWithOrder(ctx, func(time.Time, *gossip.Machine) {})
	}
	return s.Published(), err
}

// Published returns the last order that was published. It does not block.
func (s *Self) Published() *QueryOrder { return s.order.now.Load() }

// DoWithOrder is like [Loop.DoWhenFree], but first publishes a pending order, so that a peer
// that f sees is in the order too.
func (s *Self) DoWithOrder(ctx context.Context, f LoopFunc) error {
	return s.Loop.DoWhenFree(ctx, func(now time.Time, m *gossip.Machine) {
		if s.order.changed.Load() {
			s.publishOrder(now, m)
		}
		f(now, m)
	})
}

// Await runs done through DoWithOrder at the given interval, until it reports true or ctx ends.
func (s *Self) Await(ctx context.Context, every time.Duration, done func(time.Time, *gossip.Machine) bool) error {
	for ok := false; ; {
		if err := s.DoWithOrder(ctx, func(now time.Time, m *gossip.Machine) { ok = done(now, m) }); err != nil || ok {
			return err
		}
		if !base.Sleep(ctx, every) {
			return ctx.Err()
		}
	}
}
