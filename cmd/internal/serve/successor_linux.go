package serve

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// parentDeathSignal is the signal that a supervisor has asked the kernel to send when that supervisor dies, or zero. Only
// the main thread has the attribute, and only the initialization of packages is sure to run on that thread.
var parentDeathSignal = threadParentDeathSignal()

func threadParentDeathSignal() uintptr {
	var number int32
	_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&number)), 0) //nolint:gosec // it writes an int
	return uintptr(number)                                                                                //nolint:gosec // never negative
}

// keepParentDeathSignal gives the calling thread the main thread's parent-death signal.
func keepParentDeathSignal() (restore func()) {
	set := func(number uintptr) { _ = unix.Prctl(unix.PR_SET_PDEATHSIG, number, 0, 0, 0) } // the kernel has accepted it before
	previous := threadParentDeathSignal()
	set(parentDeathSignal)
	return func() { set(previous) }
}

// A signalAction has room for the kernel's struct sigaction on every architecture. Its zero value is the default action.
type signalAction [8]uint64

// stopCatchingStops lets the stop signals end the process at once, as they do until the next program has started. Package
// signal cannot do that, because it keeps a handler for SIGTERM.
func stopCatchingStops() (restore func()) {
	previous := make([]signalAction, len(stopSignals))
	for i, s := range stopSignals {
		previous[i] = swapAction(s.(syscall.Signal), signalAction{})
	}
	return func() {
		for i, s := range stopSignals {
			swapAction(s.(syscall.Signal), previous[i])
		}
	}
}

// swapAction sets the action of a signal, and returns the previous one. It does nothing on MIPS, whose sets are larger.
func swapAction(s syscall.Signal, action signalAction) (previous signalAction) {
	const signalSetSize = 8
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s),
		uintptr(unsafe.Pointer(&action)), uintptr(unsafe.Pointer(&previous)), signalSetSize, 0, 0) //nolint:gosec // see signalAction
	return previous
}

// isRaisedByGo reports whether a limit on open files is the one that Go sets at startup, rather than one from prlimit(1).
func isRaisedByGo(limit syscall.Rlimit) bool { return limit.Cur == limit.Max-1 }
