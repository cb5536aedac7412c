package integration

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
)

// A load that has read all of its input still rolls back if its caller gives up, or if the node stops.
func TestInterruptedLoadRollsBack(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()

		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		undo := func() {}
		_, err := founder.LoadData(ctx, func() ([][]float32, bool, error) {
			undo = store.InjectFaults(founder.dir, func(_, step string) error {
				if step == "commit load" {
					cancel()
				}
				return nil
			})
			return [][]float32{{1}}, false, nil
		})
		undo()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("canceled load: got %v, want context.Canceled", err)
		}

		_, err = founder.LoadData(context.Background(), func() ([][]float32, bool, error) {
			founder.stop()
			synctest.Wait()
			return [][]float32{{2}}, false, nil
		})
		if !errors.Is(err, node.ErrStopped) {
			t.Errorf("load on a node that stops: got %v, want ErrStopped", err)
		}

		founder.start()
		if stat := testutil.Must(founder.DataStat(context.Background())); stat.Count != 0 {
			t.Errorf("got %d samples after two interrupted loads, want 0", stat.Count)
		}
		founder.stop()
	})
}
