package e2e

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// isolateLoopback moves the test's goroutine, and the processes that it starts, into a new network
// namespace. A stopped node thus gets its ports back when it starts again, whereas on a shared
// loopback interface another test may have taken them. Without the privilege, it changes nothing.
func isolateLoopback(t testing.TB) error {
	runtime.LockOSThread()
	shared, err := os.Open("/proc/thread-self/ns/net")
	if err != nil || unix.Unshare(unix.CLONE_NEWNET) != nil {
		runtime.UnlockOSThread()
		_ = shared.Close()
		return nil //nolint:nilerr // the script uses the shared interface
	}
	// A thread that stayed locked would end with the test, and so kill the nodes that it has started for others.
	t.Cleanup(func() {
		if err := errors.Join(unix.Setns(int(shared.Fd()), unix.CLONE_NEWNET), shared.Close()); err != nil {
			t.Fatal(err)
		}
		runtime.UnlockOSThread()
	})
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request), unix.Close(socket))
}
