package serve

import (
	"context"
	"slices"
)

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
