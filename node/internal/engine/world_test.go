package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A world is a network of engines in virtual time. A message takes the time that oneWay returns.
type world struct {
	nodes  map[pki.ID]*node
	ids    []pki.ID
	oneWay func(a, b pki.ID) time.Duration

	mu       sync.Mutex
	sent     func(from, to pki.ID, r Request) // called for each message
	received func(*node)                      // called when a node first receives a query
	asked    map[string]int                   // messages sent, by sender, receiver and query ID
	maxHops  int                              // highest hop count seen
}

type node struct {
	world  *world
	id     pki.ID
	engine *Engine
	peers  []Peer
	draw   func() []Peer                    // if set, supplies the peers for each query
	calls  atomic.Int64                     // queries received from peers, without duplicates
	lost   func(to pki.ID) bool             // reports whether its messages to a peer are dropped
	forges func(Request, Response) Response // if set, alters each of its responses

	crashes bool // it accepts and forwards queries, but its responses never arrive
}

// newWorld returns a world of n nodes, named n0, n1 and so on, each of which knows viewSize random peers.
func newWorld(n, viewSize int, random *rand.Rand, oneWay func(a, b pki.ID) time.Duration) *world {
	w := &world{nodes: map[pki.ID]*node{}, oneWay: oneWay, asked: map[string]int{}}
	for i := range n {
		id := pki.ID{1, byte(i >> 8), byte(i)}
		a := &node{world: w, id: id}
		a.engine = New(Config{ID: id, Carrier: a, Random: rand.New(rand.NewPCG(uint64(i), 3)), IDs: ids{random}})
		w.nodes[id] = a
		w.ids = append(w.ids, id)
	}
	w.sent = func(from, to pki.ID, r Request) {
		w.asked[fmt.Sprint(from, to, r.ID)]++
		w.maxHops = max(w.maxHops, r.Hops)
	}
	w.received = func(a *node) { a.calls.Add(1) }
	for _, a := range w.nodes {
		for _, i := range random.Perm(n) {
			if id := w.ids[i]; id != a.id && len(a.peers) < viewSize {
				d := 2 * oneWay(a.id, id)
				a.peers = append(a.peers, Peer{ID: id, Name: w.nodes[id].Name(), Rank: i % 3, RTT: d, P99: d + d/10})
			}
		}
	}
	return w
}

// ids is a deterministic source of query IDs.
type ids struct{ random *rand.Rand }

func (r ids) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r.random.Uint32())
	}
	return len(b), nil
}

// Peers returns the query order.
func (a *node) Peers() []Peer {
	if a.draw != nil {
		return a.draw()
	}
	return a.peers
}

func (a *node) Warm(pki.ID) bool { return true }
func (a *node) Links() (l []fanout.Link) {
	for _, p := range a.peers {
		l = append(l, fanout.Link{Peer: [8]byte(p.ID[:8]), Latency: p.RTT})
	}
	return l
}
func (a *node) Name() string { return fmt.Sprintf("n%d", int(a.id[1])<<8+int(a.id[2])) }

// Ask delivers a request to a peer, and brings back its acknowledgment and its response, each after the one-way delay.
func (a *node) Ask(ctx context.Context, to pki.ID, r Request, accepted func(bool)) (Response, error) {
	w := a.world
	w.mu.Lock()
	w.sent(a.id, to, r)
	w.mu.Unlock()
	peer := w.nodes[to]
	delay := w.oneWay(a.id, to)
	if (a.lost != nil && a.lost(to)) || peer == nil {
		<-ctx.Done()
		return Response{}, ctx.Err()
	}
	if err := r.Check(); err != nil {
		return Response{}, fmt.Errorf("refused: %w", err)
	}
	if !sleep(ctx, delay) {
		return Response{}, ctx.Err()
	}
	acks, responses := make(chan arrival[bool], 1), make(chan arrival[Response], 1)
	refused := make(chan arrival[Response], 1)
	go func() {
		out, err := peer.engine.Serve(ctx, a.id, r, func(seen bool) error {
			if !seen {
				w.mu.Lock()
				w.received(peer)
				w.mu.Unlock()
			}
			acks <- arrival[bool]{seen, nil, time.Now().Add(delay)}
			return nil
		})
		if peer.forges != nil {
			out = peer.forges(r, out)
		}
		if err != nil {
			refused <- arrival[Response]{out, err, time.Now().Add(delay)}
		} else if !peer.crashes {
			responses <- arrival[Response]{out, err, time.Now().Add(delay)}
		}
	}()
	// Wait for the acknowledgment, or for a refusal in its place.
	select {
	case seen := <-acks:
		if !sleep(ctx, time.Until(seen.at)) {
			return Response{}, ctx.Err()
		}
		accepted(seen.value)
		if seen.value {
			return Response{}, nil
		}
	case out := <-refused:
		sleep(ctx, time.Until(out.at))
		return Response{}, out.err
	case <-ctx.Done():
		return Response{}, ctx.Err()
	}
	// Wait for the response.
	select {
	case out := <-responses:
		if !sleep(ctx, time.Until(out.at)) {
			return Response{}, ctx.Err()
		}
		return gathered(r, out.value, out.err)
	case <-ctx.Done():
		return Response{}, ctx.Err()
	}
}

// gathered reassembles a response with each answer split in two, as if it had arrived in pieces.
func gathered(to Request, r Response, err error) (Response, error) {
	g := to.Gather()
	g.LeaveOut(r.LeftOut)
	for _, a := range r.Answers {
		body := a.Body
		a.Body = slices.Clone(body[:len(body)/2])
		err = errors.Join(err, g.Add(a), g.Extend(body[len(body)/2:]))
	}
	for _, m := range r.Members {
		err = cmp.Or(err, g.AddMember(m))
	}
	g.SetCoverage(r.Coverage)
	if err != nil {
		return Response{}, err
	}
	return g.Response()
}

// An arrival is an acknowledgment or a response in transit, with the time at which it arrives.
type arrival[V any] struct {
	value V
	err   error
	at    time.Time
}

// sleep waits for d, and returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// A layout describes a world in which all messages take the same time.
type layout struct {
	nodes    int
	viewSize int // peers that each node knows
	oneWay   time.Duration
}

// inWorld runs f in virtual time, in a world with the given layout.
func inWorld(t *testing.T, l layout, f func(w *world)) {
	t.Helper()
	testutil.Bubble(t, func(*testing.T) {
		f(newWorld(l.nodes, l.viewSize, rand.New(rand.NewPCG(1, 1)), func(pki.ID, pki.ID) time.Duration { return l.oneWay }))
	})
}

// runningQueries returns the number of queries in progress, and the number of peers that they came from.
func (e *Engine) runningQueries() (queries, peers int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.all.running, len(e.by)
}

// heldBytes returns the memory that is reserved for answers.
func (e *Engine) heldBytes() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.all.held
}

// remembered returns the number of query IDs in the cache that prevents loops.
func (e *Engine) remembered() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.seen.until)
}
