package integration

import (
	"context"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node cannot fetch samples during a load that takes many minutes. This must not make it back off from its peers for
// as long afterward.
func TestReplicationResumesSoonAfterALongLoad(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n}, 1)
		f.loadSamples(1, 100, 0)
		nw.waitForSamples(time.Minute, []*testNode{f, n}, 100)

		// n starts to load one sample, and the load then blocks for 20 minutes while f gains 100 more.
		finishLoad := make(chan struct{})
		done := make(chan error, 1)
		go func() {
			first := true
			_, err := n.LoadData(context.Background(), func() ([][]float32, bool, error) {
				if first {
					first = false
					return [][]float32{make([]float32, 50)}, true, nil
				}
				<-finishLoad
				return nil, false, nil
			})
			done <- err
		}()
		nw.advance(time.Second)
		f.loadSamples(2, 100, 0)
		nw.advance(20 * time.Minute)
		fetchRate, _ := n.dataRates()
		close(finishLoad)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if took := nw.waitForSamples(time.Hour, []*testNode{f, n}, 201); took > 70*time.Second || fetchRate > 0 {
			t.Errorf("the samples arrived %s after the load, and %d B/s were fetched during it; want at most 70s and 0",
				took, fetchRate)
		}
		stopAll([]*testNode{f, n})
	})
}
