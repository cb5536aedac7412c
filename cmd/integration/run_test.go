package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/root"
)

// templates holds the files that package cmd embeds.
var templates = os.DirFS("..")

// newApp returns one run of g2g with the given standard streams and environment.
func newApp(in io.Reader, out, err io.Writer, environ []string) *root.App {
	return root.New(cli.NewApp(in, out, err, environ), templates)
}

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
	code := newApp(strings.NewReader(stdin), &out, &err, environ).Run(ctx, args)
	return call{code, out.String(), err.String()}
}
