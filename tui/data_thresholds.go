package tui

import (
	"fmt"
	"math"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// Divergence thresholds, for data without a hash; see comparesHashes. They depend on the units of the data, which an
// application chooses to suit them.
const (
	driftThreshold    = 0.05
	divergedThreshold = 0.2
)

// diverged reports whether a running peer holds data of another kind than this node.
func diverged(p *adminpb.Peer) bool {
	return divergenceOf(p) >= divergedThreshold && running(p)
}

// divergedMinority returns the diverged peers, unless they are the majority.
func (p *snapshot) divergedMinority() []*adminpb.Peer {
	compared := peersWhere(p.GetPeers(), func(peer *adminpb.Peer) bool { return peer.Distance != nil && running(peer) })
	far := peersWhere(compared, diverged)
	if 2*len(far) > len(compared) {
		return nil
	}
	return far
}

// thresholdLevel names the range that a divergence is in.
func thresholdLevel(d float64) word {
	switch {
	case math.IsNaN(d):
		return unknownLevel
	case d >= divergedThreshold:
		return word{bad, "DIVERGED"}
	case d >= driftThreshold:
		return word{warn, "drift"}
	}
	return inSyncLevel
}

// thresholdBands groups the peers by divergence, most divergent first.
func (p *snapshot) thresholdBands() (bands []band) {
	compared := peersWhere(p.GetPeers(), func(peer *adminpb.Peer) bool { return peer.Distance != nil && !gone(peer) })
	// One divergence for each level, in display order: diverged, drift, unknown and in sync.
	for _, d := range []float64{divergedThreshold, driftThreshold, math.NaN(), 0} {
		level := thresholdLevel(d)
		peers := peersWhere(compared, func(peer *adminpb.Peer) bool { return thresholdLevel(p.currentDivergence(peer)) == level })
		bands = append(bands, band{level, divergenceText(p.meanDivergenceOf(peers)), peers})
	}
	return bands
}

// thresholdTrend returns the trend of the mean divergence, which is settled if the mean is in sync and not rising.
func (s *scene) thresholdTrend(mean float64) trend {
	const smallestChange = driftThreshold / 10
	t := s.trend(s.snap.GetPeers(), smallestChange)
	if mean < driftThreshold && t != rising {
		return settled
	}
	return t
}

// thresholdVerdict is the dataVerdict for data without a hash.
func thresholdVerdict(s *scene) phrase {
	mean := meanDivergence(s.snap.Snapshot)
	looksInSync := math.IsNaN(mean) || mean < driftThreshold
	switch self := s.snap.GetSelf(); {
	case looksInSync && percentReceived(self) != "": // a part of the data can resemble the whole
		return receivingVerdict(s)
	case math.IsNaN(mean):
		return noDataVerdict()
	case len(s.snap.outliers) > 0:
		return outlierVerdict(s.snap.outliers, divergenceText(divergenceOf(s.snap.outliers[0])))
	}

	level := thresholdLevel(mean)
	direction := s.thresholdTrend(mean)
	value := divergenceText(mean)
	st := bold | s.dataStyle(level.style)
	brief := phrase{say(0, word{st, level.text + " " + value + direction.arrow}), say(0, word{st, "data " + value + direction.arrow})}

	lost := s.snap.lost
	// The current data of the lost peers and of the inactive ones are unknown.
	inactive := peersWhere(s.snap.dataPeers(), func(p *adminpb.Peer) bool {
		return s.snap.isCurrent(p) && !p.GetActive() && p.Distance == nil
	})
	compared := max(0, lost.Known-len(lost.Peers)-len(inactive))
	switch {
	case direction == settled:
		return inSyncVerdict(compared, lost.Known)
	case lost.Majority:
		value += fmt.Sprintf(" (%d of %d)", compared, lost.Known)
		brief = phrase{say(0, word{st, fmt.Sprintf("%s (%d/%d)", level.text, compared, lost.Known)})}
	}

	return append(phrase{
		say(12, word{plain, "data "}, word{st, level.text + " " + value + ", " + direction.word}),
		say(4, word{plain, "data "}, word{st, level.text + " " + value + " " + direction.arrow}),
	}, brief...)
}
