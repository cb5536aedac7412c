package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node/host"
)

// maxQueued is the number of events that can wait for one handler. It is also the size of a batch.
const maxQueued = 256

// maxBatchRoles ends a batch before G2G_EVENT_ROLES is too long for an environment variable, in bytes.
const maxBatchRoles = 16 << 10

// A queue holds jobs that run one at a time, in order. A job stays in it until it has finished.
type queue struct {
	jobs    []*job
	working bool // whether a goroutine is running them
}

// errEntryChanged is why a job or a query that has waited no longer has a handler.
var errEntryChanged = errors.New("the handler was changed or removed")

// notify signals a channel that has a capacity of one, without blocking.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// A job is either a member change for all entries that want it, or another event for one entry.
type job struct {
	change roster.Change
	only   *backlog // if not nil, the change is for this entry alone
	taken  bool     // whether the job has stopped waiting

	entry       *handler // nil for a member change
	event       host.Event
	subject     roster.Member // the peer that the event is about, if any
	senderChain []byte        // of a broadcast
	restored    bool          // whether the broadcast was queued before the restart
	started     bool          // whether the handler of the broadcast may have started
	saved       bool          // whether the queue file may list the broadcast as not started
}

func (j *job) isBroadcast() bool { return j.event.Broadcast != "" }

// isFor reports whether j is an event for any version of entry. It is false for a member change.
func (j *job) isFor(entry *handler) bool { return j.entry != nil && j.entry.backlog == entry.backlog }

// batchesWith reports whether one run of a program can handle both jobs.
func (j *job) batchesWith(next *job) bool {
	return !j.isBroadcast() && j.entry == next.entry && j.only == next.only && j.event.Kind == next.event.Kind &&
		j.change.Kind == next.change.Kind && j.change.Reason == next.change.Reason
}

// push queues an event for its entry, unless the entry no longer wants the event or its queue is full. It logs
// every broadcast that it drops. A full queue is reported as a failure once per overflow.
func (h *handlers) push(j *job) {
	h.mu.Lock()
	defer h.mu.Unlock()

	entry := j.entry.current
	queued := false // the entry has a job in its queue, waiting or running
	waiting := 0
	for _, other := range j.entry.queue.jobs {
		if !other.isFor(j.entry) {
			continue
		}
		queued = true
		if !other.taken {
			waiting++
		}
	}

	dropReason := errEntryChanged.Error()
	switch {
	case !entry.wants(j.event):
	case waiting >= maxQueued:
		if !entry.full {
			h.node.HandlerFailed(fmt.Sprintf("handler %s is too slow: %d events are queued, dropping new events",
				entry.Run[0], maxQueued))
		}
		entry.full = true
		dropReason = "the queue is full"
	default:
		if !queued { // to keep its jobs in order, an entry changes its queue only while it has none
			if entry.watchesMembers() {
				entry.queue = h.memberQueue
			} else {
				entry.queue = new(queue)
			}
		}

		entry.full = false
		entry.queue.jobs = append(entry.queue.jobs, j)
		h.wake(entry.queue)
		return
	}

	if j.isBroadcast() {
		h.logLost(j.entry.Run, j.event, dropReason)
	}
}

// queues returns the queues of the current entries. The caller holds h.mu.
func (h *handlers) queues() []*queue {
	queues := []*queue{h.memberQueue}
	for _, entry := range h.entries {
		if entry.queue != h.memberQueue {
			queues = append(queues, entry.queue)
		}
	}
	return queues
}

// wake makes sure that a goroutine runs the jobs of q. The caller holds h.mu.
func (h *handlers) wake(q *queue) {
	if !q.working {
		q.working = true
		h.workers.Add(1)
		h.tasks.Go(func() {
			defer h.workers.Add(-1)
			h.work(q)
		})
	}
}

// nextBatch returns the jobs for the next run, or nil if there are none or the node is shutting
// down. The caller must then stop working on q.
func (h *handlers) nextBatch(q *queue) (batch []*job) {
	h.mu.Lock()
	defer h.mu.Unlock()
	roleBytes := 0
	for _, j := range q.jobs {
		if h.mustWait(j) {
			continue
		}
		full := len(batch) == maxQueued || roleBytes > maxBatchRoles
		if h.ctx.Err() != nil || full {
			break
		}
		if len(batch) > 0 && !batch[0].batchesWith(j) {
			break
		}
		batch = append(batch, j)
		j.taken = true
		roleBytes += len(j.change.Member.Roles.String()) + len(j.subject.Roles.String())
	}
	q.working = batch != nil
	return batch
}

// mustWait reports whether a job cannot start yet, so that later ones overtake it. The caller holds h.mu.
func (h *handlers) mustWait(j *job) bool {
	if j.isBroadcast() {
		return h.restoring || h.defersBroadcasts
	}
	return j.entry == nil && h.defersMemberEvents
}

func (h *handlers) remove(q *queue, batch ...*job) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q.jobs = slices.DeleteFunc(q.jobs, func(j *job) bool { return slices.Contains(batch, j) })
}

// work runs the jobs of a queue until none can start.
func (h *handlers) work(q *queue) {
	for batch := h.nextBatch(q); batch != nil; batch = h.nextBatch(q) {
		switch {
		case batch[0].entry == nil: // member changes
			h.runChanges(batch)
			h.remove(q, batch...)
		case batch[0].isBroadcast():
			h.runBroadcast(q, batch[0])
		default:
			var subjects []roster.Member
			for _, j := range batch {
				if !j.subject.ID.IsZero() {
					subjects = append(subjects, j.subject)
				}
			}
			if entry, kind := h.latest(batch[0].entry), batch[0].event.Kind; entry != nil {
				_ = h.run(h.ctx, entry, kind, h.memberProgram(entry, kind, subjects)) // run logs any failure
			}
			h.remove(q, batch...)
		}
	}
}

// runBroadcast runs the handler of a broadcast at most once, also across restarts. If the node
// shuts down first, the job stays in its queue.
func (h *handlers) runBroadcast(q *queue, j *job) {
	err := h.markStarted(j)
	if errors.Is(err, context.Canceled) {
		return
	}
	defer h.saveSoon()
	defer h.remove(q, j)

	e, entry := j.event, h.latest(j.entry)
	if !entry.wants(e) {
		h.logLost(j.entry.Run, e, errEntryChanged.Error())
		return
	}

	// The sender may have lost its authorization while the job was waiting.
	if err == nil {
		err = h.node.AuthorizeSender(e, entry.allow)
	}
	if err != nil {
		h.node.HandlerFailed(fmt.Sprintf("handler %s did not run for broadcast %s from %s: %v",
			j.entry.Run[0], e.Broadcast, e.Peer.Short(), err))
		return
	}

	err = h.run(h.ctx, entry, e.Kind+":"+e.Broadcast, h.broadcastProgram(entry, e))
	if err != nil && h.ctx.Err() != nil {
		h.logInterrupted(j.entry.Run, e)
	}
}

// signalSkew is how long after a handler the node may notice a signal that was sent to both.
const signalSkew = time.Second

var errTimedOut = errors.New("timed out")

// run runs p within the entry's timeout and logs the result.
func (h *handlers) run(ctx context.Context, entry *handler, event string, p *program) error {
	ctx, cancel := context.WithTimeoutCause(ctx, entry.Timeout, fmt.Errorf("%w after %s", errTimedOut, entry.Timeout))
	defer cancel()
	err := h.runProgram(ctx, p)
	if wasSignaled(err) {
		// A supervisor or a Windows console may signal the node and its handlers together, and the
		// handler can exit first. Such a run was interrupted by the shutdown; it did not fail.
		select {
		case <-ctx.Done():
		case <-time.After(signalSkew):
		}
	}
	h.logResult(p, event, err)
	return err
}

// logResult logs how a program ended and what it printed.
func (h *handlers) logResult(p *program, event string, err error) {
	output := slog.String("output", string(p.output.data))
	switch {
	case err == nil:
		h.log.Debug("handler finished", "program", p.run[0], "event", event, output)
	case h.ctx.Err() != nil:
		h.log.Info("handler stopped because the node is shutting down",
			"program", p.run[0], "event", event, "error", err, output)
	default:
		h.node.HandlerFailed(fmt.Sprintf("handler %s failed on %s event: %s", p.run[0], event, err), output)
	}
}

// logLost logs that the command run was not started for the broadcast e.
func (h *handlers) logLost(run []string, e host.Event, reason string) {
	h.log.Warn("handler did not run for a broadcast", append(broadcastAttrs(e), "program", run[0], "reason", reason)...)
}

// logInterrupted logs that the node stopped while the command run was handling the broadcast e.
func (h *handlers) logInterrupted(run []string, e host.Event) {
	h.log.Warn("the node stopped while a broadcast handler was running; it will not run again",
		append(broadcastAttrs(e), "program", run[0])...)
}

func broadcastAttrs(e host.Event) []any {
	return []any{"broadcast", e.Broadcast, "sender", e.Peer.Short(), "number", e.Number}
}

// A restart waits for the running handlers. It leaves two kinds of jobs to the next program, which finds the broadcasts in the
// queue file, and derives the member events from the journal. The other events are only in memory, so their handlers run first.

// deferBroadcasts keeps the handlers of further broadcasts from starting.
func (h *handlers) deferBroadcasts() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.defersBroadcasts = true
}

// deferMemberEvents keeps the handlers of further member events from starting.
func (h *handlers) deferMemberEvents() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.defersMemberEvents = true
}

// running counts the queues that have a job to finish, and the running handlers of queries.
func (h *handlers) running() (events, queries int) {
	return int(h.workers.Load()), len(h.querySlots)
}

// terminate is the part of stop that does not need the node to have stopped. Events are still queued afterward.
func (h *handlers) terminate() {
	h.cancel()
	h.programs.Lock()
	h.programs.Unlock() //nolint:gocritic,staticcheck // the lock only waits for the readers
}

// countCut returns how many runs terminate has ended or prevented. The queued events of an entry count as one.
func (h *handlers) countCut() int {
	h.mu.Lock()
	defer h.mu.Unlock()

	cut := int(h.cut.Load())
	for _, entry := range h.entries {
		isLost := func(j *job) bool { return j.isFor(entry) && !j.taken && !j.isBroadcast() }
		if slices.ContainsFunc(entry.queue.jobs, isLost) {
			cut++
		}
	}
	return cut
}

// runProgram runs p to its end, and makes terminate wait for it.
func (h *handlers) runProgram(ctx context.Context, p *program) error {
	h.programs.RLock()
	defer h.programs.RUnlock()

	err := h.execute(ctx, p)
	if err != nil && h.ctx.Err() != nil {
		h.cut.Add(1)
	}
	return err
}
