package replication

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transfers"
)

// capacityPatience is how long two full stores must differ before the node reports a shortfall. Until then, one of
// them may only be behind with a replacement.
const capacityPatience = 10 * time.Second

// capacityHint is the remedy for a network that holds more samples than a node can store.
const capacityHint = "back up the nodes that load data, or load fewer samples"

// checkCapacity records whether the network holds more samples than fit on a node. That is evident once this node and
// a peer are both full and still hold different samples.
func (f *fetcher) checkCapacity(now time.Time, source dataSource, candidates []transfers.Candidate) {
	if _, isSamples := source.(sampleSource); !isSamples || !f.fullAndDifferent(candidates) {
		f.fullSince = time.Time{}
		f.overCapacity.Store(false)
		return
	}
	if f.fullSince.IsZero() {
		f.fullSince = now
	}
	if now.Sub(f.fullSince) < capacityPatience || f.overCapacity.Load() {
		return
	}
	f.overCapacity.Store(true)
	f.warn("the network holds more samples than a node can store, so some may have no replica",
		"limit", store.MaxSamples, "hint", capacityHint)
}

// fullAndDifferent reports whether this node and one of the candidates are full, and have different hashes. A
// candidate of another dimension has a count of 0.
func (f *fetcher) fullAndDifferent(candidates []transfers.Candidate) bool {
	samples := f.Dir.Samples()
	own := samples.Hash()
	fullAndOther := func(c transfers.Candidate) bool { return c.Count == store.MaxSamples && c.Hash != 0 && c.Hash != own }
	if !slices.ContainsFunc(candidates, fullAndOther) {
		return false
	}
	stat, err := samples.Stat()
	return err == nil && stat.Count == store.MaxSamples // the heartbeat reports an error
}
