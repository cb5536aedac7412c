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
	silent, typed := io.Pipe()
	defer typed.Close()
	m := newModel(Options{Replay: openRecording(t, "well"), In: silent, Out: &out}, &renderer{})
	m.draw = func(*scene) string { panic("a view failed") }
	err := m.run(t.Context())
	if !errors.Is(err, tea.ErrProgramPanic) || !strings.HasPrefix(err.Error(), "internal dashboard error: ") {
		t.Errorf("run returned %v, want an internal dashboard error that wraps %v", err, tea.ErrProgramPanic)
	}
	const enter, leave, cursor = "\x1b[?1049h", "\x1b[?1049l", "\x1b[?25h"
	text := out.String()
	if !strings.Contains(text, enter) || strings.LastIndex(text, leave) < strings.Index(text, enter) || !strings.HasSuffix(strings.TrimRight(text, "\r\n"), cursor) &&
		strings.LastIndex(text, cursor) < strings.Index(text, enter) {
		t.Errorf("the output does not restore the main screen and the cursor: %q", text)
	}
}
