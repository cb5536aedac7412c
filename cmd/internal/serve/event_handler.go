package serve

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

const (
	waitingEvents = 256 // that one handler may have waiting
	queriesAtOnce = 8   // that programs work on
)

// eventful is a node as its handlers see it.
type eventful interface {
	EventsAfter(ctx context.Context, sequence uint64) iter.Seq[node.Event]
	Peers(ctx context.Context) ([]node.Peer, error)
	Tags() map[string]string
	Info() node.Info
	HandleQuery(name string, h fanout.Handler) error
	HandleSignedQuery(name string, h fanout.Handler, from ...pki.ID) error
	CheckSender(e node.Event) error
	CheckQuerySender(ctx context.Context) error
	HandlerFailed(detail string, more ...any)
}

// handlers run the programs of [[on]] in g2g.toml.
type handlers struct {
	node    eventful
	log     *slog.Logger
	dir     string
	environ []string // that programs inherit

	ctx     context.Context //nolint:containedctx // of all programs
	cancel  context.CancelFunc
	all     sync.WaitGroup
	queries chan struct{} // a place for each program that answers
}

// startHandlers runs programs for a node until stop, which ends those that run and waits for them.
func startHandlers(n eventful, cfg config.Config, dir string, environ []string, log *slog.Logger) *handlers {
	h := &handlers{node: n, log: log, dir: dir, environ: inherited(environ), queries: make(chan struct{}, queriesAtOnce)}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	var queues []*handlerQueue
	for _, c := range cfg.On {
		q := &handlerQueue{Handler: c, handlers: h, events: make(chan node.Event, waitingEvents)}
		queues = append(queues, q)
		h.all.Go(q.work)
		for _, name := range c.Queries() {
			if err := q.register(name); err != nil {
				n.HandlerFailed(err.Error())
			}
		}
	}
	if len(queues) > 0 {
		h.all.Go(func() { h.listen(queues) })
	}
	return h
}

// register makes the program answer a query, from any member or only from those in its from list.
func (q *handlerQueue) register(name string) error {
	if len(q.From) == 0 {
		return q.node.HandleQuery(name, q.answer(name))
	}
	var from []pki.ID
	for _, text := range q.From {
		id, err := pki.ParseID(text)
		if err != nil {
			return err
		}
		from = append(from, id)
	}
	return q.node.HandleSignedQuery(name, q.answer(name), from...)
}

// refusal filters the result of checking a sender. An evicted ID that has joined again is a member
// like any other, except to a handler that trusts IDs.
func (q *handlerQueue) refusal(err error) error {
	if errors.Is(err, node.ErrEvictedID) && len(q.From) == 0 {
		return nil
	}
	return err
}

// stop ends all programs. It returns when none runs any more.
func (h *handlers) stop() {
	h.cancel()
	h.all.Wait()
	for range queriesAtOnce {
		h.queries <- struct{}{}
	}
}

// listen gives each program its events. Where a late peer recovers, only a program that is told of late ones hears of it: others, such as those
// written for Serf, would take it for one that joins. An evicted peer is never told as dead or left, so programs for left run for it, too.
func (h *handlers) listen(queues []*handlerQueue) {
	late := map[pki.ID]bool{}
	for e := range h.node.EventsAfter(h.ctx, 0) {
		if e.Kind == node.EventGap {
			h.node.HandlerFailed("handlers missed some events: " + e.Detail)
		}
		recovered := e.Kind == node.EventAlive && late[e.Peer]
		switch e.Kind {
		case node.EventLate:
			late[e.Peer] = true
		case node.EventAlive, node.EventDead, node.EventLeft, node.EventEvicted:
			delete(late, e.Peer)
		}
		for _, q := range queues {
			wanted := q.Matches(e.Kind, e.Broadcast, e.Peer.String()) || evictsPeer(e) && q.Matches(node.EventLeft, "", e.Peer.String())
			if wanted && (!recovered || slices.Contains(q.Event, node.EventLate)) {
				q.add(e)
			}
		}
	}
}

// evictsPeer tells whether a peer was evicted. The event is an error where this node was, and then names at most the peer that said so.
func evictsPeer(e node.Event) bool { return e.Kind == node.EventEvicted && e.Severity != "error" }

// A handlerQueue is one [[on]], and what waits for its program.
type handlerQueue struct {
	config.Handler
	*handlers
	events chan node.Event
	full   atomic.Bool // which was told
}

func (q *handlerQueue) add(e node.Event) {
	select {
	case q.events <- e:
		q.full.Store(false)
	default:
		if !q.full.Swap(true) {
			q.node.HandlerFailed(fmt.Sprintf("handler %s is too slow: %d events are queued, dropping new events",
				q.Run[0], waitingEvents))
		}
	}
}

// work runs the program for one batch after the other.
func (q *handlerQueue) work() {
	var next *node.Event
	for {
		if next == nil {
			select {
			case e := <-q.events:
				next = &e
			case <-q.ctx.Done():
				return
			}
		}
		var batch []node.Event
		batch, next = q.gather(*next)
		q.react(batch)
	}
}

// gather adds to an event what waits and is of its kind: news about members go to the program together, broadcasts one by one. next came after it.
func (q *handlerQueue) gather(first node.Event) (batch []node.Event, next *node.Event) {
	batch = []node.Event{first}
	for first.Broadcast == "" && len(batch) < waitingEvents {
		select {
		case e := <-q.events:
			if e.Kind != first.Kind || evictsPeer(e) != evictsPeer(first) {
				return batch, &e
			}
			batch = append(batch, e)
		default:
			return batch, nil
		}
	}
	return batch, nil
}

// react runs the program for events of one kind.
func (q *handlerQueue) react(batch []node.Event) {
	e := batch[0]
	p := program{run: q.Run, environ: append(q.about(e.Kind), "G2G_EVENT="+e.Kind)}
	if evictsPeer(e) {
		p.environ = append(p.environ, "SERF_EVENT="+serfEvents[node.EventLeft])
	}
	if e.Broadcast != "" {
		p.in = ended(e.Payload)
		p.environ = append(p.environ, "SERF_USER_EVENT="+e.Broadcast, fmt.Sprintf("SERF_USER_LTIME=%d", e.Number),
			"G2G_EVENT_NAME="+e.Broadcast, "G2G_EVENT_FROM="+e.Peer.String())
	} else {
		p.in = q.lines(batch)
	}
	if err := q.refusal(q.node.CheckSender(e)); err != nil {
		q.node.HandlerFailed(fmt.Sprintf("handler %s did not run for broadcast %s from %s: %v",
			q.Run[0], e.Broadcast, e.Peer.Short(), err))
		return
	}
	ctx, cancel := context.WithTimeoutCause(q.ctx, q.Timeout, fmt.Errorf("timed out after %s", q.Timeout))
	defer cancel()
	q.tell(p, e.Kind, p.execute(ctx))
}

// tell says how a program ended. What it printed stands in the log.
func (h *handlers) tell(p program, event string, err error) {
	printed := slog.String("output", string(p.output.last))
	switch {
	case err == nil:
		h.log.Debug("handler finished", "program", p.run[0], "event", event, printed)
	case h.ctx.Err() != nil:
		h.log.Info("handler stopped because the node is shutting down", "program", p.run[0], "event", event, printed)
	default:
		h.node.HandlerFailed(fmt.Sprintf("handler %s failed on %s event: %s", p.run[0], event, err), printed)
	}
}

// answer has the program answer to a name.
func (q *handlerQueue) answer(name string) fanout.Handler {
	return func(ctx context.Context, question []byte) ([]byte, error) {
		if !q.awaitSlot(ctx) {
			return nil, busyError{}
		}
		defer func() { <-q.queries }()
		if q.ctx.Err() != nil {
			return nil, errors.New("the node is shutting down")
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(q.ctx, cancel)()
		p := program{run: q.Run, in: ended(question), answer: &beginning{most: fanout.MaxAnswer + 1}}
		p.environ = append(q.about("query"), "G2G_EVENT=query", "G2G_EVENT_NAME="+name, "SERF_QUERY_NAME="+name,
			fmt.Sprintf("SERF_QUERY_LTIME=%d", time.Now().UnixMilli()))
		if sender, ok := node.SenderFrom(ctx); ok {
			p.environ = append(p.environ, "G2G_EVENT_FROM="+sender.ID.String())
		}
		if err := q.refusal(q.node.CheckQuerySender(ctx)); err != nil {
			return nil, fanout.Refusal(err)
		}
		err := p.execute(ctx)
		q.tell(p, "query:"+name, err)
		if err == nil {
			return p.answer.text, nil
		}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return nil, fmt.Errorf("the handler failed: %s", exit.ProcessState)
		}
		return nil, errors.New("the handler did not respond") // why is for this node's operator
	}
}

// busyError means that no slot for a query handler became free.
type busyError struct{}

func (busyError) Error() string { return "busy" }
func (busyError) Unwrap() error { return fanout.ErrBusy }

// awaitSlot takes a slot for a query handler. It waits for at most half of the query's remaining
// time, so that the program can still run or the caller can learn that the node is busy.
func (q *handlerQueue) awaitSlot(ctx context.Context) bool {
	select {
	case q.queries <- struct{}{}:
		return true
	default:
	}
	deadline, _ := ctx.Deadline() // a query always has one
	select {
	case q.queries <- struct{}{}:
		return true
	case <-time.After(time.Until(deadline) / 2):
	case <-ctx.Done():
	}
	return false
}

// serfEvents are what Serf calls the kinds of events that it knows.
var serfEvents = map[string]string{
	node.EventAlive: "member-join", node.EventLeft: "member-leave", node.EventDead: "member-failed", node.EventTags: "member-update",
	node.EventBroadcast: "user", "query": "query",
}

// noVariable is what may not stand in the name of a variable.
var noVariable = regexp.MustCompile(`[^A-Z0-9_]`)

// about is the environment of a program, as far as it is the same for all events of a kind.
func (h *handlers) about(kind string) []string {
	tags := h.node.Tags()
	environ := append(slices.Clone(h.environ), "G2G_DIR="+h.dir, "SERF_SELF_NAME="+h.node.Info().Name, "SERF_SELF_ROLE="+tags["role"])
	if name := serfEvents[kind]; name != "" {
		environ = append(environ, "SERF_EVENT="+name)
	}
	for _, tag := range pki.TagList(tags) {
		key, value, _ := strings.Cut(tag, "=")
		environ = append(environ, "SERF_TAG_"+noVariable.ReplaceAllString(strings.ToUpper(key), "_")+"="+value)
	}
	return environ
}

// inherited leaves out what is meant for the node alone: a token may be in it.
func inherited(environ []string) (out []string) {
	for _, entry := range environ {
		own := false
		for _, prefix := range []string{"G2G_", "NOTIFY_", "WATCHDOG_", "SERF_"} {
			own = own || strings.HasPrefix(entry, prefix)
		}
		if !own {
			out = append(out, entry)
		}
	}
	return out
}

// lines tell of members as Serf does: name, address without port, role and tags, with tabs between. A client-mode member has no address.
func (h *handlers) lines(batch []node.Event) string {
	known := map[pki.ID]node.Peer{}
	peers, _ := h.node.Peers(h.ctx) // without a network there are none
	for _, p := range peers {
		known[p.ID] = p
	}
	var b strings.Builder
	for _, e := range batch {
		if e.Peer.IsZero() {
			continue
		}
		p, address := known[e.Peer], "-"
		if len(p.Addresses) > 0 {
			address, _, _ = net.SplitHostPort(p.Addresses[0])
		}
		fmt.Fprintf(&b, "%s\t%s\t%s\t%s\n", e.Name, address, p.Tags["role"], strings.Join(pki.TagList(p.Tags), ","))
	}
	return b.String()
}

// ended is a payload with a newline at its end, which the read of a shell needs.
func ended(payload []byte) string {
	text := string(payload)
	if text == "" || strings.HasSuffix(text, "\n") {
		return text
	}
	return text + "\n"
}
