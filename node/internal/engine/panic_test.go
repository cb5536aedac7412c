package engine

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
)

// noText is an error type whose Error method panics on a nil pointer.
type noText struct{ text string }

func (e *noText) Error() string { return e.text }

// A handler that panics, on the asker or elsewhere, does not crash the process. Its answer is an error without details,
// other answers arrive as usual, its slot is released, and the log has the stack trace.
func TestHandlersThatPanic(t *testing.T) {
	var none *noText
	for name, c := range map[string]struct {
		handler Handler
		logged  string
	}{
		"slicing an empty payload": {func(_ context.Context, q []byte) ([]byte, error) { return q[:1], nil }, "slice bounds out of range"},
		"nil pointer as error":     {func(context.Context, []byte) ([]byte, error) { return nil, none }, "nil pointer dereference"},
		"Goexit":                   {func(context.Context, []byte) ([]byte, error) { runtime.Goexit(); return nil, nil }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&log, nil))
			inWorld(t, layout{nodes: 4, viewSize: 3, oneWay: time.Millisecond}, func(w *world) {
				for i, id := range w.ids {
					e := w.nodes[id].engine
					h := Handler(func(context.Context, []byte) ([]byte, error) { return []byte("well"), nil })
					if i < 2 { // the asker and one of its three peers
						h = c.handler
						e.panics = base.NewRecoverer(logger)
					}
					if err := e.Handle("first", h); err != nil {
						t.Fatal(err)
					}
				}
				began := time.Now()
				r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), fanout.Query{Name: "first"})
				if err != nil || time.Since(began) > 100*time.Millisecond {
					t.Errorf("Query returned %v after %s, want success within 100ms", err, time.Since(began))
				}
				var got []string
				for _, a := range r.Answers {
					got = append(got, string(a.Body)+a.Error)
				}
				slices.Sort(got)
				if want := []string{"internal error", "internal error", "well", "well"}; !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
				synctest.Wait()
				for _, id := range w.ids {
					if n, _ := w.nodes[id].engine.runningQueries(); n != 0 {
						t.Errorf("%d queries are still running, want 0", n)
					}
				}
			})
			if out := log.String(); !strings.Contains(out, c.logged) || (c.logged != "" && !strings.Contains(out, "panic_test.go")) {
				t.Errorf("want %q and a stack trace in the log, got: %s", c.logged, out)
			}
		})
	}
}

// A handler may modify its payload, or later reuse its answer's buffer, without affecting what others receive.
func TestHandlerBuffersAreNotShared(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: 5 * time.Millisecond}, func(w *world) {
		for _, id := range w.ids {
			buffer := make([]byte, 4)
			if err := w.nodes[id].engine.Handle("own", func(_ context.Context, q []byte) ([]byte, error) {
				// Echo the payload, but wipe it at once, and wipe the answer while it is still in transit.
				copy(buffer, q)
				clear(q)
				time.AfterFunc(time.Millisecond, func() { clear(buffer) })
				return buffer, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), fanout.Query{Name: "own", Question: []byte("what")})
		if err != nil || len(r.Answers) != 3 {
			t.Fatalf("got %v, %+v; want 3 answers", err, r)
		}
		for _, a := range r.Answers {
			if string(a.Body) != "what" {
				t.Errorf("got answer %q, want \"what\"", a.Body)
			}
		}
	})
}

// A handler's error with an empty message still marks its answer as failed.
func TestErrorWithoutTextIsAnError(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		if err := e.Handle("mute", func(context.Context, []byte) ([]byte, error) { return nil, errors.New("") }); err != nil {
			t.Fatal(err)
		}
		if r, err := e.Query(context.Background(), fanout.Query{Name: "mute"}); err != nil || len(r.Answers) != 1 || r.Answers[0].Error == "" {
			t.Errorf("got %v, %+v; want one answer with an error", err, r)
		}
	})
}
