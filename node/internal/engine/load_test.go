package engine

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A node that is about to restart does not start a query, whose sender keeps trying until the next program takes it.
func TestDeferredQueryReachesTheNextProgram(t *testing.T) {
	inWorld(t, layout{nodes: 2, viewSize: 1, oneWay: time.Millisecond}, func(w *world) {
		origin, restarting := w.nodes[w.ids[0]], w.nodes[w.ids[1]].engine
		restarting.Defer()
		const restartTime = 500 * time.Millisecond
		time.AfterFunc(restartTime, func() {
			restarting.mu.Lock()
			defer restarting.mu.Unlock()
			restarting.deferred = false
		})

		began := time.Now()
		r, err := origin.engine.Query(context.Background(), fanout.Query{Name: fanout.Who})
		if took := time.Since(began); err != nil || len(r.Answers) != 2 || took < restartTime {
			t.Errorf("got %d answers and %v after %s, want both after the restart", len(r.Answers), err, took)
		}
	})
}

// A query that a node only passes on counts as its work. If a restart cuts it, the sender does not get a complete result.
func TestCutQueryIsCountedAndPartial(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		origin, middle, slow := w.nodes[w.ids[0]], w.nodes[w.ids[1]], w.nodes[w.ids[2]]
		origin.peers = []Peer{{ID: middle.id, Name: middle.Name()}}
		testutil.NoError(t, slow.engine.Handle("job", func(ctx context.Context, _ []byte) ([]byte, error) {
			sleep(ctx, time.Second)
			return nil, ctx.Err()
		}))

		served := &middle.engine.Served
		time.AfterFunc(100*time.Millisecond, served.Cut)
		r, _ := origin.engine.Query(context.Background(), fanout.Query{Name: "job"})
		if r.Coverage != fanout.Partial || served.Lost() != 1 || served.Len() != 0 {
			t.Errorf("got the coverage %s, with %d queries lost and %d running, want a partial one and 1 lost", r.Coverage, served.Lost(), served.Len())
		}
	})
}
