package core

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// HookPeriod is the minimum time between two calls of a Periodic hook.
const HookPeriod = 5 * time.Second

// leaveTimeout is how long a stopping node waits for its peers to acknowledge that it leaves.
const leaveTimeout = 2 * time.Second

// A LoopFunc runs in the event loop. It must not block, and must not keep m.
type LoopFunc = func(now time.Time, m *gossip.Machine)

// Hooks attach a subsystem to the event loop. All of them are optional. They run in the loop, and
// only once the node has a machine.
type Hooks struct {
	Deadline func() time.Time // when the subsystem next needs a turn; zero for never
	Before   LoopFunc         // before each job or timer
	Timer    LoopFunc         // before the machine advances
	After    LoopFunc         // after each job or timer
	Periodic LoopFunc         // once per HookPeriod, after a turn that was due anyway

	// Observe sees a turn's effects before they are saved, which can block briefly. Effects sees
	// them afterward, and before anything is sent. The first call of both precedes the membership.
	Observe func(gossip.Effects)
	Effects func(*gossip.Machine, gossip.Effects)

	// Called follows each of the machine's calls to a peer, with the error if it failed.
	Called func(now time.Time, m *gossip.Machine, err error)
}

// LoopConfig lists what a Loop needs.
type LoopConfig struct {
	ID      pki.ID
	Started time.Time // when the node was opened
	Dir     *store.Dir
	Life    *Life
	Events  *EventLog
	Log     *slog.Logger

	// Restarts reports whether the node is stopping for a restart. It may be nil.
	Restarts func() bool
}

// A Loop is a node's event loop. Its methods are safe for concurrent use, except for those that say
// that they run in the loop.
type Loop struct {
	LoopConfig
	network Network
	hooks   []Hooks

	inbox   chan *job
	waiting shares
	workers workers
	tasks   sync.WaitGroup
	disk    writer

	turns, timers, jobs, saves atomic.Uint64
	overloaded                 atomic.Bool

	// Owned by the event loop.
	machine    *gossip.Machine // nil without a network
	networkID  pki.NetworkID
	periodicAt time.Time
	streams    streams
	fatal      error
}

// NewLoop returns a loop that is not running. Call [Loop.Wire] before anything else.
func NewLoop(cfg LoopConfig) *Loop {
	l := &Loop{LoopConfig: cfg, inbox: make(chan *job, InboxSize), workers: newWorkers()}
	l.disk.recordWrites = rate.NewLimiter(rate.Every(recordWriteSpacing), recordWriteBurst)
	l.disk.peerWrites = rate.NewLimiter(rate.Every(peerWriteSpacing), peerWriteBurst)
	return l
}

// Wire connects the loop to the subsystems. Hooks of the same kind run in the order given.
func (l *Loop) Wire(network Network, hooks ...Hooks) { l.network, l.hooks = network, hooks }

// Attach gives the loop its machine, commits the machine's first effects and calls start. If that
// fails, the loop is left without a machine. It runs in the loop, or before the loop starts.
func (l *Loop) Attach(m *gossip.Machine, network pki.NetworkID, start func() error) error {
	l.machine, l.networkID = m, network
	l.Commit()
	if !l.Life.Ready.Reached() { // nothing depends on the event loop yet
		l.blockOn(l.disk.last(), nil)
	}
	err := l.fatal
	if err == nil {
		err = start()
	}
	if err != nil {
		l.machine = nil
	}
	return err
}

// Run is the event loop. It returns after a fatal error, or once it has been asked to stop and has
// notified the peers.
func (l *Loop) Run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for l.fatal == nil {
		timer.Reset(l.untilDue(time.Now()))
		select {
		case j := <-l.inbox:
			l.jobs.Add(1)
			l.perform(j)
		case <-timer.C:
			l.timers.Add(1)
			l.advance()
		case <-l.Life.StopRequested:
			l.leave()
			return
		}
	}
}

// RunJobsDuring calls f in another goroutine, and runs jobs until f returns. It follows Run.
func (l *Loop) RunJobsDuring(f func()) {
	ended := make(chan struct{})
	l.Go(func() {
		defer close(ended)
		f()
	})
	for {
		select {
		case j := <-l.inbox:
			l.perform(j)
		case <-ended:
			return
		}
	}
}

// Err returns the fatal error that stops the node, if any. It runs in the loop, or after it.
func (l *Loop) Err() error { return l.fatal }

// Fail ends the loop with err, without notifying any peer. It returns once that is certain.
func (l *Loop) Fail(err error) {
	_ = l.DoWhenFree(context.Background(), func(time.Time, *gossip.Machine) { l.fatal = cmp.Or(l.fatal, err) }) // or it has ended already
}

// Go runs f in a goroutine that must end before the data directory is closed.
func (l *Loop) Go(f func()) { l.tasks.Go(f) }

// Wait blocks until the goroutines that Go started have ended.
func (l *Loop) Wait() { l.tasks.Wait() }

// LoopCounts says how much work the loop has done.
type LoopCounts struct {
	Turns  uint64
	Timers uint64 // turns because something was due
	Jobs   uint64 // turns for a request or a result
	Saves  uint64 // writes of the machine's state
}

// Counts returns the totals since the node was opened.
func (l *Loop) Counts() LoopCounts {
	return LoopCounts{Turns: l.turns.Load(), Timers: l.timers.Load(), Jobs: l.jobs.Load(), Saves: l.saves.Load()}
}

// untilDue returns the time until the next timer turn. It is at most a minute, because a timer does
// not notice that the clock was set or that the host slept.
func (l *Loop) untilDue(now time.Time) time.Duration {
	if l.machine == nil {
		return time.Minute
	}
	d := min(time.Minute, l.machine.Deadline().Sub(now))
	for i := range l.hooks {
		if deadline := l.hooks[i].Deadline; deadline != nil {
			if at := deadline(); !at.IsZero() {
				d = min(d, at.Sub(now))
			}
		}
	}
	return d
}

// perform runs one turn for a job, unless the job's caller has given up.
func (l *Loop) perform(j *job) {
	if !j.take() {
		return
	}
	now := time.Now()
	l.runHooks(now, func(h *Hooks) LoopFunc { return h.Before })
	j.run(now, l.machine)
	l.apply(l.effects(), j)
	l.endTurn(now)
}

// advance runs one turn for the timer.
func (l *Loop) advance() {
	if l.machine == nil {
		return
	}
	now := time.Now()
	due := !now.Before(l.machine.Deadline()) // otherwise, the turn is for a subsystem
	l.runHooks(now, func(h *Hooks) LoopFunc { return h.Before })
	l.runHooks(now, func(h *Hooks) LoopFunc { return h.Timer })
	if due {
		l.machine.Advance(now)
	}
	l.Commit()
	l.endTurn(now)
}

// Overloaded reports whether the machine was overloaded at the end of the last turn.
func (l *Loop) Overloaded() bool { return l.overloaded.Load() }

// trackOverload logs when an overload begins or ends.
func (l *Loop) trackOverload() {
	overloaded := l.machine.Overloaded()
	wasOverloaded := l.overloaded.Swap(overloaded)
	switch {
	case overloaded == wasOverloaded:
	case overloaded:
		l.Log.Info("gossip is overloaded for lack of CPU time or bandwidth; failure detection is slower")
	default:
		l.Log.Info("gossip has recovered from an overload")
	}
}

// endTurn does the housekeeping, which never gets a turn of its own.
func (l *Loop) endTurn(now time.Time) {
	if l.machine == nil {
		return
	}
	l.trackOverload()
	if !now.Before(l.disk.seedsAt) {
		l.disk.seedsAt = now.Add(seedsEvery)
		l.SaveSeeds()
	}
	l.runHooks(now, func(h *Hooks) LoopFunc { return h.After })
	if !now.Before(l.periodicAt) {
		l.periodicAt = now.Add(HookPeriod)
		l.runHooks(now, func(h *Hooks) LoopFunc { return h.Periodic })
	}
}

// runHooks runs the hook that kind selects, for each subsystem that has one.
func (l *Loop) runHooks(now time.Time, kind func(*Hooks) LoopFunc) {
	for i := range l.hooks {
		if f := kind(&l.hooks[i]); f != nil && l.machine != nil {
			f(now, l.machine)
		}
	}
}

// Commit carries out the machine's effects now, rather than at the end of the turn. It runs in the
// loop. Check [Loop.Err] afterward.
func (l *Loop) Commit() { l.apply(l.effects(), nil) }

func (l *Loop) effects() gossip.Effects {
	if l.machine == nil {
		return gossip.Effects{}
	}
	return l.machine.Effects()
}

// apply carries out effects, and ends the job j if there is one. After a fatal error, it sends
// nothing.
func (l *Loop) apply(effects gossip.Effects, j *job) {
	for i := range l.hooks {
		if f := l.hooks[i].Observe; f != nil && l.machine != nil {
			f(effects)
		}
	}

	l.save(&effects)
	if l.fatal != nil {
		if j != nil {
			j.err = l.fatal
			close(j.done)
		}
		return
	}

	for i := range l.hooks {
		if f := l.hooks[i].Effects; f != nil && l.machine != nil {
			f(l.machine, effects)
		}
	}
	for _, s := range effects.Sends {
		s.Request = l.disk.withoutUnsaved(s.Request)
		l.send(s)
	}
	for _, v := range effects.Visits {
		l.dialSeed(v)
	}
	l.applyStreams(&effects)

	if j != nil {
		close(j.done)
	}
	l.turns.Add(1)
	l.holdRemovals(&effects.Events) // the hooks have already enforced the removals; only their events wait
	for _, event := range effects.Events {
		l.Events.Emit(event)
	}
}

// leave notifies the active peers, and waits briefly for their responses. A node that restarts only saves its state.
func (l *Loop) leave() {
	if l.machine == nil {
		return
	}
	restarts := l.Restarts != nil && l.Restarts()
	if restarts {
		l.machine.Suspend(time.Now())
	} else {
		l.machine.Leave(time.Now())
	}
	l.postponeDeliveries()
	l.Commit()
	if !restarts {
		l.awaitCalls()
	}
}

// awaitCalls runs jobs until the node's calls to peers have ended, for at most leaveTimeout.
func (l *Loop) awaitCalls() {
	limit := time.After(leaveTimeout)
	for l.workers.inFlight() > 0 && l.fatal == nil {
		select {
		case j := <-l.inbox:
			l.perform(j)
		case <-limit:
			return
		}
	}
}
