package tui

import (
	"cmp"
	"math"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// The values of data_sync in the admin API.
const (
	syncSame      = "same"
	syncDifferent = "different"
	syncOff       = "off"
	syncUnknown   = "unknown"
)

// roundingError is the largest divergence that rounding causes between nodes with the same samples.
const roundingError = 1e-4

// hasData reports whether this node has samples, expects or lacks some, or can compare any.
func hasData(s *adminpb.Snapshot) bool {
	self := s.GetSelf()
	comparable := slices.ContainsFunc(s.GetPeers(), func(p *adminpb.Peer) bool { return p.Distance != nil })
	return self.GetSignature().GetCount() > 0 || self.GetDataExpected() > 0 || self.GetDataSync() == syncDifferent || comparable
}

// comparesHashes reports whether the verdicts on data come from content hashes. They come from thresholds of the divergence
// only for a recording that has no hashes, and for an application that publishes a data signature without one.
func comparesHashes(s *adminpb.Snapshot) bool {
	self := s.GetSelf()
	if self.GetDataSync() == "" {
		return false
	}
	// A node that stores samples also lacks a hash while it is empty, and while it is stalled because it cannot read them.
	empty := self.GetSignature().GetCount() == 0
	stalled := slices.ContainsFunc(self.GetFindings(), func(f *adminpb.Finding) bool { return health.Kind(f.GetKind()) == health.Stalled })
	return self.GetDataHash() != "" || empty || stalled
}

// isCurrent reports whether a peer is running and has not gone silent. Otherwise its data may have changed unnoticed.
func (p *snapshot) isCurrent(peer *adminpb.Peer) bool {
	return running(peer) && !slices.Contains(p.lost.Peers, peer)
}

// currentDivergence returns a peer's divergence, or NaN if it is unknown or out of date.
func (p *snapshot) currentDivergence(peer *adminpb.Peer) float64 {
	if !p.isCurrent(peer) {
		return math.NaN()
	}
	return divergenceOf(peer)
}

// meanDivergenceOf returns the mean of the peers' current divergences, or NaN if none has one.
func (p *snapshot) meanDivergenceOf(peers []*adminpb.Peer) float64 {
	sum := 0.0
	n := 0
	for _, peer := range peers {
		if d := p.currentDivergence(peer); !math.IsNaN(d) {
			sum += d
			n++
		}
	}
	return sum / float64(n)
}

// outliersOf returns the peers whose data stand out from the others', the farthest first.
func outliersOf(p *snapshot) (outliers []*adminpb.Peer) {
	if p.byHash {
		outliers = p.relativeOutliers()
	} else {
		outliers = p.divergedMinority()
	}
	slices.SortStableFunc(outliers, func(a, b *adminpb.Peer) int { return cmp.Compare(divergenceOf(b), divergenceOf(a)) })
	return outliers
}

// dataNeedsAttention reports whether a peer's data put it at the top of the table. A differing hash does not, because
// every load would then reorder the rows.
func (p *snapshot) dataNeedsAttention(peer *adminpb.Peer) bool {
	if p.byHash {
		return slices.Contains(p.outliers, peer)
	}
	return diverged(peer)
}

// dataCell returns a peer's entry in the DATA column. It is a word, because a divergence means little without the
// explanation that the peer's page and the data panel have space for.
func dataCell(s *scene, peer *adminpb.Peer) word {
	level := thresholdLevel(s.snap.currentDivergence(peer))
	if s.snap.byHash {
		level = s.snap.hashLevel(peer)
	}

	switch {
	case level == unknownLevel:
		return word{dim, "-"}
	case level == inSyncLevel && s.snap.byHash:
		return word{plain, "same"}
	case level == inSyncLevel:
		return word{plain, "similar"}
	case level == differsLevel && s.syncing(s.snap.currentDivergence(peer)):
		return word{plain, "syncing"}
	case level.style == bad:
		return word{bold | bad, level.text}
	}
	return s.dataWord(level)
}

// peersWhere returns the peers that satisfy keep, in a new slice.
func peersWhere(peers []*adminpb.Peer, keep func(*adminpb.Peer) bool) []*adminpb.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *adminpb.Peer) bool { return !keep(p) })
}
