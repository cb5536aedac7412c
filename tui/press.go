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
	case key.Matches(k, keys.Back):
		m.back()
		return nil
	case key.Matches(k, keys.Help):
		pages, _ := helpPages(&m.scene)
		m.ui.help = (m.ui.help + 1) % (len(pages) + 1)
		return nil
	}
	m.ui.help, m.ui.note = 0, ""
	if m.pressMove(k) || m.pressView(k) {
		return nil
	}
	return m.pressAction(k)
}

// back goes one step back. It never quits.
func (m *model) back() {
	switch {
	case m.ui.help > 0:
		m.ui.help = 0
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
	case m.ui.ago > 0:
		m.pause()
	}
	m.follow()
}

func (m *model) pressMove(k tea.KeyMsg) bool {
	_, rows := m.tableArea()
	keys, screen := m.ui.keys, max(1, rows-1)
	if m.ui.page == eventsPage {
		screen = max(1, m.h-6)
	}
	const all = 1 << 30
	for _, of := range []struct {
		b  key.Binding
		by int
	}{
		{keys.Up, -1}, {keys.Down, 1}, {keys.Previous, -1}, {keys.Next, 1}, {keys.PageUp, -screen}, {keys.PageDown, screen},
		{keys.First, -all}, {keys.Last, all},
	} {
		if key.Matches(k, of.b) {
			m.move(of.by)
			return true
		}
	}
	return false
}

func (m *model) pressView(k tea.KeyMsg) bool {
	keys, ui := m.ui.keys, &m.ui
	switch {
	case key.Matches(k, keys.Open):
		if ui.page == overviewPage && m.snap != nil && m.snap.byID[ui.cursor] != nil {
			ui.page = peerPage
		}
	case key.Matches(k, keys.Pages...):
		m.open(page(k.Runes[0] - '1'))
	case key.Matches(k, keys.Pause):
		m.pause()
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
		ui.until = time.Time{}
	case key.Matches(k, keys.Reverse):
		ui.backward = !ui.backward
		ui.until = time.Time{}
	case key.Matches(k, keys.Columns):
		ui.choosing = true
	case key.Matches(k, keys.Zoom):
		ui.zoom = (ui.zoom + 1) % panelKinds
		if ui.zoom == dataPanel && m.snap != nil && !m.snap.hasData {
			ui.zoom++
		}
		ui.page = overviewPage
	case key.Matches(k, keys.In):
		ui.back = max(0, ui.back-1)
	case key.Matches(k, keys.Out):
		ui.back = min(len(spans)-1, ui.back+1)
	case key.Matches(k, keys.Serious):
		ui.serious = !ui.serious
	case key.Matches(k, keys.Kind):
		m.nextKind()
	default:
		return false
	}
	m.follow()
	return true
}

// open shows a page from its beginning.
func (m *model) open(p page) {
	m.ui.page = p
	m.ui.search = ""
	m.ui.eventTop = 0
	m.ui.help = 0
	m.follow()
}

// nextKind advances the event filter to the next kind, or to all kinds after the last.
func (m *model) nextKind() {
	all := append(kinds(m.events), "")
	if i := slices.Index(all, m.ui.kind); i >= 0 {
		m.ui.kind, m.ui.eventTop = all[(i+1)%len(all)], 0
		return
	}
	m.ui.kind = ""
}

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
	m.ui.filter, m.ui.until = newPeerFilter(text, m.opt.ParseFilter), time.Time{}
	m.follow()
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

func (m *model) clickAt(x, y int) {
	if m.w < minWidth || m.h < minHeight {
		return
	}
	if p, ok := tabAt(x); ok && y == m.body().y-1 && m.ui.prompt == nil {
		m.open(p)
	}
	table, visible := m.tableArea()
	switch row, rows := y-table.y-1-tableHead, m.rows(); {
	case m.ui.page != overviewPage, x < table.x, x >= table.x+table.w:
	case row == -1:
		m.clickHeader(x, table)
	case row >= 0 && row < min(visible, len(rows)-m.ui.top):
		m.hold()
		m.ui.cursor = rows[m.ui.top+row].GetId()
	}
}

// clickHeader sorts by the column under the mouse, or reverses the order if it already does.
func (m *model) clickHeader(x int, a area) {
	if m.framed() {
		a = a.at(1, 0, a.w-3, a.h)
	}
	for _, sl := range layout(&m.scene, m.rows(), a.w) {
		for by := range sortKeys {
			if sorts[by].column == sl.kind && x >= a.x+sl.x && x < a.x+sl.x+sl.w {
				m.ui.backward = by == m.ui.sort && !m.ui.backward
				m.ui.sort, m.ui.until = by, time.Time{}
				m.follow()
			}
		}
	}
}
