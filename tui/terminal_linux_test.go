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

// onTerminal runs a dashboard on a terminal.
func onTerminal(t *testing.T) (*ptytest.Terminal, <-chan error) {
	t.Helper()
	t.Setenv("TERM", "xterm-256color")
	t.Setenv("COLORTERM", "")
	t.Setenv("NO_COLOR", "")
	t.Setenv("COLORFGBG", "")
	t.Setenv("CI", "") // or there are no colours
	term := ptytest.Open(t, 80, 24)
	ended := make(chan error, 1)
	go func() { ended <- Run(t.Context(), Options{Replay: opened(t, "well"), In: term.Inner, Out: term.Inner}) }()
	return term, ended
}

// The dashboard does not wait for what the terminal answers: it draws, and takes the colours for a light ground when that is told.
func TestTerminalTellsItsGround(t *testing.T) {
	term, ended := onTerminal(t)
	term.Until(`\x1b\[38;5;75m(?s:.*)`, time.Minute) // blue on dark
	term.Type("\x1b]11;rgb:ffff/fafa/f0f0\x1b\\")
	term.Until(`\x1b\[38;5;25m`, time.Minute)
	term.Type("q")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// The terminal goes, and no signal tells so.
func TestTerminalIsGone(t *testing.T) {
	term, ended := onTerminal(t)
	term.Until("alive", time.Minute)
	term.Hang()
	if err := <-ended; !errors.Is(err, errTerminalClosed) {
		t.Errorf("ended with %v", err)
	}
}

// A read that coincides with the hangup fails with EIO instead of reporting end of file.
func TestReadDuringHangup(t *testing.T) {
	in := iotest.ErrReader(&os.PathError{Op: "read", Path: "/dev/pts/0", Err: syscall.EIO})
	if err := Run(t.Context(), Options{Replay: opened(t, "well"), In: in, Out: io.Discard}); !errors.Is(err, errTerminalClosed) {
		t.Errorf("Run returned %v, want %v", err, errTerminalClosed)
	}
}
