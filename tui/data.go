package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// Divergence thresholds. A few hundred samples of the same data diverge by less than
// driftThreshold. From divergedThreshold on, the data are of a different kind.
const (
	driftThreshold    = 0.05
	divergedThreshold = 0.2
)

// hasData reports whether this node has samples, expects some, or can compare any.
func hasData(s *adminpb.Snapshot) bool {
	return s.GetSelf().GetSignature().GetCount() > 0 || s.GetSelf().GetDataExpected() > 0 ||
		slices.ContainsFunc(s.GetPeers(), func(p *adminpb.Peer) bool { return p.Distance != nil })
}

// currentDistance returns a peer's divergence. It returns NaN if the peer is not running or has gone
// silent, because its data may then have changed unnoticed.
func (p *snapshot) currentDistance(peer *adminpb.Peer) float64 {
	if !running(peer) || slices.Contains(p.lost.Peers, peer) {
		return math.NaN()
	}
	return distanceOf(peer)
}

// diverged reports whether a running peer holds data of another kind than this node.
func diverged(p *adminpb.Peer) bool {
	return distanceOf(p) >= divergedThreshold && running(p)
}

// outliers returns the diverged peers, the farthest first, unless they are the majority.
func (p *snapshot) outliers() (outliers []*adminpb.Peer) {
	compared := 0
	for _, peer := range p.GetPeers() {
		if peer.Distance != nil && running(peer) {
			compared++
		}
		if diverged(peer) {
			outliers = append(outliers, peer)
		}
	}
	if 2*len(outliers) > compared {
		return nil
	}
	slices.SortStableFunc(outliers, func(a, b *adminpb.Peer) int { return cmp.Compare(distanceOf(b), distanceOf(a)) })
	return outliers
}

// levelOf names the range that a divergence is in.
func levelOf(d float64) word {
	switch {
	case math.IsNaN(d):
		return word{dim, "unknown"}
	case d >= divergedThreshold:
		return word{bad, "DIVERGED"}
	case d >= driftThreshold:
		return word{warn, "drift"}
	}
	return word{good, "in sync"}
}

// A trend is the direction in which divergence is moving.
type trend struct{ word, arrow string }

var (
	steady  = trend{"steady", "→"}
	settled = trend{"steady", "="}
	falling = trend{"converging", "↓"}
	rising  = trend{"diverging", "↑"}
)

// trend returns the trend of the divergence over ten seconds or, if that is steady, over a minute. If the
// current mean divergence is in sync and not rising, the trend is settled.
func (s *scene) trend(mean float64) trend {
	t := s.trendOf(10)
	if t == steady {
		t = s.trendOf(minute)
	}
	if mean < driftThreshold && t != rising {
		return settled
	}
	return t
}

// trendOf compares the divergence of running peers in the first and last thirds of the given number
// of slots. It ignores peers that lack samples in either third.
func (s *scene) trendOf(slots int) trend {
	before := 0.0
	after := 0.0
	n := 0
	for _, p := range s.snap.GetPeers() {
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
	// A change counts if it exceeds both 5% and 0.005.
	switch margin := max(before/20, 0.005); {
	case after < before-margin:
		return falling
	case after > before+margin:
		return rising
	}
	return steady
}

// A band holds the peers whose data are in the same range of divergence.
type band struct {
	level word
	sum   float64
	peers []*adminpb.Peer
}

// bands groups the peers by divergence, most divergent first.
func (p *snapshot) bands() (bands []band) {
	// One divergence for each level, in display order: diverged, drift, unknown and in sync.
	for _, d := range []float64{divergedThreshold, driftThreshold, math.NaN(), 0} {
		b := band{level: levelOf(d)}
		for _, peer := range p.GetPeers() {
			if d := p.currentDistance(peer); peer.Distance != nil && !gone(peer) && levelOf(d) == b.level {
				b.peers = append(b.peers, peer)
				b.sum += d
			}
		}
		slices.SortStableFunc(b.peers, func(a, b *adminpb.Peer) int { return compareNames(name(a), name(b)) })
		if len(b.peers) > 0 {
			bands = append(bands, b)
		}
	}
	return bands
}

// drawData shows which peers' data differ from this node's, and the state of replication.
func drawData(a area, s *scene) {
	mean := meanDistance(s.snap.Snapshot)
	var right []word
	if !math.IsNaN(mean) {
		right = []word{{levelOf(mean).style, "mean " + distance(mean) + " " + s.trend(mean).arrow}}
	}
	in := panel(a, s.framed(), "Data divergence", right)
	y := 0
	progress := progressText(s.snap.GetSelf())
	bands := s.snap.bands()
	// Leave one line for the replication rates, and one for the progress if there is any.
	rows := in.h - 1 - min(1, len(progress))
	for _, b := range bands[:min(len(bands), max(0, rows))] {
		x := in.put(0, y, b.level.style, pad(b.level.text, 9))
		x = in.put(x, y, plain, pad(distance(b.sum/float64(len(b.peers))), 6))
		in.put(x, y, plain, fitNames(b.peers, in.w-x))
		y++
	}
	if y == 0 && rows > 0 {
		in.put(0, 0, dim, "no data to compare")
		y++
	}
	if progress != "" {
		in.put(0, y, plain, fit(progress, in.w))
		y++
	}
	replication := []string{replicationText(s.snap.GetSelf())}
	if width(replication[0]) > in.w {
		replication = strings.Split(replication[0], "; ")
	}
	for i, line := range replication {
		in.put(0, y+i, dim, fit(line, in.w))
	}
}

// progressText says how far replication has come and whether this node's data.rate limits it. It
// returns "" if neither applies.
func progressText(self *adminpb.Self) string {
	var parts []string
	if percent := percentReceived(self); percent != "" {
		parts = append(parts, percent+" of "+thousands(self.GetDataExpected())+" samples")
	}
	switch receiving, sending := self.GetTakeLimited(), self.GetGiveLimited(); {
	case receiving && sending:
		parts = append(parts, "data.rate limits both ways")
	case receiving:
		parts = append(parts, "data.rate limits receiving")
	case sending:
		parts = append(parts, "data.rate limits sending")
	}
	return strings.Join(parts, "; ")
}

// replicationText formats the replication rates and the number of samples from peers.
func replicationText(self *adminpb.Self) string {
	text := fmt.Sprintf("in %s, out %s", rate(self.GetTakeRate()), rate(self.GetGiveRate()))
	if n := self.GetSignature().GetCount(); n > 0 {
		text += fmt.Sprintf("; %s of %s samples from peers", thousands(self.GetDataReceived()), thousands(n))
	}
	return text
}

// rate formats bytes per second.
func rate(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprintf("%d B/s", n)
	case n < 1_000_000:
		return fmt.Sprintf("%.0f kB/s", float64(n)/1e3)
	}
	return fmt.Sprintf("%.1f MB/s", float64(min(n, 1e15))/1e6)
}

// thousands abbreviates a count with k or M.
func thousands(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprint(n)
	case n < 1_000_000:
		return fmt.Sprintf("%dk", n/1000)
	}
	return fmt.Sprintf("%dM", n/1_000_000)
}

// fitNames lists as many peers as fit in width w, and counts the others.
func fitNames(peers []*adminpb.Peer, w int) string {
	// A name takes at least three cells with its separator, which limits how many can fit.
	n := min(len(peers), max(1, w/3))
	for n > 1 && width(somePeers(peers[:n], n)+andMore(len(peers)-n)) > w {
		n--
	}
	return somePeers(peers, n)
}

// percentReceived returns the share of the expected samples that this node has. It returns "" if the node has them all.
func percentReceived(self *adminpb.Self) string {
	n, expected := self.GetSignature().GetCount(), self.GetDataExpected()
	if expected <= n {
		return ""
	}
	return fmt.Sprintf("%.0f%%", math.Floor(100*float64(n)/float64(expected)))
}
