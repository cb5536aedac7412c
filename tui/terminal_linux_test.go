package tui

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/g2g-net/g2g/tui/ptytest"
)

// onTerminal runs a dashboard on a pseudo-terminal. The channel receives the result of Run.
func onTerminal(t *testing.T) (*ptytest.Terminal, <-chan error) {
	t.Helper()
	t.Setenv("TERM", "xterm-256color")
	t.Setenv("COLORTERM", "")
	t.Setenv("NO_COLOR", "")
	t.Setenv("COLORFGBG", "")
	t.Setenv("CI", "") // a nonempty CI disables colors
	term := ptytest.Open(t, 80, 24)
	ended := make(chan error, 1)
	go func() {
		ended <- Run(t.Context(), Options{Replay: openRecording(t, "well"), In: term.Inner, Out: term.Inner})
	}()
	return term, ended
}

// The dashboard draws without waiting for the terminal to report its background color, and switches to the light palette when it
// does.
func TestPaletteFollowsTerminalBackground(t *testing.T) {
	term, ended := onTerminal(t)
	term.Until(`\x1b\[38;5;32m(?s:.*)`, time.Minute) // blue on any background
	term.Type("\x1b]11;rgb:ffff/fafa/f0f0\x1b\\")    // the terminal reports an almost white background
	term.Until(`\x1b\[38;5;25m`, time.Minute)        // blue on light
	term.Type("q")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// The dashboard exits when its terminal is closed, even without a signal.
func TestClosedTerminalEndsDashboard(t *testing.T) {
	term, ended := onTerminal(t)
	term.Until("alive", time.Minute)
	term.Hang()
	if err := <-ended; !errors.Is(err, errTerminalClosed) {
		t.Errorf("Run returned %v, want %v", err, errTerminalClosed)
	}
}

// A read that coincides with a hangup fails with EIO instead of EOF. The dashboard reports that as a closed terminal too.
func TestReadDuringHangup(t *testing.T) {
	in := iotest.ErrReader(&os.PathError{Op: "read", Path: "/dev/pts/0", Err: syscall.EIO})
	if err := Run(t.Context(), Options{Replay: openRecording(t, "well"), In: in, Out: io.Discard}); !errors.Is(err, errTerminalClosed) {
		t.Errorf("Run returned %v, want %v", err, errTerminalClosed)
	}
}
