package tui

import (
	"math"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The levels of a peer's data if the node compares hashes.
var (
	outlierLevel = word{bad, "outlier"}
	differsLevel = word{warn, "differs"}
	offLevel     = word{plain, "off"}
	unknownLevel = word{dim, "unknown"}
	inSyncLevel  = word{good, "in sync"}
)

// syncOf returns how a peer's data compare with this node's, as one of the values of data_sync.
func (p *snapshot) syncOf(peer *adminpb.Peer) string {
	sync := peer.GetDataSync()
	known := sync == syncSame || sync == syncDifferent || sync == syncOff
	if !known || !p.isCurrent(peer) {
		return syncUnknown
	}
	return sync
}

// dataPeers returns the peers that may hold data: the servers, except those that are not expected back.
func (p *snapshot) dataPeers() []*adminpb.Peer {
	return peersWhere(p.GetPeers(), func(peer *adminpb.Peer) bool {
		ended := peer.GetShortLived() && !running(peer)
		return peer.GetMode() != "client" && !gone(peer) && !ended
	})
}

// peersWithSync returns the data peers that have the given value of data_sync.
func (p *snapshot) peersWithSync(sync string) []*adminpb.Peer {
	return peersWhere(p.dataPeers(), func(peer *adminpb.Peer) bool { return p.syncOf(peer) == sync })
}

// hashLevel returns the level of a peer's data.
func (p *snapshot) hashLevel(peer *adminpb.Peer) word {
	switch sync := p.syncOf(peer); {
	case slices.Contains(p.outliers, peer):
		return outlierLevel
	case sync == syncSame:
		return inSyncLevel
	case sync == syncDifferent:
		return differsLevel
	case sync == syncOff:
		return offLevel
	}
	return unknownLevel
}

// hashBands groups the data peers by level, the most serious first.
func (p *snapshot) hashBands() (bands []band) {
	all := p.dataPeers()
	for _, level := range []word{outlierLevel, differsLevel, offLevel, unknownLevel, inSyncLevel} {
		peers := peersWhere(all, func(peer *adminpb.Peer) bool { return p.hashLevel(peer) == level })
		value := divergence(level, p.meanDivergenceOf(peers))
		if level == unknownLevel { // at most some of these peers have a divergence
			value = "-"
		}
		bands = append(bands, band{level, value, peers})
	}
	return bands
}

// divergence formats the divergence of data at a level. Only data that are in sync show 0.00, which they do even while
// their data signatures lag behind their hashes.
func divergence(level word, d float64) string {
	switch {
	case level == inSyncLevel:
		return divergenceText(0)
	case d >= 0 && d < 0.005:
		return "<0.01"
	}
	return divergenceText(d)
}

// hashDetails describes a peer's data for its page.
func (p *snapshot) hashDetails(peer *adminpb.Peer) word {
	details := p.hashLevel(peer)
	d := p.currentDivergence(peer)
	suffix := ""
	if !math.IsNaN(d) {
		suffix = ", divergence " + divergence(details, d)
	}

	switch details {
	case inSyncLevel:
		details.text += ", same hash"
	case outlierLevel:
		details.text += ", replication off" + suffix
	case offLevel:
		details.text = "replication off" + suffix
	case differsLevel:
		if suffix == "" {
			suffix = ", no divergence: one node is empty or has another dimension"
		}
		details.text += suffix
	default:
		if running(peer) && !peer.GetActive() {
			suffix = ", only active peers are compared"
		}
		details.text += suffix
	}
	return details
}
