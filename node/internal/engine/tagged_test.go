package engine

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
)

type fixedTags map[string]string

func (h fixedTags) Tags() map[string]string { return h }

// Only nodes with matching tags answer, and their handlers get the original payload. Other nodes forward the query,
// including one without a source of tags.
func TestQueryWithTags(t *testing.T) {
	inWorld(t, layout{nodes: 5, viewSize: 4, oneWay: time.Millisecond}, func(w *world) {
		nodes := w.chain()
		for i, a := range nodes {
			tags := map[string]string{"zone": []string{"us", "eu", "eu", "", "e u&x"}[i], "n": "1"}
			a.engine.cfg.Tagged = fixedTags(tags)
			if i == 3 {
				a.engine.cfg.Tagged = nil
			}
			if err := a.engine.Handle("load", func(_ context.Context, q []byte) ([]byte, error) { return append(q, '!'), nil }); err != nil {
				t.Fatal(err)
			}
		}
		ask := func(q fanout.Query) string {
			t.Helper()
			r, err := nodes[0].engine.Query(context.Background(), q)
			if err != nil {
				t.Fatal(err)
			}
			var out []string
			for _, a := range r.Answers {
				out = append(out, a.Name+"="+string(a.Body)+a.Error)
			}
			return strings.Join(out, " ")
		}
		for _, c := range []struct {
			tags map[string]string
			want string
		}{
			{map[string]string{"zone": "eu"}, "n1=a\nb! n2=a\nb!"},
			{map[string]string{"zone": "eu", "n": "1"}, "n1=a\nb! n2=a\nb!"},
			{map[string]string{"zone": "e u&x"}, "n4=a\nb!"},
			{map[string]string{"zone": "eu", "n": "2"}, ""},
		} {
			if got := ask(fanout.Query{Name: "load", Question: []byte("a\nb"), Tags: c.tags}); got != c.want {
				t.Errorf("tags %v: got %q, want %q", c.tags, got, c.want)
			}
		}
		if got := ask(fanout.Query{Tags: map[string]string{"zone": "us"}}); got != "n0=" {
			t.Errorf("default query with tags: got %q, want \"n0=\"", got)
		}
		// These are invalid: an uppercase key, a reserved key, an invalid name, and a payload that leaves no space for
		// the tags.
		for _, q := range []fanout.Query{
			{Tags: map[string]string{"Zone": "eu"}}, {Tags: map[string]string{"pick": "near"}}, {Name: "a b", Tags: map[string]string{"a": "b"}},
			{Question: make([]byte, fanout.MaxQuestion), Tags: map[string]string{"a": "b"}},
		} {
			if _, err := nodes[0].engine.Query(context.Background(), q); !errors.Is(err, fanout.ErrQuery) {
				t.Errorf("tags %v: got %v, want ErrQuery", q.Tags, err)
			}
		}
		// A malformed wrapper is not answered. The exception is "load", which names a handler and requires no tags.
		for _, question := range []string{"", "load", "load?zone=eu&zone=eu\n", "load?%zz\nx", "?zone=eu\n"} {
			if got := ask(fanout.Query{Name: tagged, Question: []byte(question)}); got != "" && question != "load" {
				t.Errorf("wrapper %q: got answers %q, want none", question, got)
			}
		}
		if err := nodes[0].engine.Handle(tagged, func(context.Context, []byte) ([]byte, error) { return nil, nil }); err == nil {
			t.Error("a handler was registered under a reserved name")
		}
	})
}
