package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// sameWish is how soon after the first signal another one is the same wish: a service manager, a shell and `timeout` each pass one on.
const sameWish = 500 * time.Millisecond

// AwaitExit waits, after a first signal, for the command to end. A signal that comes later than sameWish does not wait for that.
func AwaitExit(done <-chan int, signals <-chan os.Signal) int {
	first := time.Now()
	for {
		select {
		case code := <-done:
			return code
		case <-signals:
			if time.Since(first) > sameWish {
				return ExitInterrupted
			}
		}
	}
}

// IgnoreSIGPIPE lets a process that serves others go on when nothing reads its output any more. Other commands end there, as
// in `g2g peers | head -1`.
func IgnoreSIGPIPE() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a write then fails, which kills the process by default
}
