package serve

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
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
	HandlerEvents() iter.Seq[host.Event]
	RestoreEvent(ctx context.Context, e host.Event, senderChain []byte) (host.Event, error)
	Peers(ctx context.Context) ([]node.Peer, error)
	Snapshot(ctx context.Context) (host.Snapshot, error)
	Tags() map[string]string
	Info() node.Info
	Stopping() <-chan struct{}
	HoldDir() (release func(), err error)
	Reload(ctx context.Context, cfg config.Config) error
	SetQueryHandlers(allow map[string]config.AllowList, h node.QueryHandler) error
	AuthorizeSender(e host.Event, allow config.AllowList) error
	AuthorizeQuery(ctx context.Context, allow config.AllowList) error
	AwaitRoles(ctx context.Context) error
	SenderRoles(e host.Event) pki.Roles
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

	ctx        context.Context //nolint:containedctx // canceling it terminates all programs
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	programs   sync.RWMutex  // held for reading by each running program
	workers    atomic.Int32  // the goroutines that run the jobs of a queue, which a reload may have removed
	cut        atomic.Int32  // the runs that ctx has ended or prevented
	querySlots chan struct{} // one value for each running query handler
	state      handlerState
	reloaded   chan struct{} // notifies dispatch that the entries have changed

	mu          sync.Mutex // guards all queues and backlogs, and the fields below
	entries     []*handler // replaced by a reload, never modified
	memberQueue *queue     // shared by all entries for member events; the pointer is constant
	journal     roster.Journal
	tracker     *roster.Tracker // nil until the members are read for an entry
	restoring   bool            // broadcasts wait until the senders of the saved ones have been checked

	// These kinds of jobs wait for the next program.
	defersBroadcasts, defersMemberEvents bool

	// Only the dispatch goroutine uses these.
	members    []roster.Member          // the result of the latest readMembers
	observedAt time.Time                // when members was read
	removed    map[pki.ID]roster.Member // the peers that died, left or were evicted since the last reconcile
	restored   map[broadcastID]bool     // the broadcasts that were loaded from the queue file
}

// newHandlers returns the handlers of n, which at once answer queries and accept reloads. Call start
// when the node runs, and stop after it has stopped.
func newHandlers(n handlerNode, cfg config.Config, dir string, environ []string, log *slog.Logger) *handlers {
	h := &handlers{
		node: n, log: log, dir: dir, environ: inheritedVariables(environ, cfg.Handlers.Serf),
		execute: executeProgram, querySlots: make(chan struct{}, maxQueryHandlers), reloaded: make(chan struct{}, 1),
		memberQueue: &queue{}, removed: map[pki.ID]roster.Member{},
	}
	h.state.dirty = make(chan struct{}, 1)
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if cfg.Handlers.Serf {
		h.serf = newSerfMode(n)
	}
	h.configure(cfg.On)
	return h
}

// start loads the saved state and starts the goroutines that run the handlers. It does nothing if the node has
// already stopped.
func (h *handlers) start() {
	releaseDir, err := h.node.HoldDir()
	if err != nil {
		return // the node has already stopped, and the state files may belong to its successor
	}
	h.loadState()

	// Events are read until the node's last one, even during shutdown, because the node delivers a
	// broadcast only once.
	events := make(chan host.Event)
	h.tasks.Go(func() {
		defer close(events)
		for e := range h.node.HandlerEvents() {
			events <- e
		}
	})

	h.tasks.Go(func() {
		defer releaseDir()
		h.dispatch(events)
		h.closeState()
		h.terminate() // g2g leave returns once the directory is released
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

// stop is like suspend for a node that has left its network.
func (h *handlers) stop() {
	h.suspend()
	h.reportOwnLeave()
}

// suspend terminates all programs and waits for them. It also waits for the node's last event.
func (h *handlers) suspend() {
	h.cancel()
	h.tasks.Wait()
	// Taking every slot waits for the query handlers, which are not in h.tasks.
	for range maxQueryHandlers {
		h.querySlots <- struct{}{}
	}
}

// dispatch fills the queues until events is closed. A member event is only a signal to read the
// peers, from which the tracker derives what the handlers receive.
func (h *handlers) dispatch(events <-chan host.Event) {
	poll := time.NewTimer(0)
	defer poll.Stop()

	membersStale := false // there has been a member event since the peers were read
	reconcile := func() {
		membersStale = false
		if anyWatchesMembers(h.currentEntries()) {
			h.reconcile()
			poll.Reset(pollInterval)
		}
	}

	for {
		select {
		case <-poll.C:
			reconcile()
		case <-h.reloaded:
			reconcile()
		case e, ok := <-events:
			switch entries := h.currentEntries(); {
			case !ok:
				return
			case len(entries) == 0:
			case e.Kind == node.EventGap:
				h.node.HandlerFailed("handlers missed some events: " + e.Detail)
			case !isMemberEvent(e):
				if e.Broadcast == "" && e.Roles.IsZero() && slices.ContainsFunc(entries, (*handler).namesRoles) {
					e.Roles = h.subject(e).Roles // events from outside the gossip protocol carry no roles
				}

				entries = entriesFor(entries, e)
				if membersStale && len(entries) > 0 {
					reconcile() // queues the earlier member event before e
				}
				h.enqueueEvent(e, entries)
			case anyWatchesMembers(entries):
				h.noteRemoval(e)
				if !membersStale {
					membersStale = true
					poll.Reset(eventDelay)
				}
			}
		}
	}
}

// isMemberEvent reports whether e is about the state of a peer. An evicted or left event with the severity "error"
// is about this node instead; its peer, if any, is the one that rejected this node.
func isMemberEvent(e host.Event) bool {
	aboutSelf := e.Severity == "error" && (e.Kind == node.EventEvicted || e.Kind == node.EventLeft)
	return !aboutSelf && slices.Contains(roster.Kinds(), roster.Kind(e.Kind))
}

// entriesFor returns those of the entries that want e.
func entriesFor(entries []*handler, e host.Event) []*handler {
	return slices.DeleteFunc(slices.Clone(entries), func(entry *handler) bool { return !entry.wants(e) })
}

// enqueueEvent queues an event other than a member event for the given entries.
func (h *handlers) enqueueEvent(e host.Event, entries []*handler) {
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
		var err error
		if e.Broadcast != "" {
			// runBroadcast checks the allow list too. This early check keeps a refused member from filling the queue.
			err = h.node.AuthorizeSender(e, entry.allow)
		}
		if errors.Is(err, node.ErrStopped) {
			// The node stopped before it had the grants to check the sender. Queue the job for the next start, and
			// cancel so that it does not run now.
			h.cancel()
			err = nil
		}

		if err == nil {
			h.push(&job{entry: entry, event: e, senderChain: e.SenderChain(), subject: subject})
		}
	}

	if e.Broadcast != "" {
		h.saveSoon()
	}
}
