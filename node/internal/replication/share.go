package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
)

// minSpace is the fraction of its capacity that a node's own samples must leave free for it to keep a share. Other
// members would otherwise rely on it for replicas that it cannot store.
const minSpace = 0.1

// distantRest is how long a node rests from a distant peer after a round, for each member in its view. However often
// the members change, it thus starts at most about one such round per distantRest.
const distantRest = time.Second

// placement is what the fetcher knows about where samples belong.
type placement struct {
	roster     roster
	holders    []gossip.SampleHolder // as of the last review
	members    *store.Members        // as the store knows them; nil until then
	nextReview time.Time
	trimmed    int  // replicas that were dropped for a lowered capacity, and are not logged yet
	diskFull   bool // the last attempt to store samples failed for lack of disk space
}

// Shares reports whether a node with the given settings keeps a share of the network's samples.
func (r *Replicator) Shares(cfg config.Config) bool {
	return cfg.Data.Rate > 0 && cfg.Signature.Source == config.SourceData && !r.noSpace.Load()
}

// reviewShare tells the members whether this node has space, and the store about the members. It locks the store only
// if something has changed, so that an idle node does not wait for a slow disk here.
func (f *fetcher) reviewShare(ctx context.Context, now time.Time) {
	if f.Settings().Signature.Source != config.SourceData {
		return
	}
	samples := f.Dir.Samples()
	usage, capacity := samples.Usage(), samples.Capacity()

	free := capacity - (usage.Count - usage.Received)
	noSpace := f.diskFull || float64(free) < minSpace*float64(capacity)
	if f.noSpace.Swap(noSpace) != noSpace {
		advertise := func(_ time.Time, m *gossip.Machine) { m.KeepShare(f.Shares(*f.Settings())) }
		if f.Loop.Do(ctx, advertise) != nil {
			f.noSpace.Store(!noSpace) // the next review tries again
		}
	}

	// The members matter only to a store that holds or fetches replicas.
	if (usage.Received == 0 && len(f.peers) == 0) || now.Before(f.nextReview) {
		return
	}
	if err := f.updateMembers(ctx, now); err != nil {
		f.Log.Debug("failed to update the members that share the samples", "error", err) // the heartbeat reports damage
		return
	}
	f.nextReview = now.Add(pollEvery)

	if (usage.Count > capacity && usage.Received > 0) || f.trimmed > 0 {
		f.trim(ctx, now)
	}
}

// updateMembers applies the current view to the roster, and passes any change on to the store.
func (f *fetcher) updateMembers(ctx context.Context, now time.Time) error {
	samples := f.Dir.Samples()
	if f.roster.members == nil {
		saved, err := samples.SavedMembers()
		if err != nil {
			return err
		}
		f.roster.restore(now, saved)
	}

	before := f.holders
	var wholeView bool
	err := f.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		f.holders = m.SampleHolders()
		wholeView = m.Whole(now)
	})
	if err != nil {
		return err
	}

	if f.overCapacity.Load() && anyShrank(before, f.holders) {
		samples.OutdateCensus()
	}

	members := f.roster.update(now, f.holders)
	members.Partial = !wholeView
	if f.members != nil && sameMembers(members, *f.members) {
		return nil
	}
	f.members = &members
	return samples.SetMembers(now, members) // they apply even if they cannot be saved
}

func sameMembers(a, b store.Members) bool {
	return slices.Equal(a.Sharing, b.Sharing) && slices.Equal(a.Running, b.Running) && a.Partial == b.Partial
}

// recordStored notes whether the disk has accepted the samples of a transfer.
func (f *fetcher) recordStored(fresh int, err error) {
	if errors.Is(err, store.ErrNoRoom) {
		f.diskFull = true
	} else if fresh > 0 {
		f.diskFull = false
	}
}

// worthAsking returns the peers from which a transfer of samples could achieve anything. While the network's samples
// fit, those are the active peers.
//
// Over capacity, a sample passes only through the peers that keep it, so the node also fetches from the distant
// members of its view. Hashes never match then, so it leaves out the peers whose samples it has already examined.
func (f *fetcher) worthAsking(now time.Time, active []transfers.Candidate) []transfers.Candidate {
	if !f.overCapacity.Load() {
		for _, p := range f.peers {
			p.samples.OverCapacity = false
		}
		return active
	}

	candidates := slices.Concat(active, f.distantPeers(now, active))
	pulls := make([]*store.Pull, len(candidates))
	for i, c := range candidates {
		pulls[i] = &f.stateOf(c).samples
		pulls[i].OverCapacity = true
	}
	unfinished, err := f.Dir.Samples().Unfinished(now, pulls)
	if err != nil {
		return active // the transfer reports the error
	}

	var worth []transfers.Candidate
	for i, c := range candidates {
		onlyPolling := c.Hash == 0 && !c.Distant // nothing else shows whether such a peer has changed
		if unfinished[i] || onlyPolling {
			c.Unfinished = !onlyPolling
			worth = append(worth, c)
		}
	}
	return worth
}

// distantPeers returns the members other than the active peers that are not resting.
func (f *fetcher) distantPeers(now time.Time, active []transfers.Candidate) (peers []transfers.Candidate) {
	rest := time.Duration(len(f.holders)) * distantRest
	for _, h := range f.holders {
		isActive := h.Active || slices.ContainsFunc(active, func(c transfers.Candidate) bool { return c.ID == h.ID })
		if isActive || h.State != view.Alive || !h.Reachable {
			continue
		}
		if p := f.peers[h.ID]; p == nil || now.Sub(p.endedAt) >= rest {
			peers = append(peers, h.Candidate)
		}
	}
	return peers
}
