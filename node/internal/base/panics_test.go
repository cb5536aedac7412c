package base

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// fail panics, and returns the error into which r turns the panic.
func fail(r *Recoverer, in string) (err error) {
	defer r.Catch(in, &err)
	panic("a secret")
}

// Each name has its own rate limit, so a frequent panic hides no other. The number of tracked names is limited too.
func TestPanicLoggingIsRateLimitedPerName(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var log bytes.Buffer
		r := NewRecoverer(slog.New(slog.NewTextHandler(&log, nil)))
		for range 10 {
			for _, in := range []string{"a", "b"} {
				err := fail(r, in)
				if err == nil || err.Error() != in+" panicked: a secret" {
					t.Errorf("got error %v, want one with the panic value", err)
				}
				if s := status.Convert(err); s.Code() != codes.Internal || s.Message() != in+": internal error" {
					t.Errorf("got status %v, want Internal without the panic value", s)
				}
			}
		}
		if out := log.String(); strings.Count(out, "in=a") != 1 || strings.Count(out, "in=b") != 1 || !strings.Contains(out, "panics_test.go") {
			t.Errorf("want one log record per name, with a stack trace, got: %s", out)
		}

		// After the interval, the same name is logged again.
		time.Sleep(2 * logEvery)
		_ = fail(r, "a")
		if got := strings.Count(log.String(), "in=a"); got != 2 {
			t.Errorf("after the interval, the panic was logged %d times in all, want 2", got)
		}

		// Names beyond maxNames share one more entry. The log has one record per entry, and two for "a".
		for i := range 10 * maxNames {
			_ = fail(r, fmt.Sprint("name ", i))
		}
		if got := strings.Count(log.String(), "in="); got > maxNames+3 || len(r.logged) > maxNames+1 {
			t.Errorf("got %d log records and %d tracked names, want at most %d and %d", got, len(r.logged), maxNames+3, maxNames+1)
		}
	})
}

// panicky is a log handler that panics in most of its methods.
type panicky struct{ slog.Handler }

func (panicky) Enabled(_ context.Context, l slog.Level) bool {
	if l == slog.LevelDebug {
		panic("no such level")
	}
	return true
}
func (panicky) WithAttrs([]slog.Attr) slog.Handler { panic("no attributes") }
func (panicky) WithGroup(string) slog.Handler      { panic("no groups") }
func (f panicky) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "long" {
		panic("too long")
	}
	return f.Handler.Handle(ctx, r)
}

// A panic in any method of a program's log handler loses at most that log record, and the first such panic is logged.
func TestLogHandlersMayPanic(t *testing.T) {
	var out bytes.Buffer
	log := NewRecoverer(slog.New(panicky{slog.NewTextHandler(&out, nil)})).Log
	log.Debug("hidden")                          // panics in Enabled
	log.With("a", 1).WithGroup("b").Info("long") // panics in WithAttrs, WithGroup and Handle
	log.Info("short")
	if !strings.Contains(out.String(), "msg=short") || !strings.Contains(out.String(), "no such level") || strings.Contains(out.String(), "msg=long") {
		t.Errorf("want the log to hold the short message and the first panic, but not the long message, got: %s", out.String())
	}
}
