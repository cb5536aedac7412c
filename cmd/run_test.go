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
	out, err string
}

// run executes a command line in this process. It fails the test when that takes too long.
func run(t *testing.T, in string, environ []string, args ...string) call {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), 30*time.Second, errors.New("the test waited too long"))
	defer cancel()
	return runUntil(ctx, in, environ, args...)
}

func runUntil(ctx context.Context, in string, environ []string, args ...string) call {
	var out, err bytes.Buffer
	code := newApp(strings.NewReader(in), &out, &err, environ).run(ctx, args)
	return call{code, out.String(), err.String()}
}
