package restart

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// Calls, handlers, queries and commands cannot be handed over. A restart waits for them while the node still serves, because
// peers would take a long pause for a failure. It then closes each source of new work, and waits for what has just begun.
// Commands come after handlers, which may need them. The last calls end in the pause.

const (
	// shortWait is the longest wait after which the work that has begun meanwhile is expected to be short too.
	shortWait = PauseTime / 2

	// maxCommandDelay limits the wait for the last commands, because new ones wait meanwhile, and give up after 10 s.
	maxCommandDelay = 4 * time.Second
)

// A Plan describes a restart that the node has accepted.
type Plan struct {
	ID      string
	Program string        // the path of the next program
	Timeout time.Duration // limits the wait for the work in progress, which the other fields count

	Calls    int // that cannot pause
	Relayed  int // connections between other members
	Handlers int
	Queries  int // of other members
	Commands int // of the admin API
}

// plan counts the work in progress.
func (r *Restarter) plan(ctx context.Context) Plan {
	calls := r.Calls.WatchUnpausable()
	return Plan{
		Calls: calls(), Relayed: r.MovableRelayed(ctx), Handlers: r.handlers(), Queries: r.Queries.Len(), Commands: r.Commands.Len(),
		Timeout: r.Settings().Stop.Timeout,
	}
}

func (r *Restarter) handlers() int {
	events, queries := r.Program.RunningHandlers()
	return events + queries
}

// finishWork waits for the work in progress, and cuts what outlasts the plan's timeout, except for calls. It reports false if
// ctx has ended, because the node stops instead.
func (r *Restarter) finishWork(ctx context.Context, plan Plan) bool {
	deadline := time.Now().Add(plan.Timeout)
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	var edges sync.WaitGroup
	if plan.Relayed > 0 {
		edges.Go(func() { r.DrainRelay(waiting) })
	}
	r.Withdraw(waiting)
	r.awaitLongWork(waiting, edges.Wait)
	if waiting.Err() != nil {
		r.overdueCalls = r.Calls.WatchUnpausable()
	}

	// The work may have only just begun, so it gets PauseTime even after the deadline.
	r.DeferQueries()
	r.Program.DeferMemberEvents()
	took := awaitFor(ctx, max(time.Until(deadline), PauseTime), func() int { return r.handlers() + r.Queries.Len() + r.overdueCalls() })
	if took >= shortWait {
		r.awaitLongWork(waiting, edges.Wait)
	}
	if ctx.Err() != nil {
		return false
	}
	r.Program.StopHandlers()

	r.endTasks(ctx, min(max(time.Until(deadline), PauseTime), maxCommandDelay))
	return ctx.Err() == nil
}

// endTasks waits for the last commands and queries for at most grace, and cuts the others. The queries whose handlers have been
// cut end in that time, and so do not count twice.
func (r *Restarter) endTasks(ctx context.Context, grace time.Duration) {
	running := func() int { return r.Queries.Len() + r.Commands.Len() }
	r.DeferCommands()
	awaitFor(ctx, grace, running)

	r.Queries.Cut()
	r.Commands.Cut()

	// The next program resumes a change of the samples, so the command that has asked for it still succeeds.
	r.Dir.Samples().Interrupt()
	awaitFor(ctx, PauseTime, running)
}

// awaitLongWork blocks until the work that it finds is short, or ctx ends. It has to wait repeatedly, because long work can
// begin meanwhile.
func (r *Restarter) awaitLongWork(ctx context.Context, awaitEdges func()) {
	for ctx.Err() == nil {
		began := time.Now()
		calls := r.Calls.WatchUnpausable()
		queries := r.Queries.Watch()
		commands := r.Commands.Watch()
		awaitNone(ctx, func() int {
			eventHandlers, _ := r.Program.RunningHandlers() // the others belong to queries or commands
			return calls() + queries() + commands() + eventHandlers
		})
		awaitEdges()
		if time.Since(began) < shortWait {
			return
		}
	}
}

// awaitFor is like awaitNone with a timeout. It returns how long it has waited.
func awaitFor(ctx context.Context, timeout time.Duration, running func() int) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	awaitNone(ctx, running)
	return time.Since(began)
}

// awaitNone blocks until running returns zero or ctx ends.
func awaitNone(ctx context.Context, running func() int) {
	for running() > 0 && base.Sleep(ctx, callPoll) {
	}
}

// hasOnlyOverdueCalls reports whether calls are running that cannot pause, and all of them have used up their time.
func (r *Restarter) hasOnlyOverdueCalls() bool {
	overdue := r.overdueCalls()
	return overdue > 0 && r.Calls.WatchUnpausable()() <= overdue
}

// CountCutWork adds the handlers, queries and commands that the restart has cut to lost, and logs them.
func (r *Restarter) CountCutWork(lost *inflight.Losses) {
	lost.Handlers = r.Program.CutHandlers()
	lost.Queries = r.Queries.Lost()
	lost.Commands = r.Commands.Lost()
	if lost.Handlers+lost.Queries+lost.Commands > 0 {
		r.Log.Warn("the restart cut the work that had not ended in time",
			"handlers", lost.Handlers, "queries", lost.Queries, "commands", lost.Commands, "timeout", lost.Timeout)
	}
}
