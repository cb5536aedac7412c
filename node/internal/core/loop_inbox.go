package core

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

const (
	// InboxSize limits the jobs that wait for the loop.
	InboxSize = 256

	// MaxWaiting limits the waiting requests of one member, so that it cannot crowd out others.
	MaxWaiting = 32
)

// A job is a function for the event loop to run. done is closed when its turn has ended. Both the
// loop and a caller that gives up call take, and only the first succeeds.
type job struct {
	run   LoopFunc
	taken atomic.Bool
	err   error
	done  chan struct{}
}

func newJob(f LoopFunc) *job { return &job{run: f, done: make(chan struct{})} }

func (j *job) take() bool { return j.taken.CompareAndSwap(false, true) }

// A Submit runs a function in the event loop and waits for it, like [Loop.Do].
type Submit = func(context.Context, LoopFunc) error

// An Operation is a [LoopFunc] that can fail.
type Operation = func(now time.Time, m *gossip.Machine) error

// Try runs op through submit, and returns the error of either.
func Try(ctx context.Context, submit Submit, op Operation) error {
	var opErr error
	err := submit(ctx, func(now time.Time, m *gossip.Machine) { opErr = op(now, m) })
	return cmp.Or(err, opErr)
}

// Do runs f in the event loop and waits for it, but not for the disk; see [Loop.Durably]. The
// machine is nil without a network. Do fails if the inbox is full. If ctx ends first, f never runs.
func (l *Loop) Do(ctx context.Context, f LoopFunc) error {
	j := newJob(f)
	if !base.TrySend(l.inbox, j) {
		return ErrFull
	}
	return l.await(ctx, j)
}

// DoFor is like Do for a request from a member. It fails if too many of that member's are waiting.
func (l *Loop) DoFor(ctx context.Context, member pki.ID, f LoopFunc) error {
	if !l.waiting.enter(member) {
		return ErrFull
	}
	defer l.waiting.leave(member)
	return l.Do(ctx, f)
}

// DoWhenFree is like Do, but waits if the inbox is full.
func (l *Loop) DoWhenFree(ctx context.Context, f LoopFunc) error {
	j := newJob(f)
	select {
	case l.inbox <- j:
		return l.await(ctx, j)
	case <-ctx.Done():
		return ctx.Err()
	case <-l.Life.Stopped:
		return ErrStopped
	}
}

// await waits for a queued job and returns its error. If ctx ends or the node stops before the job has begun, await
// takes the job so that it never runs.
func (l *Loop) await(ctx context.Context, j *job) error {
	select {
	case <-j.done:
	case <-ctx.Done():
		if j.take() {
			return ctx.Err()
		}
	case <-l.Life.Stopped:
		if j.take() {
			return ErrStopped
		}
	}
	<-j.done // its turn has begun
	return j.err
}

// Post queues f and returns without waiting for it to run. It blocks while the inbox is full, so use
// it for results that must not be lost. The event loop must not call it.
func (l *Loop) Post(f LoopFunc) {
	select {
	case l.inbox <- newJob(f):
	case <-l.Life.Stopped:
	}
}

// Offer queues f without blocking. It drops f if the inbox is full.
func (l *Loop) Offer(f LoopFunc) { base.TrySend(l.inbox, newJob(f)) }

// Receive passes a member's request to the machine, and returns the response.
func (l *Loop) Receive(ctx context.Context, from pki.ID, req gossip.Message) (resp gossip.Message, err error) {
	receive := func(now time.Time, m *gossip.Machine) { resp = l.disk.withoutUnsaved(m.Receive(now, from, req)) }
	if pull, ok := req.(gossip.PullRequest); ok && pull.Saved {
		err = l.doSavedFor(ctx, from, receive)
	} else {
		err = l.DoFor(ctx, from, receive)
	}
	return resp, err
}

// shares counts the waiting requests of each member. It is safe for concurrent use.
type shares struct {
	mu sync.Mutex
	of map[pki.ID]int // holds no zeros, so departed members do not accumulate
}

// enter counts another request, unless the member has reached its limit.
func (s *shares) enter(id pki.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of[id] >= MaxWaiting {
		return false
	}
	if s.of == nil {
		s.of = map[pki.ID]int{}
	}
	s.of[id]++
	return true
}

// leave ends a request that enter has counted.
func (s *shares) leave(id pki.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of[id]--
	if s.of[id] <= 0 {
		delete(s.of, id)
	}
}
