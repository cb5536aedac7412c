package serve

import (
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// handleCrashes disables core dumps, which would contain the node's keys, and then makes a crash end
// the process with SIGABRT. Go would otherwise exit with status 2, which the systemd unit takes for a
// usage error and does not restart.
//
// RLIMIT_CORE is not enough, because the kernel ignores it if core_pattern is a pipe. The dumpable
// attribute is also reset by exec, so it does not affect handlers.
func handleCrashes() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	debug.SetTraceback("crash")
	return nil
}
