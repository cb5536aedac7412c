package fanout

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

	"github.com/g2g-net/g2g/node/internal/panics"
)

type noText struct{ text string }

func (e *noText) Error() string { return e.text }

// A handler that panics, at the asker or elsewhere, ends no process: its answer is an error that says nothing of the inside, the others come
// as ever, and its place is free again. The log has where it was.
func TestHandlersThatPanic(t *testing.T) {
	var none *noText
	for name, c := range map[string]struct {
		handler Handler
		logged  string
	}{
		"an empty question": {func(_ context.Context, q []byte) ([]byte, error) { return q[:1], nil }, "slice bounds out of range"},
		"a nil in an error": {func(context.Context, []byte) ([]byte, error) { return nil, none }, "nil pointer dereference"},
		"an end of its own": {func(context.Context, []byte) ([]byte, error) { runtime.Goexit(); return nil, nil }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&log, nil))
			inWorld(t, 4, 3, 1, time.Millisecond, func(w *world) {
				for i, id := range w.ids {
					e := w.nodes[id].engine
					h := Handler(func(context.Context, []byte) ([]byte, error) { return []byte("well"), nil })
					if i < 2 {
						h = c.handler
						e.panics = panics.New(logger)
					}
					if err := e.Handle("first", h); err != nil {
						t.Fatal(err)
					}
				}
				began := time.Now()
				r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), Query{Name: "first"})
				if err != nil || time.Since(began) > 100*time.Millisecond {
					t.Errorf("%v after %s", err, time.Since(began))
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
					if n, _ := w.nodes[id].engine.underWay(); n != 0 {
						t.Errorf("%d places are still taken", n)
					}
				}
			})
			if out := log.String(); !strings.Contains(out, c.logged) || c.logged != "" && !strings.Contains(out, "panic_test.go") {
				t.Errorf("logged %s", out)
			}
		})
	}
}

// What a handler does with its question, or later with its answer, changes nothing that others get.
func TestHandlersKeepTheirBytes(t *testing.T) {
	inWorld(t, 3, 2, 1, 5*time.Millisecond, func(w *world) {
		for _, id := range w.ids {
			buffer := make([]byte, 4)
			if err := w.nodes[id].engine.Handle("own", func(_ context.Context, q []byte) ([]byte, error) {
				copy(buffer, q)
				clear(q)
				time.AfterFunc(time.Millisecond, func() { clear(buffer) })
				return buffer, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), Query{Name: "own", Question: []byte("what")})
		if err != nil || len(r.Answers) != 3 {
			t.Fatalf("%v: %+v", err, r)
		}
		for _, a := range r.Answers {
			if string(a.Body) != "what" {
				t.Errorf("%q", a.Body)
			}
		}
	})
}

func TestErrorWithoutTextIsAnError(t *testing.T) {
	inWorld(t, 1, 0, 1, 0, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		if err := e.Handle("mute", func(context.Context, []byte) ([]byte, error) { return nil, errors.New("") }); err != nil {
			t.Fatal(err)
		}
		if r, err := e.Query(context.Background(), Query{Name: "mute"}); err != nil || len(r.Answers) != 1 || r.Answers[0].Error == "" {
			t.Errorf("%v: %+v", err, r)
		}
	})
}

// One node's nonsense takes nothing from the others, also where a program does not expect it.
func TestMergeOutlivesPanics(t *testing.T) {
	r := Result{Answers: []Answer{{Name: "a", Body: []byte("1")}, {Name: "b"}, {Name: "c", Body: []byte("x")}, {Name: "d", Body: []byte("2")}}}
	read := func(a Answer) (byte, error) { return a.Body[0], nil }
	sum := func(before, next byte) byte {
		if next == 'x' {
			panic("no digit")
		}
		return before + next - '0'
	}
	value, merged, err := Merge(r, read, sum)
	if value != '3' || merged != 2 || err == nil || !strings.Contains(err.Error(), "index out of range") || !strings.Contains(err.Error(), "no digit") {
		t.Errorf("%c of %d: %v", value, merged, err)
	}
}
