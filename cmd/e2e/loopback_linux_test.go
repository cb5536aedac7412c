package e2e

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

// isolateLoopback moves the calling goroutine, and the processes that it starts, into a new network
// namespace. A stopped node thus gets its ports back when it starts again, whereas on a shared
// loopback interface another test may have taken them. Without the privilege, it changes nothing.
func isolateLoopback() error {
	runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
	if unix.Unshare(unix.CLONE_NEWNET) != nil {
		runtime.UnlockOSThread()
		return nil //nolint:nilerr // the script uses the shared interface
	}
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
