package base

import "context"

type interimKey[T any] struct{}

// WithInterim returns a context that asks an operation to pass its interim results to report. The operation calls report from
// one goroutine at a time, and not after it has returned.
func WithInterim[T any](ctx context.Context, report func(T)) context.Context {
	return context.WithValue(ctx, interimKey[T]{}, report)
}

// TakeInterim returns the function that was passed to WithInterim, or nil. The returned context no longer has it, so that a nested
// operation does not report its results as those of the outer one.
func TakeInterim[T any](ctx context.Context) (context.Context, func(T)) {
	report, _ := ctx.Value(interimKey[T]{}).(func(T))
	if report == nil {
		return ctx, nil
	}
	return WithInterim[T](ctx, nil), report
}

// A SendQueue runs sends in order in the background, so that a slow receiver does not delay the operation. The zero value is
// ready to use. It is not safe for concurrent use, and its user must limit the number of sends.
type SendQueue struct {
	last chan error // receives the result of the latest send
}

// Add queues send without blocking. It does not run if an earlier one fails.
func (q *SendQueue) Add(send func() error) {
	earlier := *q
	done := make(chan error, 1)
	q.last = done
	go func() { done <- earlier.Finish(send) }()
}

// Finish waits for the queued sends and then runs send, unless one has failed. It returns the first error. The queue
// must not be used afterward.
func (q *SendQueue) Finish(send func() error) error {
	if q.last != nil {
		if err := <-q.last; err != nil {
			return err
		}
	}
	return send()
}
