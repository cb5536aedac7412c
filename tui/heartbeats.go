package tui

import (
	"math"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// heartbeatStrip renders a peer's heartbeats of the last minute in n cells: a block where they
// arrived in time, a dot where the gap exceeded its threshold, and a space where nothing is known.
func (s *scene) heartbeatStrip(p *adminpb.Peer, n int) string {
	samples := s.past.window(p.GetId(), ages, s.slot(), minute)
	cells := []rune(strings.Repeat(" ", n))
	stripMs := float64(minute) * float64(step.Milliseconds())
	limitMs := float64(max(p.GetLimitMs(), s.snap.GetSelf().GetLimitMs(), 2*step.Milliseconds()))

	// fill writes r to the cells between two times, in ms since the start of the strip. It never overwrites a block.
	fill := func(from, to float64, r rune) {
		first, last := int(math.Floor(from/stripMs*float64(n))), int(math.Ceil(to/stripMs*float64(n)))
		for i := max(0, first); i < min(last, n); i++ {
			if cells[i] != '▮' {
				cells[i] = r
			}
		}
	}

	previous := math.NaN() // time of the previous heartbeat, in ms since the start of the strip
	for i, age := range samples {
		if math.IsNaN(float64(age)) {
			continue
		}

		heartbeat := float64(i+1)*float64(step.Milliseconds()) - float64(age)
		switch {
		case math.IsNaN(previous):
			fill(heartbeat, heartbeat+1, '▮')
		case heartbeat <= previous: // no new heartbeat since the last sample
			continue
		case heartbeat-previous <= limitMs:
			fill(previous, heartbeat, '▮')
		default:
			fill(heartbeat, heartbeat+1, '▮')
			fill(previous, heartbeat, '·')
		}
		previous = heartbeat
	}

	// Fill the time since the last heartbeat, if there was one.
	switch {
	case math.IsNaN(previous):
	case p.GetState() == "alive", p.GetVerdict().GetResumed():
		fill(previous, stripMs, '▮')
	default:
		fill(previous, stripMs, '·')
	}
	return string(cells)
}

// drawHeartbeats draws the heartbeat strip. Gaps have the color of the peer's state.
func drawHeartbeats(a area, s *scene, p *adminpb.Peer) {
	for x, r := range []rune(s.heartbeatStrip(p, a.w)) {
		st := good
		if r == '·' {
			st = markOf(p).style
			if st == good {
				st = dim
			}
		}
		a.put(x, 0, st, string(r))
	}
}

// downReasons holds a long and a short explanation for the word of each state without a bar.
var downReasons = map[string][2]string{
	"stalled": {"responds, but no heartbeat", "no heartbeat"}, "silent": {"not responding", "no response"},
	"left": {"left gracefully", "shut down"}, "evicted": {"membership revoked", "revoked"},
}

// downReason explains in about w columns why a peer is dead, left or evicted. It returns "" for
// other peers, which get a bar.
func downReason(p *adminpb.Peer, w int) string {
	why, known := downReasons[markOf(p).word]
	switch v := p.GetVerdict(); {
	case v.GetResumed() && v.GetHoldMs() > 0:
		hold := health.ShortSpan(health.Millis(v.GetHoldMs()))
		why = [2]string{"running; held dead " + hold, "for " + hold + " more"}
	case v.GetResumed():
		why = [2]string{"running again", "running"}
	case v.GetCause() == "exited":
		why = [2]string{"its process exited", "exited"}
	case !known && p.GetState() == "dead":
		return orDash(p.GetReason())
	}

	if width(why[0]) > w {
		return why[1]
	}
	return why[0]
}

// limitWidth is the width reserved at the end of a bar for the threshold's mark and value.
const limitWidth = 5

// drawBar compares a peer's heartbeat age with the threshold that applies to it now. For a peer that
// is dead or gone, it gives the reason instead.
func drawBar(a area, s *scene, p *adminpb.Peer) {
	limit := s.snap.limitOf(p)
	barWidth := a.w - limitWidth
	st := markOf(p).style
	if why := downReason(p, a.w); why != "" || limit <= 0 || barWidth < 1 {
		a.put(0, 0, st, fit(why, a.w))
		return
	}
	filled := min(max(float64(p.GetAgeMs()), 0)/float64(limit), 1)
	halves := int(math.Round(filled * float64(2*barWidth))) // the bar grows by half cells
	a.put(0, 0, st, strings.Repeat("━", halves/2)+strings.Repeat("╸", halves%2))
	a.put(barWidth, 0, bold, "┃")
	if st == good {
		st = dim
	}
	a.right(a.w, 0, st, health.ShortSpan(health.Millis(limit)))
}
