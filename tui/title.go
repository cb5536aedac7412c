package tui

import (
	"fmt"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/health"
)

// drawTitle draws the title bar, which shows what is being watched and whether the data is current.
func drawTitle(a area, s *scene) {
	x := a.put(1, 0, bold, "g2g top")
	x = a.words(x+1, 0, titleWords(s, a.w))
	x = a.words(x+2, 0, s.liveness(a.w >= 100))
	right := s.titleRight(a.w)
	// Drop words from the start of the right part until it fits.
	for len(right) > 0 && x+2+wordsWidth(right) > a.w-1 {
		right = right[1:]
	}
	a.words(a.w-1-wordsWidth(right), 0, right)
}

// titleWords names the network and the node, in less detail if the width w is small.
func titleWords(s *scene, w int) []word {
	if s.link.on != nil {
		return viewpointWords(s, w)
	}
	if s.snap == nil {
		return []word{{plain, " " + fit(s.link.name, w/3)}}
	}
	self := s.snap.GetSelf()
	network := orDash(self.GetNetworkName())
	if w < 100 {
		return []word{{plain, fit(network+"/"+self.GetName(), w/3)}}
	}
	return []word{
		{dim, " net "}, {bold, fit(network, 20)}, {dim, "  node "}, {bold, fit(self.GetName(), 24)},
		{dim, " " + fit(self.GetGossipAddress(), 24)},
	}
}

// viewpointWords names an inspected member and the local node. It is highlighted, because all else on the screen looks as
// it does for the local node.
func viewpointWords(s *scene, w int) (words []word) {
	if s.snap != nil && w >= 100 {
		words = []word{{dim, " net "}, {bold, fit(orDash(s.snap.GetSelf().GetNetworkName()), 20)}, {plain, "  "}}
	}
	return append(words, word{reverse | bold, " node " + fit(s.link.on.Name, w/5) + s.link.fromText() + " "})
}

// liveness describes whether the snapshot is current. The text is highlighted if it is not.
func (s *scene) liveness(wide bool) []word {
	switch {
	case s.ui.rewound > 0:
		text := " ◀ " + s.clock(s.snap.GetTimeMs(), "15:04:05") + ", " + seconds(s.ui.rewound) + " ago "
		if wide {
			text += "(< > step, space resume) "
		}
		return []word{{reverse | bold | warn, text}}
	case !s.ui.pausedAt.IsZero():
		text := "▮▮ PAUSED " + s.ui.pausedAt.In(s.now.Location()).Format("15:04:05")
		if s.ui.waiting > 0 && wide {
			text += fmt.Sprintf(" (+%s buffered)", seconds(s.link.updatedAt.Sub(s.ui.pausedAt)))
		}
		return []word{{reverse | bold | warn, " " + text + " "}}
	case s.link.replay && s.link.ended:
		return []word{{bold, "▶ replay finished"}}
	case s.link.replay:
		return []word{{bold, "▶ replaying"}}
	case s.link.down != "":
		return []word{{bold | bad, s.downText(wide)}}
	case s.snap == nil:
		return []word{{dim, "connecting"}}
	case s.stale():
		return []word{{bold | bad, "✗ NODE SILENT, last data " + seconds(s.now.Sub(s.link.updatedAt)) + " old"}}
	}
	return []word{{good, "● live "}, {dim, health.InDays(s.ui.interval)}}
}

// downText reports the age of the data and the time of the next connection attempt.
func (s *scene) downText(wide bool) string {
	text := "✗ NODE UNREACHABLE"
	if !wide {
		text = "✗ UNREACHABLE"
	}
	if s.link.on != nil { // the member may be restarting, or may have refused
		text = "✗ DISCONNECTED"
	}
	if s.snap != nil {
		text += ", data " + seconds(s.now.Sub(s.link.updatedAt)) + " old"
	}
	if wide {
		text += fmt.Sprintf(", attempt %d", s.link.attempt)
	}
	if wait := s.link.retryAt.Sub(s.now); wait > 0 {
		return text + " in " + seconds(wait+time.Second-1) // rounded up
	}
	return text + " now"
}

// titleRight returns the right end of the title bar: the hint if there is one, and otherwise the uptime,
// whether actions are allowed, and the time.
func (s *scene) titleRight(w int) []word {
	mode := "read-only"
	if s.ui.actions {
		mode = "actions enabled"
	}
	var words []word
	if s.snap != nil && w >= 100 {
		words = append(words, word{dim, "up " + health.Span(health.Millis(s.snap.GetSelf().GetUptimeMs())) + "  "})
	}
	if s.ui.hint != "" && s.snap != nil && s.link.on == nil && s.ui.cursor != "" {
		selected := s.snap.named(s.ui.cursor)
		return []word{{good, strings.ReplaceAll(s.ui.hint, "%s", fit(selected, 16))}}
	}
	return append(words, word{dim, mode + "  "}, word{plain, s.now.Format("15:04:05")})
}

// drawFooter draws a prompt, the latest note or the keys for the current view.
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

// tabs holds the label of each page, with its key.
var tabs = [...]string{overviewPage: "1 Overview", peerPage: "2 Peer", eventsPage: "3 Events", servicesPage: "4 Services", tokensPage: "5 Tokens"}

// drawTabs draws the tab bar. Without colors, brackets mark the current page.
func drawTabs(a area, s *scene) {
	x := 0
	for p, label := range tabs {
		switch {
		case page(p) != s.ui.page:
			x = a.words(x, 0, []word{{bold, " " + label[:1]}, {dim, label[1:] + " "}})
		case s.renderer.colored():
			x = a.put(x, 0, reverse|bold, " "+label+" ")
		default:
			x = a.put(x, 0, plain, "["+label+"]")
		}
	}
}

// tabAt returns the page whose tab covers column x.
func tabAt(x int) (page, bool) {
	for p, label := range tabs {
		x -= len(label) + 2 // a space or a bracket on each side
		if x < 0 {
			return page(p), true
		}
	}
	return 0, false
}
