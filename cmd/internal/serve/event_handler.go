package serve

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

const (
	// pollInterval is how often the peers are compared with what handlers know. Some changes, such
	// as a new address, have no event.
	pollInterval = time.Second

	// eventDelay is how long after a member event the peers are read. It bounds how often a burst
	// of events makes the node take a snapshot.
	eventDelay = 10 * time.Millisecond
)

// handlerNode is the part of a node that handlers use.
type handlerNode interface {
	EventsAfter(ctx context.Context, sequence uint64) iter.Seq[node.Event]
	RestoreEvent(ctx context.Context, e node.Event, senderChain []byte) (node.Event, error)
	Peers(ctx context.Context) ([]node.Peer, error)
	Picture(ctx context.Context) (admin.Picture, error)
	Tags() map[string]string
	Info() node.Info
	Stopping() <-chan struct{}
	HoldDir() (release func(), err error)
	HandleQuery(name string, h fanout.Handler) error
	HandleSignedQuery(name string, h fanout.Handler, from ...pki.ID) error
	CheckSender(e node.Event) error
	CheckQuerySender(ctx context.Context) error
	HandlerFailed(detail string, more ...any)
}

// handlers runs the programs of the [[on]] entries in g2g.toml.
type handlers struct {
	node    handlerNode
	log     *slog.Logger
	dir     string
	environ []string                              // inherited by every program
	serf    *serfMode                             // nil unless handlers.serf is set
	execute func(context.Context, *program) error // tests in virtual time replace it

	entries     []*handler
	memberQueue *queue // shared by all entries for member events; nil if there are none
	queues      []*queue

	ctx        context.Context //nolint:containedctx // canceling it terminates all programs
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	querySlots chan struct{} // one value for each running query handler
	state      handlerState

	mu        sync.Mutex // guards the jobs of all queues, and the fields below
	journal   roster.Journal
	restoring bool // broadcasts wait until the senders of the saved ones have been checked

	// Only the dispatch goroutine uses these.
	tracker    *roster.Tracker
	members    []roster.Member // the latest reading
	observedAt time.Time
	removed    map[pki.ID]roster.Member // the peers that died, left or were evicted since then
	restored   map[broadcastID]bool
}

// A handler is one [[on]] entry.
type handler struct {
	config.Handler
	queue  *queue
	queued int  // number of its jobs that have not started
	full   bool // whether the current overflow has been reported
}

// receives reports whether the handler runs for a kind of member event. An evicted peer is never
// reported as dead or left, so the handlers for left also run for it.
func (h *handler) receives(kind roster.Kind) bool {
	return h.Subscribes(string(kind)) || kind == roster.Evicted && h.Subscribes(node.EventLeft)
}

// startHandlers runs the configured handlers for n. Call stop after the node has stopped.
func startHandlers(n handlerNode, cfg config.Config, dir string, environ []string, log *slog.Logger) *handlers {
	h := newHandlers(n, cfg, dir, environ, log)
	h.start()
	return h
}

func newHandlers(n handlerNode, cfg config.Config, dir string, environ []string, log *slog.Logger) *handlers {
	h := &handlers{
		node: n, log: log, dir: dir, environ: inheritedVariables(environ, cfg.Handlers.Serf),
		execute: executeProgram, querySlots: make(chan struct{}, maxQueryHandlers),
		removed: map[pki.ID]roster.Member{},
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if cfg.Handlers.Serf {
		h.serf = newSerfMode(n)
	}
	for _, c := range cfg.On {
		entry := &handler{Handler: c}
		shared := slices.ContainsFunc(roster.Kinds(), entry.receives)
		if shared {
			entry.queue = h.memberQueue
		}
		if entry.queue == nil {
			entry.queue = &queue{wake: make(chan struct{}, 1)}
			h.queues = append(h.queues, entry.queue)
		}
		if shared {
			h.memberQueue = entry.queue
		}
		h.entries = append(h.entries, entry)
	}
	return h
}

func (h *handlers) start() {
	releaseDir, err := h.node.HoldDir()
	if err != nil {
		return // the node has already stopped, and the state files may belong to its successor
	}
	h.loadState()
	if len(h.entries) == 0 {
		h.closeState()
		releaseDir()
		return
	}
	h.tracker = roster.NewTracker(h.journal, func(kind roster.Kind) bool {
		return slices.ContainsFunc(h.entries, func(entry *handler) bool { return entry.receives(kind) })
	})
	for _, entry := range h.entries {
		for _, name := range entry.Queries() {
			if err := h.registerQuery(entry, name); err != nil {
				h.node.HandlerFailed(err.Error())
			}
		}
	}
	for _, q := range h.queues {
		h.tasks.Go(func() { h.work(q) })
	}
	// Events are read until the node's last one, because it does not deliver a broadcast again.
	events := make(chan node.Event)
	h.tasks.Go(func() {
		defer close(events)
		for e := range h.node.EventsAfter(context.Background(), 0) {
			events <- e
		}
	})
	h.tasks.Go(func() {
		defer releaseDir()
		h.dispatch(events)
		h.closeState()
	})
	h.tasks.Go(h.restoreBroadcasts)
	h.tasks.Go(h.saveInBackground)
	h.tasks.Go(func() {
		select {
		case <-h.node.Stopping():
			h.cancel()
		case <-h.ctx.Done():
		}
	})
}

// stop terminates all programs and waits for them. It also waits for the node's last event.
func (h *handlers) stop() {
	h.cancel()
	h.tasks.Wait()
	for range maxQueryHandlers {
		h.querySlots <- struct{}{}
	}
	h.reportOwnLeave()
}

// dispatch fills the queues until events is closed. A member event is only a signal to read the
// peers, from which the tracker derives what the handlers receive.
func (h *handlers) dispatch(events <-chan node.Event) {
	poll := time.NewTimer(0)
	defer poll.Stop()
	stale := false // there has been a member event since the peers were read
	reconcile := func() {
		if stale = false; h.memberQueue != nil {
			h.reconcile()
			poll.Reset(pollInterval)
		}
	}
	for {
		select {
		case <-poll.C:
			reconcile()
		case e, ok := <-events:
			switch {
			case !ok:
				return
			case e.Kind == node.EventGap:
				h.node.HandlerFailed("handlers missed some events: " + e.Detail)
			case !isMemberEvent(e):
				entries := h.entriesFor(e)
				if stale && len(entries) > 0 {
					reconcile() // keeps the order of the two events
				}
				h.enqueueEvent(e, entries)
			case h.memberQueue != nil:
				if h.noteRemoval(e); !stale {
					stale = true
					poll.Reset(eventDelay)
				}
			}
		}
	}
}

// isMemberEvent reports whether e is about the state of a peer. Errors of the kinds evicted and
// left are about this node, and name at most the peer that rejected it.
func isMemberEvent(e node.Event) bool {
	own := e.Severity == "error" && (e.Kind == node.EventEvicted || e.Kind == node.EventLeft)
	return !own && slices.Contains(roster.Kinds(), roster.Kind(e.Kind))
}

func (h *handlers) entriesFor(e node.Event) (entries []*handler) {
	for _, entry := range h.entries {
		if entry.Matches(e.Kind, e.Broadcast, e.Peer.String()) {
			entries = append(entries, entry)
		}
	}
	return entries
}

// enqueueEvent queues an event other than a member event for the given entries.
func (h *handlers) enqueueEvent(e node.Event, entries []*handler) {
	var subject roster.Member
	switch {
	case len(entries) == 0 || h.restored[broadcastID{e.Peer, e.Number}]:
		return
	case e.Broadcast == "":
		subject = h.subject(e)
	case h.serf != nil && h.serf.predatesJoin(h.ctx, e):
		h.log.Info("not running handlers for a broadcast from before this node joined", broadcastAttrs(e)...)
		return
	}
	for _, entry := range entries {
		queued, report := h.push(&job{entry: entry, event: e, senderChain: e.SenderChain(), subject: subject})
		if !queued && e.Broadcast != "" {
			h.logLost(entry.Run, e, "the queue is full")
		}
		if report {
			h.node.HandlerFailed(fmt.Sprintf("handler %s is too slow: %d events are queued, dropping new events",
				entry.Run[0], maxQueued))
		}
	}
	if e.Broadcast != "" {
		h.saveSoon()
	}
}
