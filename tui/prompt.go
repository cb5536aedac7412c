package tui

import (
	tea "github.com/charmbracelet/bubbletea"
)

// A prompt reads input on the last line of the screen.
type prompt struct {
	label   string
	command string // the equivalent g2g command, if any
	text    []rune
	yesNo   bool // reads one key; only y means yes
	change  func(m *model, text string)
	cancel  func(m *model)
	done    func(m *model, text string) tea.Cmd
}

// newPrompt returns a prompt whose callbacks do nothing.
func newPrompt(label, text string) *prompt {
	return &prompt{
		label: label, text: []rune(text),
		change: func(*model, string) {}, cancel: func(*model) {}, done: func(*model, string) tea.Cmd { return nil },
	}
}

func (p *prompt) draw(a area) {
	const choices = " = yes, other keys = no"
	avail := a.w - 2 - min(width(string(p.text)), a.w/2)
	if p.yesNo {
		avail = a.w - 3 - width(choices)
	}
	x := a.put(1, 0, bold, fit(p.label, avail))
	if p.yesNo {
		x = a.put(x+1, 0, bold|warn, "y")
		x = a.put(x, 0, plain, choices)
	} else {
		// If the input is too long, show its end.
		visible := p.text
		for len(visible) > 0 && x+width(string(visible)) >= a.w {
			visible = visible[1:]
		}
		x = a.put(x, 0, plain, string(visible))
		a.put(x, 0, bold, "█")
	}
	if p.command != "" && x+width(p.command)+3 < a.w {
		a.right(a.w-1, 0, dim, p.command)
	}
}

// press handles a key. Escape cancels. Enter submits text, and never answers yes.
func (p *prompt) press(m *model, k tea.KeyMsg) tea.Cmd {
	if k.String() == "ctrl+c" {
		return tea.Quit
	}

	if p.yesNo {
		m.ui.prompt = nil
		if k.String() == "y" {
			return p.done(m, "y")
		}
		m.note("canceled")
		p.cancel(m)
		return nil
	}

	switch k.Type {
	case tea.KeyEsc:
		m.ui.prompt = nil
		p.cancel(m)
		return nil
	case tea.KeyEnter:
		m.ui.prompt = nil
		return p.done(m, string(p.text))
	case tea.KeyBackspace:
		p.text = p.text[:max(0, len(p.text)-1)]
	case tea.KeyCtrlU:
		p.text = p.text[:0]
	case tea.KeyRunes, tea.KeySpace:
		p.text = append(p.text, k.Runes...)
		p.text = p.text[:min(len(p.text), maxText)]
	default:
		return nil
	}

	p.change(m, string(p.text))
	return nil
}

// maxText limits the input, in characters.
const maxText = 2048
