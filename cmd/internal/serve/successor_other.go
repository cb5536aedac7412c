//go:build unix && !linux

package serve

import "syscall"

// keepParentDeathSignal does nothing, because only Linux ties that signal to a thread.
func keepParentDeathSignal() (restore func()) { return func() {} }

// stopCatchingStops does nothing, because these systems offer Go no way to set the default action.
func stopCatchingStops() (restore func()) { return func() {} }

// isRaisedByGo is true, because no other process can change a limit on these systems.
func isRaisedByGo(syscall.Rlimit) bool { return true }
