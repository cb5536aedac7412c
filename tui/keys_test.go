package tui

import (
	"strings"

	tea "github.com/charmbracelet/bubbletea"
)

// press sends key presses, given as names separated by spaces. A word that names no key is typed as text. The keys 1 to 5
// open the overview and the peer, events, services and tokens pages.
func press(m *model, keys string) {
	for k := range strings.FieldsSeq(keys) {
		m.Update(keyOf(k))
	}
}

// keyOf returns the message for a named key such as "enter", or for typing k as text.
func keyOf(k string) tea.KeyMsg {
	for t, name := range map[tea.KeyType]string{
		tea.KeyEnter: "enter", tea.KeyEsc: "esc", tea.KeyUp: "up", tea.KeyDown: "down", tea.KeyCtrlC: "ctrl+c", tea.KeyPgDown: "pgdown",
		tea.KeyPgUp: "pgup", tea.KeyBackspace: "backspace", tea.KeyCtrlS: "ctrl+s",
	} {
		if name == k {
			return tea.KeyMsg{Type: t}
		}
	}
	if k == "space" {
		return tea.KeyMsg{Type: tea.KeySpace, Runes: []rune{' '}}
	}
	return tea.KeyMsg{Type: tea.KeyRunes, Runes: []rune(k)}
}
