package panics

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

func fail(r *Recoverer, in string) (err error) {
	defer r.Catch(in, &err)
	panic("a secret")
}

// Each name has its own place in the log, so that a panic that comes often hides no other, and names without end fill nothing.
func TestPanicsAreLoggedNowAndThen(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var log bytes.Buffer
		r := New(slog.New(slog.NewTextHandler(&log, nil)))
		for range 10 {
			for _, in := range []string{"a", "b"} {
				err := fail(r, in)
				if err == nil || err.Error() != in+" panicked: a secret" {
					t.Errorf("the program is told %v", err)
				}
				if s := status.Convert(err); s.Code() != codes.Internal || s.Message() != in+": internal error" {
					t.Errorf("others are told %v", s)
				}
			}
		}
		if out := log.String(); strings.Count(out, "in=a") != 1 || strings.Count(out, "in=b") != 1 || !strings.Contains(out, "panics_test.go") {
			t.Errorf("logged %s", out)
		}
		time.Sleep(2 * logEvery)
		_ = fail(r, "a")
		if got := strings.Count(log.String(), "in=a"); got != 2 {
			t.Errorf("logged %d times", got)
		}
		for i := range 10 * maxNames {
			_ = fail(r, fmt.Sprint("name ", i))
		}
		if got := strings.Count(log.String(), "in="); got > maxNames+3 || len(r.logged) > maxNames+1 {
			t.Errorf("%d records, %d names", got, len(r.logged))
		}
	})
}

// fussy is a handler that panics at most of what it is asked.
type fussy struct{ slog.Handler }

func (fussy) Enabled(_ context.Context, l slog.Level) bool {
	if l == slog.LevelDebug {
		panic("no such level")
	}
	return true
}
func (fussy) WithAttrs([]slog.Attr) slog.Handler { panic("no attributes") }
func (fussy) WithGroup(string) slog.Handler      { panic("no groups") }
func (f fussy) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "long" {
		panic("too long")
	}
	return f.Handler.Handle(ctx, r)
}

func TestLogHandlersMayPanic(t *testing.T) {
	var out bytes.Buffer
	log := New(slog.New(fussy{slog.NewTextHandler(&out, nil)})).Log
	log.Debug("hidden")
	log.With("a", 1).WithGroup("b").Info("long")
	log.Info("short")
	if !strings.Contains(out.String(), "msg=short") || !strings.Contains(out.String(), "no such level") || strings.Contains(out.String(), "msg=long") {
		t.Errorf("logged %s", out.String())
	}
}
