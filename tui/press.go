package tui

import (
	"slices"
	"time"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
)

// press handles a key.
func (m *model) press(k tea.KeyMsg) tea.Cmd {
	keys := m.ui.keys
	switch {
	case m.ui.dialog != nil:
		return m.pressDialog(k)
	case m.ui.prompt != nil:
		return m.ui.prompt.press(m, k)
	case key.Matches(k, keys.Quit):
		return tea.Quit
	case m.ui.choosing && m.choose(k):
		return nil
	case m.ui.helpPage > 0 && m.turnHelpPage(k):
		return nil
	case key.Matches(k, keys.Back):
		m.back()
		return nil
	case key.Matches(k, keys.Help):
		// Show the next page of the help, or close it after the last.
		m.ui.helpPage = (m.ui.helpPage + 1) % (len(helpPages(&m.scene)) + 1)
		return nil
	}

	m.ui.helpPage, m.ui.note = 0, ""
	if m.pressMove(k) || m.pressView(k) {
		return nil
	}
	return m.pressAction(k)
}

// back goes one step back. It never quits.
func (m *model) back() {
	switch {
	case m.ui.helpPage > 0:
		m.ui.helpPage = 0
	case m.ui.choosing:
		m.ui.choosing = false
	case m.ui.page.isList() && m.ui.search != "":
		m.ui.search = ""
	case m.ui.page != overviewPage:
		m.ui.page = overviewPage
	case m.ui.zoom != noPanel:
		m.ui.zoom = noPanel
	case m.ui.filter.text != "":
		m.setFilter("")
	case m.ui.rewound > 0:
		m.togglePause()
	}
	m.scrollToCursor()
}

// pressMove handles the keys that move the selection, and reports whether k is one of them.
func (m *model) pressMove(k tea.KeyMsg) bool {
	_, rows := m.tableArea()
	keys := m.ui.keys
	pageRows := max(1, rows-1)
	if m.ui.page == eventsPage {
		pageRows = max(1, m.h-6)
	}
	const allRows = 1 << 30 // more than any list has
	for _, move := range []struct {
		b  key.Binding
		by int
	}{
		{keys.Up, -1}, {keys.Down, 1}, {keys.Previous, -1}, {keys.Next, 1}, {keys.PageUp, -pageRows}, {keys.PageDown, pageRows},
		{keys.First, -allRows}, {keys.Last, allRows},
	} {
		if key.Matches(k, move.b) {
			m.move(move.by)
			return true
		}
	}
	return false
}

// pressView handles the keys that change what the screen shows, and reports whether k is one of them.
func (m *model) pressView(k tea.KeyMsg) bool {
	keys, ui := m.ui.keys, &m.ui
	switch {
	case key.Matches(k, keys.Open):
		m.openSelected()
	case key.Matches(k, keys.Pages...):
		m.open(page(k.Runes[0] - '1'))
	case key.Matches(k, keys.Pause):
		m.togglePause()
	case key.Matches(k, keys.Earlier):
		m.rewind()
	case key.Matches(k, keys.Later):
		m.forward()
	case key.Matches(k, keys.Now):
		m.reconnect()
	case key.Matches(k, keys.Filter):
		m.askFilter()
	case key.Matches(k, keys.Sort):
		ui.sort = (ui.sort + 1) % sortKeys
		ui.heldUntil = time.Time{}
	case key.Matches(k, keys.Reverse):
		ui.backward = !ui.backward
		ui.heldUntil = time.Time{}
	case key.Matches(k, keys.Columns):
		ui.choosing = true
	case key.Matches(k, keys.Zoom):
		ui.zoom = (ui.zoom + 1) % panelKinds
		// Skip the data panel if there are no data.
		if ui.zoom == dataPanel && m.snap != nil && !m.snap.hasData {
			ui.zoom++
		}
		ui.page = overviewPage
	case key.Matches(k, keys.In):
		ui.chartZoom = max(0, ui.chartZoom-1)
	case key.Matches(k, keys.Out):
		ui.chartZoom = min(len(spans)-1, ui.chartZoom+1)
	case key.Matches(k, keys.Serious):
		ui.hideInfo = !ui.hideInfo
	case key.Matches(k, keys.Kind):
		m.nextKind()
	default:
		return false
	}

	m.scrollToCursor()
	return true
}

// openSelected shows more of what is selected: a peer's page, or the whole text of events.
func (m *model) openSelected() {
	switch {
	case m.snap == nil:
	case m.ui.page == eventsPage:
		m.openEvent()
	case m.ui.page == peerPage:
		m.openPeerEvents()
	case m.ui.page == overviewPage && m.ui.zoom == eventsPanel:
		m.open(eventsPage)
	case m.ui.page == overviewPage && m.snap.byID[m.ui.cursor] != nil:
		m.ui.page = peerPage
	}
}

// open shows a page from its beginning.
func (m *model) open(p page) {
	m.ui.page = p
	m.ui.search = ""
	m.ui.event = nil
	m.ui.helpPage = 0
	m.scrollToCursor()
}

// nextKind advances the event filter to the next kind, or to all kinds after the last.
func (m *model) nextKind() {
	choices := append(kinds(m.events), "") // "" stands for all kinds
	if i := slices.Index(choices, m.ui.eventKind); i >= 0 {
		m.ui.eventKind = choices[(i+1)%len(choices)]
		m.ui.event = nil
		return
	}
	m.ui.eventKind = ""
}

// askFilter opens a prompt for the filter of the current view. The filter applies as the user types.
func (m *model) askFilter() {
	text := m.ui.filter.text
	if m.ui.page.isList() {
		text = m.ui.search
	}
	p := newPrompt("/", text)
	p.change = (*model).setFilter
	p.cancel = func(m *model) { m.setFilter("") }
	m.ui.prompt = p
}

// setFilter sets the filter of the current view.
func (m *model) setFilter(text string) {
	if m.ui.page.isList() {
		m.ui.search = text
		return
	}
	m.ui.filter = newPeerFilter(text, m.opt.ParseFilter)
	m.ui.heldUntil = time.Time{}
	m.scrollToCursor()
}

// choose handles a key while the column chooser is open. It returns false for other keys, which
// keep their usual function and leave the chooser open.
func (m *model) choose(k tea.KeyMsg) bool {
	switch {
	case key.Matches(k, m.ui.keys.Up):
		m.ui.choice = max(0, m.ui.choice-1)
	case key.Matches(k, m.ui.keys.Down):
		m.ui.choice = min(int(columnKinds)-1, m.ui.choice+1)
	case k.String() == " " || k.String() == "x":
		if columnKind(m.ui.choice) != nameColumn {
			m.ui.hidden[m.ui.choice] = !m.ui.hidden[m.ui.choice]
		}
	case key.Matches(k, m.ui.keys.Columns):
		m.ui.choosing = false
	default:
		return false
	}
	return true
}

// click handles the mouse: a click selects a tab or a row, and the wheel moves the selection.
func (m *model) click(e tea.MouseMsg) {
	switch e.Button {
	case tea.MouseButtonWheelUp:
		m.move(-1)
	case tea.MouseButtonWheelDown:
		m.move(1)
	case tea.MouseButtonLeft:
		if e.Action == tea.MouseActionPress {
			m.clickAt(e.X, e.Y)
		}
	default:
	}
}

// clickAt handles a click on a tab, on the header of the peer table or on one of its rows.
func (m *model) clickAt(x, y int) {
	if m.w < minWidth || m.h < minHeight {
		return
	}
	if p, ok := tabAt(x); ok && y == m.body().y-1 && m.ui.prompt == nil {
		m.open(p)
	}
	table, visible := m.tableArea()
	row := y - table.y - 1 - tableHead // counted from the first visible peer
	rows := m.rows()
	switch {
	case m.ui.page != overviewPage, x < table.x, x >= table.x+table.w: // outside the table
	case row == -1:
		m.clickHeader(x, table)
	case row >= 0 && row < min(visible, len(rows)-m.ui.top):
		m.holdRowOrder()
		m.ui.cursor = rows[m.ui.top+row].GetId()
	}
}

// clickHeader sorts by the column under the mouse, or reverses the order if the table is already sorted by it.
func (m *model) clickHeader(x int, table area) {
	if m.framed() {
		// Leave out the frame, but keep the cursor's column, as drawPeers does.
		table = table.at(1, 0, table.w-3, table.h)
	}
	for _, col := range layout(&m.scene, m.rows(), table.w) {
		for by := range sortKeys {
			if sorts[by].column == col.kind && x >= table.x+col.x && x < table.x+col.x+col.w {
				m.ui.backward = by == m.ui.sort && !m.ui.backward
				m.ui.sort = by
				m.ui.heldUntil = time.Time{}
				m.scrollToCursor()
			}
		}
	}
}
