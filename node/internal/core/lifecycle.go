package core

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

// settleTime is how long a new member waits to hear of peers before it reports that there are none.
const settleTime = 5 * time.Second

// A Stage is a channel that is closed when the node reaches that stage. Only a [Life] closes it.
type Stage chan struct{}

// Reached reports whether the node has reached the stage. It does not block.
func (s Stage) Reached() bool { return base.IsClosed(s) }

// A Life holds the stages of one node. It is safe for concurrent use.
type Life struct {
	Ready   Stage // the node is running
	Entered Stage // it is a member, and its ports are open
	Settled Stage // settleTime has passed since then

	// The remaining stages are reached in this order. A fatal error skips StopRequested.
	StopRequested Stage // by Close, Leave or a restart
	Stopping      Stage // the peers have been notified
	Stopped       Stage // the event loop accepts no more work
	Done          Stage // the last goroutine has ended, and the data directory is closed

	ctx    context.Context
	cancel context.CancelFunc
	stop   sync.Once
	err    error // set before Done is closed

	mu    sync.Mutex
	begun bool
	holds sync.WaitGroup // added to under mu, and only until Stopped is closed
}

// NewLife returns the life of a node that has not run yet.
func NewLife() *Life {
	l := &Life{
		Ready: make(Stage), Entered: make(Stage), Settled: make(Stage),
		StopRequested: make(Stage), Stopping: make(Stage), Stopped: make(Stage), Done: make(Stage),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Begin reports whether this is its first call. The first caller, which runs the node or closes
// one that never ran, must take the life through to [Life.Finish].
func (l *Life) Begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := !l.begun
	l.begun = true
	return first
}

// Begun reports whether Begin has been called.
func (l *Life) Begun() bool { return !l.BeforeRun(func() {}) }

// BeforeRun calls do unless the life has begun, and reports whether it did. Begin waits for do.
func (l *Life) BeforeRun(do func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun {
		do()
	}
	return !l.begun
}

// MarkReady records that the node is running.
func (l *Life) MarkReady() { close(l.Ready) }

// MarkEntered records that the node is a member with open ports.
func (l *Life) MarkEntered() {
	close(l.Entered)
	time.AfterFunc(settleTime, func() { close(l.Settled) })
}

// RequestStop asks the node to stop. It can be called more than once.
func (l *Life) RequestStop() {
	l.stop.Do(func() { close(l.StopRequested) })
	l.cancel()
}

// MarkStopping records that the peers have been notified, or that a fatal error prevented it.
func (l *Life) MarkStopping() {
	l.cancel()
	close(l.Stopping)
}

// MarkStopped records that the event loop has ended. No hold can be taken afterward.
func (l *Life) MarkStopped() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.Stopped)
}

// Finish ends the life. A non-nil err is why the node failed.
func (l *Life) Finish(err error) {
	l.err = err
	close(l.Done)
}

// Wait blocks until the life has ended, and returns the error that was passed to Finish.
func (l *Life) Wait() error {
	<-l.Done
	return l.err
}

// Hold makes [Life.AwaitHolds] block until release is called. It fails unless the node is running.
func (l *Life) Hold() (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.Stopped.Reached():
		return nil, ErrStopped
	case !l.Ready.Reached():
		return nil, ErrNotRunning
	}
	l.holds.Add(1)
	return sync.OnceFunc(l.holds.Done), nil
}

// AwaitHolds blocks until every hold is released.
func (l *Life) AwaitHolds() { l.holds.Wait() }

// Context returns a context that is canceled when the node is asked to stop or fails.
func (l *Life) Context() context.Context { return l.ctx }

// Bind returns a context that ends with ctx or with [Life.Context]. The caller must cancel it.
func (l *Life) Bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	unbind := context.AfterFunc(l.ctx, cancel)
	return ctx, func() {
		unbind()
		cancel()
	}
}

// WithinHalf returns a context that has half of the time that is left of ctx.
func WithinHalf(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/2)
	}
	return context.WithCancel(ctx)
}
