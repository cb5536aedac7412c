package tui

import (
	"cmp"
	"math"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// life is the signs of life of a peer in the last minute, in n cells: full where it lived, a dot where nothing came for longer than
// its limit, blank where nothing is known.
func (s *scene) life(p *adminpb.Peer, n int) string {
	w := s.past.window(p.GetId(), ages, s.slot(), minute)
	cells := []rune(strings.Repeat(" ", n))
	length := float64(minute) * float64(step.Milliseconds())
	limit := float64(max(p.GetLimitMs(), s.pic.GetSelf().GetLimitMs(), 2*step.Milliseconds()))
	fill := func(from, to float64, r rune) {
		first, last := int(math.Floor(from/length*float64(n))), int(math.Ceil(to/length*float64(n)))
		for i := max(0, first); i < min(last, n); i++ {
			if cells[i] != '▮' {
				cells[i] = r
			}
		}
	}
	before := math.NaN() // when the last sign of life was, in ms since the strip's begin
	for i, age := range w {
		if math.IsNaN(float64(age)) {
			continue
		}
		sign := float64(i+1)*float64(step.Milliseconds()) - float64(age)
		switch {
		case math.IsNaN(before):
			fill(sign, sign+1, '▮')
		case sign <= before:
			continue
		case sign-before <= limit:
			fill(before, sign, '▮')
		default:
			fill(sign, sign+1, '▮')
			fill(before, sign, '·')
		}
		before = sign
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

// drawLife writes the strip: what lived in one colour, what did not in that of the state.
func drawLife(a area, s *scene, p *adminpb.Peer) {
	for x, r := range []rune(s.life(p, a.w)) {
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

// standing says in w columns why a peer is out. It is empty for a peer that its age decides about: that one has a bar.
func standing(p *adminpb.Peer, w int) string {
	why := [2]string{}
	switch {
	case p.GetReason() == "stalled" && p.GetState() == "dead":
		why = [2]string{"responds, but no heartbeat", "no heartbeat"}
	case p.GetReason() == "silent" && p.GetState() == "dead":
		why = [2]string{"not responding", "no response"}
	case p.GetState() == "dead":
		why = [2]string{orDash(p.GetReason()), ""}
	case p.GetState() == "left":
		why = [2]string{"left gracefully", "shut down"}
	case p.GetState() == "evicted":
		why = [2]string{"membership revoked", "revoked"}
	}
	if width(why[0]) > w && why[1] != "" {
		return why[1]
	}
	return why[0]
}

// limitWidth is the room at the end of a bar for the threshold's mark and value.
const limitWidth = 5

// drawBar compares a peer's heartbeat age with the threshold that applies to it now. For a peer that
// is dead or gone, it gives the reason instead.
func drawBar(a area, s *scene, p *adminpb.Peer) {
	limit := cmp.Or(p.GetLimitMs(), s.pic.GetSelf().GetLimitMs())
	at, st := a.w-limitWidth, markOf(p).s
	if why := standing(p, a.w); why != "" || limit <= 0 || at < 1 {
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
