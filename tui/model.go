package tui

import (
	"context"
	"time"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A model is the dashboard's state: the data received and the user's choices.
type model struct {
	scene
	received
	opt       Options
	reconnect func()                // reconnects to the node now
	switchTo  func(*Viewpoint)      // asks the source to watch another member, or the local node for nil
	skip      func(time.Duration)   // skips ahead in a recording
	noteEnd   time.Time             // when the note disappears
	call      func(call) tea.Cmd    // acts on the node
	clockOf   func() time.Time      // the time to display
	draw      func(s *scene) string // view, except in tests
	mouse     bool

	ctx       context.Context // ends with the dashboard
	askingWhy bool
}

// received holds what the dashboard has received from one node, apart from what is on the screen.
type received struct {
	archive      archive          // earlier snapshots, for rewinding
	fullHistory  *history         // of all snapshots; a rewound screen may show another
	latest       *snapshot        // the newest, while paused
	allEvents    []*adminpb.Event // including those that a paused screen does not show yet
	latestTokens tokensMsg        // the newest, while paused
	whyAt        time.Time        // when the explanation arrived
	nodeID       string           // of the latest snapshot
}

func newReceived(replay bool) received {
	return received{archive: archive{all: replay}, fullHistory: newHistory()}
}

func newModel(opt Options, renderer *renderer) *model {
	m := &model{opt: opt, clockOf: time.Now, draw: view, mouse: opt.Mouse, ctx: context.Background()}
	if opt.Zone != nil {
		m.clockOf = func() time.Time { return time.Now().In(opt.Zone) }
	}

	m.renderer = renderer
	m.link.replay = opt.Replay != nil
	m.setViewpoint(opt.On)

	m.ui.hidden = hiddenByDefault
	m.ui.interval = opt.Interval
	m.ui.hint = opt.Try
	for _, c := range opt.Controls {
		m.ui.briefs = append(m.ui.briefs, c.Brief)
	}

	m.reconnect = func() {}
	m.switchTo = func(*Viewpoint) {}
	m.skip = func(time.Duration) {}
	m.call = func(call) tea.Cmd { return nil }

	m.now = m.clockOf()
	m.ui.page = viewPages[opt.View]
	m.setFilter(opt.Filter)
	return m
}

type tickMsg struct{}

func tick() tea.Cmd { return tea.Tick(time.Second, func(time.Time) tea.Msg { return tickMsg{} }) }

// Init starts the clock.
func (m *model) Init() tea.Cmd {
	if m.renderer.query {
		return tea.Batch(tick(), m.queryBackground)
	}
	return tick()
}

// View renders the current state.
func (m *model) View() string { return m.draw(&m.scene) }

// Update handles new data, input and clock ticks.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	if !m.link.replay {
		m.now = m.clockOf()
	}

	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.w, m.h = msg.Width, msg.Height
		m.scrollToCursor()
	case tickMsg:
		if !m.clockOf().Before(m.noteEnd) {
			m.ui.note = ""
		}
		return m, tea.Batch(tick(), m.refreshWhy())
	case snapshotMsg:
		m.addSnapshot(msg.snapshot)
	case eventsMsg:
		m.addEvents(msg.events)
	case tokensMsg:
		m.latestTokens = msg
		if m.ui.pausedAt.IsZero() {
			m.tokens = msg
		}
	case whyMsg:
		m.setWhy(msg)
		cmd := m.refreshWhy()
		return m, cmd
	case planMsg:
		m.confirm(msg)
	case resultMsg:
		msg.to.finish(msg.text, msg.err)
	case lostMsg:
		m.lost(msg)
	case inspectedMsg:
		m.inspected(msg)
	case switchedMsg:
		m.setViewpoint(msg.on)
	case endedMsg:
		m.link.ended = true
		if msg.err != nil {
			m.fail(msg.err.Error())
		}
	case doneMsg:
		m.done(msg)
	case tea.KeyMsg:
		if m.handleBackgroundReply(msg) {
			return m, nil
		}
		if key.Matches(msg, m.ui.keys.Suspend) { // also in a prompt or dialog, which stays open
			cmd := m.suspend()
			return m, cmd
		}
		cmd := m.press(msg)
		return m, tea.Batch(cmd, m.refreshWhy())
	case tea.MouseMsg:
		if m.ui.dialog == nil {
			m.click(msg)
		}
	}
	return m, nil
}

// lost marks the node as unreachable. Another member may also have refused, so the footer gives the reason.
func (m *model) lost(msg lostMsg) {
	m.link.down = msg.why
	m.link.attempt = msg.attempt
	m.link.retryAt = msg.next
	if m.link.on != nil {
		m.fail(m.lostNote())
	}
}

// lostNote returns the footer for another member that is lost.
func (m *model) lostNote() string { return m.link.down + "; @ returns to " + m.link.on.From }

// addSnapshot stores a snapshot, and displays it unless the screen is paused.
func (m *model) addSnapshot(s *adminpb.Snapshot) {
	m.fullHistory.add(s)
	s.History = nil // fullHistory has it now, so the archive need not store it
	m.archive.add(s)
	if m.link.replay {
		m.now = time.UnixMilli(s.GetTimeMs()).In(m.now.Location())
	}
	m.link.updatedAt = m.now
	if m.link.on != nil && m.ui.note == m.lostNote() {
		m.ui.note = ""
	}
	m.link.down = ""
	snap := newSnapshot(s)
	m.cancelIfReplaced(s.GetSelf().GetId())
	if !m.ui.pausedAt.IsZero() {
		m.latest = snap
		m.ui.waiting++
		return
	}
	if m.snap != nil {
		snap.previousStats = m.snap.GetSelf().GetServiceStats()
		snap.sincePrevious = health.Millis(s.GetTimeMs() - m.snap.GetTimeMs())
	}
	m.snap = snap
	m.keepCursorInTable()
}

// keepCursorInTable selects the first row if the selected peer is not in the table. The peer page
// stays with its peer.
func (m *model) keepCursorInTable() {
	showsPeer := m.ui.page == peerPage && m.ui.cursor != ""
	if m.snap == nil || showsPeer {
		return
	}
	if p := m.snap.byID[m.ui.cursor]; p != nil && m.ui.filter.matches(p) {
		return
	}
	if rows := m.rows(); len(rows) > 0 {
		m.ui.cursor = rows[0].GetId()
	}
}

func (m *model) addEvents(events []*adminpb.Event) {
	for _, e := range events {
		if health.MentionsCommand(e.GetDetail()) {
			e.Detail = m.link.advice(e.GetDetail())
		}
	}

	m.allEvents = trimEvents(append(m.allEvents, events...))
	if m.ui.pausedAt.IsZero() {
		m.events = m.allEvents
	}
}

// togglePause freezes the screen, or resumes it with the data that arrived in the meantime.
func (m *model) togglePause() {
	if m.ui.pausedAt.IsZero() {
		m.ui.pausedAt = m.now
		m.ui.waiting = 0
		m.latest = m.snap
		// The capacity is clipped, so that an append to the frozen list cannot overwrite newer events.
		m.events = m.allEvents[:len(m.allEvents):len(m.allEvents)]
		return
	}
	m.ui.pausedAt = time.Time{}
	m.ui.rewound = 0
	m.snap = m.latest
	m.latest = nil
	m.past = m.fullHistory
	m.events = m.allEvents
	m.tokens = m.latestTokens
}

const (
	noteTime = 8 * time.Second
	// holdTime is how long the rows stay in their order after the cursor has moved.
	holdTime = 2 * time.Second
)

// note shows text in the footer for noteTime.
func (m *model) note(text string) {
	m.ui.note = text
	m.ui.noteBad = false
	m.noteEnd = m.clockOf().Add(noteTime)
}

// fail shows text in the footer as an error.
func (m *model) fail(text string) {
	m.note(text)
	m.ui.noteBad = true
}

// holdRowOrder keeps the rows in their order while the cursor moves.
func (m *model) holdRowOrder() {
	rows := m.rows()
	m.ui.held = m.ui.held[:0]
	for _, p := range rows {
		m.ui.held = append(m.ui.held, p.GetId())
	}
	m.ui.heldUntil = m.now.Add(holdTime)
}

// move moves the selection by a number of rows. The selection is an ID, so it follows its peer when
// the rows are reordered.
func (m *model) move(by int) {
	switch m.ui.page {
	case eventsPage:
		m.moveEvent(by)
	case servicesPage:
		m.ui.service = moveRow(m.serviceRows(), m.ui.service, by)
	case tokensPage:
		m.ui.token = moveRow(m.tokenRows(), m.ui.token, by)
	case overviewPage, peerPage:
		m.movePeer(by)
	}
}

func (m *model) movePeer(by int) {
	m.holdRowOrder()
	rows := m.rows()
	if len(rows) == 0 {
		return
	}
	at := peerIndex(rows, m.ui.cursor) + by
	m.ui.cursor = rows[min(max(at, 0), len(rows)-1)].GetId()
	m.scrollToCursor()
}

// scrollToCursor scrolls the table to the cursor.
func (m *model) scrollToCursor() {
	m.keepCursorInTable()
	rows := m.rows()
	_, visible := m.tableArea()
	m.ui.top = scroll(m.ui.top, peerIndex(rows, m.ui.cursor), visible, len(rows))
}
