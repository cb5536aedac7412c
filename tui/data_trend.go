package tui

import (
	"math"

	"github.com/g2g-net/g2g/proto/adminpb"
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

		samples := s.past.window(p.GetId(), distances, s.slot(), slots)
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
