// Package restart prepares a node for the replacement of its program, and takes over from the previous one. It waits
// for the work that cannot be handed over, counts what it cuts, and passes the open files between the node and the program around it.
//
// It must not replace the program, which g2g serve does, or pause a tunnel, which package proxy does. It must not import
// another subsystem.
package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const (
	// PauseTime is how long a restarting node waits for its last calls, while new connections wait in the kernel.
	PauseTime = 2 * time.Second

	// maxPauseTime limits how long the tunnels of one side may take to pause. Patient callers wait a little longer.
	maxPauseTime = 8 * time.Second

	// deliveryTime lets the responses of the last calls reach their callers before the overdue calls are cut.
	deliveryTime = PauseTime / 4

	// AcceptedTime lets the connections that were accepted just before their port was handed over begin their first call.
	AcceptedTime = 100 * time.Millisecond

	// continueTime is how long g2g restart waits for the paused connections, which usually continue within a round trip.
	continueTime = 5 * time.Second

	// overloadTime is how long the node may take to notice that the continued connections exceed its memory.
	overloadTime = 2 * time.Second

	saveTimeout = 30 * time.Second
	callPoll    = 10 * time.Millisecond
)

var (
	errEmbedded   = errors.New("the node is embedded in a program; restart that program instead")
	errRestarting = core.Also(errors.New("the node is already restarting"), core.ErrBusy)
)

// A Program is the process around a node that can restart.
type Program interface {
	// Inherited returns what the previous node of the process has handed over, which the caller then owns.
	Inherited() []sockets.HandoverItem

	// CheckRestart returns the path of the next program, if that could start. The ID identifies this restart.
	CheckRestart(ctx context.Context) (id, path string, err error)

	// DeferBroadcasts and DeferMemberEvents leave the handlers for those that have not started to the next program.
	DeferBroadcasts()
	DeferMemberEvents()

	// RunningHandlers counts the running handlers of events, and those of queries.
	RunningHandlers() (events, queries int)

	// StopHandlers terminates the handlers, which can take seconds. CutHandlers counts them, and those that could
	// not run since.
	StopHandlers()
	CutHandlers() int

	// BeginRestart hands over what the program serves beside the node, just before the node stops.
	BeginRestart()

	// HandOver takes the files of a node that has stopped for a restart.
	HandOver([]sockets.HandoverItem)

	// AwaitRestart blocks until this program is ready, and returns nil if it is the result of the restart with the ID.
	AwaitRestart(ctx context.Context, id string) error
}

// Config lists what a Restarter needs.
type Config struct {
	Program  Program // nil if the node is embedded
	Sockets  *sockets.Handover
	ID       pki.ID
	Dir      *store.Dir
	Loop     *core.Loop
	Life     *core.Life
	Calls    *inflight.Tracker
	Log      *slog.Logger
	Settings func() *config.Config

	// Queries holds the running queries of other members, and Commands the running calls of the admin API. The functions
	// leave further ones to the next program.
	Queries, Commands           *base.TaskSet
	DeferQueries, DeferCommands func()

	// CatchingUp reports whether new calls have to wait, because the node has just started.
	CatchingUp func() bool

	// SinceRead returns how long a peer has been silent on all of its connections.
	SinceRead func(pki.ID) time.Duration

	// Withdraw asks callers to prefer other providers.
	Withdraw func(context.Context)

	// MovableRelayed counts the connections that could use another relay. DrainRelay blocks until they have closed.
	MovableRelayed func(context.Context) int
	DrainRelay     func(context.Context)
}

// A Restarter is safe for concurrent use.
type Restarter struct {
	Config
	busy     atomic.Bool // a restart is being checked or has been accepted
	begun    atomic.Bool // the node is stopping for it
	canceled atomic.Bool

	// These are written only in the steps of the restart, which follow each other.
	overdueCalls func() int // counts the running calls that have outlasted stop.timeout
	state        state      // for the next program
}

// New returns the restarter of a node.
func New(cfg Config) *Restarter {
	return &Restarter{Config: cfg, overdueCalls: func() int { return 0 }}
}

// Restart checks the next program, and starts the restart in the background. If it fails, nothing has changed.
func (r *Restarter) Restart() (Plan, error) {
	if r.Program == nil {
		return Plan{}, errEmbedded
	}
	if r.busy.Swap(true) {
		return Plan{}, errRestarting
	}

	// The restart does not depend on its command, whose own session may end.
	ctx := r.Life.Context()
	id, path, err := r.Program.CheckRestart(ctx)
	if err == nil {
		err = r.checkDataDirectory(ctx)
	}
	if ctx.Err() != nil {
		err = core.ErrStopped
	}
	if err != nil {
		r.busy.Store(false)
		r.Log.Error("refused to restart", "error", err)
		return Plan{}, err
	}

	// A broadcast's handler runs at most once, so one that starts now could only be lost.
	r.Program.DeferBroadcasts()

	plan := r.plan(ctx)
	plan.ID = id
	plan.Program = path
	r.Log.Info("restarting", "program", path, "awaited_calls", plan.Calls, "awaited_relayed", plan.Relayed,
		"awaited_handlers", plan.Handlers, "awaited_queries", plan.Queries, "awaited_commands", plan.Commands)
	go r.run(ctx, plan)
	return plan, nil
}

// checkDataDirectory returns an error if the next program could not open the directory, or would miss what only this one
// has in memory, such as an eviction.
func (r *Restarter) checkDataDirectory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if err := cmp.Or(r.Loop.SaveAll(ctx, r.Loop.DoWhenFree), r.Loop.DiskErr()); err != nil {
		return fmt.Errorf("save the node's state: %w", err)
	}
	return r.Dir.CheckReopen(r.ID)
}

// run keeps the node serving for as long as that saves work, and then stops it. A request to stop, which ends ctx, wins.
func (r *Restarter) run(ctx context.Context, plan Plan) {
	// A stop would fail the calls that wait for the node to catch up, including the tunnels of the previous restart.
	for r.CatchingUp() && base.Sleep(ctx, callPoll) {
	}

	if !r.finishWork(ctx, plan) {
		return
	}

	r.Program.BeginRestart()
	if !r.CatchingUp() {
		r.state.CaughtUpAt = time.Now()
	}
	r.begun.Store(true)
	r.Life.RequestStop()
}

// Pause asks the tunnels of one side to pause. It returns a context that ends when the remaining calls must be cut, which is
// grace after the last of those tunnels. On a busy host or a slow path, they can need longer than peers wait for a verdict,
// but a lost session is worse than that. A tunnel whose peer is silent gets only PauseTime. Calls that have outlasted
// stop.timeout, such as endless streams, do not extend the pause.
func (r *Restarter) Pause(side inflight.Side, grace time.Duration) (context.Context, context.CancelFunc) {
	r.Calls.Pause(side)
	ctx, cancel := context.WithTimeout(context.Background(), maxPauseTime)
	began := time.Now()
	responds := func(peer pki.ID) bool {
		return peer.IsZero() || peer == r.ID || r.SinceRead(peer) < min(time.Since(began), PauseTime)
	}

	go func() {
		defer cancel()
		lastTunnel, lastWork := began, began
		for base.Sleep(ctx, callPoll) {
			peers := r.Calls.PausingPeers(side)
			if slices.ContainsFunc(peers, responds) {
				lastTunnel = time.Now()
			}
			if len(peers) > 0 || !r.hasOnlyOverdueCalls() {
				lastWork = time.Now()
			}

			mayYetRespond := len(peers) > 0 && time.Since(began) < PauseTime
			isOver := time.Since(lastTunnel) >= grace || time.Since(lastWork) >= deliveryTime
			if isOver && !mayYetRespond {
				return
			}
		}
	}()
	return ctx, cancel
}

// Cancel turns a restart into a stop. The node's peers learn of that only if the restart has not begun.
func (r *Restarter) Cancel() { r.canceled.Store(true) }

// Begun reports whether the node is stopping for a restart.
func (r *Restarter) Begun() bool { return r.begun.Load() && !r.canceled.Load() }

// Finish passes the files of a node that has stopped to the program, or closes them if the restart has been canceled. The
// lock is that of the data directory, and may be nil. saved says that the node has stopped without an error.
func (r *Restarter) Finish(lock *os.File, saved bool) {
	items := r.Sockets.TakeKept()
	if lock != nil {
		items = append(items, sockets.HandoverItem{Name: sockets.KindLock, File: lock})
	}
	if r.Begun() {
		r.Program.HandOver(append(items, r.stateItem(saved)))
	} else {
		sockets.CloseItems(items)
	}
}

// Await blocks until the program is ready after the restart with the ID, and briefly for its paused connections.
func (r *Restarter) Await(ctx context.Context, id string) (sockets.Outcomes, error) {
	if r.Program == nil {
		return sockets.Outcomes{}, errEmbedded
	}
	if err := r.Program.AwaitRestart(ctx, id); err != nil {
		return sockets.Outcomes{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, continueTime)
	defer cancel()
	for r.Sockets.Unsettled() > 0 && base.Sleep(ctx, callPoll) {
	}

	// Spools that have found no space on disk can overload the node once the new streams have filled their windows.
	if !r.Calls.Budget().CanKeep(0) {
		base.Sleep(ctx, overloadTime)
	}
	outcomes := r.Sockets.Outcomes()
	outcomes.Reset += r.Calls.ShedInherited()
	return outcomes, nil
}
