package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Explain maps each error to its exit code, and to a text without gRPC's status prefix.
func TestExitCodes(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
		text string
	}{
		{errors.New("broken"), ExitFailed, "broken"},
		{WrongUsage("bad flag", ""), ExitUsage, "bad flag"},
		{fmt.Errorf("node-1: %w", WrongUsage("bad flag", "")), ExitUsage, "node-1: bad flag"},
		{status.Error(codes.InvalidArgument, "no such mode"), ExitUsage, "no such mode"},
		{status.Error(codes.Unavailable, "acceptor does not answer"), ExitUnreachable, "acceptor does not answer"},
		{status.Error(codes.DeadlineExceeded, "too slow"), ExitUnreachable, "too slow"},
		{status.Error(codes.PermissionDenied, "token expired 3m ago"), ExitRefused, "token expired 3m ago"},
		{status.Error(codes.Unauthenticated, "who are you"), ExitRefused, "who are you"},
		{status.Error(codes.NotFound, "no token"), ExitNobody, "no token"},
		{status.Error(codes.FailedPrecondition, "has a network"), ExitFailed, "has a network"},
		{status.Error(codes.ResourceExhausted, "full"), ExitFailed, "full"},
		{status.Error(codes.Unimplemented, "unknown method"), ExitFailed, "unknown method"},
		{status.Error(codes.Canceled, "gone"), ExitInterrupted, "gone"},
		{fmt.Errorf("join: %w", status.Error(codes.PermissionDenied, "used up")), ExitRefused, "join: used up"},
		{context.DeadlineExceeded, ExitUnreachable, "context deadline exceeded"},
		{context.Canceled, ExitInterrupted, "interrupted"},
		{ErrInterrupted, ExitInterrupted, "interrupted"},
		{fmt.Errorf("open: %w", fs.ErrPermission), ExitRefused, "open: permission denied"},
		{&Failure{What: "configuration", Why: fs.ErrPermission}, ExitRefused, "configuration: permission denied"},
		{&Failure{Why: status.Error(codes.NotFound, "no"), Code: ExitTimeout}, ExitTimeout, "no"},
	} {
		f := Explain(c.err)
		if f.Code != c.code || f.Error() != c.text {
			t.Errorf("%v: code %d, %q; want %d, %q", c.err, f.Code, f.Error(), c.code, c.text)
		}
	}
}

// Failed writes the error, hint, usage line and JSON object to stderr only, and escapes control characters. With color,
// the label is red.
func TestFailedFormatsTheError(t *testing.T) {
	f := Failure{What: "join", Why: errors.New("refused\x1b[2J"), Hint: "ask again", Code: ExitUsage, Usage: true}
	var out, plainErr, colorErr strings.Builder
	term := &Terminal{Out: &out, Err: &plainErr}
	term.Failed(f, "g2g join [TOKEN]", true)
	want := "g2g: error: join: refused\\x1b[2J\ng2g: hint: ask again\nusage: g2g join [TOKEN]\n" +
		`{"error":"join: refused\u001b[2J","hint":"ask again","code":2}` + "\n"
	if plainErr.String() != want || out.Len() > 0 {
		t.Errorf("stderr %q, want %q; stdout %q", plainErr.String(), want, out.String())
	}
	term = &Terminal{Out: &out, Err: &colorErr, color: true}
	term.Failed(f, "", false)
	if want := "g2g: \x1b[31merror:\x1b[0m join: "; !strings.HasPrefix(colorErr.String(), want) {
		t.Errorf("in color: got %q, want the prefix %q", colorErr.String(), want)
	}
}
