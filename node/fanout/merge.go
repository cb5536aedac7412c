package fanout

import (
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/base"
)

// Merge reduces the answers in r to a single value. It decodes each answer with read and combines
// the results with merge, in the order of r.Answers. It returns the value and the number of answers
// merged.
//
// Merge skips an answer if its handler failed, if read returns an error, or if read or merge
// panics. The returned error lists these failures by node. The value is still valid for the
// remaining answers, so one faulty node cannot spoil the result. If no answer was merged, the value
// is the zero value of T.
//
// Merging happens only on the node that sent the query, so different callers can merge the answers
// of the same handler in different ways.
func Merge[T any](r Result, read func(Answer) (T, error), merge func(before, next T) T) (value T, merged int, err error) {
	var errs []error
	recoverer := base.NewRecoverer(nil) // no log, because err reports everything
	for _, a := range r.Answers {
		if a.Unknown {
			continue // the answer holds only the node's links
		}
		// The first answer has nothing to be merged with.
		combine := func(next T) T { return next }
		if merged > 0 {
			combine = func(next T) T { return merge(value, next) }
		}
		next, err := mergeOne(recoverer, a, read, combine)
		if err != nil {
			errs = append(errs, fmt.Errorf("answer from %q (%s): %w", a.Name, a.ID.Short(), err))
			continue
		}
		value = next
		merged++
	}
	return value, merged, errors.Join(errs...)
}

// mergeOne decodes one answer with read, and passes the result to combine. It returns an error if the
// answer is an error, if read fails, or if either function panics.
func mergeOne[T any](recoverer *base.Recoverer, a Answer, read func(Answer) (T, error), combine func(T) T) (value T, err error) {
	if a.Error != "" {
		return value, fmt.Errorf("%q", a.Error) // quoted, because the text comes from a peer
	}
	defer recoverer.Catch("read or merge function", &err)
	next, err := read(a)
	if err != nil {
		return value, err
	}
	return combine(next), nil
}
