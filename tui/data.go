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

// diverged reports whether a running peer holds data of another kind than this node.
func diverged(p *adminpb.Peer) bool {
	return distanceOf(p) >= divergedThreshold && (p.GetState() == "alive" || p.GetState() == "late")
}

// outliers returns the diverged peers, the farthest first, unless they are the majority.
func (p *snapshot) outliers() (outliers []*adminpb.Peer) {
	compared := 0
	for _, peer := range p.GetPeers() {
		if peer.Distance != nil && stateRank(peer) > 0 && !gone(peer) {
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

// An agreement describes how similar the data are, and the trend.
type agreement struct {
	word, direction, arrow string
	s                      style
}

func (s *scene) agreement(mean float64) agreement {
	a := agreement{word: "in sync", direction: "steady", arrow: "→", s: good}
	switch {
	case mean >= divergedThreshold:
		a.word, a.s = "DIVERGED", bad
	case mean >= driftThreshold:
		a.word, a.s = "drift", warn
	}
	switch s.trend() {
	case falling:
		a.direction, a.arrow = "converging", "↓"
	case rising:
		a.direction, a.arrow = "diverging", "↑"
	case steady:
	}
	if mean < driftThreshold && a.direction != "diverging" {
		a.arrow = "="
	}
	return a
}

// trend returns the trend of divergence over ten seconds or, if that is steady, over a minute.
func (s *scene) trend() trend {
	if now := s.trendOf(10); now != steady {
		return now
	}
	return s.trendOf(minute)
}

// trendOf compares the divergence of running peers in the first and last thirds of the given number
// of slots. It ignores peers that lack samples in either third.
func (s *scene) trendOf(slots int) trend {
	before, after, n := 0.0, 0.0, 0
	for _, p := range s.snap.GetPeers() {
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

// A band holds the peers whose data are in the same range of divergence.
type band struct {
	word  string
	s     style
	mean  float64
	peers []*adminpb.Peer
}

// bands groups the peers by divergence, most divergent first.
func (p *snapshot) bands() []band {
	out := []band{{word: "diverged", s: bad}, {word: "drift", s: warn}, {word: "in sync", s: good}}
	for _, peer := range p.GetPeers() {
		d := distanceOf(peer)
		if math.IsNaN(d) || gone(peer) {
			continue
		}
		i := 2
		switch {
		case d >= divergedThreshold:
			i = 0
		case d >= driftThreshold:
			i = 1
		}
		out[i].peers = append(out[i].peers, peer)
		out[i].mean += d
	}
	for i := range out {
		out[i].mean /= float64(len(out[i].peers))
		slices.SortStableFunc(out[i].peers, func(a, b *adminpb.Peer) int { return natural(name(a), name(b)) })
	}
	return slices.DeleteFunc(out, func(c band) bool { return len(c.peers) == 0 })
}

// drawData shows which peers' data differ from this node's, and the state of replication.
func drawData(a area, s *scene, framed bool) {
	mean := meanDistance(s.snap.Snapshot)
	var right []word
	if !math.IsNaN(mean) {
		v := s.agreement(mean)
		right = []word{{v.s, "mean " + distance(mean) + " " + v.arrow}}
	}
	in := panel(a, framed, "Data divergence", right)
	y, progress := 0, progressText(s.snap.GetSelf())
	rows := in.h - 1 - min(1, len(progress)) // for the bands
	for _, c := range s.snap.bands()[:min(len(s.snap.bands()), max(0, rows))] {
		x := in.put(0, y, c.s, pad(c.word, 9))
		x = in.put(x, y, plain, distance(c.mean)+"  ")
		in.put(x, y, plain, fitNames(c.peers, in.w-x))
		y++
	}
	if y == 0 && rows > 0 {
		in.put(0, 0, dim, "no data to compare")
		y++
	}
	in.put(0, y, dim, fit(replicationText(s.snap.GetSelf()), in.w))
	in.put(0, y+1, plain, fit(progress, in.w))
}

// progressText says how far replication has come and whether this node's data.rate limits it. It
// returns "" if neither applies.
func progressText(self *adminpb.Self) string {
	var parts []string
	if percent := percentReceived(self); percent != "" {
		parts = append(parts, percent+" of "+thousands(self.GetDataExpected())+" samples")
	}
	switch in, out := self.GetTakeLimited(), self.GetGiveLimited(); {
	case in && out:
		parts = append(parts, "data.rate limits both ways")
	case in:
		parts = append(parts, "data.rate limits receiving")
	case out:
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
	var b strings.Builder
	n := 0
	for i, p := range peers {
		next := name(p)
		if i > 0 {
			next = " " + next
		}
		avail := w - n - width(next)
		if more := len(peers) - i - 1; more > 0 {
			avail -= width(fmt.Sprintf(" +%d", more))
		}
		if avail < 0 {
			return strings.TrimPrefix(b.String()+fmt.Sprintf(" +%d", len(peers)-i), " ")
		}
		b.WriteString(next)
		n += width(next)
	}
	return b.String()
}

// percentReceived returns the share of the expected samples that this node has, or "" unless it lacks some.
func percentReceived(self *adminpb.Self) string {
	n, expected := self.GetSignature().GetCount(), self.GetDataExpected()
	if expected <= n {
		return ""
	}
	return fmt.Sprintf("%.0f%%", math.Floor(100*float64(n)/float64(expected)))
}
