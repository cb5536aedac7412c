package replication

import (
	"context"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
)

// safeSearchTime is how long a load looks for replicas that have two other copies, before it takes those that have one.
const safeSearchTime = 10 * time.Second

// inventoryTime is how long a handover waits for an origin that does not answer.
const inventoryTime = 500 * time.Millisecond

// findSparesForLoad asks the members which of the replicas they hold too, until a load can drop n of them. The load
// reports it if there are too few, whatever the cause. The receiver of a handover asks in the same way, because a stop
// voids all confirmations just when it needs space. Accepting samples beyond the capacity would be simpler, but would
// break the operator's limit.
func (r *Replicator) findSparesForLoad(ctx context.Context, n int) {
	samples := r.Dir.Samples()
	samples.ForgetWitnesses() // a single witness may have to do, so it must be fresh
	if !r.replicatesSamples() {
		return
	}
	r.fetchInventories(ctx)

	sender := r.newSender(true)
	briefly, cancel := context.WithTimeout(ctx, safeSearchTime)
	defer cancel()
	if found, err := samples.FindSpares(briefly, time.Now(), sender, n); found < n && err == nil {
		_, _ = samples.FindAnySpares(ctx, time.Now(), sender, n)
	}
}

// fetchInventories asks the running origins which of their samples they hold, unless that is known.
func (r *Replicator) fetchInventories(ctx context.Context) {
	pulls, _ := r.Dir.Samples().InventoryPulls(time.Now()) // the load reports an error of the store
	var fetches sync.WaitGroup
	for _, p := range pulls {
		fetches.Go(func() {
			if err := whileBusy(ctx, func() error { return r.fetchInventory(ctx, p) }); err != nil {
				r.Log.Debug("failed to ask an origin which samples it holds", "peer", p.Peer.Short(), "error", err)
			}
		})
	}
	fetches.Wait()
}

func (r *Replicator) fetchInventoriesBriefly(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTime)
	defer cancel()
	r.fetchInventories(ctx)
}

func (r *Replicator) fetchInventory(ctx context.Context, p *store.Pull) error {
	samples := r.Dir.Samples()
	request, err := samples.Request(time.Now(), p, transport.MaxRoom)
	if err != nil {
		return err
	}
	return transport.AskTransfer(ctx, r.channel(ctx, p.Peer), request, transport.MaxRoom, func(items [][]byte) error {
		r.in.spend(bytesOf(items))
		r.in.meter.Add(time.Now(), bytesOf(items))
		_, err := samples.Accept(time.Now(), p, items)
		return err
	})
}
