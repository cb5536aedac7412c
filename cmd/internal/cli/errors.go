package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/store"
)

// Exit codes. They are a contract with scripts: `g2g help exit-codes` is written from ExitMeanings.
const (
	ExitDone        = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitUnreachable = 3
	ExitRefused     = 4
	ExitNobody      = 5
	ExitTimeout     = 6
	ExitUnhealthy   = 7
	ExitInterrupted = 130
)

// ExitMeanings describes each exit code for the help text.
var ExitMeanings = []struct {
	Code    int
	Meaning string
}{
	{ExitDone, "success, or the condition is met"},
	{ExitFailed, "general error"},
	{ExitUsage, "invalid usage, or the command requires a terminal"},
	{ExitUnreachable, "the local node is not running or timed out, a member is unreachable, or the result is incomplete"},
	{ExitRefused, "access denied because of a TLS, token or permission error"},
	{ExitNobody, "the peer, token, service or tag was not found, no peer matched a filter, or no node answered"},
	{ExitTimeout, "`g2g wait` or `g2g route drain` timed out"},
	{ExitUnhealthy, "`g2g cert check` found an expiring certificate or membership, or `g2g doctor` or `g2g why SERVICE` found a problem"},
	{ExitInterrupted, "interrupted"},
}

// ErrInterrupted is the cause that Main cancels with when a signal asks to stop.
var ErrInterrupted = errors.New("interrupted")

// Failure is an error with a hint and an exit code.
type Failure struct {
	What  string // the operation; empty for the command's own name
	Why   error
	Hint  string // the next thing to try; may be empty
	Code  int    // if 0, CodeOf(Why) applies
	Usage bool   // the usage line is shown too
	Mute  bool   // nothing is printed

	Outdated bool // the hint already says to restart the node with this version
}

func (f *Failure) Error() string {
	if f.What == "" {
		return Reason(f.Why)
	}
	return f.What + ": " + Reason(f.Why)
}

func (f *Failure) Unwrap() error { return f.Why }

// WrongUsage returns a usage error.
func WrongUsage(why string, hint string) error {
	return &Failure{Why: errors.New(why), Hint: hint, Code: ExitUsage, Usage: true}
}

// CheckRange returns a usage error unless the value of a flag is between least and most.
func CheckRange[T cmp.Ordered](flag string, value, least, most T) error {
	if value < least || value > most {
		return WrongUsage(fmt.Sprintf("invalid %s %v: must be between %v and %v", flag, value, least, most), "")
	}
	return nil
}

// Explain converts any error to a Failure with an exit code. If err wraps a Failure, the result has the full text of
// err, and the hint and exit code of that Failure.
func Explain(err error) Failure {
	failure := Failure{Why: err}
	if f, ok := errors.AsType[*Failure](err); ok {
		failure = *f
		if err.Error() != f.Error() {
			failure.What, failure.Why = "", err
		}
	}
	if failure.Code == 0 {
		failure.Code = CodeOf(failure.Why)
	}
	return failure
}

// CodeOf returns the exit code for an error. No other function maps errors to exit codes.
func CodeOf(err error) int {
	if f, ok := errors.AsType[*Failure](err); ok && f.Code != 0 {
		return f.Code
	}
	if code, known := nodeCode(err); known {
		return code
	}
	if reply, ok := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err); ok {
		return statusCode(reply.GRPCStatus().Code())
	}
	switch {
	case errors.Is(err, ErrInterrupted), errors.Is(err, context.Canceled):
		return ExitInterrupted
	case errors.Is(err, context.DeadlineExceeded):
		return ExitUnreachable
	case errors.Is(err, fs.ErrPermission):
		return ExitRefused
	}
	return ExitFailed
}

// statusCode returns the exit code for a gRPC status from the admin socket.
func statusCode(code codes.Code) int {
	switch code {
	case codes.OK:
		return ExitDone
	case codes.InvalidArgument:
		return ExitUsage
	case codes.Unavailable, codes.DeadlineExceeded:
		return ExitUnreachable
	case codes.PermissionDenied, codes.Unauthenticated:
		return ExitRefused
	case codes.NotFound:
		return ExitNobody
	case codes.Canceled:
		return ExitInterrupted
	}
	return ExitFailed
}

// Reason returns an error's text without gRPC's status prefix.
func Reason(err error) string {
	text := err.Error()
	reply, ok := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err)
	if ok {
		text = strings.Replace(text, reply.Error(), reply.GRPCStatus().Message(), 1)
	}
	if errors.Is(err, context.Canceled) && text == context.Canceled.Error() {
		return ErrInterrupted.Error()
	}
	return text
}

// nodeCode returns the exit code for an error from a node in this process.
func nodeCode(err error) (int, bool) {
	switch {
	case errors.Is(err, node.ErrRefused):
		return ExitRefused, true
	case errors.Is(err, node.ErrUnreachable):
		return ExitUnreachable, true
	case errors.Is(err, node.ErrInvalid):
		return ExitUsage, true
	case HasNetwork(err), errors.Is(err, node.ErrNoNetwork), errors.Is(err, node.ErrFolderBusy):
		return ExitFailed, true
	}
	return 0, false
}

// HasNetwork reports whether err means that the data directory already belongs to a network.
func HasNetwork(err error) bool {
	return errors.Is(err, node.ErrHasNetwork) || errors.Is(err, store.ErrHasNetwork)
}

// WrongChoice returns the usage error for a value that is not among those allowed.
func WrongChoice(what, typed string, allowed []string) error {
	hint := "valid values: " + strings.Join(allowed, ", ")
	if near := Nearest(typed, allowed); len(near) > 0 {
		hint = DidYouMean(near)
	}
	return WrongUsage(fmt.Sprintf("unknown %s %q", what, typed), hint)
}

// IgnoreInterrupt returns nil if a signal ended ctx, which is how a node normally stops.
// Otherwise it returns err.
func IgnoreInterrupt(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), ErrInterrupted) {
		return nil
	}
	return err
}

// PreferCause returns the cause of ctx if it has ended, and otherwise err.
func PreferCause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// MuteInterrupt turns the error of a stream that the user interrupted into a silent exit.
func MuteInterrupt(c *cobra.Command, err error) error {
	if err != nil && c.Context().Err() != nil {
		return &Failure{Why: ErrInterrupted, Code: ExitInterrupted, Mute: true}
	}
	return err
}

// WithHint returns err with its hint in its text, for display in the dashboard.
func WithHint(err error) error { return &hintedError{Explain(err)} }

// A hintedError includes a failure's hint in its text.
type hintedError struct{ Failure }

func (e *hintedError) Error() string {
	if e.Hint == "" {
		return e.Failure.Error()
	}
	// In the dashboard, a filter is typed without the flag.
	return e.Failure.Error() + "\nhint: " + strings.Replace(e.Hint, "try --filter ", "try ", 1)
}

// Unwrap returns the failure, which has the exit code.
func (e *hintedError) Unwrap() error { return &Failure{Why: e.Why, Code: e.Code} }
