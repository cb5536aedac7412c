package tui

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	tea "github.com/charmbracelet/bubbletea"
)

// After a panic in a view, the dashboard leaves the alternate screen and shows the cursor.
func TestPanicRestoresTheTerminal(t *testing.T) {
	var out bytes.Buffer
	idleInput, inputWriter := io.Pipe()
	defer inputWriter.Close()
	m := newModel(Options{Replay: openRecording(t, "well"), In: idleInput, Out: &out}, &renderer{})
	m.draw = func(*scene) string { panic("a view failed") }
	err := m.run(t.Context())
	if !errors.Is(err, tea.ErrProgramPanic) || !strings.HasPrefix(err.Error(), "internal dashboard error: ") {
		t.Errorf("run returned %v, want an internal dashboard error that wraps %v", err, tea.ErrProgramPanic)
	}
	const enterAltScreen, leaveAltScreen, showCursor = "\x1b[?1049h", "\x1b[?1049l", "\x1b[?25h"
	text := out.String()
	stillOnAltScreen := strings.LastIndex(text, leaveAltScreen) < strings.Index(text, enterAltScreen)
	cursorHidden := !strings.HasSuffix(strings.TrimRight(text, "\r\n"), showCursor) &&
		strings.LastIndex(text, showCursor) < strings.Index(text, enterAltScreen)
	if !strings.Contains(text, enterAltScreen) || stillOnAltScreen || cursorHidden {
		t.Errorf("the output does not restore the main screen and the cursor: %q", text)
	}
}
