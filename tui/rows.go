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
	byTrouble sortKey = iota
	byAge
	byLatency
	byPlace
	byGroup
	byDistance
	byEnd
	byName
	sortKeys
)

var sortNames = [sortKeys]string{
	byTrouble: "worst first", byAge: "age", byLatency: "rtt", byPlace: "order", byGroup: "group", byDistance: "divergence",
	byEnd: "certificate", byName: "name",
}

// sortedColumns are the columns that the keys sort by, for the mark in the header.
var sortedColumns = map[sortKey]columnKind{
	byTrouble: stateColumn, byAge: ageColumn, byLatency: latencyColumn, byPlace: placeColumn, byGroup: groupColumn,
	byDistance: distanceColumn, byEnd: endColumn, byName: nameColumn,
}

// A row is a peer with what it is sorted by, found once and not at each comparison.
type row struct {
	peer *adminpb.Peer
	rank int     // the lower the sooner
	key  float64 // then the greater the sooner; NaN, which is unknown, comes last
	text string  // then by this
}

// rankers put first what needs attention: the oldest, the farthest, the certificate that ends next.
var rankers = [sortKeys]func(p *adminpb.Peer) row{
	byTrouble: func(p *adminpb.Peer) row {
		switch {
		case worse(p) < 3: // the latest first, as in the verdict
			return row{rank: worse(p), key: -float64(p.GetAgeMs())}
		case diverged(p):
			return row{rank: worse(p), key: letterOf(p.GetGroup())}
		}
		return row{rank: worse(p) + 1, key: letterOf(p.GetGroup())} // not by age: the ages of peers that are well change places every second
	},
	byAge:      func(p *adminpb.Peer) row { return row{key: float64(p.GetAgeMs())} },
	byLatency:  func(p *adminpb.Peer) row { return row{key: latencyOf(p)} },
	byPlace:    func(p *adminpb.Peer) row { return row{key: -orMissing(int64(p.GetPosition()))} },
	byGroup:    func(p *adminpb.Peer) row { return row{key: letterOf(p.GetGroup())} },
	byDistance: func(p *adminpb.Peer) row { return row{key: distanceOf(p)} },
	byEnd:      func(p *adminpb.Peer) row { return row{key: -orMissing(p.GetLeaf().GetNotAfter())} },
	byName:     func(*adminpb.Peer) row { return row{} },
}

func orMissing(n int64) float64 {
	if n == 0 {
		return math.NaN()
	}
	return float64(n)
}

// letterOf orders groups by their letters: Z comes before AA.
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

// natural is the order of names in which node-2 comes before node-10.
func natural(a, b string) int {
	digits := func(r rune) bool { return r >= '0' && r <= '9' }
	headA, headB := strings.TrimRightFunc(a, digits), strings.TrimRightFunc(b, digits)
	if headA == headB && len(a) != len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return strings.Compare(a, b)
}

// compare is the order of two rows. Turned round, what is not known still comes last.
func (r row) compare(other row, backward bool) int {
	turn := 1
	if backward {
		turn = -1
	}
	unknown := func(r row) int {
		if math.IsNaN(r.key) {
			return 1
		}
		return 0
	}
	switch {
	case r.rank != other.rank:
		return turn * cmp.Compare(r.rank, other.rank)
	case unknown(r) != unknown(other):
		return cmp.Compare(unknown(r), unknown(other))
	case r.key != other.key && unknown(r) == 0:
		return turn * cmp.Compare(other.key, r.key)
	case r.key == 0 && other.key == 0: // by name only
		return turn * natural(r.text, other.text)
	}
	return natural(r.text, other.text)
}

// rows are the peers of the table: those that the filter lets through, in the order that was asked for. While the cursor
// moves they stay as they were.
func (s *scene) rows() []*adminpb.Peer {
	if s.pic == nil {
		return nil
	}
	sorted := make([]row, 0, len(s.pic.GetPeers()))
	for _, p := range s.pic.GetPeers() {
		if s.ui.filter.matches(p) {
			r := rankers[s.ui.sort](p)
			r.peer, r.text = p, name(p)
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
	if s.now.Before(s.ui.until) {
		return held(rows, s.ui.held)
	}
	return rows
}

// held puts rows into an order from before; those that are new come last.
func held(rows []*adminpb.Peer, ids []string) []*adminpb.Peer {
	place := make(map[string]int, len(ids))
	for i, id := range ids {
		place[id] = i + 1
	}
	slices.SortStableFunc(rows, func(a, b *adminpb.Peer) int {
		pa, pb := place[a.GetId()], place[b.GetId()]
		if pa == 0 || pb == 0 {
			return cmp.Compare(pb, pa)
		}
		return cmp.Compare(pa, pb)
	})
	return rows
}

// place is where the selected peer stands among the rows; the first where it does not.
func place(rows []*adminpb.Peer, id string) int {
	return max(0, slices.IndexFunc(rows, func(p *adminpb.Peer) bool { return p.GetId() == id }))
}

// scroll is the first row to show, so that the selected one is among n.
func scroll(top, cursor, n, total int) int {
	if cursor < n { // the worst stand on top: they stay in sight as long as the cursor does
		return 0
	}
	if cursor < top {
		top = cursor
	}
	if cursor >= top+n {
		top = cursor - n + 1
	}
	return max(0, min(top, total-n))
}
