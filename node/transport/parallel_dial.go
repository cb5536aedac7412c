package transport

import (
	"context"
	"strings"
	"time"
)

// dialApart is between the beginnings of two dials with one purpose (RFC 8305, section 5).
const dialApart = 250 * time.Millisecond

// failures are the errors of several addresses that were tried for one purpose.
type failures []error

func (f failures) Error() string {
	var texts []string
	for _, err := range f {
		texts = append(texts, err.Error())
	}
	return strings.Join(texts, "; ")
}

func (f failures) Unwrap() []error { return f }

// First tries one address after the other, the next as soon as one has failed or dialApart after it began, and returns what the first
// good one brought. The others are ended, and what they bring all the same is dropped. Where none is good it returns all errors.
func First[T any](ctx context.Context, addresses []string, try func(context.Context, string) (T, error), drop func(T)) (T, error) {
	type outcome struct {
		made T
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	begin := func(address string) {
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
		var later <-chan time.Time
		if next < len(addresses) {
			go begin(addresses[next])
			next++
			later = time.After(dialApart)
		}
		select {
		case o := <-outcomes:
			if o.err == nil {
				return o.made, nil
			}
			errs = append(errs, o.err)
		case <-later:
		case <-ctx.Done():
			return none, append(errs, ctx.Err())
		}
	}
	return none, errs
}
