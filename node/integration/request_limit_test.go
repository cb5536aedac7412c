package integration

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// Two members each send more concurrent requests than the node queues for one peer. Their excess requests are refused, and
// the requests of 20 other members are still served.
func TestRequestFloodDoesNotStarveOthers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()

		// Block the event loop, so that requests queue up.
		hold := make(chan struct{})
		f.parts.Loop.Post(func(time.Time, *gossip.Machine) { <-hold })
		synctest.Wait()
		var busy, answered atomic.Int64
		ask := func(from pki.ID, call func(ctx context.Context, from pki.ID) error) {
			go func() {
				switch err := call(context.Background(), from); {
				case errors.Is(err, transport.ErrBusy):
					busy.Add(1)
				case err == nil:
					answered.Add(1)
				}
			}()
		}
		receive := func(ctx context.Context, from pki.ID) error {
			_, err := f.parts.Loop.Receive(ctx, from, gossip.ProbeRequest{})
			return err
		}
		decide := func(ctx context.Context, from pki.ID) error {
			_, err := f.parts.Enroller.Decide(ctx, pki.Claim{Binding: pki.Binding{Acceptor: from}})
			if _, ok := errors.AsType[*pki.Refusal](err); ok { // the refusal of this empty claim counts as an answer
				return nil
			}
			return err
		}

		// One member floods the node with probes, and the other with claims.
		for range core.InboxSize {
			ask(pki.ID{1}, receive)
			ask(pki.ID{2}, decide)
		}
		synctest.Wait()
		if n := busy.Load(); n != 2*(core.InboxSize-core.MaxWaiting) {
			t.Errorf("%d requests of the flood were refused, want %d", n, 2*(core.InboxSize-core.MaxWaiting))
		}
		for i := range 20 {
			ask(pki.ID{3, byte(i)}, receive)
		}
		close(hold)
		synctest.Wait()
		if n := answered.Load(); n != 2*core.MaxWaiting+20 {
			t.Errorf("%d requests were answered, want %d", n, 2*core.MaxWaiting+20)
		}
		stopAll([]*testNode{f})
	})
}
