// Package restart prepares a node for the replacement of its program, and takes over from the previous one. It decides
// when the node stops for a restart, and passes the open files between the node and the program around it.
//
// It must not replace the program, which g2g serve does, or pause a tunnel, which package proxy does. It must not import
// another subsystem.
package restart

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base/chans"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/core/lifecycle"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/core/report"
)

const (
	// PauseTime is how long a restarting node waits for its last calls, while new connections wait in the kernel.
	PauseTime = 2 * time.Second

	// AcceptedTime lets the connections that were accepted just before their port was handed over begin their first call.
	AcceptedTime = 100 * time.Millisecond

	callPoll = 10 * time.Millisecond
)

var (
	errEmbedded   = errors.New("the node is embedded in a program; restart that program instead")
	errRestarting = nodeerr.Also(errors.New("the node is already restarting"), nodeerr.ErrBusy)
)

// A Program is the process around a node that can restart. The Options.Reloader of g2g serve implements it. It uses only
// types that need no import, so that the restart adds nothing to the public API.
type Program interface {
	// Inherited returns what the previous node of the process has handed over, which the caller then owns.
	Inherited() []handover.Item

	// CheckRestart returns the path of the next program, if that could start. The ID identifies this restart.
	CheckRestart(ctx context.Context) (id, path string, err error)

	// BeginRestart ends what the program runs beside the node, just before the node stops.
	BeginRestart()

	// HandOver takes the files of a node that has stopped for a restart.
	HandOver([]handover.Item)

	// AwaitRestart blocks until this program is ready, and returns nil if it is the result of the restart with the ID.
	AwaitRestart(ctx context.Context, id string) error
}

// Config lists what a Restarter needs.
type Config struct {
	Program  Program // nil if the node is embedded
	Sockets  *handover.Set
	Life     *lifecycle.Life
	Calls    *inflight.Tracker
	Log      *slog.Logger
	Settings func() *config.Config

	// CatchingUp reports whether new calls have to wait, because the node has just started.
	CatchingUp func() bool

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
}

// New returns the restarter of a node.
func New(cfg Config) *Restarter { return &Restarter{Config: cfg} }

// Restart checks the next program, and starts the restart in the background. If it fails, nothing has changed.
func (r *Restarter) Restart() (report.Restart, error) {
	if r.Program == nil {
		return report.Restart{}, errEmbedded
	}
	if r.busy.Swap(true) {
		return report.Restart{}, errRestarting
	}

	// The restart does not depend on its command, whose own session may end.
	ctx := r.Life.Context()
	id, path, err := r.Program.CheckRestart(ctx)
	if ctx.Err() != nil {
		err = nodeerr.ErrStopped
	}
	if err != nil {
		r.busy.Store(false)
		r.Log.Error("refused to restart", "error", err)
		return report.Restart{}, err
	}

	running := r.Calls.WatchUnpausable()
	plan := report.Restart{ID: id, Program: path, Calls: running(), Relayed: r.MovableRelayed(ctx), Timeout: r.Settings().Stop.Timeout}
	r.Log.Info("restarting", "program", path, "awaited_calls", plan.Calls, "awaited_relayed", plan.Relayed)
	go r.run(ctx, plan)
	return plan, nil
}

// run keeps the node serving for as long as that saves calls, and then stops it. A request to stop, which ends ctx, wins.
func (r *Restarter) run(ctx context.Context, plan report.Restart) {
	// A stop would fail the calls that wait for the node to catch up, including the tunnels of the previous restart.
	for r.CatchingUp() && chans.Sleep(ctx, callPoll) {
	}

	waiting, cancel := context.WithTimeout(ctx, plan.Timeout)
	defer cancel()

	var edges sync.WaitGroup
	if plan.Relayed > 0 {
		edges.Go(func() { r.DrainRelay(waiting) })
	}
	r.Withdraw(waiting)

	// Long calls can begin during the wait, so it is repeated until the calls that it finds are short.
	for {
		began := time.Now()
		running := r.Calls.WatchUnpausable()
		for running() > 0 && chans.Sleep(waiting, callPoll) {
		}
		edges.Wait()
		if time.Since(began) < PauseTime/2 || waiting.Err() != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return
	}

	r.Program.BeginRestart()
	r.begun.Store(true)
	r.Life.RequestStop()
}

// Cancel turns a restart into a stop. The node's peers learn of that only if the restart has not begun.
func (r *Restarter) Cancel() { r.canceled.Store(true) }

// Begun reports whether the node is stopping for a restart.
func (r *Restarter) Begun() bool { return r.begun.Load() && !r.canceled.Load() }

// Finish passes the files of a node that has stopped to the program, or closes them if the restart has been canceled. The
// lock is that of the data directory, and may be nil.
func (r *Restarter) Finish(lock *os.File) {
	items := r.Sockets.TakeKept()
	if lock != nil {
		items = append(items, handover.Item{Name: handover.Lock, File: lock})
	}
	if r.Begun() {
		r.Program.HandOver(items)
	} else {
		handover.Close(items)
	}
}

// Await blocks until the program is ready after the restart with the ID. It returns how many paused connections were
// reset because their routes or forwards have changed.
func (r *Restarter) Await(ctx context.Context, id string) (dropped int, err error) {
	if r.Program == nil {
		return 0, errEmbedded
	}
	if err := r.Program.AwaitRestart(ctx, id); err != nil {
		return 0, err
	}
	return r.Sockets.CloseUnused(), nil
}
