// Package engine routes queries and collects their answers. Package fanout has the types that programs see.
//
// In a small network, the originating node sends a query to each member directly. In a large one, every
// node runs its handler and forwards the query to its active peers. A query with an explicit fan-out
// samples the network instead. Every query has a random ID, by which nodes recognize duplicates. A
// [ReplayGuard] makes sure that a node acts on a signed query at most once, also across restarts.
//
// The package owns the routing, limits and coverage of queries. It must not open connections or
// read the state machine: it reaches peers through a [Carrier].
package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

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

	// Directory answers the built-in lookups. If it is nil, the node only forwards them.
	Directory Directory

	// Authenticator signs queries and checks their senders. If it is nil, the node does neither.
	Authenticator Authenticator

	// AwaitLeave blocks until a peer is known to have left or ctx is done, and reports whether it has left. If it is
	// nil, the node excuses no peer for leaving.
	AwaitLeave func(ctx context.Context, id pki.ID) bool
}

// Tagged supplies a node's current tags, which determine whether the node answers a query with a
// tag filter.
type Tagged interface{ Tags() map[string]string }

// An Engine processes one node's queries, both those that the node starts and those that it
// receives from peers. It is safe for concurrent use.
type Engine struct {
	cfg    Config
	panics *base.Recoverer

	// Served holds the running queries of other members. Lookups are left out, because their senders repeat them.
	Served base.TaskSet

	mu       sync.Mutex
	deferred bool // see Defer
	handlers map[string]Handler
	seen     *seen
	all      load            // of all queries
	by       map[pki.ID]load // by sender
}

// New returns an engine with the built-in [fanout.Who] handler registered.
func New(cfg Config) *Engine {
	e := &Engine{cfg: cfg, panics: base.NewRecoverer(cfg.Log), handlers: map[string]Handler{}, seen: newSeen(), by: map[pki.ID]load{}}
	e.handlers[fanout.Who] = func(context.Context, []byte) ([]byte, error) { return nil, nil }
	return e
}

// Handle registers h as the handler for queries with the given name. The name is [fanout.AnyName], or
// one that [pki.EncodeMessageName] accepts. Handle returns an error if the name is invalid or in
// use, if h is nil, or if [fanout.MaxHandlers] handlers are already registered.
func (e *Engine) Handle(name string, h Handler) error {
	return e.Replace(nil, map[string]Handler{name: h})
}

// Replace removes the handlers with the names in old and registers those in next, in one step.
// Queries that have already arrived keep their handler. It fails like [Engine.Handle], and then
// changes nothing.
func (e *Engine) Replace(old []string, next map[string]Handler) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	handlers := maps.Clone(e.handlers)
	for _, name := range old {
		if key, err := keyOf(name); err == nil && name != fanout.Who && name != Forget {
			delete(handlers, key)
		}
	}
	for name, h := range next {
		if err := register(handlers, name, h); err != nil {
			return err
		}
	}
	e.handlers = handlers
	return nil
}

// keyOf returns the key in Engine.handlers for a handler's name.
func keyOf(name string) (string, error) {
	if name == fanout.AnyName {
		return name, nil
	}
	return pki.EncodeMessageName(name)
}

// register adds h to handlers under the key for name. It returns an error if the name is invalid,
// reserved or in use, if h is nil, or if there are too many handlers.
func register(handlers map[string]Handler, name string, h Handler) error {
	key, err := keyOf(name)
	builtIn := 1 // Who
	if handlers[Forget] != nil {
		builtIn++
	}
	switch {
	case err != nil:
		return fmt.Errorf("handle query: %w", err)
	case h == nil:
		return fmt.Errorf("handle query %q: handler is nil", name)
	case handlers[key] != nil || name == tagged || name == signed || isLookup(name):
		return fmt.Errorf("handle query %q: a handler is already registered", name)
	case len(handlers)-builtIn >= fanout.MaxHandlers:
		return fmt.Errorf("handle query %q: too many handlers (limit %d)", name, fanout.MaxHandlers)
	}
	handlers[key] = h
	return nil
}

// Query sends q to the network and blocks until every queried node has responded or the budget
// expires. The result's Coverage says whether it is complete. An incomplete result is not an error,
// with these exceptions, which return the partial result too:
//
//   - [fanout.ErrBusy], if the query could not finish in time because a node was overloaded;
//   - the context's error, if ctx is done first.
func (e *Engine) Query(ctx context.Context, q fanout.Query) (fanout.Result, error) {
	all := q.Fanout == 0
	q, err := normalize(q)
	if err != nil {
		return fanout.Result{}, err
	}
	return e.start(ctx, Request{Query: q, Room: MaxRoom, All: all})
}

// start runs a request that originates here. If the node is busy, it waits within the budget.
func (e *Engine) start(ctx context.Context, r Request) (fanout.Result, error) {
	began := time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		r.Budget = min(r.Budget, deadline.Sub(began))
		if r.Budget <= 0 {
			return fanout.Result{}, context.DeadlineExceeded
		}
	}

	if _, err := io.ReadFull(e.cfg.IDs, r.ID[:]); err != nil {
		return fanout.Result{}, fmt.Errorf("generate query ID: %w", err)
	}
	r, err := e.sign(r)
	if err != nil {
		return fanout.Result{}, err
	}

	// begin fails only with ErrBusy. Retry for as long as the budget outlasts the next pause.
	w, err := e.begin(ctx, e.cfg.ID, r, began)
	waited := err != nil
	for pause := firstPause; err != nil; {
		if time.Since(began)+2*pause >= r.Budget || !backOff(ctx, &pause) {
			return fanout.Result{}, joinErrors(err, ctx.Err())
		}
		w, err = e.begin(ctx, e.cfg.ID, r, began)
	}
	if w == nil {
		return fanout.Result{}, errors.New("generate query ID: the random source repeated an ID")
	}
	defer w.end()
	defer w.free()

	w.answers = answerSet{maxCount: fanout.MaxMembers, maxBytes: maxResultBytes}
	w.run()
	result := w.result()
	return result, joinErrors(overload(result, waited), ctx.Err())
}

// Serve processes a request from a peer. It first acknowledges the request by calling the accepted
// callback, passing true if this node has already seen the query. For a new query, Serve then
// collects answers within the request's budget. It returns [fanout.ErrBusy], without an acknowledgment, if
// too many queries are running.
//
// The answers count toward [MaxHeld] until ctx is done. Cancel ctx once the response has been sent.
func (e *Engine) Serve(ctx context.Context, from pki.ID, r Request, accepted func(seen bool) error) (Response, error) {
	w, err := e.begin(ctx, from, r, time.Now())
	if err != nil {
		return Response{}, err
	}
	if w == nil { // a duplicate
		return Response{}, accepted(true)
	}
	defer w.end()
	if w.served != nil {
		defer func() { w.served.End(base.IsCut(w.ctx)) }()
	}
	if err := accepted(false); err != nil {
		return Response{}, err
	}
	w.answers = answerSet{maxCount: r.maxAnswers(), maxBytes: r.Room}
	w.run()
	if ctx.Done() == nil { // ctx can never end, so waiting for it would leak the reservation
		w.free()
	} else {
		context.AfterFunc(ctx, w.free)
	}
	return w.response(), nil
}

// Defer answers further queries of other members with [fanout.ErrBusy], because the node is about to restart. Their senders
// retry within their budgets, and so reach the next program.
func (e *Engine) Defer() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deferred = true
}

// overload returns ErrBusy if the result is partial because of overload. Waited says whether the query had to wait for
// the local node.
func overload(r fanout.Result, waited bool) error {
	const maxNamed = 5
	busy := func(m fanout.Member) bool { return m.Reason == fanout.Busy }
	switch {
	case r.Coverage != fanout.Partial, !waited && !slices.ContainsFunc(r.Missed, busy):
		return nil
	case len(r.Missed) == 0:
		return fmt.Errorf("%w: part of the result did not arrive in time or exceeded a size limit", fanout.ErrBusy)
	}
	names := lists.Map(r.Missed, func(m fanout.Member) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) })
	return fmt.Errorf("%w: missed %s", fanout.ErrBusy, lists.JoinFirst(names, maxNamed))
}

// joinErrors combines two errors, either of which may be nil, on one line.
func joinErrors(a, b error) error {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return fmt.Errorf("%w: %w", a, b)
}

// rotated returns the order in which a sampling query tries the peers.
func (e *Engine) rotated(peers []Peer) []Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return rotate(peers, e.cfg.Random)
}
