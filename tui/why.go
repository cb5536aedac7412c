package tui

import (
	"context"
	"time"

	tea "github.com/charmbracelet/bubbletea"
)

// whyInterval is how often the peer page refreshes its explanation.
const whyInterval = 2 * time.Second

// whyMsg is the explanation of one peer.
type whyMsg struct {
	on      *Viewpoint // that was asked
	id      string
	reasons []string
	err     error
}

// explainer returns the function that explains the peers of the node on the screen, or nil for a recording.
func (m *model) explainer() func(ctx context.Context, id string) (Explanation, error) {
	switch {
	case m.link.on != nil:
		return m.link.on.Why
	case m.opt.Console != nil:
		return m.opt.Console.Why
	}
	return nil
}

// refreshWhy fetches the explanation for the peer page if it is due. One call runs at a time.
func (m *model) refreshWhy() tea.Cmd {
	id := m.ui.cursor
	on, explain := m.link.on, m.explainer()
	upToDate := m.why.id == id && m.now.Sub(m.whyAt) < whyInterval
	if explain == nil || m.ui.page != peerPage || m.selected() == nil || !m.ui.pausedAt.IsZero() || m.askingWhy || upToDate {
		return nil
	}
	m.askingWhy = true
	return inBackground(m.ctx, consoleTime, func(ctx context.Context) tea.Msg {
		e, err := explain(ctx, id)
		return whyMsg{on, id, e.Reasons, err}
	})
}

// setWhy ends the call that refreshWhy started, and shows its result unless the screen is paused or
// shows another node by now.
func (m *model) setWhy(msg whyMsg) {
	m.askingWhy = false
	if m.ui.pausedAt.IsZero() && msg.on == m.link.on {
		m.why, m.whyAt = msg, m.now
	}
}

// openWhy shows the whole output of g2g why for the selected peer.
func (m *model) openWhy() tea.Cmd {
	p, explain := m.selected(), m.explainer()
	switch {
	case explain == nil:
		m.fail("a recording has no explanations")
		return nil
	case p == nil:
		m.fail(noPeerSelected)
		return nil
	}
	d := &dialog{title: "Why " + name(p), command: m.withDir("g2g why " + m.snap.argument(p) + m.link.onFlag()), phase: loading}
	m.ui.dialog = d
	return inBackground(m.ctx, consoleTime, func(ctx context.Context) tea.Msg {
		e, err := explain(ctx, p.GetId())
		return resultMsg{d, e.Full, err}
	})
}

// whyLines returns the explanation of a peer, wrapped to width w. It returns nil if the explanation
// is not known for the snapshot on the screen. Only the peer page keeps it current.
func (s *scene) whyLines(id string, w int) (lines []string) {
	if s.why.id != id || s.ui.rewound > 0 || s.ui.page != peerPage {
		return nil
	}
	if s.why.err != nil {
		return wrap(errorText(s.why.err), w)
	}
	for _, text := range s.why.reasons {
		lines = append(lines, wrap(text, w)...)
	}
	return lines
}

// drawWhy draws the panel with the explanation of a peer. An ellipsis marks lines that do not fit.
func drawWhy(a area, lines []string, framed bool) {
	in := panel(a, framed, "Why", []word{{dim, "w shows all measurements"}})
	for y, line := range lines {
		if y == in.h-1 && len(lines) > in.h {
			line = fit(line+" …", in.w)
		}
		in.put(0, y, plain, line)
	}
}
