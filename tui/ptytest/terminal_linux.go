package ptytest

import (
	"fmt"
	"os"
	"regexp"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/charmbracelet/x/ansi"
	"golang.org/x/sys/unix"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A Terminal is a pseudo-terminal. The program under test uses the inner end, and the test sends
// keys and reads output at the outer end.
type Terminal struct {
	Inner *os.File

	t     testing.TB
	outer *os.File

	mu   sync.Mutex
	text []byte
	more chan struct{} // closed and replaced whenever text grows
}

// Open creates a pseudo-terminal that is closed when the test finishes.
func Open(t testing.TB, columns, rows uint16) *Terminal {
	t.Helper()

	outer, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		testenv.Missing(t, "cannot open a pseudo-terminal: %v", err)
	}
	term := &Terminal{t: t, outer: outer, more: make(chan struct{})}

	// Get the number of the inner end, unlock it, set the size and open it.
	fd := int(outer.Fd())
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Col: columns, Row: rows})
	}
	if err == nil {
		term.Inner, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		term.read()
	}()
	t.Cleanup(func() {
		_ = term.Inner.Close() // makes the reader return
		<-ended
		_ = outer.Close()
	})
	return term
}

// read collects the program's output until reading fails, and wakes Until after each read.
func (t *Terminal) read() {
	b := make([]byte, 1<<16)
	for {
		n, err := t.outer.Read(b)
		t.mu.Lock()
		t.text = append(t.text, b[:n]...)
		close(t.more)
		t.more = make(chan struct{})
		t.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// Attach returns the process attributes that start a command in a new session on the terminal.
func (t *Terminal) Attach() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Setctty: true}
}

// Type sends keystrokes to the program.
func (t *Terminal) Type(keys string) {
	t.t.Helper()
	if _, err := t.outer.WriteString(keys); err != nil {
		t.t.Fatal(err)
	}
}

// Hang closes the outer end to simulate a dropped connection.
func (t *Terminal) Hang() {
	_ = t.outer.Close()
	_, _ = t.Inner.WriteString(" ") // ends the read that holds it open
}

// Until waits for output that matches pattern, with or without escape sequences, and discards the
// output up to that point. It fails the test on timeout.
func (t *Terminal) Until(pattern string, limit time.Duration) {
	t.t.Helper()
	want := regexp.MustCompile(pattern)
	timeout := time.After(limit)
	for {
		t.mu.Lock()
		seen, more := ansi.Strip(string(t.text)), t.more
		found := want.MatchString(seen) || want.Match(t.text)
		if found {
			t.text = nil
		}
		t.mu.Unlock()
		if found {
			return
		}
		select {
		case <-more:
		case <-timeout:
			t.t.Fatalf("%q not seen within %s on\n%s", pattern, limit, seen)
		}
	}
}

// Mode returns the terminal's current input and output settings.
func (t *Terminal) Mode() unix.Termios {
	t.t.Helper()
	mode, err := unix.IoctlGetTermios(int(t.outer.Fd()), unix.TCGETS)
	if err != nil {
		t.t.Fatal(err)
	}
	return *mode
}
