package node

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// The fault: a load takes many minutes, and peers whose data cannot be taken meanwhile are left alone for as long afterwards.
func TestDataComeSoonAfterALongLoad(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n := w.joiner(1, f)
		w.allAlive(time.Minute, []*actor{f, n}, 1)
		f.load(1, 100, 0)
		w.allHave(time.Minute, []*actor{f, n}, 100)
		more, done := make(chan struct{}), make(chan error, 1)
		go func() {
			first := true
			_, err := n.LoadData(context.Background(), func() ([][]float32, bool, error) {
				if first {
					first = false
					return [][]float32{make([]float32, 50)}, true, nil
				}
				<-more
				return nil, false, nil
			})
			done <- err
		}()
		w.pass(time.Second)
		f.load(2, 100, 0)
		w.pass(20 * time.Minute)
		before, _ := n.dataRates()
		close(more)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if took := w.allHave(time.Hour, []*actor{f, n}, 201); took > 70*time.Second || before > 0 {
			t.Errorf("data came %s after the load, and %d B/s in vain during it", took, before)
		}
		haltAll([]*actor{f, n})
	})
}
