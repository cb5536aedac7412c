package tui

import (
	"context"
	"time"

	tea "github.com/charmbracelet/bubbletea"

	"github.com/g2g-net/g2g/proto/health"
)

// A Viewpoint is another member whose state the dashboard shows in place of the local node's.
type Viewpoint struct {
	ID       string
	Name     string
	Argument string // what displayed commands call it after --on
	From     string // the name of the local node

	Dial Dial // connects to it through the local node
	Why  func(ctx context.Context, id string) (Explanation, error)
}

type (
	// inspectedMsg is the outcome of Options.Inspect, for which a dialog is waiting.
	inspectedMsg struct {
		to  *dialog
		on  *Viewpoint
		err error
	}
	// switchedMsg separates the messages of two viewpoints. Nil stands for the local node.
	switchedMsg struct{ on *Viewpoint }
)

// remoteTimeout replaces requestTimeout for another member, whose snapshot may cross a slow link.
const remoteTimeout = 10 * time.Second

// A switcher watches one node at a time: the local one or another member.
type switcher struct {
	local     Dial
	every     time.Duration
	reconnect chan struct{} // signals to reconnect now
	requests  chan *Viewpoint
}

// run sends the messages of the first viewpoint, and then those of each requested one, until ctx is done. The source of one
// has ended before the next is announced, so that no screen can mix two nodes.
func (s switcher) run(ctx context.Context, on *Viewpoint, send func(any)) {
	for {
		l := newLive(s.local, s.every)
		l.reconnect = s.reconnect
		if on != nil {
			l.dial = on.Dial
			l.remote = true
		}

		sourceCtx, cancel := context.WithCancel(ctx)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			l.run(sourceCtx, send)
		}()

		select {
		case on = <-s.requests:
		case <-ctx.Done():
		}
		cancel()
		<-ended

		if ctx.Err() != nil {
			return
		}
		send(switchedMsg{on})
	}
}

// toggleViewpoint returns to the local node, or starts to inspect the selected peer.
func (m *model) toggleViewpoint() tea.Cmd {
	p := m.target()
	switch {
	case m.link.replay:
		m.fail("a recording has only one point of view")
	case m.opt.Record != nil:
		m.fail("the point of view cannot change while recording")
	case m.link.on != nil:
		m.switchTo(nil)
	case p == nil:
		m.fail(noPeerSelected)
	case m.opt.Inspect != nil:
		// The dialog takes all keys, so no action can begin before the switch.
		argument := m.snap.argument(p)
		d := &dialog{title: "Inspect " + name(p), command: m.withDir("g2g top --on " + argument), phase: loading}
		m.ui.dialog = d
		inspect := m.opt.Inspect
		return inBackground(m.ctx, consoleTime, func(ctx context.Context) tea.Msg {
			on, err := inspect(ctx, p.GetId())
			if err == nil {
				on.Argument = argument
			}
			return inspectedMsg{d, on, err}
		})
	}
	return nil
}

// inspected switches to a member that has answered, or shows why it has not.
func (m *model) inspected(msg inspectedMsg) {
	switch {
	case m.ui.dialog != msg.to: // the user has canceled
	case msg.err != nil:
		msg.to.finish("", msg.err)
	default:
		m.switchTo(msg.on)
	}
}

// setViewpoint drops everything that the dashboard knows about the previous node. It keeps the layout that the user has
// chosen.
func (m *model) setViewpoint(on *Viewpoint) {
	previous := m.link.on
	m.link = link{name: m.opt.Name, replay: m.link.replay, attempt: 1, on: on}
	m.received = newReceived(m.link.replay)
	m.snap = nil
	m.past = m.fullHistory
	m.events = nil
	m.tokens = tokensMsg{}
	m.why = whyMsg{}

	ui := &m.ui
	ui.actions = m.opt.AllowActions && on == nil
	ui.keys = newKeys(ui.actions, m.opt.Controls)
	ui.keys.Viewpoint.SetEnabled(m.opt.Inspect != nil && m.opt.Record == nil)
	ui.dialog = nil
	ui.prompt = nil
	ui.note = ""
	ui.pausedAt = time.Time{}
	ui.rewound = 0
	ui.heldUntil = time.Time{}
	ui.event = nil

	ui.cursor = ""
	if previous != nil {
		ui.cursor = previous.ID
	}
	if ui.page == peerPage { // it shows a peer of the previous node
		ui.page = overviewPage
	}
}

// onFlag returns what a displayed read-only command needs in order to show the same node.
func (l link) onFlag() string {
	if l.on == nil {
		return ""
	}
	return " --on " + l.on.Argument
}

// fromText returns the words that follow the name of an inspected member.
func (l link) fromText() string {
	if l.on == nil {
		return ""
	}
	return " (from " + fit(l.on.From, 16) + ")"
}

// advice labels what to do about the node's problem if it is for another machine.
func (l link) advice(text string) string {
	if l.on == nil {
		return text
	}
	return health.AdviceOf(l.on.Name, text)
}
