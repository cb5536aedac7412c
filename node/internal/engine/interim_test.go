package engine

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A report cannot be withdrawn, so it never holds an answer that a peer gave in the name of a node that is still being
// asked. Nor does it hold the answers of a query that a handler sends.
func TestReportsHoldOnlyFinalAnswers(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		origin, forger, victim := w.nodes[w.ids[0]], w.nodes[w.ids[1]], w.nodes[w.ids[2]]
		forger.peers, victim.peers = nil, nil
		forger.forges = func(r Request, out Response) Response {
			out.Answers = append(out.Answers, fanout.Answer{ID: victim.id, Name: "n2", Hops: r.Hops + 1, Body: []byte("forged")})
			return out
		}
		testutil.NoError(t, victim.engine.Handle("load", func(ctx context.Context, _ []byte) ([]byte, error) {
			sleep(ctx, time.Second)
			return []byte("real"), nil
		}))
		testutil.NoError(t, origin.engine.Handle("load", func(ctx context.Context, _ []byte) ([]byte, error) {
			if _, report := base.TakeInterim[[]fanout.Answer](ctx); report != nil {
				t.Error("the handler's context leads to the query's reports")
			}
			return []byte("own"), nil
		}))
		var reported []string
		ctx := base.WithInterim(context.Background(), func(answers []fanout.Answer) {
			for _, a := range answers {
				reported = append(reported, string(a.Body))
			}
		})
		r, err := origin.engine.Query(ctx, fanout.Query{Name: "load"})
		if err != nil || len(r.Answers) != 2 {
			t.Errorf("got %d answers and %v, want 2", len(r.Answers), err)
		}
		if len(reported) != 1 || reported[0] != "own" {
			t.Errorf("got the reports %q, want only the node's own answer", reported)
		}
	})
}
