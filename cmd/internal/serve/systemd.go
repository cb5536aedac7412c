package serve

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// notifySystemd sends a state to the service manager, if there is one. See sd_notify(3).
func notifySystemd(a *cli.App, state string) {
	socket := a.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	if name, abstract := strings.CutPrefix(socket, "@"); abstract {
		socket = "\x00" + name
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return // the node runs even if the manager does not listen
	}
	defer conn.Close()
	_ = conn.SetWriteDeadline(time.Now().Add(outputTimeout))
	_, _ = conn.Write([]byte(state))
}

// preventRestart gives an invalid configuration the exit status that keeps systemd from restarting
// the node, if systemd runs it. A file that cannot be read is retried, because its volume may be
// mounted later.
func preventRestart(a *cli.App, dir string, err error) error {
	_, unreadable := errors.AsType[*fs.PathError](err)
	if _, statErr := os.Stat(filepath.Join(dir, config.FileName)); statErr != nil {
		// Without a file, environment or flags, loading fails only if the path itself is the problem, as with a
		// dangling symbolic link.
		_, loadErr := config.Load(dir, func(string) string { return "" }, nil)
		unreadable = loadErr != nil
	}
	f := cli.Explain(err)
	if !unreadable && a.Getenv("NOTIFY_SOCKET") != "" {
		f.Code = cli.ExitUsage
	}
	return &f
}

// notifyReady reports that the node has started, with a status for systemctl to show.
func notifyReady(a *cli.App, status string) {
	notifySystemd(a, "STATUS="+status)
	notifySystemd(a, "READY=1")
}

// watchdogPeriod returns how often the service manager expects a keep-alive, or 0 for never.
func watchdogPeriod(a *cli.App) time.Duration {
	if pid := a.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0 // it is meant for another process
	}
	micros, err := strconv.ParseInt(a.Getenv("WATCHDOG_USEC"), 10, 64)
	if err != nil || micros <= 0 || micros > int64(time.Hour/time.Microsecond)*24 {
		return 0
	}
	return time.Duration(micros) * time.Microsecond
}

// A livenessChecker is a node with a liveness check.
type livenessChecker interface{ Alive(context.Context) error }

// watchdog sends the service manager two keep-alives per period while the node's event loop
// responds, so that a hung node is restarted. It runs until stop is called.
func watchdog(a *cli.App, node livenessChecker) (stop func()) {
	interval := watchdogPeriod(a) / 2
	if interval == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			checkCtx, cancelCheck := context.WithTimeout(ctx, interval)
			if node.Alive(checkCtx) == nil {
				notifySystemd(a, "WATCHDOG=1")
			}
			cancelCheck()
			cli.Pause(ctx, interval)
		}
	}()
	return func() { cancel(); <-stopped }
}
