package cmd

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// A call is the result of one command line.
type call struct {
	code     int
	out, err string // standard output and standard error
}

// run executes a command line in this process, with the given standard input and environment. It cancels a command that
// takes longer than 30 seconds.
func run(t *testing.T, stdin string, environ []string, args ...string) call {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), 30*time.Second, errors.New("the test waited too long"))
	defer cancel()
	return runUntil(ctx, stdin, environ, args...)
}

// runUntil is like run, but lets the command run until it returns or ctx is done.
func runUntil(ctx context.Context, stdin string, environ []string, args ...string) call {
	var out, err bytes.Buffer
	code := newApp(strings.NewReader(stdin), &out, &err, environ).run(ctx, args)
	return call{code, out.String(), err.String()}
}
