//go:build !race

// This file is excluded from race builds: after a panic, bubbletea closes its input while it still reads from it, which the race
// detector sometimes reports.

package tui

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	tea "github.com/charmbracelet/bubbletea"
	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/tui/ptytest"
)

// After a panic in a view, a real terminal is restored to its previous mode, with echo and line buffering.
func TestPanicOnATerminal(t *testing.T) {
	term := ptytest.Open(t, 80, 24)
	before := term.Mode()
	m := newModel(Options{Replay: openRecording(t, "well"), In: term.Inner, Out: term.Inner}, &renderer{})
	var fails atomic.Bool
	m.draw = func(s *scene) string {
		if fails.Load() {
			panic("a view failed")
		}
		return view(s)
	}
	ended := make(chan error, 1)
	go func() { ended <- m.run(t.Context()) }()
	term.Until("alive", 30*time.Second)
	if during := term.Mode(); during.Lflag&(unix.ECHO|unix.ICANON) != 0 {
		t.Error("the terminal is not in raw mode while the dashboard runs")
	}
	fails.Store(true)
	term.Type("j")
	if err := <-ended; !errors.Is(err, tea.ErrProgramPanic) {
		t.Errorf("run returned %v, want %v", err, tea.ErrProgramPanic)
	}
	if after := term.Mode(); after != before {
		t.Errorf("terminal mode after the panic: got %+v, want %+v", after, before)
	}
	// The output leaves the alternate screen and shows the cursor, in either order.
	const leave, cursor = `\x1b\[\?1049l`, `\x1b\[\?25h`
	term.Until("(?s)"+leave+".*"+cursor+"|"+cursor+".*"+leave, 30*time.Second)
}
