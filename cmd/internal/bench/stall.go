package bench

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	appPeriod       = 900 * time.Millisecond // between signatures; a little less than signature.period
	appPollInterval = 100 * time.Millisecond // between checks for a due signature
	publishTimeout  = 4 * time.Second        // for the node to accept one
	maxApps         = 8
)

// A publisher is the application of one node. Its signatures are that node's only heartbeats.
type publisher struct {
	node    int
	stalled atomic.Bool
	next    time.Time
}

// stallRound stops an application from publishing until all other nodes mark its node as stalled.
// The node itself keeps responding.
func stallRound(ctx context.Context, t *trial, _ detectOptions, row *detectView) error {
	app := t.apps[t.stalls%len(t.apps)]
	t.stalls++
	victims := []int{app.node}
	stalledAt := time.Now()
	app.stalled.Store(true)
	err := t.awaitDetection(ctx, victims, stalledAt, row)
	resumedAt := time.Now()
	app.stalled.Store(false)
	if err != nil {
		return err
	}
	return t.awaitRecovery(ctx, victims, stalledAt, resumedAt, row, "the node alive after its stall")
}

// assignApps gives each of the last few nodes an application if stalls are measured. The stalls rotate among these
// nodes, so that none fails too often.
func (t *trial) assignApps(o detectOptions) {
	if !slices.Contains(o.faults, "stall") {
		return
	}
	for k := range min(o.rounds, maxApps, len(t.shown)/2) {
		t.apps = append(t.apps, &publisher{node: len(t.shown) - 1 - k})
	}
}

// settings returns the additional environment variables of a node.
func (t *trial) settings(i int) []string {
	if slices.ContainsFunc(t.apps, func(a *publisher) bool { return a.node == i }) {
		return []string{"G2G_SIGNATURE_SOURCE=application"}
	}
	return nil
}

// runApps publishes for all applications until the context ends.
func (t *trial) runApps(ctx context.Context) {
	tick := time.NewTicker(appPollInterval)
	defer tick.Stop()
	for n := uint64(1); ; n++ {
		for _, a := range t.apps {
			now := time.Now()
			due := !a.stalled.Load() && !now.Before(a.next)
			if due && t.publish(ctx, a.node, n) == nil {
				a.next = now.Add(appPeriod)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// publish publishes a signature on node i, with n as its mean and count. It fails if the node has not started or
// was killed, and the caller then retries at the next tick.
func (t *trial) publish(ctx context.Context, i int, n uint64) error {
	_, dir := t.fleet.nodeDir(i)
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	node, err := api.Dial(ctx, dir)
	if err != nil {
		return err
	}
	defer node.Close()
	_, err = node.RPC.PublishSignature(ctx, &adminpb.PublishSignatureRequest{Mean: []float64{float64(n)}, Histogram: []float64{1}, Count: n})
	return err
}
