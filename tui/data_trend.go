package tui

import (
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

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
