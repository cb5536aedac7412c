package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A relay passes its answer on while it waits for a slow peer. The answer counts once, whether or not the rest of the
// relay's response arrives.
func TestAnswerOfAWaitingRelay(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		nw.settle()
		var calls atomic.Int32
		for _, tn := range nodes {
			testutil.NoError(nw.t, tn.HandleQuery("load", func(ctx context.Context, _ []byte) ([]byte, error) {
				if calls.Add(1) == 3 { // with a fan-out of 1, this is the second hop
					<-ctx.Done()
					nw.advance(time.Second)
				}
				return make([]byte, 3*fanout.MaxBytes), nil
			}))
		}
		for _, giveUp := range []time.Duration{time.Second, time.Minute} {
			calls.Store(0)
			ctx, cancel := context.WithCancel(nw.t.Context())
			timer := time.AfterFunc(giveUp, cancel)
			r, _ := nodes[0].Query(ctx, Query{Name: "load", Fanout: 1})
			timer.Stop()
			cancel()
			if len(r.Answers) != 2 || len(r.Answers[1].Body) != 3*fanout.MaxBytes {
				t.Errorf("giving up after %s: got %d answers, want 2 whole ones", giveUp, len(r.Answers))
			}
			if giveUp < fanout.DefaultBudget && r.Coverage != fanout.Partial {
				t.Errorf("without the relay's response: got coverage %s, want partial", r.Coverage)
			}
			nw.settle()
		}
		stopAll(nodes)
	})
}
