package base

import (
	"context"
	"errors"
	"maps"
	"sync"
)

// ErrCut is the cause with which [TaskSet.Cut] cancels the context of a task.
var ErrCut = errors.New("cut by a restart of the node")

// IsCut reports whether ctx belongs to a task that has been cut.
func IsCut(ctx context.Context) bool { return errors.Is(context.Cause(ctx), ErrCut) }

// A TaskSet holds running tasks. The zero value is empty. It is safe for concurrent use.
type TaskSet struct {
	mu      sync.Mutex
	running map[*Task]bool // true once the task has been cut
	lost    int            // tasks that have ended unfinished
}

// A Task is one member of a [TaskSet].
type Task struct {
	set    *TaskSet
	cancel context.CancelCauseFunc
}

// Begin adds a task, and returns the context in which it should run. The caller must call [Task.End].
func (s *TaskSet) Begin(ctx context.Context) (context.Context, *Task) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &Task{set: s, cancel: cancel}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[*Task]bool{}
	}
	s.running[t] = false
	return ctx, t
}

// End removes the task and cancels its context. A task that has been cut can still finish, so lost says whether the
// restart has really kept it from that.
func (t *Task) End(lost bool) {
	t.cancel(nil)

	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	delete(t.set.running, t)
	if lost {
		t.set.lost++
	}
}

// Len returns the number of running tasks.
func (s *TaskSet) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.running)
}

// Watch returns a function that counts how many of the tasks that run now are still running.
func (s *TaskSet) Watch() (remaining func() int) {
	s.mu.Lock()
	watched := maps.Clone(s.running)
	s.mu.Unlock()

	return func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.DeleteFunc(watched, func(t *Task, _ bool) bool {
			_, running := s.running[t]
			return !running
		})
		return len(watched)
	}
}

// Cut cancels the running tasks with [ErrCut]. It does not wait for them.
func (s *TaskSet) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := range s.running {
		s.running[t] = true
		t.cancel(ErrCut)
	}
}

// Lost returns how many tasks have ended unfinished, or have been cut and have not ended.
func (s *TaskSet) Lost() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	lost := s.lost
	for _, cut := range s.running {
		if cut {
			lost++
		}
	}
	return lost
}
