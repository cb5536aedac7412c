package transport

import (
	"context"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// dialStagger is the delay between starting parallel connection attempts (RFC 8305, section 5).
const dialStagger = 250 * time.Millisecond

// failures holds the errors of parallel connection attempts.
type failures []error

func (f failures) Error() string { return strings.Join(lists.Map(f, error.Error), "; ") }

func (f failures) Unwrap() []error { return f }

// First tries the addresses in order and returns the first success. It starts the next attempt as
// soon as one fails, or after dialStagger. It cancels the other attempts, and passes any late
// successes to drop. If all fail, it returns all of their errors.
func First[A, T any](ctx context.Context, addresses []A, try func(context.Context, A) (T, error), drop func(T)) (T, error) {
	type outcome struct {
		made T
		err  error
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	outcomes := make(chan outcome)
	attempt := func(address A) {
		made, err := try(ctx, address)
		select {
		case outcomes <- outcome{made, err}:
		case <-ctx.Done():
			if err == nil {
				drop(made)
			}
		}
	}

	var none T
	var errs failures
	for next := 0; len(errs) < len(addresses); {
		var stagger <-chan time.Time
		if next < len(addresses) {
			go attempt(addresses[next])
			next++
			stagger = time.After(dialStagger)
		}

		select {
		case o := <-outcomes:
			if o.err == nil {
				return o.made, nil
			}
			errs = append(errs, o.err)
		case <-stagger:
		case <-ctx.Done():
			return none, append(errs, ctx.Err())
		}
	}
	return none, errs
}
