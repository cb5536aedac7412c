package sim

import "testing"

// The measurements of the overlay are correct for a small graph: a chain of three nodes, a pair and a single node.
func TestGraph(t *testing.T) {
	g := graph{{1}, {2}, {}, {4}, {3}, {}} // 0 -> 1 -> 2, 3 <-> 4, 5
	if count, largest := g.components(); count != 3 || largest != 0.5 {
		t.Errorf("got %d components, the largest with a share of %v; want 3 and 0.5", count, largest)
	}
	if reached, hops, deepest := g.flood(0); reached != 3 || hops != 3 || deepest != 2 {
		t.Errorf("flood reached %d nodes with %d hops in all and depth %d, want 3, 3 and 2", reached, hops, deepest)
	}
	var o Overlay
	o.reach(g)
	// Each term is the number of nodes that one origin reaches, including itself. All 6 reaching all 6 would be 36.
	if want := float64(3+2+1+2+2+1) / 36; o.Reach != want || o.MaxHops != 2 {
		t.Errorf("got %+v, want reach %v and 2 hops", o, want)
	}
	if n := g.oneSided(); n != 2 {
		t.Errorf("%d links are one-sided, want 2", n)
	}
	if count, _ := g.mutual().components(); count != 5 {
		t.Errorf("got %d components without the one-sided links, want 5", count)
	}
	o.degrees(g, g)
	if o.ActiveMin != 0 || o.ActiveMean != 4.0/6 || o.InMax != 1 || o.InMean != 4.0/6 {
		t.Errorf("got degrees %+v, want an active minimum of 0, an inbound maximum of 1 and means of 4/6", o)
	}
}

// Cases that never happened sort last, and a percentile that falls among them is nil.
func TestSpread(t *testing.T) {
	e := &episode{at: 1e9} // in nanoseconds, so the two detections below take 2 s and 1 s
	s := e.spread([]int64{3e9, never, 2e9})
	if s.Cases != 3 || s.Never != 1 || *s.Median != 2 || s.P99 != nil || s.Max != nil {
		t.Errorf("got %+v, want 3 cases, 1 never, median 2 and no P99 or Max", s)
	}
	if s := e.spread(nil); s.Cases != 0 || s.Median != nil {
		t.Errorf("without cases: got %+v, want no median", s)
	}
}
