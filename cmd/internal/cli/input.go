package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// Await returns the result of call, or the cause of ctx as soon as ctx is done. It is for calls that
// can block on a pipe or terminal. An abandoned call continues until it returns or the process exits.
func Await[T any](ctx context.Context, call func() (T, error)) (T, error) {
	var value, zero T
	done := make(chan error, 1)
	if ctx.Err() == nil {
		go func() {
			var err error
			value, err = call()
			done <- err
		}()
	}
	select {
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	case err := <-done:
		return value, err
	}
}

// Open is like os.Open, but returns early if ctx is done. Opening a named pipe waits for a writer.
func Open(ctx context.Context, path string) (*os.File, error) {
	return Await(ctx, func() (*os.File, error) { return os.Open(path) })
}

// Interruptible returns a reader of r that fails as soon as ctx is done, even if r is blocked.
func Interruptible(ctx context.Context, r io.Reader) io.Reader {
	var buffer []byte // an abandoned read must not write to the caller's slice
	return readerFunc(func(p []byte) (int, error) {
		if len(buffer) < len(p) {
			buffer = make([]byte, len(p))
		}
		into := buffer[:len(p)]
		n, err := Await(ctx, func() (int, error) { return r.Read(into) })
		return copy(p, into[:n]), err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// ReadAll reads up to limit+1 bytes, so that the caller can detect input that is too long. It returns early if ctx is
// done. Errors refer to the input as what.
func ReadAll(ctx context.Context, r io.Reader, what string, limit int64) (string, error) {
	data, err := io.ReadAll(io.LimitReader(Interruptible(ctx, r), limit+1))
	switch {
	case errors.Is(err, os.ErrClosed):
		return "", fmt.Errorf("read %s: standard input is closed", what)
	case err != nil:
		return "", PreferCause(ctx, fmt.Errorf("read %s: %w", what, err))
	}
	return string(data), nil
}

// CanPrompt reports whether standard input and standard error are terminals.
func (a *App) CanPrompt() bool { return IsTerminal(a.In) && IsTerminal(a.Err) }

// Prompt prints a question and returns the line that is typed.
func (a *App) Prompt(ctx context.Context, question string) (string, error) {
	fmt.Fprint(a.Err, Printable(question))
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(io.LimitReader(a.In, 1<<10)).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case line := <-typed:
		return line, nil
	}
}

// Confirm asks a yes-or-no question and returns an error unless the answer is yes.
func (a *App) Confirm(ctx context.Context, question string) error {
	answer, err := a.Prompt(ctx, question+" [y/N] ")
	if err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
		return WrongUsage("not confirmed; nothing was changed", "")
	}
	return err
}
