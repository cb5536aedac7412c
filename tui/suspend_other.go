//go:build !unix

package tui

import tea "github.com/charmbracelet/bubbletea"

// suspend does nothing, because this system has no job control.
func (m *model) suspend() tea.Cmd { return nil }
