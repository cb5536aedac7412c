package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/pki"
)

// A Place is one peer's entry in the virtual query order, as returned by [Node.Order],
// [Node.Serving] and [Node.Near]. It is an alias for [gossip.Place] and has these fields:
//
//	ID         ID                // the peer's ID
//	Name       string            // the peer's name
//	Group      string            // its latency group ("A" is the nearest); empty if not measured
//	GroupLabel float64           // the group's RTT, in milliseconds
//	Rank       int               // index of the group (0 is the farthest), or order.Unmeasured
//	Addresses  []string          // addresses of its gossip port
//	Services   []string          // seed addresses that it advertises
//	Serves     []string          // full names of its gRPC services, sorted
//	Offers     []view.Offer      // its services with their protocol and health
//	Features   uint32            // optional protocol features that it supports
//	Tags       map[string]string // its tags
//	Relays     []view.Relay      // addresses of its relays, if it has any
//
// Place also embeds latency.Estimate, which describes the RTT to the peer. Its fields are the
// statistics Distance (the 20th percentile), Median, P99 and Spread. N is the number of
// measurements behind them.
type Place = gossip.Place

// queryOrder is one order that was published, with the parts of it that somebody asked for. It is immutable but for these.
type queryOrder struct {
	places     []Place
	evictedIDs []pki.ID      // peers in places to which ErrEvictedID applies
	replaced   chan struct{} // closed when a newer order is published

	mu      sync.Mutex
	serving map[string][]Place
}

// maxParts bounds the services whose part of one order is kept.
const maxParts = 64

func newQueryOrder(places []Place) *queryOrder {
	return &queryOrder{places: places, replaced: make(chan struct{}), serving: map[string][]Place{}}
}

// of is the part of the order that serves a service.
func (q *queryOrder) of(service string) []Place {
	q.mu.Lock()
	defer q.mu.Unlock()
	if part, ok := q.serving[service]; ok {
		return part
	}
	part := onlyServing(q.places, service)
	if len(q.serving) < maxParts {
		q.serving[service] = part
	}
	return part
}

func onlyServing(places []Place, service string) (out []Place) {
	want, err := pki.ParseSelector(service)
	if err != nil {
		return nil
	}
	all := make([]order.Place[Place], len(places))
	for i, p := range places {
		all[i] = order.Place[Place]{Peer: p, Group: p.Rank}
	}
	serves := func(p Place) bool {
		_, ok := slices.BinarySearch(p.Serves, want.Service)
		return ok && pki.HasTags(p.Tags, want.Tags)
	}
	for _, p := range order.Only(all, serves) {
		out = append(out, p.Peer)
	}
	return out
}

// orderSpacing is between two orders that are published: while many come at once each turn would make one.
const orderSpacing = 200 * time.Millisecond

// A publishedOrder is the order that programs see. Any goroutine may load it; the rest is the loop's own.
type publishedOrder struct {
	now     atomic.Pointer[queryOrder] // never nil
	at      time.Time                  // when it was published
	changed bool                       // the machine has another one since
}

// next is when another order may be published.
func (o *publishedOrder) next() time.Time { return o.at.Add(orderSpacing) }

func (o *publishedOrder) replace(now time.Time, next *queryOrder) {
	o.at, o.changed = now, false
	close(o.now.Swap(next).replaced)
}

// Order returns the current virtual query order, which is the order in which this node queries its
// peers. Each peer that is alive and reachable appears once. The order alternates between distant
// and nearby peers, so the first few entries are a diverse sample of the network.
//
// The order is rebuilt at the interval set by order.rebuild, and within 200 ms of a peer being
// added or removed. Order is cheap to call. Callers must not modify the result.
func (n *Node) Order() []Place { return n.order.now.Load().places }

// Serving returns the peers that advertise a gRPC service, in virtual query order. As with
// [Node.Order], the list alternates between distant and nearby peers. The argument is the full
// service name, optionally followed by tags that the peers must have, as in "pkg.Search?zone=eu".
//
// The result is cached until the order changes. Callers must not modify it.
func (n *Node) Serving(service string) []Place { return n.order.now.Load().of(service) }

// Near returns the same peers as [Node.Serving], sorted by latency group with the nearest first.
// Peers whose RTT has not been measured come last. A connection from [Node.NewClient] prefers peers
// in this order, and spreads its calls over a few peers in the first available group.
func (n *Node) Near(service string) []Place {
	return order.Nearest(n.Serving(service), func(p Place) int { return p.Rank })
}

// OrderReplaced returns a channel that is closed when the query order next changes. Call it before
// [Node.Order] to avoid missing a change.
func (n *Node) OrderReplaced() <-chan struct{} { return n.order.now.Load().replaced }

// publishOrder shows the order to everybody, and the client set how far away its peers are.
func (n *Node) publishOrder(now time.Time) {
	places := n.machine.Order(now)
	next := newQueryOrder(places)
	next.evictedIDs = n.evictedIDs(places)
	n.order.replace(now, next)
	if len(next.evictedIDs) > 0 {
		n.services.calls.Recheck()
	}
	m := n.member.Load()
	if m == nil {
		return // the first turn is taken before there is anybody to connect to
	}
	for _, p := range places {
		m.pool.Note(p.ID, p.Estimate)
	}
}

// abandon ends the calls of programs that are under way on peers which were just found dead: nothing else would, if these hang.
func (n *Node) abandon(notices []gossip.Notice) {
	for _, notice := range notices {
		if notice.Kind == gossip.KindDead {
			n.member.Load().registry.CloseCalls(notice.Peer)
		}
	}
}
