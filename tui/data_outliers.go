package tui

import (
	"math"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// outlierFactor is how many times the typical divergence makes a peer an outlier.
	outlierFactor = 4
	// minOutlierPeers is the number of lasting divergences that an outlier takes: its own, and two to compare it with.
	minOutlierPeers = 3
)

// relativeOutliers returns the peers whose divergence is several times that of most others. Only a peer that does not
// replicate can be one, because any other may just be catching up.
func (p *snapshot) relativeOutliers() []*adminpb.Peer {
	limit := outlierFactor * p.typicalDivergence()
	return peersWhere(p.peersWithSync(syncOff), func(peer *adminpb.Peer) bool { return divergenceOf(peer) >= limit })
}

// typicalDivergence returns a divergence that most peers do not exceed, or NaN if the peers provide no scale.
//
// A divergence is in the units of the data, so only other divergences show whether it is large. Those that are 0 or that
// replication is about to remove show nothing: next to them, a single missing sample would look enormous.
func (p *snapshot) typicalDivergence() float64 {
	var all, lasting []float64
	for _, peer := range p.dataPeers() {
		d := p.currentDivergence(peer)
		sync := p.syncOf(peer)
		if sync == syncSame {
			d = 0 // its data signature may lag behind its hash
		}
		if math.IsNaN(d) {
			continue
		}
		all = append(all, d)
		unreplicated := sync == syncOff || p.GetSelf().GetDataSync() == syncOff
		if unreplicated && d > roundingError {
			lasting = append(lasting, d)
		}
	}
	if len(lasting) < minOutlierPeers {
		return math.NaN()
	}
	return max(upperMedian(all), upperMedian(lasting))
}

// upperMedian sorts values, which must not be empty, and returns the first that more than half of them do not exceed.
func upperMedian(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}
