package integration

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// A relay passes its answer on while it waits for a slow peer. The answer counts once, whether or not the rest of the
// relay's response arrives.
func TestAnswerOfAWaitingRelay(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		nw.settle()
		var calls atomic.Int32
		for _, tn := range nodes {
			testutil.NoError(nw.t, tn.HandleQuery("load", node.Allow("*"), func(ctx context.Context, _ []byte) ([]byte, error) {
				if calls.Add(1) == 3 { // with a fan-out of 1, this is the second hop
					<-ctx.Done()
					nw.advance(time.Second)
				}
				return make([]byte, 3*engine.MaxBytes), nil
			}))
		}
		for _, giveUp := range []time.Duration{time.Second, time.Minute} {
			calls.Store(0)
			ctx, cancel := context.WithCancel(nw.t.Context())
			timer := time.AfterFunc(giveUp, cancel)
			r, _ := nodes[0].Query(ctx, node.Query{Name: "load", Fanout: 1})
			timer.Stop()
			cancel()
			if len(r.Answers) != 2 || len(r.Answers[1].Body) != 3*engine.MaxBytes {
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

// A handler that fails because the query has run out of time races with the end of the query. Its node counts as timed
// out, whichever comes first.
func TestExpiredHandlerIsNoAnswer(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(1)
		nw.settle()
		testutil.NoError(nw.t, nodes[0].HandleQuery("slow", node.Allow("*"), func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		for range 200 {
			r, _ := nodes[0].Query(nw.t.Context(), node.Query{Name: "slow", Budget: 100 * time.Millisecond})
			if len(r.Answers) > 0 || len(r.Missed) != 1 || r.Missed[0].Reason != fanout.Timeout {
				t.Errorf("got answers %v and missed %v, want only a timeout", r.Answers, r.Missed)
				break
			}
		}
		stopAll(nodes)
	})
}

// If a node stops during a command's query, the command must not take the partial result for the fault of a peer.
func TestQueryOfAStoppingNodeFails(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		nw.settle()
		testutil.NoError(nw.t, nodes[1].HandleQuery("slow", node.Allow("*"), func(ctx context.Context, _ []byte) ([]byte, error) {
			go stopAll(nodes[:1])
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		_, err := nodes[0].adminClient().Query(nw.t.Context(), &adminpb.QueryRequest{Name: "slow", TimeoutMs: 20_000})
		if status.Code(err) != codes.Unavailable || !core.HasReason(err, reason.Stopped) {
			t.Errorf("got error %v, want %v", err, node.ErrStopped)
		}
		nw.advance(time.Minute)
		stopAll(nodes[1:])
	})
}
