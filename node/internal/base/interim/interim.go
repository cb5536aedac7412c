// Package interim passes on the results that an operation has so far, so that they are not lost if it ends too
// late. It must not know what the results are.
package interim

import "context"

type key[T any] struct{}

// With returns a context that asks an operation to pass its interim results to report. The operation calls report from
// one goroutine at a time, and not after it has returned.
func With[T any](ctx context.Context, report func(T)) context.Context {
	return context.WithValue(ctx, key[T]{}, report)
}

// Take returns the function that was passed to With, or nil. The returned context no longer has it, so that a nested
// operation does not report its results as those of the outer one.
func Take[T any](ctx context.Context) (context.Context, func(T)) {
	report, _ := ctx.Value(key[T]{}).(func(T))
	if report == nil {
		return ctx, nil
	}
	return With[T](ctx, nil), report
}

// A Queue runs sends in order in the background, so that a slow receiver does not delay the operation. The zero value is
// ready to use. It is not safe for concurrent use, and its user must limit the number of sends.
type Queue struct {
	last chan error // receives the result of the latest send
}

// Add queues send without blocking. It does not run if an earlier one fails.
func (q *Queue) Add(send func() error) {
	earlier := *q
	done := make(chan error, 1)
	q.last = done
	go func() { done <- earlier.Finish(send) }()
}

// Finish waits for the queued sends and then runs send, unless one has failed. It returns the first error. The queue
// must not be used afterward.
func (q *Queue) Finish(send func() error) error {
	if q.last != nil {
		if err := <-q.last; err != nil {
			return err
		}
	}
	return send()
}
