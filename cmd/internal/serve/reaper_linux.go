package serve

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

var (
	// starting is held for reading from before a child is started until it is in children.
	starting sync.RWMutex

	// children maps process IDs to the commands that will wait for them.
	children sync.Map

	// childExited wakes reapOrphans.
	childExited = make(chan os.Signal, 1)
)

// runChild is like c.Run, but keeps reapOrphans from taking the child's exit status.
func runChild(c *exec.Cmd) error {
	if err := startChild(c); err != nil {
		return err
	}
	return waitChild(c)
}

// startChild is the first half of runChild.
func startChild(c *exec.Cmd) error {
	starting.RLock()
	defer starting.RUnlock()
	err := c.Start()
	if err == nil {
		children.Store(c.Process.Pid, c)
	}
	return err
}

// waitChild is the second half of runChild.
func waitChild(c *exec.Cmd) error {
	err := c.Wait()
	children.CompareAndDelete(c.Process.Pid, c)
	select {
	case childExited <- syscall.SIGCHLD: // reapOrphan stops at a child of runChild, so it must try again now
	default:
	}
	return err
}

// startReaper reaps orphaned processes until stop is called, if this process is PID 1 as in a container.
// Otherwise, every orphan that exits there would remain a zombie. So would the children that the program before a restart
// has left to background jobs of handlers.
func startReaper(restarted bool) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	if os.Getpid() == 1 || restarted {
		go reapOrphans(ctx)
	}
	return stop
}

// reapOrphans reaps orphans as they exit, until ctx is done.
func reapOrphans(ctx context.Context) {
	signal.Notify(childExited, syscall.SIGCHLD)
	defer signal.Stop(childExited)
	for ctx.Err() == nil {
		if !reapOrphan() {
			select {
			case <-childExited:
			case <-ctx.Done():
			}
		}
	}
}

// childInfo is the part of siginfo_t that waitid fills in. [unix.Siginfo] hides the process ID.
type childInfo struct {
	_   [3]int32   // signal, error and code
	_   [0]uintptr // aligns the union that follows
	pid int32
	_   [unsafe.Sizeof(unix.Siginfo{})]byte
}

// reapOrphan reaps the next child that has exited, unless there is none or runChild started it. It reports whether
// it reaped one.
func reapOrphan() bool {
	starting.Lock()
	defer starting.Unlock()
	var info childInfo
	siginfo := (*unix.Siginfo)(unsafe.Pointer(&info)) //nolint:gosec // childInfo has its layout and is larger
	// WNOWAIT leaves the exit status in place, because runChild may need it.
	if err := unix.Waitid(unix.P_ALL, 0, siginfo, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil); err != nil {
		return false
	}
	if _, ours := children.Load(int(info.pid)); ours || info.pid == 0 {
		return false
	}
	_, _ = unix.Wait4(int(info.pid), nil, unix.WNOHANG, nil)
	return true
}
