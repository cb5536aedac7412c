package replication

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// crowdedRest is how long a node that has found too few spare samples does not search again, unless a member stops. A search
// that fails asks about every replica, and every member may cause one.
const crowdedRest = 10 * time.Second

// A keeper lets one offer at a time store its samples, because each needs the spare samples that it has found.
type keeper struct {
	asking sync.Map // the IDs of the members whose questions are being answered

	turn         chan struct{} // holds a value during a turn, which guards the following fields
	crowdedUntil time.Time
	crowdedAt    uint64 // the store's count of revocations when the search failed
	refreshedAt  uint64 // that count when the witnesses were last refreshed for a last resort
}

func newKeeper() *keeper { return &keeper{turn: make(chan struct{}, 1)} }

// Keep answers a member's offer of samples.
func (r *Replicator) Keep(ctx context.Context, from pki.ID, o transfers.Offer) (transfers.Receipt, error) {
	if caller, ok := transport.MemberFrom(ctx); ok && r.Self.AwaitRecordsFor(ctx, caller, false) != nil {
		return transfers.Receipt{}, transport.ErrBusy
	}
	if !r.keepsSamples() {
		return transfers.Receipt{}, transfers.ErrNotReplicating
	}

	r.in.meter.Add(time.Now(), o.Size())
	end, err := r.admit(ctx, from, o)
	if err != nil {
		return transfers.Receipt{}, err
	}
	defer end()

	receipt, excess, err := r.Dir.Samples().Examine(time.Now(), from, o)
	if err == nil && len(o.Items) > 0 {
		receipt.Accepted, err = r.storeOffer(ctx, o, excess)
	}
	switch {
	case errors.Is(err, store.ErrLoading):
		return transfers.Receipt{}, transport.ErrBusy
	case err != nil:
		return transfers.Receipt{}, err
	case !r.keepsSamples(): // this node's own handover may have begun without these samples
		return transfers.Receipt{}, transfers.ErrNotReplicating
	}

	r.out.meter.Add(time.Now(), len(receipt.Held))
	return receipt, nil
}

// keepsSamples reports whether members may rely on this node's samples.
func (r *Replicator) keepsSamples() bool {
	return r.replicatesSamples() && r.Life.Context().Err() == nil
}

// admit returns ErrBusy unless the node can answer an offer now or soon. Questions never wait for a turn, because the
// member that asks may hold its own turn, which an offer of this node is waiting for.
func (r *Replicator) admit(ctx context.Context, from pki.ID, o transfers.Offer) (end func(), err error) {
	if len(o.Items) > 0 {
		return r.awaitTurn(ctx, o.Size())
	}
	if _, busy := r.keeper.asking.LoadOrStore(from, true); busy {
		return nil, transport.ErrBusy
	}
	return func() { r.keeper.asking.Delete(from) }, nil
}

// awaitTurn waits briefly until no other offer is being stored, and data.rate allows size more bytes.
func (r *Replicator) awaitTurn(ctx context.Context, size int) (end func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()
	select {
	case r.keeper.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, transport.ErrBusy
	}

	end = func() { <-r.keeper.turn }
	if r.in.limiter.WaitN(ctx, min(size, transport.MaxMessage)) != nil {
		end()
		return nil, transport.ErrBusy
	}
	return end, nil
}

// storeOffer stores the items of an offer, of which excess samples need the space of others.
func (r *Replicator) storeOffer(ctx context.Context, o transfers.Offer, excess int) (accepted bool, err error) {
	// Half of the time is left for the turn and the disk.
	ctx, cancel := context.WithTimeout(ctx, transport.KeepTime/2)
	defer cancel()
	switch {
	case o.LastResort: // even without an excess, because a pull may fill the store meanwhile
		err = r.findSparesAsLastResort(ctx, excess)
	case excess > 0:
		err = r.findSpares(ctx, excess)
	}
	if err != nil {
		return false, err
	}

	accepted, took, err := r.Dir.Samples().Keep(time.Now(), o)
	r.logAccepted(took)
	return accepted, err
}

// findSpares looks for n replicas with two witnesses, unless that has just failed.
func (r *Replicator) findSpares(ctx context.Context, n int) error {
	samples := r.Dir.Samples()
	crowded := time.Now().Before(r.keeper.crowdedUntil) && r.keeper.crowdedAt == samples.Revocations()
	if crowded {
		return nil
	}

	found, err := samples.FindSpares(ctx, time.Now(), r.newSender(true), n)
	if err == nil && found < n {
		r.keeper.crowdedUntil = time.Now().Add(crowdedRest)
		r.keeper.crowdedAt = samples.Revocations()
	}
	return err
}

// findSparesAsLastResort looks for n replicas with one witness. That witness may have crashed unnoticed, so only those count that
// have answered since the stop began, which has revoked the confirmations but not the inventories.
func (r *Replicator) findSparesAsLastResort(ctx context.Context, n int) error {
	samples := r.Dir.Samples()
	if r.keeper.refreshedAt != samples.Revocations() {
		samples.ForgetWitnesses()
		r.keeper.refreshedAt = samples.Revocations()
		r.fetchInventoriesBriefly(ctx)
	}
	_, err := samples.FindAnySpares(ctx, time.Now(), r.newSender(true), n)
	return err
}
