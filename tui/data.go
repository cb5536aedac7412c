package tui

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// Some hundred samples of equal data differ by less than alike. From apart on the data are of another kind.
const (
	alike = 0.05
	apart = 0.2
)

// diverged reports whether a running peer holds data of another kind than this node.
func diverged(p *adminpb.Peer) bool {
	return distanceOf(p) >= apart && (p.GetState() == "alive" || p.GetState() == "late")
}

// outliers returns the diverged peers, the farthest first, unless they are the majority.
func (p *picture) outliers() (outliers []*adminpb.Peer) {
	compared := 0
	for _, peer := range p.GetPeers() {
		if peer.Distance != nil && worse(peer) > 0 && !gone(peer) {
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

// An agreement says whether data are alike, and where they go.
type agreement struct {
	word, way, arrow string
	s                style
}

func (s *scene) agreement(mean float64) agreement {
	a := agreement{word: "in sync", way: "steady", arrow: "→", s: good}
	switch {
	case mean >= apart:
		a.word, a.s = "DIVERGED", bad
	case mean >= alike:
		a.word, a.s = "drift", warn
	}
	switch s.trend() {
	case falling:
		a.way, a.arrow = "converging", "↓"
	case rising:
		a.way, a.arrow = "diverging", "↑"
	case steady:
	}
	if mean < alike && a.way != "diverging" {
		a.arrow = "="
	}
	return a
}

// trend says where the distances went in the last ten seconds. If they stood still, the last minute decides.
func (s *scene) trend() trend {
	if now := s.trendOf(10); now != steady {
		return now
	}
	return s.trendOf(minute)
}

// trendOf compares how far the living peers' data were in the first third of some slots and in the last. Peers that came or went since
// move nothing.
func (s *scene) trendOf(slots int) trend {
	before, after, n := 0.0, 0.0, 0
	for _, p := range s.pic.GetPeers() {
		if p.Distance == nil || p.GetMode() == "client" || p.GetState() != "alive" && p.GetState() != "late" {
			continue
		}
		from := s.slot() + 1 - int64(slots)
		old, now := s.past.mean(p.GetId(), distances, from, slots/3), s.past.mean(p.GetId(), distances, from+int64(slots-slots/3), slots/3)
		if !math.IsNaN(old + now) {
			before, after, n = before+old, after+now, n+1
		}
	}
	before, after = before/float64(n), after/float64(n)
	switch margin := max(before/20, 0.005); {
	case after < before-margin:
		return falling
	case after > before+margin:
		return rising
	}
	return steady
}

// A circle is the peers whose data are about as far from this node's.
type circle struct {
	word  string
	s     style
	mean  float64
	peers []*adminpb.Peer
}

// circles part the peers by the distance of their data, the farthest first.
func (p *picture) circles() []circle {
	out := []circle{{word: "diverged", s: bad}, {word: "drift", s: warn}, {word: "in sync", s: good}}
	for _, peer := range p.GetPeers() {
		d := distanceOf(peer)
		if math.IsNaN(d) || gone(peer) {
			continue
		}
		i := 2
		switch {
		case d >= apart:
			i = 0
		case d >= alike:
			i = 1
		}
		out[i].peers = append(out[i].peers, peer)
		out[i].mean += d
	}
	for i := range out {
		out[i].mean /= float64(len(out[i].peers))
		slices.SortStableFunc(out[i].peers, func(a, b *adminpb.Peer) int { return natural(name(a), name(b)) })
	}
	return slices.DeleteFunc(out, func(c circle) bool { return len(c.peers) == 0 })
}

// drawData says whose data differ from this node's, and how fast data are exchanged.
func drawData(a area, s *scene, framed bool) {
	mean := meanDistance(s.pic.Snapshot)
	var right []word
	if !math.IsNaN(mean) {
		v := s.agreement(mean)
		right = []word{{v.s, "mean " + distance(mean) + " " + v.arrow}}
	}
	in := panel(a, framed, "Data divergence", right)
	y := 0
	for _, c := range s.pic.circles()[:min(len(s.pic.circles()), max(0, in.h-1))] {
		x := in.put(0, y, c.s, pad(c.word, 9))
		x = in.put(x, y, plain, distance(c.mean)+"  ")
		in.put(x, y, plain, fitNames(c.peers, in.w-x))
		y++
	}
	if y == 0 && in.h > 1 {
		in.put(0, 0, dim, "no data to compare")
		y++
	}
	in.put(0, y, dim, fit(exchanged(s.pic.GetSelf()), in.w))
}

// exchanged says how much data come and go.
func exchanged(self *adminpb.Self) string {
	text := fmt.Sprintf("in %s, out %s", rate(self.GetTakeRate()), rate(self.GetGiveRate()))
	if n := self.GetSignature().GetCount(); n > 0 {
		text += fmt.Sprintf("; %s of %s samples from peers", thousands(self.GetDataReceived()), thousands(n))
	}
	return text
}

// rate is bytes a second.
func rate(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprintf("%d B/s", n)
	case n < 1_000_000:
		return fmt.Sprintf("%.0f kB/s", float64(n)/1e3)
	}
	return fmt.Sprintf("%.1f MB/s", float64(min(n, 1e15))/1e6)
}

// thousands is a count in three digits.
func thousands(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprint(n)
	case n < 1_000_000:
		return fmt.Sprintf("%dk", n/1000)
	}
	return fmt.Sprintf("%dM", n/1_000_000)
}

// fitNames names as many peers as there is room for, and counts the others.
func fitNames(peers []*adminpb.Peer, w int) string {
	var b strings.Builder
	n := 0
	for i, p := range peers {
		next := name(p)
		if i > 0 {
			next = " " + next
		}
		room := w - n - width(next)
		if more := len(peers) - i - 1; more > 0 {
			room -= width(fmt.Sprintf(" +%d", more))
		}
		if room < 0 {
			return strings.TrimPrefix(b.String()+fmt.Sprintf(" +%d", len(peers)-i), " ")
		}
		b.WriteString(next)
		n += width(next)
	}
	return b.String()
}
