package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// duplicateSignalWindow is the time after the first signal in which further signals count as
// duplicates. A service manager, a shell and timeout(1) may each forward the same one.
const duplicateSignalWindow = 500 * time.Millisecond

// AwaitExit waits for the command to end after a first signal, and returns its exit code. It stops
// waiting if another signal arrives later than duplicateSignalWindow.
func AwaitExit(done <-chan int, signals <-chan os.Signal) int {
	first := time.Now()
	for {
		select {
		case code := <-done:
			return code
		case <-signals:
			if time.Since(first) > duplicateSignalWindow {
				return ExitInterrupted
			}
		}
	}
}

// IgnoreSIGPIPE keeps a long-running process alive when its output is closed. Other commands should
// exit then, as in `g2g peers | head -1`.
func IgnoreSIGPIPE() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // writes then fail instead of killing the process
}
