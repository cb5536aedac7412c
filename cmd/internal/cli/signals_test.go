package cli

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// Service managers and shells forward a signal that the process has already received. Such a duplicate is ignored, but a later
// signal forces the exit.
func TestSecondSignal(t *testing.T) {
	for _, c := range []struct {
		gap  time.Duration
		want int
	}{{time.Millisecond, ExitDone}, {time.Second, ExitInterrupted}} {
		synctest.Test(t, func(t *testing.T) {
			signals, done := make(chan os.Signal, 2), make(chan int, 1)
			time.AfterFunc(c.gap, func() { signals <- syscall.SIGTERM })
			time.AfterFunc(5*time.Second, func() { done <- ExitDone })
			if code := AwaitExit(done, signals); code != c.want {
				t.Errorf("second signal after %s: exit %d, want %d", c.gap, code, c.want)
			}
		})
	}
}
