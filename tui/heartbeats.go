package tui

import (
	"math"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// heartbeatStrip renders a peer's heartbeats of the last minute in n cells: a block where they
// arrived in time, a dot where the gap exceeded its threshold, and a space where nothing is known.
func (s *scene) heartbeatStrip(p *adminpb.Peer, n int) string {
	w := s.past.window(p.GetId(), ages, s.slot(), minute)
	cells := []rune(strings.Repeat(" ", n))
	length := float64(minute) * float64(step.Milliseconds())
	limit := float64(max(p.GetLimitMs(), s.snap.GetSelf().GetLimitMs(), 2*step.Milliseconds()))
	fill := func(from, to float64, r rune) {
		first, last := int(math.Floor(from/length*float64(n))), int(math.Ceil(to/length*float64(n)))
		for i := max(0, first); i < min(last, n); i++ {
			if cells[i] != '▮' {
				cells[i] = r
			}
		}
	}
	before := math.NaN() // time of the previous heartbeat, in ms since the start of the strip
	for i, age := range w {
		if math.IsNaN(float64(age)) {
			continue
		}
		heartbeat := float64(i+1)*float64(step.Milliseconds()) - float64(age)
		switch {
		case math.IsNaN(before):
			fill(heartbeat, heartbeat+1, '▮')
		case heartbeat <= before:
			continue
		case heartbeat-before <= limit:
			fill(before, heartbeat, '▮')
		default:
			fill(heartbeat, heartbeat+1, '▮')
			fill(before, heartbeat, '·')
		}
		before = heartbeat
	}
	switch {
	case math.IsNaN(before):
	case p.GetState() == "alive":
		fill(before, length, '▮')
	default:
		fill(before, length, '·')
	}
	return string(cells)
}

// drawHeartbeats draws the heartbeat strip. Gaps have the color of the peer's state.
func drawHeartbeats(a area, s *scene, p *adminpb.Peer) {
	for x, r := range []rune(s.heartbeatStrip(p, a.w)) {
		st := good
		if r == '·' {
			st = markOf(p).s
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
	switch why, known := downReasons[markOf(p).word]; {
	case !known && p.GetState() == "dead":
		return orDash(p.GetReason())
	case width(why[0]) > w:
		return why[1]
	default:
		return why[0]
	}
}

// limitWidth is the width reserved at the end of a bar for the threshold's mark and value.
const limitWidth = 5

// drawBar compares a peer's heartbeat age with the threshold that applies to it now. For a peer that
// is dead or gone, it gives the reason instead.
func drawBar(a area, s *scene, p *adminpb.Peer) {
	limit := s.snap.limitOf(p)
	at, st := a.w-limitWidth, markOf(p).s
	if why := downReason(p, a.w); why != "" || limit <= 0 || at < 1 {
		a.put(0, 0, st, fit(why, a.w))
		return
	}
	halves := int(math.Round(min(max(float64(p.GetAgeMs()), 0)/float64(limit), 1) * float64(2*at)))
	a.put(0, 0, st, strings.Repeat("━", halves/2)+strings.Repeat("╸", halves%2))
	a.put(at, 0, bold, "┃")
	if st == good {
		st = dim
	}
	a.right(a.w, 0, st, span(millis(limit)))
}
