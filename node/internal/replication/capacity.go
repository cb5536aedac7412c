package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/store"
)

// capacityHint is the remedy for a network that holds more samples than a node can store.
const capacityHint = "raise data.capacity, back up the nodes that load data, or load fewer samples"

// checkCapacity records whether the network holds more samples than fit on a node. That is evident once this node has
// declined a sample, or once it and a peer hold different samples although the one that has fewer is full.
func (f *fetcher) checkCapacity(source dataSource, candidates []transfers.Candidate) {
	_, isSamples := source.(sampleSource)
	f.overCapacity.Store(isSamples && (f.Dir.Samples().Usage().Partial || f.lacksCapacity(candidates)))
}

// lacksCapacity reports whether capacity keeps this node and one of the candidates from holding the same samples.
func (f *fetcher) lacksCapacity(candidates []transfers.Candidate) bool {
	samples := f.Dir.Samples()
	usage := samples.Usage()
	full := usage.Count >= samples.Capacity()
	count := uint64(usage.Count) //nolint:gosec // not negative
	differing := f.differingPeers(samples.Hash(), candidates)
	return slices.ContainsFunc(differing, func(c transfers.Candidate) bool { return smallerIsFull(count, full, c) })
}

// smallerIsFull reports whether, of this node and a peer, one that has no more samples than the other is full. If only
// the larger one is, the smaller may still be fetching. A peer of another dimension has a count of 0.
func smallerIsFull(count uint64, full bool, peer transfers.Candidate) bool {
	peerFull := peer.Count >= cmp.Or(peer.Capacity, store.MaxSamples)
	return (full && count <= peer.Count) || (peerFull && peer.Count <= count)
}

// differingPeers returns the candidates that hold other samples than those with the hash own. Differing hashes are not
// enough, because they also differ until every node has heard of a change and has reported that. A transfer must have
// shown other samples under the same manifests.
func (f *fetcher) differingPeers(own uint64, candidates []transfers.Candidate) (differing []transfers.Candidate) {
	for _, c := range candidates {
		p := f.peers[c.ID]
		if p == nil {
			continue
		}
		if c.Hash == own {
			p.otherSamples = false // the nodes have converged since that transfer
		}
		if p.otherSamples {
			differing = append(differing, c)
		}
	}
	return differing
}

// DeclaredCapacity returns data.capacity as a member record states it, which is 0 for the default.
func DeclaredCapacity(cfg config.Config) uint32 {
	if cfg.Data.Capacity == store.MaxSamples {
		return 0
	}
	return uint32(cfg.Data.Capacity) //nolint:gosec // at most store.MaxCapacity
}

// trim drops some of the replicas that exceed a lowered capacity. It stops after pollEvery, because what is safe to drop
// depends on the members, which the next review updates.
func (f *fetcher) trim(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, pollEvery)
	defer cancel()
	samples := f.Dir.Samples()
	dropped, err := samples.Trim(ctx, now)
	f.trimmed += dropped

	switch {
	case err == nil && f.trimmed > 0:
		f.Log.Info("dropped replicas that exceed data.capacity", "samples", f.trimmed, "limit", samples.Capacity())
		f.trimmed = 0
	case err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrLoading):
		f.warn("failed to drop the replicas that exceed data.capacity", "error", err)
	}
}
