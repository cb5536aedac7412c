package tui

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A sortKey is what the rows of the table are sorted by.
type sortKey int

const (
	byWorst sortKey = iota
	byAge
	byLatency
	byPlace
	byGroup
	byDivergence
	byExpiry
	byName
	sortKeys
)

// A row is a peer with its sort values, which are computed once rather than in each comparison.
type row struct {
	peer *adminpb.Peer
	rank int     // compared first, ascending
	key  float64 // compared second, descending; NaN means unknown and comes last
	text string  // compared last
}

// sorts holds the name, the highlighted column and the ranking of each sort key. A ranking puts first
// what needs attention: the stalest peer, the farthest one or the certificate that expires next.
var sorts = [sortKeys]struct {
	name   string
	column columnKind
	rank   func(p *adminpb.Peer) row
}{
	byWorst:      {"worst first", stateColumn, worstFirstRank},
	byAge:        {"age", ageColumn, func(p *adminpb.Peer) row { return row{key: float64(p.GetAgeMs())} }},
	byLatency:    {"rtt", latencyColumn, func(p *adminpb.Peer) row { return row{key: latencyOf(p)} }},
	byPlace:      {"order", placeColumn, func(p *adminpb.Peer) row { return row{key: -orMissing(int64(p.GetPosition()))} }},
	byGroup:      {"group", groupColumn, func(p *adminpb.Peer) row { return row{key: letterOf(p.GetGroup())} }},
	byDivergence: {"divergence", divergenceColumn, func(p *adminpb.Peer) row { return row{key: divergenceOf(p)} }},
	byExpiry:     {"certificate", expiryColumn, func(p *adminpb.Peer) row { return row{key: -orMissing(p.GetLeaf().GetNotAfter())} }},
	byName:       {"name", nameColumn, func(*adminpb.Peer) row { return row{} }},
}

// worstFirstRank ranks failing peers first, and then all others. It leaves rankAlive free for the healthy peers
// whose data need attention, which only the whole snapshot can identify.
func worstFirstRank(p *adminpb.Peer) row {
	if stateRank(p) < rankAlive { // most recent failure first, as in the summary line
		return row{rank: stateRank(p), key: -float64(p.GetAgeMs())}
	}
	return row{rank: stateRank(p) + 1, key: letterOf(p.GetGroup())} // not by age, which would reorder healthy peers every second
}

// orMissing converts n to a sort key, in which 0 becomes NaN for unknown.
func orMissing(n int64) float64 {
	if n == 0 {
		return math.NaN()
	}
	return float64(n)
}

// letterOf converts a group's letters to a number, so that Z sorts before AA. It returns NaN for no group.
func letterOf(group string) float64 {
	n := math.NaN()
	for i, r := range group {
		if i == 0 {
			n = 0
		}
		n = n*27 + float64(r-'A'+1)
	}
	return n
}

// compareNames compares names so that node-2 sorts before node-10.
func compareNames(a, b string) int {
	isDigit := func(r rune) bool { return r >= '0' && r <= '9' }
	stemA, stemB := strings.TrimRightFunc(a, isDigit), strings.TrimRightFunc(b, isDigit)
	if stemA == stemB && len(a) != len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return strings.Compare(a, b)
}

// compare orders two rows. Unknown values come last even if backward is set.
func (r row) compare(other row, backward bool) int {
	sign := 1
	if backward {
		sign = -1
	}
	unknown, otherUnknown := math.IsNaN(r.key), math.IsNaN(other.key)
	switch {
	case r.rank != other.rank:
		return sign * cmp.Compare(r.rank, other.rank)
	case unknown != otherUnknown:
		return compareBool(unknown, otherUnknown)
	case r.key != other.key && !unknown:
		return sign * cmp.Compare(other.key, r.key)
	case r.key == 0 && other.key == 0: // by name only
		return sign * compareNames(r.text, other.text)
	}
	return compareNames(r.text, other.text)
}

// rows returns the table's filtered and sorted peers. Their order is frozen while the cursor moves.
func (s *scene) rows() []*adminpb.Peer {
	if s.snap == nil {
		return nil
	}

	sorted := make([]row, 0, len(s.snap.GetPeers()))
	for _, p := range s.snap.GetPeers() {
		if s.ui.filter.matches(p) {
			r := sorts[s.ui.sort].rank(p)
			r.peer, r.text = p, name(p)
			if s.ui.sort == byWorst && s.snap.dataNeedsAttention(p) {
				r.rank = min(r.rank, rankAlive)
			}
			sorted = append(sorted, r)
		}
	}

	slices.SortFunc(sorted, func(a, b row) int {
		return cmp.Or(a.compare(b, s.ui.backward), strings.Compare(a.peer.GetId(), b.peer.GetId()))
	})

	rows := make([]*adminpb.Peer, len(sorted))
	for i, r := range sorted {
		rows[i] = r.peer
	}
	if s.now.Before(s.ui.heldUntil) {
		return inHeldOrder(rows, s.ui.held)
	}
	return rows
}

// inHeldOrder sorts rows into the earlier order given by ids. New rows come last.
func inHeldOrder(rows []*adminpb.Peer, ids []string) []*adminpb.Peer {
	position := make(map[string]int, len(ids))
	for i, id := range ids {
		position[id] = i + 1 // 0 is left for new rows
	}
	slices.SortStableFunc(rows, func(a, b *adminpb.Peer) int {
		posA, posB := position[a.GetId()], position[b.GetId()]
		if posA == 0 || posB == 0 {
			return cmp.Compare(posB, posA)
		}
		return cmp.Compare(posA, posB)
	})
	return rows
}

// peerIndex returns the index of the peer with the given ID, or 0.
func peerIndex(rows []*adminpb.Peer, id string) int {
	return max(0, slices.IndexFunc(rows, func(p *adminpb.Peer) bool { return p.GetId() == id }))
}

// scroll returns the first row to show, as close to top as possible, so that the cursor is among the visible rows.
func scroll(top, cursor, visible, total int) int {
	if cursor < visible { // keep the top rows, which have the worst peers, visible as long as possible
		return 0
	}
	top = max(min(top, cursor), cursor-visible+1)
	return max(0, min(top, total-visible))
}
