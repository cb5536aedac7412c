package tui

import (
	"fmt"
)

// The minimum size of the full dashboard. A smaller screen shows only a summary.
const minWidth, minHeight = 60, 16

// view renders a scene. The result never exceeds the scene's size, and its lines do not wrap.
func view(s *scene) string {
	if s.w <= 0 || s.h <= 0 {
		return ""
	}
	c := newCanvas(s.w, s.h)
	a := c.area()
	if s.w < minWidth || s.h < minHeight {
		drawSmall(a, s)
		return c.text(s.renderer)
	}
	drawTitle(a.at(0, 0, a.w, 1), s)
	top := 1 + s.bannerHeight()
	drawBanner(a.at(0, 1, a.w, 1), s)
	drawSummary(a.at(0, top, a.w, 1), s)
	if s.ownRolesHeight() > 0 {
		drawOwnRoles(a.at(0, top+1, a.w, 1), s.snap.GetSelf())
	}
	body := s.body()
	body.c = c
	drawBody(body, s)
	if s.stale() {
		a.at(0, 1, a.w, a.h-2).mute()
	}
	drawFooter(a.at(0, a.h-1, a.w, 1), s)
	switch {
	case s.ui.dialog != nil:
		drawDialog(body, s.ui.dialog)
	case s.ui.help > 0:
		drawHelp(body, s)
	case s.ui.choosing:
		drawChooser(body, s)
	}
	return c.text(s.renderer)
}

// body returns the area between the header lines and the footer.
func (s *scene) body() area {
	top := 2 + s.bannerHeight() + s.ownRolesHeight()
	return area{y: top, w: s.w, h: max(0, s.h-top-1)}
}

func drawBody(a area, s *scene) {
	framed := s.framed()
	switch {
	case s.snap == nil:
		drawWaiting(a, s)
	case s.ui.page == peerPage && s.snap.byID[s.ui.cursor] != nil:
		drawPeer(a, s, s.snap.byID[s.ui.cursor], framed)
	case s.ui.page == peerPage:
		in := panel(a, framed, "Peer "+short(s.ui.cursor), nil)
		in.put(0, 0, warn, "the node no longer tracks this peer")
	case s.ui.page == eventsPage:
		drawEvents(a, s, framed, "Events", "")
	case s.ui.page == servicesPage:
		drawServices(a, s)
	case s.ui.page == tokensPage:
		drawTokens(a, s)
	case s.ui.zoom != noPanel:
		drawPanel(a, s, s.ui.zoom, framed)
	default:
		for _, p := range overview(s, a) {
			drawPanel(p.area, s, p.kind, framed)
		}
	}
}

// framed reports whether the screen is large enough for panels to have full borders.
func (s *scene) framed() bool { return s.w >= 100 && s.h >= 30 }

// A placedPanel is a panel with its area.
type placedPanel struct {
	kind panelKind
	area area
}

// overview divides the screen among the panels. The map and the peers have priority, and the rest
// goes to data, certificates and events.
func overview(s *scene, a area) []placedPanel {
	border := tableBorder(s.framed())
	lanes := max(1, len(s.snap.lanes))
	mapHeight := min(lanes, max(2, a.h/3)) + 1 + border
	out := []placedPanel{{mapPanel, a.at(0, 0, a.w, mapHeight)}}
	rest := a.at(0, mapHeight, a.w, a.h-mapHeight)
	list := func(a area, peers int) []placedPanel {
		return append(out, placedPanel{peersPanel, a.at(0, 0, a.w, peers)}, placedPanel{eventsPanel, a.at(0, peers, a.w, a.h)})
	}
	peers := len(s.snap.GetPeers()) + border + tableHead
	const panels, events = 5, 4
	switch {
	case !s.framed() && rest.h-peers < 3:
		return list(rest, rest.h)
	case !s.framed():
		return list(rest, peers)
	case a.w >= 150:
		side := a.w * 2 / 5
		right := rest.at(rest.w-side, 0, side, rest.h)
		return append(list(rest.at(0, 0, rest.w-side, rest.h), min(peers, rest.h-8)), placedPanel{dataPanel, right.at(0, 0, side, panels)},
			placedPanel{certsPanel, right.at(0, panels, side, panels)}, placedPanel{peerPanel, right.at(1, 2*panels, side-2, rest.h)})
	case rest.h-peers < panels+events && rest.h < 24:
		return list(rest, min(peers, rest.h-events))
	}
	peers = min(peers, rest.h-panels-events)
	below, half := rest.at(0, peers, rest.w, panels), rest.w/2
	return append(list(rest, peers)[:2], placedPanel{dataPanel, below.at(0, 0, half, panels)}, placedPanel{certsPanel, below.at(half, 0, rest.w, panels)},
		placedPanel{eventsPanel, rest.at(0, peers+panels, rest.w, rest.h)})
}

func drawPanel(a area, s *scene, kind panelKind, framed bool) {
	switch kind {
	case mapPanel:
		drawMap(a, s, framed)
	case peersPanel:
		drawPeers(a, s, framed)
	case dataPanel:
		drawData(a, s, framed)
	case certsPanel:
		drawCerts(a, s, framed)
	case eventsPanel:
		drawEvents(a, s, framed, "Recent events", "")
	case peerPanel:
		if p := s.snap.byID[s.ui.cursor]; p != nil {
			drawPeer(a, s, p, framed)
		}
	case noPanel, panelKinds:
	}
}

// tableHeight returns the number of visible rows in the peer table.
func tableHeight(s *scene) int {
	if s.snap == nil {
		return 0
	}
	a := s.body()
	if s.ui.zoom == peersPanel {
		return max(0, a.h-tableBorder(s.framed())-tableHead)
	}
	for _, p := range overview(s, a) {
		if p.kind == peersPanel {
			return max(0, p.area.h-tableBorder(s.framed())-tableHead)
		}
	}
	return 0
}

// drawWaiting draws the body until the first snapshot arrives.
func drawWaiting(a area, s *scene) {
	a.put(2, 1, plain, "waiting for the node in "+fit(s.link.name, a.w-30))
	if s.link.down != "" {
		a.put(2, 2, bad, fit(s.link.down, a.w-4))
	}
	a.put(2, 4, dim, "Retrying automatically. Press r to retry now, q to quit.")
}

// drawSmall draws only the summary, for screens below the minimum size.
func drawSmall(a area, s *scene) {
	title := s.link.name
	if s.snap != nil {
		title = orDash(s.snap.GetSelf().GetNetworkName()) + "/" + s.snap.GetSelf().GetName()
	}
	title = fmt.Sprintf("g2g top %s (size %dx%d, min %dx%d)", title, s.w, s.h, minWidth, minHeight)
	if s.stale() {
		title = "STALE (" + seconds(s.now.Sub(s.link.at)) + ") " + title
	}
	a.put(0, 0, plain, fit(title, a.w))
	switch {
	case s.snap == nil:
		a.put(0, 1, plain, fit(orDash(s.link.down), a.w))
	case s.nonMemberReason() != "":
		a.put(0, 1, plain, fit(s.nonMemberReason(), a.w))
	default:
		drawPhrases(a.at(0, 1, a.w, 1), stateVerdict(s), serviceVerdict(s), tokenVerdict(s))
		drawPhrases(a.at(0, 2, a.w, 1), farVerdict(s), orderVerdict(s))
		drawPhrases(a.at(0, 3, a.w, 1), stalestVerdict(s), thresholdVerdict(s))
		drawPhrases(a.at(0, 4, a.w, 1), dataVerdict(s), expiryVerdict(s))
	}
	drawBanner(a.at(0, 5, a.w, 1), s)
	footer := "press q to quit"
	if s.ui.dialog != nil {
		footer = "enlarge the terminal to continue, or press esc"
	}
	a.put(0, 5+s.bannerHeight(), plain, footer)
	if s.stale() {
		a.mute()
	}
}
