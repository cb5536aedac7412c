package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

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

// A trend is the direction in which divergence is moving.
type trend struct{ word, arrow string }

var (
	steady  = trend{"steady", "→"}
	settled = trend{"steady", "="}
	falling = trend{"converging", "↓"}
	rising  = trend{"diverging", "↑"}
)

// trend returns the trend of the peers' divergence over ten seconds or, if that is steady, over a minute.
func (s *scene) trend(peers []*adminpb.Peer, smallestChange float64) trend {
	if t := s.trendOf(peers, 10, smallestChange); t != steady {
		return t
	}
	return s.trendOf(peers, minute, smallestChange)
}

// hashTrend returns the trend of data that have a hash. Their units are arbitrary, so any change above rounding counts.
func (s *scene) hashTrend(peers []*adminpb.Peer) trend { return s.trend(peers, roundingError) }

// trendOf compares the divergence of the running peers in the first and last thirds of the given number
// of slots. It ignores peers that lack samples in either third.
func (s *scene) trendOf(peers []*adminpb.Peer, slots int, smallestChange float64) trend {
	before := 0.0
	after := 0.0
	n := 0
	for _, p := range peers {
		if p.Distance == nil || p.GetMode() == "client" || !running(p) {
			continue
		}

		samples := s.past.window(p.GetId(), divergences, s.slot(), slots)
		early, late := meanOf(samples[:slots/3]), meanOf(samples[slots-slots/3:])
		if !math.IsNaN(early + late) { // the sum is NaN if either mean is
			before += early
			after += late
			n++
		}
	}

	before, after = before/float64(n), after/float64(n)
	// Without any peers, both means are NaN, and the trend is steady.
	// A change counts if it exceeds both 5% and smallestChange.
	switch margin := max(before/20, smallestChange); {
	case after < before-margin:
		return falling
	case after > before+margin:
		return rising
	}
	return steady
}

// catchUpTime is how long data may differ without any sign of progress before that is a warning. A trend takes several
// seconds to show, and small differences are gone before it does.
const catchUpTime = 30 * time.Second

// converging reports whether the differences in the data are part of normal replication: they are shrinking, are being
// transferred as fast as data.rate allows, or are too recent to judge.
func (s *scene) converging() bool {
	self := s.snap.GetSelf()
	if self.GetDataOverCapacity() {
		return false
	}
	if !s.snap.byHash {
		return s.thresholdTrend(meanDivergence(s.snap.Snapshot)) == falling
	}

	// The peers that have caught up count too, because a single peer's divergence can rise on the way.
	differing := s.snap.peersWithSync(syncDifferent)
	switch s.hashTrend(slices.Concat(differing, s.snap.peersWithSync(syncSame))) {
	case falling:
		return true
	case rising:
		return false
	}

	if self.GetTakeLimited() || self.GetGiveLimited() {
		return true
	}
	if len(differing) == 0 { // the peer is not listed, so only the node's own age is known
		return health.Millis(self.GetUptimeMs()) < catchUpTime
	}
	return !slices.ContainsFunc(differing, s.hasDifferedForLong)
}

// syncing reports whether data with the given divergence are expected to become the same. Without a divergence, the
// dimensions may differ, which replication cannot resolve.
func (s *scene) syncing(divergence float64) bool { return !math.IsNaN(divergence) && s.converging() }

// hasDifferedForLong reports whether a peer has been known for catchUpTime, and has differed in every snapshot of that time.
func (s *scene) hasDifferedForLong(peer *adminpb.Peer) bool {
	knownFor := health.Millis(min(s.snap.GetSelf().GetUptimeMs(), s.snap.GetTimeMs()-peer.GetFirstSeenMs()))
	recent := s.past.window(peer.GetId(), undisputed, s.slot(), int(catchUpTime/step))
	return knownFor >= catchUpTime && len(finite(recent)) == 0
}

// dataStyle returns the style in which to show a difference in the data. It is st, without the color of a warning while the
// data are converging. They are not in sync yet, so it does not get the color of success either.
func (s *scene) dataStyle(st style) style {
	if st&colorMask == warn && s.converging() {
		return st &^ colorMask
	}
	return st
}

// dataWord returns w in its dataStyle.
func (s *scene) dataWord(w word) word { return word{s.dataStyle(w.style), w.text} }
