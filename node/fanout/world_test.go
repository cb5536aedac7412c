package fanout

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

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// world is a network of engines, in virtual time: a message takes as long as the world says.
type world struct {
	nodes  map[pki.ID]*node
	ids    []pki.ID
	oneWay func(a, b pki.ID) time.Duration

	mu    sync.Mutex
	sent  func(from, to pki.ID, r Request) // is told of each message
	took  func(*node)                      // is told of who gets a question for the first time
	asked map[string]int                   // who asked whom, in which query
	most  int                              // hops
}

type node struct {
	world  *world
	id     pki.ID
	engine *Engine
	peers  []Peer
	draw   func() []Peer // instead of peers, where they change
	calls  atomic.Int64
	lost   func(to pki.ID) bool // what it sends there never comes
	forges func(Request, Response) Response
	old    bool // it takes short questions, and gives and asks for short answers

	samples bool // it knows nothing of Request.All
	crashes bool // it accepts and forwards queries, but its responses never arrive
}

func newWorld(n, view int, random *rand.Rand, oneWay func(a, b pki.ID) time.Duration) *world {
	w := &world{nodes: map[pki.ID]*node{}, oneWay: oneWay, asked: map[string]int{}}
	for i := range n {
		id := pki.ID{1, byte(i >> 8), byte(i)}
		a := &node{world: w, id: id}
		a.engine = New(Config{ID: id, Carrier: a, Random: rand.New(rand.NewPCG(uint64(i), 3)), IDs: ids{random}})
		w.nodes[id], w.ids = a, append(w.ids, id)
	}
	w.sent = func(from, to pki.ID, r Request) {
		w.asked[fmt.Sprint(from, to, r.ID)]++
		w.most = max(w.most, r.Hops)
	}
	w.took = func(a *node) { a.calls.Add(1) }
	for _, a := range w.nodes {
		for _, i := range random.Perm(n) {
			if id := w.ids[i]; id != a.id && len(a.peers) < view {
				d := 2 * oneWay(a.id, id)
				a.peers = append(a.peers, Peer{ID: id, Rank: i % 3, Distance: d, P99: d + d/10, Long: true})
			}
		}
	}
	return w
}

// ids makes IDs out of a seed.
type ids struct{ random *rand.Rand }

func (r ids) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r.random.Uint32())
	}
	return len(b), nil
}

// Peers is the query order.
func (a *node) Peers() []Peer {
	if a.draw != nil {
		return a.draw()
	}
	return a.peers
}

func (a *node) Warm(pki.ID) bool { return true }
func (a *node) Links() (l []Link) {
	for _, p := range a.peers {
		l = append(l, Link{Peer: [8]byte(p.ID[:8]), Latency: p.Distance})
	}
	return l
}
func (a *node) Name() string { return fmt.Sprintf("n%d", int(a.id[1])<<8+int(a.id[2])) }

// Ask carries a request over the world, and both parts of the answer back.
func (a *node) Ask(ctx context.Context, to pki.ID, r Request, accepted func(bool)) (Response, error) {
	w := a.world
	w.mu.Lock()
	w.sent(a.id, to, r)
	w.mu.Unlock()
	b := w.nodes[to]
	delay := w.oneWay(a.id, to)
	if a.lost != nil && a.lost(to) || b == nil {
		<-ctx.Done()
		return Response{}, ctx.Err()
	}
	received := r
	if b.old {
		received.Room = 0
	}
	if b.samples {
		received.All, received.Direct = false, nil
	}
	if err := received.Check(); err != nil || b.old && len(r.Question) > ShortQuestion {
		return Response{}, fmt.Errorf("refused: %w", err)
	}
	if !sleep(ctx, delay) {
		return Response{}, ctx.Err()
	}
	said, gave := make(chan arrival[bool], 1), make(chan arrival[Response], 1)
	refused := make(chan arrival[Response], 1)
	go func() {
		out, err := b.engine.Serve(ctx, a.id, received, func(seen bool) error {
			if !seen {
				w.mu.Lock()
				w.took(b)
				w.mu.Unlock()
			}
			said <- arrival[bool]{seen, nil, time.Now().Add(delay)}
			return nil
		})
		if b.forges != nil {
			out = b.forges(r, out)
		}
		if err != nil {
			refused <- arrival[Response]{out, err, time.Now().Add(delay)}
		} else if !b.crashes {
			gave <- arrival[Response]{out, err, time.Now().Add(delay)}
		}
	}()
	select {
	case seen := <-said:
		if !sleep(ctx, time.Until(seen.at)) {
			return Response{}, ctx.Err()
		}
		if accepted(seen.value); seen.value {
			return Response{}, nil
		}
	case out := <-refused:
		sleep(ctx, time.Until(out.at))
		return Response{}, out.err
	case <-ctx.Done():
		return Response{}, ctx.Err()
	}
	select {
	case out := <-gave:
		if !sleep(ctx, time.Until(out.at)) {
			return Response{}, ctx.Err()
		}
		return gathered(r, out.value, out.err)
	case <-ctx.Done():
		return Response{}, ctx.Err()
	}
}

// gathered is a response as it comes in pieces.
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
	if g.SetCoverage(r.Coverage); err != nil {
		return Response{}, err
	}
	return g.Response()
}

// arrival is a part of an answer under way.
type arrival[V any] struct {
	value V
	err   error
	at    time.Time
}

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

func inWorld(t *testing.T, n, view int, seed uint64, oneWay time.Duration, f func(w *world)) {
	t.Helper()
	testutil.Bubble(t, func(*testing.T) {
		f(newWorld(n, view, rand.New(rand.NewPCG(seed, 1)), func(pki.ID, pki.ID) time.Duration { return oneWay }))
	})
}

// underWay is how many queries an engine works on, and for how many peers.
func (e *Engine) underWay() (queries, peers int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.all.running, len(e.by)
}

// heldBytes are those of the answers that it counts.
func (e *Engine) heldBytes() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.all.held
}

// remembered is how many IDs it knows.
func (e *Engine) remembered() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.seen.until)
}
