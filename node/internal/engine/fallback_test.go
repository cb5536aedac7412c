package engine

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
)

// A query reaches the handler of its own name, or else the fallback handler. That includes names that must be escaped
// to pass the name check of a request. Reserved and malformed names never reach the fallback.
func TestFallbackHandlerAndEscapedNames(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		nodes := w.chain()
		last := nodes[2].engine
		last.cfg.Tagged = fixedTags{"zone": "eu"}
		// Only the last node of the chain has handlers. Each answers with its own name and that of the query.
		for _, name := range []string{fanout.AnyName, "disk_free"} {
			err := last.Handle(name, func(ctx context.Context, _ []byte) ([]byte, error) {
				return []byte(name + " " + fanout.NameFrom(ctx)), nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range []struct {
			query fanout.Query
			want  string
		}{
			{fanout.Query{Name: "disk_free"}, "disk_free disk_free"},
			{fanout.Query{Name: "load"}, "* load"},
			{fanout.Query{Name: "app:Load", Tags: map[string]string{"zone": "eu"}}, "* app:Load"},
			{fanout.Query{Name: "load", Tags: map[string]string{"zone": "us"}}, ""},
			{fanout.Query{Name: fanout.Who}, ""},
			{fanout.Query{Name: "g2g.future"}, ""},
			{fanout.Query{Name: tagged, Question: []byte("$(id)?zone=eu\n")}, ""},
			{fanout.Query{Name: tagged, Question: []byte("*?zone=eu\n")}, ""},
		} {
			r, err := nodes[0].engine.Query(context.Background(), c.query)
			got := ""
			for _, a := range r.Answers {
				got += string(a.Body)
			}
			if err != nil || got != c.want {
				t.Errorf("%s %q: got %q, %v; want %q", c.query.Name, c.query.Question, got, err, c.want)
			}
		}
	})
}
