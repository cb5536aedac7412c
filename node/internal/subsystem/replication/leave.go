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

// HandOver gives the samples that may have no other copy to running members, until ctx ends. It returns how many remain, or
// how many the node keeps because no other running member replicates. It returns at once if the node does not replicate or
// is evicted. The node must be stopping.
func (r *Replicator) HandOver(ctx context.Context) (lastCopies, unshared int) {
	if !r.replicatesSamples() {
		return 0, 0
	}
	stat, err := r.Dir.Samples().Stat()
	neverHadData := stat.Count == 0 && stat.Hash == 0
	if err != nil || neverHadData { // the heartbeat has reported any damage
		return 0, 0
	}

	lastCopies, isAlone := r.handOver(ctx, stat.Count, stat.Hash)
	if isAlone {
		return 0, stat.Count
	}
	if lastCopies > 0 {
		r.Log.Warn("stopping with samples that may have no copy on a running member; they stay in the data directory", "samples", lastCopies,
			"hint", "keep the data directory, or start the node again and run g2g wait --for replicated")
	}
	return lastCopies, 0
}

// handOver is HandOver for a store with a count and a hash.
func (r *Replicator) handOver(ctx context.Context, count int, hash uint64) (lastCopies int, isAlone bool) {
	// Within capacity, the active peers hold everything, and the node is connected to them already.
	onlyActive := !r.overCapacity.Load()
	sender := r.newSender(true)
	reportsTheSame := func(h gossip.SampleHolder) bool { return h.Reachable && hash != 0 && h.DataHash == hash }
	presumedToHoldAll := func(h gossip.SampleHolder) bool { return reportsTheSame(h) && !h.Offers }
	fruitless := 0
	for {
		known, isServer := r.knownHolders(ctx)
		if !isServer || slices.ContainsFunc(known.holders, presumedToHoldAll) {
			return 0, false
		}

		included := lists.Filter(known.holders, func(h gossip.SampleHolder) bool { return h.Active || !h.Reachable || !onlyActive })
		// If two members report the same samples, the stop does not wait for the slower one to confirm that.
		twice := lists.Count(included, reportsTheSame) < 2
		census, err := r.Dir.Samples().HandOver(ctx, time.Now(), sender, targetsOf(included), twice)
		if err != nil {
			r.Log.Error("failed to hand over samples", "error", err)
			return count, false
		}
		if census.Double > 0 {
			r.Log.Warn("stopping with samples that may have only one copy on the running members", "samples", census.Double,
				"hint", "run g2g wait --for replicated on the other members before you remove this node's data directory")
		}
		// If the time ends during a census, that says less than the previous one.
		count = min(count, census.Single)

		askedAll := !known.expectsMore && len(included) == len(known.holders) && !slices.ContainsFunc(known.holders, isLeftOut)
		isAlone = askedAll && census.Answered+census.Failed == 0
		if count == 0 || isAlone {
			return 0, isAlone
		}

		fruitless++
		if census.Placed > 0 {
			fruitless = 0
		}
		if fruitless == maxFruitless {
			return count, false
		}
		if !chans.Sleep(ctx, busyPause) {
			return count, false
		}
		onlyActive = false
	}
}

// isLeftOut reports whether a member may be running and replicating, but cannot be asked to take samples.
func isLeftOut(h gossip.SampleHolder) bool {
	canBeAsked := h.Reachable && h.Offers
	return !canBeAsked && !h.State.Fallen() && mayReplicate(h)
}

// A lastView is what a stopping node knows about the other servers.
type lastView struct {
	holders     []gossip.SampleHolder
	expectsMore bool // the node has only just started, and has not heard from all of them
}

// knownHolders returns the view, and whether this node is a server-mode member. It works after ctx has ended.
func (r *Replicator) knownHolders(ctx context.Context) (known lastView, isServer bool) {
	admitsServer := func(record admissions.Record) bool { return record.Chain.Mode() == pki.Server }

	// This fails only after a fatal error, when the node can call no member either.
	_ = r.Loop.DoWhenFree(context.WithoutCancel(ctx), func(now time.Time, m *gossip.Machine) {
		isServer = m != nil && m.Evicted(now) == "" && r.Self.Contact().Mode == pki.Server
		if isServer {
			known.holders = m.SampleHolders()
			known.expectsMore = !r.Life.Settled.Reached() && slices.ContainsFunc(m.Expected(now), admitsServer)
		}
	})
	return known, isServer
}
