//go:build unix

package tui

import (
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	tea "github.com/charmbracelet/bubbletea"
	"golang.org/x/sys/unix"
)

// suspend returns the command that gives the terminal back to the shell, stops the process, and redraws the dashboard when
// the process continues. The nodes of a demo stop and continue with it.
func (m *model) suspend() tea.Cmd {
	if _, isTerminal := input(m.opt.In).(keyboard); !isTerminal {
		return nil
	}
	mouse := m.mouse
	return tea.Exec(jobStop{ending: m.ctx.Done()}, func(error) tea.Msg {
		if mouse { // bubbletea restores every other mode
			return tea.EnableMouseCellMotion()
		}
		return nil
	})
}

// stopTime is how long a stop signal may take to have an effect.
const stopTime = 500 * time.Millisecond

// A jobStop is a tea.ExecCommand that stops the process group, as Ctrl-Z does outside raw mode.
//
// It replaces tea.Suspend, which waits for SIGCONT forever if the system discards the stop signal. That happens if no shell
// could continue the process, as with "ssh -t HOST g2g top".
type jobStop struct {
	ending <-chan struct{} // closed when the dashboard must end
}

// Run blocks until the process has continued, or has evidently not stopped.
func (j jobStop) Run() error {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)

	if err := syscall.Kill(0, syscall.SIGTSTP); err != nil {
		return err
	}
	select {
	case <-continued:
	case <-time.After(stopTime):
	}

	// "kill %1" continues a job in the background so that it can exit. Restoring the terminal would stop it again.
	if inBackgroundJob() {
		select {
		case <-j.ending:
			signal.Ignore(syscall.SIGTTIN, syscall.SIGTTOU)
		case <-time.After(stopTime):
		}
	}
	return nil
}

// inBackgroundJob reports whether another process group controls the terminal.
func inBackgroundJob() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	foreground, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	own, _ := unix.Getpgid(0) // cannot fail for this process
	return err == nil && foreground != own
}

func (jobStop) SetStdin(io.Reader)  {}
func (jobStop) SetStdout(io.Writer) {}
func (jobStop) SetStderr(io.Writer) {}
