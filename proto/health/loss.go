package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// RegionFactor is the largest ratio between the RTTs of peers in one region.
const RegionFactor = 1.5

const (
	lossWindow  = 15 * time.Second // peers that go silent within this time are assumed to share a cause
	outageShare = 10               // an outage affects at least one in this many peers
	namesListed = 3
)

// A Loss is the largest group of peers that went silent at about the same time.
type Loss struct {
	Peers    []*adminpb.Peer // the most recently heard first
	Known    int             // number of peers that are silent, alive or late
	Majority bool            // the group outnumbers the peers that still respond
	RegionMS float64         // mean RTT of the group if it is a whole region, otherwise NaN
}

// LossOf finds the loss in a snapshot. A single silent peer is never a majority or a region.
func LossOf(s *adminpb.Snapshot) Loss {
	var silent, responding []*adminpb.Peer
	for _, p := range s.GetPeers() {
		switch {
		// Clients and short-lived members may go silent at any time, so they are not part of a loss.
		case p.GetMode() == "client", p.GetShortLived() && isSilent(p):
		case isSilent(p):
			silent = append(silent, p)
		case isHeard(p):
			responding = append(responding, p)
		}
	}

	l := Loss{Known: len(silent) + len(responding), RegionMS: math.NaN()}
	slices.SortStableFunc(silent, func(a, b *adminpb.Peer) int { return cmp.Compare(silence(a), silence(b)) })
	// Slide a window over the sorted peers, to find the most that fell silent within lossWindow of each other.
	for from, to := 0, 0; to < len(silent); to++ {
		for silence(silent[to])-silence(silent[from]) > lossWindow {
			from++
		}
		if to+1-from > len(l.Peers) {
			l.Peers = silent[from : to+1]
		}
	}

	if len(l.Peers) < 2 {
		return l
	}
	l.Majority = len(l.Peers) > len(responding)
	if !l.Majority {
		l.RegionMS = regionRTT(l.Peers, responding)
	}
	return l
}

// loss returns the loss among the snapshot's peers if that is an outage of at least as many peers as
// Local.Missing holds, or if no members are missing. Otherwise it returns the loss of the missing members.
func (d *diagnosis) loss() Loss {
	listed := LossOf(d.snapshot)
	if d.local.Missing == nil {
		return listed
	}
	if listed.Outage() && len(listed.Peers) >= len(d.local.Missing.Peers) {
		return listed
	}
	l := Loss{Peers: d.local.Missing.Peers, RegionMS: math.NaN()}
	responding := 0
	for _, p := range d.snapshot.GetPeers() {
		if p.GetMode() != "client" && isHeard(p) {
			responding++
		}
	}
	l.Known = len(l.Peers) + responding
	l.Majority = len(l.Peers) > responding
	return l
}

// Region reports whether the lost peers are all the peers of one region.
func (l Loss) Region() bool { return !math.IsNaN(l.RegionMS) }

// Outage reports whether the loss is too large to be a coincidence.
func (l Loss) Outage() bool {
	largeShare := len(l.Peers) >= 2 && len(l.Peers)*outageShare >= l.Known
	return l.Region() || largeShare
}

func (l Loss) text() string {
	var names []string
	for _, p := range l.Peers {
		names = append(names, p.GetName())
	}
	slices.Sort(names)
	list := JoinFirst(names, namesListed)
	return fmt.Sprintf("%d of %d peers went silent %s ago (%s)", len(l.Peers), l.Known, ShortSpan(silence(l.Peers[0])), list)
}

// silence returns how long a peer has been silent: the age of its heartbeat, less the delay of gossip.
func silence(p *adminpb.Peer) time.Duration { return Millis(p.GetAgeMs() - p.GetDelayMs()) }

// isSilent reports whether a peer was declared silent and still is, or is both unreachable and overdue.
// The second case covers a node that is cut off and so cannot confirm its suspicions.
func isSilent(p *adminpb.Peer) bool {
	switch p.GetState() {
	case "dead":
		return p.GetReason() == "silent" && !p.GetVerdict().GetResumed()
	case "alive", "late":
		return p.GetUnreachable() && p.GetLimitMs() > 0 && p.GetAgeMs() > p.GetLimitMs()
	}
	return false
}

// isHeard reports whether a peer is alive or late, and not silent.
func isHeard(p *adminpb.Peer) bool {
	return !isSilent(p) && (p.GetState() == "alive" || p.GetState() == "late")
}

// regionRTT returns the mean RTT of peers if their RTTs are similar and none of the others has a
// similar RTT. Otherwise, it returns NaN.
func regionRTT(peers, others []*adminpb.Peer) float64 {
	lo := math.Inf(1)
	hi := 0.0
	sum := 0.0
	for _, p := range peers {
		if p.LatencyMs == nil {
			return math.NaN()
		}
		ms := p.GetLatencyMs()
		lo = min(lo, ms)
		hi = max(hi, ms)
		sum += ms
	}
	inRegion := func(p *adminpb.Peer) bool {
		return p.LatencyMs != nil && p.GetLatencyMs() > lo/RegionFactor && p.GetLatencyMs() < hi*RegionFactor
	}
	if hi > lo*RegionFactor || slices.ContainsFunc(others, inRegion) {
		return math.NaN()
	}
	return sum / float64(len(peers))
}
