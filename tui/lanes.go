package tui

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A lane holds peers with similar RTTs. It is one line of the map.
type lane struct {
	letter  string // of their latency group; empty for peers in no group
	ms      float64
	queried []*adminpb.Peer // the peers in the query order
	skipped []*adminpb.Peer // the peers that are not in it
}

// groupsOf returns the node's latency groups. It returns nil for a single group whose RTTs differ
// widely, because a new node starts with all peers in one group.
func groupsOf(s *adminpb.Snapshot) []*adminpb.Group {
	groups := s.GetSelf().GetGroups()
	if len(groups) != 1 {
		return groups
	}
	// The members are sorted by RTT, so this compares the farthest with the nearest.
	if members := groups[0].GetMembers(); len(members) > 0 && members[len(members)-1].GetLatencyMs() > 4*members[0].GetLatencyMs() {
		return nil
	}
	return groups
}

// lanesOf returns a lane per group, farthest first, and the lane index of each queried peer. A
// peer in no group joins the lane that matches its RTT, or gets a new one.
func lanesOf(s *adminpb.Snapshot, groups []*adminpb.Group) (lanes []lane, laneOf map[string]int) {
	for _, g := range groups {
		lanes = append(lanes, lane{letter: g.GetLetter(), ms: g.GetLabelMs()})
	}

	peers := slices.DeleteFunc(slices.Clone(s.GetPeers()), func(p *adminpb.Peer) bool {
		unplaced := p.GetPosition() == 0 && p.LatencyMs == nil
		return p.GetMode() == "client" || unplaced
	})
	// Within a lane, the peers that need attention come first.
	slices.SortStableFunc(peers, func(a, b *adminpb.Peer) int { return cmp.Compare(stateRank(a), stateRank(b)) })

	for _, p := range peers {
		i := slices.IndexFunc(lanes, func(l lane) bool { return l.letter != "" && l.letter == p.GetGroup() })
		if i < 0 {
			i = nearest(lanes, latencyOf(p))
		}
		if i < 0 {
			i = len(lanes)
			lanes = append(lanes, lane{ms: latencyOf(p)})
		}

		if p.GetPosition() > 0 {
			lanes[i].queried = append(lanes[i].queried, p)
		} else {
			lanes[i].skipped = append(lanes[i].skipped, p)
		}
	}

	slices.SortStableFunc(lanes, func(a, b lane) int { return cmp.Compare(b.ms, a.ms) }) // unmeasured ones come last
	laneOf = map[string]int{}
	for i, l := range lanes {
		for _, p := range l.queried {
			laneOf[p.GetId()] = i
		}
	}
	return lanes, laneOf
}

// nearest returns the index of the lane whose RTT is closest to ms, or -1 if none is within
// health.RegionFactor of it. If ms is NaN, it returns the lane of the unmeasured peers, if there is one.
func nearest(lanes []lane, ms float64) int {
	best, bestOffset := -1, math.Log(health.RegionFactor)
	for i, l := range lanes {
		if math.IsNaN(ms) && math.IsNaN(l.ms) {
			return i
		}
		// The logarithm makes twice and half the RTT equally far away.
		if offset := math.Abs(math.Log(ms / l.ms)); offset < bestOffset {
			best, bestOffset = i, offset
		}
	}
	return best
}

// down reports whether the lane is no latency group and none of its peers is queried or running.
func (l lane) down() bool {
	return l.letter == "" && len(l.queried) == 0 && !slices.ContainsFunc(l.skipped, running)
}

// laneWord returns the label of lane i: "new", "gone" or "down" if it is not in use, "farthest" or
// "nearest" if it is at one end of several that are in use, and otherwise "".
func laneWord(lanes []lane, i int) string {
	inUse := func(l lane) bool { return !math.IsNaN(l.ms) && !l.down() }
	farther, nearer := slices.ContainsFunc(lanes[:i], inUse), slices.ContainsFunc(lanes[i+1:], inUse)
	switch {
	case math.IsNaN(lanes[i].ms):
		return "new"
	case lanes[i].down() && !slices.ContainsFunc(lanes[i].skipped, func(p *adminpb.Peer) bool { return p.GetState() == "dead" }):
		return "gone" // its peers have left or were evicted
	case lanes[i].down():
		return "down"
	case nearer && !farther:
		return "farthest"
	case farther && !nearer:
		return "nearest"
	}
	return ""
}

// commonPrefix returns the prefix, up to the last separator, that most of the names share.
func commonPrefix(peers []*adminpb.Peer) string {
	counts := map[string]int{}
	for _, p := range peers {
		prefix := name(p)[:strings.LastIndexAny(name(p), "-._")+1]
		counts[prefix]++
		if 2*counts[prefix] > len(peers) {
			return prefix
		}
	}
	return ""
}
