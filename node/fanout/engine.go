package fanout

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/panics"
	"github.com/g2g-net/g2g/pki"
)

// seenAfter is for how long a query is remembered after its time: whoever had it last may pass it on until then.
const seenAfter = time.Second

// Config holds the dependencies of an [Engine].
type Config struct {
	ID      pki.ID  // the local node's ID
	Carrier Carrier // sends requests to peers

	// Random picks the position in the query order at which the engine starts choosing peers. The
	// engine holds its lock while it uses Random.
	Random *rand.Rand

	IDs io.Reader    // source of random query IDs
	Log *slog.Logger // records handler panics; may be nil

	// Tagged supplies the node's tags. If it is nil, the node forwards queries that have a tag
	// filter but does not answer them.
	Tagged Tagged
}

// Tagged supplies a node's current tags, which determine whether the node answers a query with a
// tag filter.
type Tagged interface{ Tags() map[string]string }

// An Engine processes one node's queries, both those that the node starts and those that it
// receives from peers. It is safe for concurrent use.
type Engine struct {
	cfg    Config
	panics *panics.Recoverer

	mu       sync.Mutex
	handlers map[string]Handler
	seen     *seen
	all      load            // of all queries
	by       map[pki.ID]load // by who brought them
}

// load is what queries take of a node.
type load struct{ running, held int }

// New returns an engine with the built-in [Who] handler registered.
func New(cfg Config) *Engine {
	e := &Engine{cfg: cfg, panics: panics.New(cfg.Log), handlers: map[string]Handler{}, seen: newSeen(), by: map[pki.ID]load{}}
	e.handlers[Who] = func(context.Context, []byte) ([]byte, error) { return nil, nil }
	return e
}

// Handle registers h as the handler for queries with the given name. A name consists of 1 to 63
// lowercase letters, digits, hyphens and dots (see [pki.CheckName]). Handle returns an error if the
// name is invalid or in use, if h is nil, or if [MaxHandlers] handlers are already registered.
func (e *Engine) Handle(name string, h Handler) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case pki.CheckName(name) != nil:
		return fmt.Errorf("handle query: %w", pki.CheckName(name))
	case h == nil:
		return fmt.Errorf("handle query %q: handler is nil", name)
	case e.handlers[name] != nil || name == tagged:
		return fmt.Errorf("handle query %q: a handler is already registered", name)
	case len(e.handlers) > MaxHandlers:
		return fmt.Errorf("handle query %q: too many handlers (limit %d)", name, MaxHandlers)
	}
	e.handlers[name] = h
	return nil
}

// Query sends q to the network and blocks until all queried peers have responded or the budget
// expires. It returns the answers received by then, so the result can be incomplete even if the
// error is nil. If ctx is done first, Query returns the partial result and the context's error.
func (e *Engine) Query(ctx context.Context, q Query) (Result, error) {
	q, err := q.normal()
	if err != nil {
		return Result{}, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		if q.Budget = min(q.Budget, time.Until(deadline)); q.Budget <= 0 {
			return Result{}, context.DeadlineExceeded
		}
	}
	r := Request{Query: q, Room: MaxRoom}
	if _, err := io.ReadFull(e.cfg.IDs, r.ID[:]); err != nil {
		return Result{}, fmt.Errorf("generate query ID: %w", err)
	}
	w, _, err := e.begin(ctx, e.cfg.ID, r)
	if err != nil {
		return Result{}, err
	}
	defer w.end()
	defer w.free()
	w.heap = heap{self: e.cfg.ID, most: maxResult, bytes: maxResultBytes}
	w.run()
	return w.resultOf(), ctx.Err()
}

// Serve processes a request from a peer. It first acknowledges the request by calling the accepted
// callback, passing true if this node has already seen the query. For a new query, Serve then
// collects answers within the request's budget.
//
// The answers count toward [MaxHeld] until ctx is done. Cancel ctx once the response has been sent.
func (e *Engine) Serve(ctx context.Context, from pki.ID, r Request, accepted func(seen bool) error) (Response, error) {
	w, known, err := e.begin(ctx, from, r)
	if err != nil {
		return Response{}, err
	}
	if known {
		return Response{}, accepted(true)
	}
	defer w.end()
	if err := accepted(false); err != nil {
		return Response{}, err
	}
	_, room := r.bounds()
	w.heap = heap{self: e.cfg.ID, most: MaxAnswers, bytes: room}
	w.run()
	if ctx.Done() == nil {
		w.free()
	} else {
		context.AfterFunc(ctx, w.free)
	}
	return w.heap.response(), nil
}

// begin takes a request that is new and for which there is a place.
func (e *Engine) begin(ctx context.Context, from pki.ID, r Request) (w *work, known bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if e.seen.knows(now, r.ID) {
		return nil, true, nil
	}
	run, remember := MaxRunningPeer, MaxSeenPeer
	if from == e.cfg.ID {
		run, remember = MaxRunning, MaxSeen
	}
	if e.all.running >= MaxRunning || e.by[from].running >= run {
		return nil, false, ErrBusy
	}
	if _, err := e.seen.add(now, r.ID, from, remember, now.Add(r.Budget+seenAfter)); err != nil {
		return nil, false, err
	}
	w = &work{engine: e, from: from, req: r, began: now, until: now.Add(r.Budget)}
	if name, question, ok := r.asked(e.cfg.Tagged); ok {
		w.name, w.question, w.handler = name, question, e.handlers[name]
	}
	w.ctx, w.cancel = context.WithDeadline(ctx, w.until)
	w.parts.Store(2)
	w.req.hold = w.hold
	e.add(from, load{running: 1})
	return w, false, nil
}

// add changes what the queries that a peer brought take. The lock is held.
func (e *Engine) add(from pki.ID, l load) {
	sum := func(a load) load { return load{a.running + l.running, a.held + l.held} }
	e.all, e.by[from] = sum(e.all), sum(e.by[from])
	if e.by[from] == (load{}) {
		delete(e.by, from)
	}
}

// rotated is the order to ask in.
func (e *Engine) rotated(peers []Peer) []Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return rotate(peers, e.cfg.Random)
}
