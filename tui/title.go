package tui

import (
	"fmt"
	"strings"
	"time"
)

// drawTitle says what is looked at, and whether it is the present.
func drawTitle(a area, s *scene) {
	x := a.put(1, 0, bold, "g2g top")
	x = a.words(x+1, 0, titleWords(s, a.w))
	x = a.words(x+2, 0, s.liveness(a.w >= 100))
	right := s.titleRight(a.w)
	for len(right) > 0 && x+2+wordsWidth(right) > a.w-1 {
		right = right[1:]
	}
	a.words(a.w-1-wordsWidth(right), 0, right)
}

func titleWords(s *scene, w int) []word {
	if s.pic == nil {
		return []word{{plain, " " + fit(s.link.name, w/3)}}
	}
	self := s.pic.GetSelf()
	network := orDash(self.GetNetworkName())
	if w < 100 {
		return []word{{plain, fit(network+"/"+self.GetName(), w/3)}}
	}
	return []word{
		{dim, " net "}, {bold, fit(network, 20)}, {dim, "  node "}, {bold, fit(self.GetName(), 24)},
		{dim, " " + fit(self.GetGossipAddress(), 24)},
	}
}

// liveness is whether the picture is of now; loud where it is not.
func (s *scene) liveness(roomy bool) []word {
	switch {
	case s.ui.ago > 0:
		text := " ◀ " + s.clock(s.pic.GetTimeMs(), "15:04:05") + ", " + seconds(s.ui.ago) + " ago "
		if roomy {
			text += "(< > step, space resume) "
		}
		return []word{{reverse | bold | warn, text}}
	case !s.ui.paused.IsZero():
		text := "▮▮ PAUSED " + s.ui.paused.In(s.now.Location()).Format("15:04:05")
		if s.ui.waiting > 0 && roomy {
			text += fmt.Sprintf(" (+%s buffered)", seconds(s.link.at.Sub(s.ui.paused)))
		}
		return []word{{reverse | bold | warn, " " + text + " "}}
	case s.link.replay && s.link.ended:
		return []word{{bold, "▶ replay finished"}}
	case s.link.replay:
		return []word{{bold, "▶ replaying"}}
	case s.link.down != "":
		return []word{{bold | bad, s.downText(roomy)}}
	case s.pic == nil:
		return []word{{dim, "connecting"}}
	case s.stale():
		return []word{{bold | bad, "✗ NODE SILENT, last data " + seconds(s.now.Sub(s.link.at)) + " old"}}
	}
	return []word{{good, "● live "}, {dim, span2(s.ui.every)}}
}

// downText says how old what is shown is, and when the node is tried again.
func (s *scene) downText(roomy bool) string {
	text := "✗ NODE UNREACHABLE"
	if !roomy {
		text = "✗ UNREACHABLE"
	}
	if s.pic != nil {
		text += ", data " + seconds(s.now.Sub(s.link.at)) + " old"
	}
	if roomy {
		text += fmt.Sprintf(", attempt %d", s.link.try)
	}
	if wait := s.link.next.Sub(s.now); wait > 0 {
		return text + " in " + seconds(wait+time.Second-1)
	}
	return text + " now"
}

// span2 is an interval without needless digits.
func span2(d time.Duration) string {
	return strings.TrimSuffix(strings.TrimSuffix(d.String(), "0s"), "m0")
}

func (s *scene) titleRight(w int) []word {
	mode := "read-only"
	if s.ui.actions {
		mode = "actions enabled"
	}
	var words []word
	if s.pic != nil && w >= 100 {
		words = append(words, word{dim, "up " + uptime(millis(s.pic.GetSelf().GetUptimeMs())) + "  "})
	}
	if s.ui.try != "" && s.pic != nil {
		try := s.pic.named(s.ui.cursor)
		return []word{{good, strings.ReplaceAll(s.ui.try, "%s", fit(try, 16))}}
	}
	return append(words, word{dim, mode + "  "}, word{plain, s.now.Format("15:04:05")})
}

// drawFooter is the keys that do something here, or what was just done, or a question.
func drawFooter(a area, s *scene) {
	if s.ui.prompt != nil {
		s.ui.prompt.draw(a)
		return
	}
	if s.ui.dialog != nil {
		s.ui.dialog.drawFooter(a)
		return
	}
	if s.ui.note != "" {
		st := bold
		if s.ui.noteBad {
			st |= bad
		}
		a.put(1, 0, st, fit(s.ui.note, a.w-1))
		return
	}
	drawKeys(a, s.ui.keys.shortHelp(s))
}
