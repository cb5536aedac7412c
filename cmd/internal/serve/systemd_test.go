package serve

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

func TestSystemdIsNotified(t *testing.T) {
	socket, path := clitest.ListenNotify(t)
	notifySystemd(cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path}), "READY=1")
	if got := clitest.ReadNotification(t, socket); got != "READY=1" {
		t.Errorf("got notification %q, want READY=1", got)
	}
	// A missing service manager, or one whose socket is gone, must not stop the node.
	notifySystemd(cli.NewApp(nil, nil, nil, nil), "READY=1")
	notifySystemd(cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path + "-none"}), "READY=1")
}

// A hangingNode fails its liveness check once it is set to true.
type hangingNode struct{ atomic.Bool }

func (s *hangingNode) Alive(context.Context) error {
	if s.Load() {
		return errors.New("it hangs")
	}
	return nil
}

// The watchdog sends keep-alives while the node responds, and none while it hangs.
func TestWatchdog(t *testing.T) {
	socket, path := clitest.ListenNotify(t)
	node := &hangingNode{}
	stop := watchdog(cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path, "WATCHDOG_USEC=2000"}), node)
	for range 3 {
		if got := clitest.ReadNotification(t, socket); got != "WATCHDOG=1" {
			t.Fatalf("got notification %q, want WATCHDOG=1", got)
		}
	}
	node.Store(true)
	stop()
	for { // drain the notifications that were sent before the node hung
		_ = socket.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		if _, err := socket.Read(make([]byte, 64)); err != nil {
			break
		}
	}

	// With a period of 2 ms, a keep-alive would arrive well within 50 ms.
	stop = watchdog(cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path, "WATCHDOG_USEC=2000"}), node)
	_ = socket.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := socket.Read(make([]byte, 64)); err == nil {
		t.Errorf("the watchdog was notified although the node hangs (%d bytes)", n)
	}
	stop()
}

func TestWatchdogPeriod(t *testing.T) {
	ownPID := strconv.Itoa(os.Getpid())
	for environ, want := range map[string]time.Duration{
		"":                                      0,
		"WATCHDOG_USEC=0":                       0,
		"WATCHDOG_USEC=-5":                      0,
		"WATCHDOG_USEC=soon":                    0,
		"WATCHDOG_USEC=9223372036854775807":     0,
		"WATCHDOG_USEC=30000000":                30 * time.Second,
		"WATCHDOG_USEC=30000000 WATCHDOG_PID=1": 0,
		"WATCHDOG_USEC=500000 WATCHDOG_PID=" + ownPID: 500 * time.Millisecond,
	} {
		if got := watchdogPeriod(cli.NewApp(nil, nil, nil, strings.Fields(environ))); got != want {
			t.Errorf("%q: %s, want %s", environ, got, want)
		}
	}
}
