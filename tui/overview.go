package tui

import (
	"fmt"
	"slices"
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
	drawTabs(a.at(0, top+1, a.w, 1), s)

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
	case s.ui.helpPage > 0:
		drawHelp(body, s)
	case s.ui.choosing:
		drawChooser(body, s)
	}
	return c.text(s.renderer)
}

// body returns the area between the header lines and the footer.
func (s *scene) body() area {
	top := 3 + s.bannerHeight()
	return area{y: top, w: s.w, h: max(0, s.h-top-1)}
}

func drawBody(a area, s *scene) {
	switch {
	case s.snap == nil:
		drawWaiting(a, s)
	case s.ui.page == peerPage && s.snap.byID[s.ui.cursor] != nil:
		drawPanel(a, s, peerPanel)
	case s.ui.page == peerPage:
		panel(a, s.framed(), "Peer "+short(s.ui.cursor), nil).put(0, 0, warn, "the node no longer tracks this peer")
	case s.ui.page == eventsPage:
		drawEvents(a, s, s.framed(), "Events", "")
	case s.ui.page == servicesPage:
		drawServices(a, s)
	case s.ui.page == tokensPage:
		drawTokens(a, s)
	default:
		for _, p := range overview(s, a) {
			drawPanel(p.area, s, p.kind)
		}
	}
}

// framed reports whether the screen is large enough for panels to have full borders. A smaller one also
// omits the data and certificate panels.
func (s *scene) framed() bool { return s.w >= 100 && s.h >= 30 }

// A placedPanel is a panel with its area.
type placedPanel struct {
	kind panelKind
	area area
}

// The heights of framed panels, and the number of rows that the peer table keeps in any case.
const dataHeight, minEventsHeight, minPeerRows = 5, 4, 4

// overview divides the area a among the panels. The map gets its space first. The peer table and the usage
// panel (services, relays and roles) share the rest, and the other panels get what is left.
func overview(s *scene, a area) (out []placedPanel) {
	if s.ui.zoom != noPanel {
		return []placedPanel{{s.ui.zoom, a}}
	}

	// take gives the top h lines of an area to a panel, and removes them from the area.
	take := func(from *area, h int, kind panelKind) {
		out = append(out, placedPanel{kind, from.at(0, 0, from.w, h)})
		*from = from.at(0, h, from.w, from.h)
	}

	framed := s.framed()
	border := tableBorder(framed)
	laneLines := min(max(1, len(s.snap.lanes)), max(2, a.h/3))
	take(&a, laneLines+1+border, mapPanel)

	pending := []panelKind{certsPanel} // the optional panels that have no place yet
	eventsHeight := 0
	if s.snap.hasData {
		pending = []panelKind{dataPanel, certsPanel}
	}
	if framed {
		eventsHeight = minEventsHeight
	}

	// A wide screen has a right column with the optional panels and the details of the selected peer.
	if framed && a.w >= 150 {
		right := a.at(a.w-a.w*2/5, 0, a.w, a.h)
		for _, kind := range pending {
			take(&right, dataHeight, kind)
		}
		out = append(out, placedPanel{peerPanel, right.at(1, 0, right.w-2, right.h)})
		a.w -= right.w
		pending = nil
	}

	peersHeight := border + tableHead + max(1, len(s.snap.GetPeers()))
	// The middle row, below the peers, gets the spare lines. It may also take up to a third of the height
	// from the peer table, which keeps minPeerRows.
	spare := a.h - eventsHeight - peersHeight
	guaranteed := min(a.h/3, a.h-border-tableHead-minPeerRows)
	middleHeight := min(usageHeight(s, a.w), max(spare, guaranteed))

	var middleRow []panelKind
	if middleHeight > border {
		// The usage panel takes the place of the certificates.
		middleRow = []panelKind{usagePanel}
		pending = slices.DeleteFunc(pending, func(kind panelKind) bool { return kind == certsPanel })
	} else {
		middleHeight = 0
	}
	if framed && len(pending) > 0 && (middleHeight > 0 || a.h >= min(24, peersHeight+dataHeight+eventsHeight)) {
		middleRow = append(middleRow, pending...)
		middleHeight = max(middleHeight, dataHeight)
	}

	// The events need a title and one line. If those do not fit, the peers get the space.
	if !framed && a.h-middleHeight-peersHeight < 2 {
		peersHeight = a.h
	}
	take(&a, min(peersHeight, a.h-middleHeight-eventsHeight), peersPanel)

	out = append(out, sideBySide(a.at(0, 0, a.w, middleHeight), middleRow)...)
	return append(out, placedPanel{eventsPanel, a.at(0, middleHeight, a.w, a.h)})
}

// sideBySide divides an area among at most two panels.
func sideBySide(a area, kinds []panelKind) []placedPanel {
	switch len(kinds) {
	case 0:
		return nil
	case 1:
		return []placedPanel{{kinds[0], a}}
	}
	right := a.at(max(a.w/2, min(a.w-40, 80)), 0, a.w, a.h)
	return []placedPanel{{kinds[0], a.at(0, 0, a.w-right.w, a.h)}, {kinds[1], right}}
}

func drawPanel(a area, s *scene, kind panelKind) {
	switch kind {
	case mapPanel:
		drawMap(a, s)
	case peersPanel:
		drawPeers(a, s)
	case usagePanel:
		drawUsage(a, s)
	case dataPanel:
		drawData(a, s)
	case certsPanel:
		drawCerts(a, s)
	case eventsPanel:
		drawEvents(a, s, s.framed(), "Recent events", "")
	case peerPanel:
		if p := s.snap.byID[s.ui.cursor]; p != nil {
			drawPeer(a, s, p)
		}
	case noPanel, panelKinds:
	}
}

// tableArea returns the panel of the peer table and its number of visible rows, if the overview has it.
func (s *scene) tableArea() (a area, rows int) {
	if s.snap == nil {
		return a, 0
	}
	for _, p := range overview(s, s.body()) {
		if p.kind == peersPanel {
			a = p.area
		}
	}
	return a, max(0, a.h-tableBorder(s.framed())-tableHead)
}

// drawWaiting draws the body until the first snapshot arrives.
func drawWaiting(a area, s *scene) {
	awaited := "the node in " + s.link.name
	if s.link.on != nil {
		awaited = s.link.on.Name
	}
	a.put(2, 1, plain, "waiting for "+fit(awaited, a.w-18))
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
	if s.link.on != nil {
		title = s.link.on.Name + s.link.fromText()
	}
	title = fmt.Sprintf("g2g top %s (size %dx%d, min %dx%d)", title, s.w, s.h, minWidth, minHeight)
	if s.stale() {
		title = "STALE (" + seconds(s.now.Sub(s.link.updatedAt)) + ") " + title
	}
	a.put(0, 0, plain, fit(title, a.w))

	switch {
	case s.snap == nil:
		a.put(0, 1, plain, fit(orDash(s.link.down), a.w))
	case s.nonMemberReason() != "":
		a.put(0, 1, plain, fit(s.nonMemberReason(), a.w))
	default:
		drawPhrases(a.at(0, 1, a.w, 1), healthVerdicts(s)...)
		drawPhrases(a.at(0, 2, a.w, 1), farVerdict(s), orderVerdict(s))
		drawPhrases(a.at(0, 3, a.w, 1), stalenessVerdict(s))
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

// A stackedTable is one of several tables that share an area.
type stackedTable struct {
	height    int // of the header and all rows
	minHeight int // that it gets before any other table gets more
	draw      func(area)
}

// minStackHeight returns the height in which each table gets its minimum.
func minStackHeight(tables []stackedTable) (h int) {
	for _, t := range tables {
		h += min(t.height, t.minHeight)
	}
	return h
}

// drawStack draws tables below each other. They get their minimum heights in order, and then share the other lines
// equally. Blank lines separate them if all their rows fit.
func drawStack(a area, tables []stackedTable) {
	heights := make([]int, len(tables))
	free := a.h
	for i, t := range tables {
		heights[i] = min(t.height, t.minHeight, free)
		free -= heights[i]
	}
	for range a.h {
		for i, t := range tables {
			if free > 0 && heights[i] < t.height {
				heights[i]++
				free--
			}
		}
	}
	between := 0
	if free >= len(tables)-1 {
		between = 1
	}
	y := 0
	for i, t := range tables {
		t.draw(a.at(0, y, a.w, heights[i]))
		y += heights[i] + between
	}
}

// A panelKind is one of the overview's panels.
type panelKind int

const (
	noPanel panelKind = iota
	mapPanel
	peersPanel
	dataPanel
	certsPanel
	eventsPanel
	panelKinds
	peerPanel  // beside the table on a wide screen; it also has its own page
	usagePanel // the services, relays and roles in use
)

// panel draws a panel's border and title, and returns its inside. Unless framed, the border is a
// single line at the top.
func panel(a area, framed bool, title string, right []word) area {
	if a.w < 4 || a.h < 1 {
		return area{c: a.c}
	}
	if framed {
		return frame(a, title, right)
	}
	drawTopBorder(a, 2, title, right)
	return a.at(1, 1, a.w-1, a.h-1)
}

// frame draws a full border with a title, and returns the area inside it.
func frame(a area, title string, right []word) area {
	a.fill(0, a.h-1, a.w, faint, '─')
	for y := 1; y < a.h-1; y++ {
		a.put(0, y, faint, "│")
		a.put(a.w-1, y, faint, "│")
	}
	a.put(0, 0, faint, "╭")
	a.put(a.w-1, 0, faint, "╮")
	a.put(0, a.h-1, faint, "╰")
	a.put(a.w-1, a.h-1, faint, "╯")
	drawTopBorder(a.at(1, 0, a.w-2, 1), 1, title, right)
	return a.at(2, 1, a.w-4, a.h-2)
}

// drawTopBorder draws a line with a title, and with the words in right at its end if they fit.
func drawTopBorder(a area, indent int, title string, right []word) {
	a.fill(0, 0, a.w, faint, '─')
	x := a.put(indent, 0, bold, fit(" "+title+" ", a.w-2*indent))
	if at := a.w - indent - wordsWidth(right) - 2; wordsWidth(right) > 0 && at > x {
		a.words(at, 0, slices.Concat([]word{{faint, " "}}, right, []word{{faint, " "}}))
	}
}
