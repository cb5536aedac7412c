package replication

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const (
	// censusRest is how long a node rests after a census, for each member that it has asked, and once more.
	censusRest = 200 * time.Millisecond
	// followUp is how long after the census of a stop or a load a node takes another. A handover can last that long, and
	// both can displace second copies.
	followUp = 30 * time.Second
	// maxCensusRest is how often a census is repeated without a cause. Changes of distant members show no sooner.
	maxCensusRest = time.Hour

	// capacityPatience is how long samples must lack another copy before the node reports that. A census usually finds or
	// places one sooner, and a peer's count may be from before a deletion.
	capacityPatience = 10 * time.Second
)

// censusSchedule is what the fetcher knows about the censuses of a node that is over capacity.
type censusSchedule struct {
	running    chan censusResult // receives the result of the census in progress; else nil
	stopCensus context.CancelFunc

	// Of the last census:
	stamp  store.CensusStamp
	others uint64 // see hashOfHolders
	ended  time.Time
	rest   time.Duration // how long the next one waits at least
	retry  time.Duration // how long it waits at most

	needsFollowUp bool

	failingSince time.Time // since when censuses have not been successful; else zero
	doubtedSince time.Time // since when samples may lack another copy; else zero
}

type censusResult struct {
	store.Census
	complete bool // no member that keeps a share had to be left out
	err      error
}

// isReplicated reports whether a census has shown that this node's samples and deletions have reached other members, and
// still holds.
func (r *Replicator) isReplicated() bool {
	stamp, samples := r.replicatedAt.Load(), r.Dir.Samples()
	return stamp != nil && *stamp == samples.CensusStamp() && samples.Hash() != 0
}

// Recheck withdraws the result of the last census until a new one has ended. A member may have crashed or dropped its
// replicas unnoticed since.
func (r *Replicator) Recheck() { r.Dir.Samples().OutdateCensus() }

// reviewCensus records the result of a census that has ended, and starts one if that is due.
func (f *fetcher) reviewCensus(ctx context.Context, now time.Time) {
	if !f.overCapacity.Load() {
		f.endCensuses()
		return
	}
	if f.stopCensus == nil { // nothing is known yet
		f.doubtedSince = now
	}

	select {
	case result := <-f.running:
		f.recordCensus(now, result)
	default:
	}
	f.reportDoubt(now)

	stamp, others := f.Dir.Samples().CensusStamp(), hashOfHolders(f.holders)
	wait := f.retry
	if f.needsFollowUp {
		wait = min(wait, followUp)
	}
	if stamp != f.stamp || others != f.others {
		wait = f.rest
	}
	if f.running != nil || now.Sub(f.ended) < wait {
		return
	}

	if stamp != f.stamp {
		f.failingSince = time.Time{}
		f.needsFollowUp = true
	} else if now.Sub(f.ended) >= followUp {
		f.needsFollowUp = false
	}
	f.stamp = stamp
	f.others = others
	f.startCensus(ctx, now)
}

// endCensuses stops any census, and forgets the earlier ones.
func (f *fetcher) endCensuses() {
	if f.stopCensus != nil {
		f.stopCensus()
	}
	f.censusSchedule = censusSchedule{}
	f.replicatedAt.Store(nil)
	f.unreplicated.Store(false)
}

// hashOfHolders returns a hash of which members are reachable, and which are late.
func hashOfHolders(holders []gossip.SampleHolder) (hash uint64) {
	for _, h := range holders {
		if h.Reachable {
			hash += signature.Mix(h.ID.Prefix())
		} else if h.State == view.Late {
			hash += h.ID.Prefix()
		}
	}
	return hash
}

// anyShrank reports whether a member has fewer samples than before. Moving a share changes no count and takes no sample
// below two copies, but deleting replicas or lowering the capacity does both.
func anyShrank(before, after []gossip.SampleHolder) bool {
	stored := make(map[pki.ID]uint64, len(before))
	for _, h := range before {
		stored[h.ID] = h.Stored
	}
	return slices.ContainsFunc(after, func(h gossip.SampleHolder) bool { return h.Stored < stored[h.ID] })
}

// startCensus takes a census in the background, because placing samples can take minutes.
func (f *fetcher) startCensus(ctx context.Context, now time.Time) {
	members := targetsOf(f.holders)
	result := censusResult{complete: !slices.ContainsFunc(f.holders, cannotBeAsked)}
	done := make(chan censusResult, 1)
	f.running = done
	ctx, f.stopCensus = context.WithCancel(ctx)

	r := f.Replicator
	r.Loop.Go(func() {
		if r.Dir.Samples().Usage().Partial { // only the inventories show whether space is scarce
			r.fetchInventories(ctx)
		}
		result.Census, result.err = r.Dir.Samples().TakeCensus(ctx, now, r.newSender(false), members)
		done <- result
	})
}

// targetsOf sorts out the members that may answer an offer, and those that may have stopped.
func targetsOf(holders []gossip.SampleHolder) (members store.Targets) {
	for _, h := range holders {
		if !h.Reachable {
			members.Absent = append(members.Absent, h.ID)
		} else if h.Offers {
			members.Asked = append(members.Asked, h.ID)
		}
	}
	return members
}

// cannotBeAsked reports whether a member that may hold samples is late, or answers no offers. One that stays unreachable
// is excused, as it is within capacity.
func cannotBeAsked(h gossip.SampleHolder) bool {
	return mayReplicate(h) && (h.State == view.Late || (h.Reachable && !h.Offers))
}

// mayReplicate reports whether a member keeps a share, or at least has data.
func mayReplicate(h gossip.SampleHolder) bool { return h.Shares || h.DataHash != 0 }

// recordCensus publishes the result of a census, and schedules the next.
func (f *fetcher) recordCensus(now time.Time, result censusResult) {
	f.stopCensus()
	f.running = nil
	if result.err != nil {
		f.Log.Debug("failed to look for other copies of the samples", "error", result.err) // the heartbeat reports damage
	}

	allHaveCopies := result.err == nil && result.Single == 0
	switch {
	case allHaveCopies:
		f.doubtedSince = time.Time{}
	case f.doubtedSince.IsZero():
		f.doubtedSince = now
	}

	f.ended = now
	f.rest = time.Duration(1+result.Answered+result.Failed) * censusRest
	allAgree := result.Answered > 0 && result.Failed == 0 && result.Behind == 0
	if allHaveCopies && allAgree {
		f.failingSince = time.Time{}
		f.retry = maxCensusRest
	} else {
		// Waiting half as long as the trouble has lasted makes the retries rarer and rarer.
		f.failingSince = cmp.Or(f.failingSince, now)
		f.retry = min(max(f.rest, now.Sub(f.failingSince)/2), maxCensusRest)
	}

	if allHaveCopies && allAgree && result.complete {
		f.replicatedAt.Store(&result.Stamp)
	} else {
		f.replicatedAt.Store(nil)
	}
}

// reportDoubt reports samples that have lacked another copy for capacityPatience. That is not a finding, because a network
// may hold more samples than it can replicate, and g2g wait --for healthy must keep passing.
func (f *fetcher) reportDoubt(now time.Time) {
	lasting := !f.doubtedSince.IsZero() && now.Sub(f.doubtedSince) >= capacityPatience
	if wasReported := f.unreplicated.Swap(lasting); lasting && !wasReported {
		f.warn("the network holds more samples than a node can store, and some may have no replica",
			"limit", f.Dir.Samples().Capacity(), "hint", capacityHint)
	}
}
