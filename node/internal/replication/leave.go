package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// maxFruitless is how many attempts in a row may place no sample before a handover gives up. A member can refuse once
// because another one is leaving at the same moment.
const maxFruitless = 3

// Kept counts the samples for which a handover has not left two copies.
type Kept struct {
	LastCopies   int // they may be on no running member
	Unreplicated int // they may be on only one of several
	Unshared     int // no other running member replicates
}

// HandOver makes sure that running members have copies of this node's samples, until ctx ends. It returns at once if the
// node does not replicate or is evicted. The node must be stopping.
func (r *Replicator) HandOver(ctx context.Context) Kept {
	if !r.replicatesSamples() {
		return Kept{}
	}

	// A large deletion holds the samples for longer than a stop may take.
	defer context.AfterFunc(ctx, r.Dir.Samples().Interrupt)()
	stat, err := r.Dir.Samples().Stat()
	if errors.Is(err, store.ErrInterrupted) {
		r.Log.Warn("stopping during a change of the samples, so none was handed over",
			"hint", "keep the data directory, or start the node again and run g2g wait --for replicated")
		return Kept{LastCopies: r.Dir.Samples().Usage().Count}
	}
	neverHadData := stat.Count == 0 && stat.Hash == 0
	if err != nil || neverHadData { // the heartbeat has reported any damage
		return Kept{}
	}

	if r.Dir.Samples().Usage().Partial { // only the inventories show how many copies fit
		r.fetchInventoriesBriefly(ctx)
	}
	kept := r.handOver(ctx, stat.Count, stat.Hash)
	if kept.LastCopies > 0 {
		r.Log.Warn("stopping with samples that may have no copy on a running member; they stay in the data directory", "samples", kept.LastCopies,
			"hint", "keep the data directory, or start the node again and run g2g wait --for replicated")
	}
	if kept.Unreplicated > 0 {
		r.Log.Warn("stopping with samples that may be on only one running member, for lack of time or space", "samples", kept.Unreplicated,
			"hint", "keep the data directory until g2g wait --for replicated has succeeded on the other members")
	}
	return kept
}

// handOver is HandOver for a store with a count and a hash.
func (r *Replicator) handOver(ctx context.Context, count int, hash uint64) Kept {
	// Within capacity, the active peers hold everything, and the node is connected to them already.
	onlyActive := !r.overCapacity.Load()
	sender := r.newSender(true)
	presumedToHoldAll := func(h gossip.SampleHolder) bool { return h.Reachable && !h.Offers && hash != 0 && h.DataHash == hash }
	lastCopies := count
	fruitless := 0
	for {
		known, isServer := r.knownHolders(ctx)
		if !isServer || slices.ContainsFunc(known.holders, presumedToHoldAll) {
			return Kept{}
		}

		included := lists.Filter(known.holders, func(h gossip.SampleHolder) bool { return h.Active || !h.Reachable || !onlyActive })
		census, err := r.Dir.Samples().HandOver(ctx, time.Now(), sender, targetsOf(included))
		if err != nil {
			r.Log.Error("failed to hand over samples", "error", err)
			return Kept{LastCopies: lastCopies}
		}

		askedAll := !known.expectsMore && len(included) == len(known.holders) && !slices.ContainsFunc(known.holders, isLeftOut)
		if askedAll && census.Answered+census.Failed == 0 {
			return Kept{Unshared: count}
		}
		if census.Single == 0 {
			return Kept{Unreplicated: census.Unreplicated}
		}

		// If the time ends during a census, that says less than the previous one.
		lastCopies = min(lastCopies, census.Single)
		fruitless++
		if census.Placed > 0 {
			fruitless = 0
		}
		if fruitless == maxFruitless || !base.Sleep(ctx, busyPause) {
			return Kept{LastCopies: lastCopies}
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
	admitsServer := func(record records.Admission) bool { return record.Chain.Mode() == pki.Server }

	// This fails only after a fatal error, when the node can call no member either.
	_ = r.Loop.DoWhenFree(context.WithoutCancel(ctx), func(now time.Time, m *gossip.Machine) {
		isServer = m != nil && m.Evicted(now) == "" && r.Self.MemberRecord().Mode == pki.Server
		if isServer {
			known.holders = m.SampleHolders()
			known.expectsMore = !r.Life.Settled.Reached() && slices.ContainsFunc(m.Expected(now), admitsServer)
		}
	})
	return known, isServer
}
