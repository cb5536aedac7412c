package replication

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/chans"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/trust/admissions"
	"github.com/g2g-net/g2g/pki"
)

// maxFruitless is how many attempts in a row may place no sample before a handover gives up. A member can refuse once
// because another one is leaving at the same moment.
const maxFruitless = 3

// HandOver gives the samples that may have no other copy to running members, until ctx ends. It returns how many remain.
// It returns 0 at once if the node does not replicate or is evicted, and as soon as no other member replicates. The node
// must be stopping.
func (r *Replicator) HandOver(ctx context.Context) (remaining int) {
	if !r.replicatesSamples() {
		return 0
	}
	stat, err := r.Dir.Samples().Stat()
	if err != nil || stat.Count == 0 { // the heartbeat has reported any damage
		return 0
	}

	remaining = r.handOver(ctx, stat.Count, stat.Hash)
	if remaining > 0 {
		r.Log.Warn("stopping with samples that may have no copy on a running member; they stay in the data directory", "samples", remaining,
			"hint", "keep the data directory, or start the node again and run g2g wait --for replicated")
	}
	return remaining
}

// handOver is HandOver for a store with a count and a hash.
func (r *Replicator) handOver(ctx context.Context, count int, hash uint64) (remaining int) {
	// Within capacity, the active peers hold everything, and the node is connected to them already.
	onlyActive := !r.overCapacity.Load()
	courier := r.newCourier(true)
	fruitless := 0
	for {
		holders, mayKnowAll := r.runningHolders(ctx)
		if slices.ContainsFunc(holders, func(h gossip.SampleHolder) bool { return r.isPresumedToHold(h, hash) }) {
			return 0
		}

		asked := lists.Filter(holders, func(h gossip.SampleHolder) bool { return h.Active || !onlyActive })
		census, err := r.Dir.Samples().HandOver(ctx, time.Now(), courier, offerRecipients(asked))
		if err != nil {
			r.Log.Error("failed to hand over samples", "error", err)
			return count
		}
		// If the time ends during a census, that says less than the previous one.
		count = min(count, census.Single)

		askedAll := mayKnowAll && len(asked) == len(holders) && !slices.ContainsFunc(holders, isLeftOut)
		isAlone := askedAll && census.Answered+census.Failed == 0
		if count == 0 || isAlone {
			return 0
		}

		fruitless++
		if census.Placed > 0 {
			fruitless = 0
		}
		if fruitless == maxFruitless {
			return count
		}
		if !chans.Sleep(ctx, busyPause) {
			return count
		}
		onlyActive = false
	}
}

// isLeftOut reports whether a member may replicate, but cannot be asked to take samples.
func isLeftOut(h gossip.SampleHolder) bool { return mayReplicate(h) && (!h.Reachable || !h.Offers) }

// runningHolders returns the members that are not known to have stopped, or none if this node is evicted. It also reports
// whether those may be all, which is false if the node has only just started and expects more. It works after ctx has ended.
func (r *Replicator) runningHolders(ctx context.Context) (holders []gossip.SampleHolder, mayKnowAll bool) {
	mayKnowAll = true
	isServer := func(record admissions.Record) bool { return record.Chain.Mode() == pki.Server }

	// This fails only after a fatal error, when the node can call no member either.
	_ = r.Loop.DoWhenFree(context.WithoutCancel(ctx), func(now time.Time, m *gossip.Machine) {
		if m == nil || m.Evicted(now) != "" || r.Self.Contact().Mode != pki.Server {
			return
		}
		holders = m.SampleHolders()
		mayKnowAll = r.Life.Settled.Reached() || !slices.ContainsFunc(m.Expected(now), isServer)
	})
	return lists.Filter(holders, func(h gossip.SampleHolder) bool { return !h.State.Fallen() }), mayKnowAll
}

// isPresumedToHold reports whether a member has gossiped a hash, and the node must take its word because it cannot ask.
func (r *Replicator) isPresumedToHold(h gossip.SampleHolder, hash uint64) bool {
	canAsk := h.Offers && r.Settings().Stop.Timeout > 0
	return !canAsk && h.Reachable && hash != 0 && h.DataHash == hash
}
