//go:build unix

package serve

import "syscall"

// startFileLimit is the limit on open files with which the process was started. It is nil as long as Go remembers it.
var startFileLimit *syscall.Rlimit

// keepFileLimit prepares the limit on open files for syscall.Exec, and returns what restores it if that fails.
//
// Go raises the soft limit for itself, and returns to the original one for the programs that it starts. syscall.Exec does
// so even if an operator has changed the limit since. It also forgets the original, so after a failure, handlers get the
// raised limit until the next restart.
func keepFileLimit() (restore func()) {
	running, err := fileLimit()
	if err != nil {
		return func() {}
	}

	// After any call of Setrlimit, syscall.Exec leaves the limit alone.
	switch {
	case !isRaisedByGo(running):
		setFileLimit(running)
	case startFileLimit != nil:
		setFileLimit(*startFileLimit)
	}

	return func() {
		if passed, err := fileLimit(); err == nil {
			startFileLimit = &passed
		}
		setFileLimit(running)
	}
}

func fileLimit() (limit syscall.Rlimit, err error) {
	err = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return limit, err
}

// setFileLimit sets a limit that the process has had before. That needs no privilege, because the hard limit stays.
func setFileLimit(limit syscall.Rlimit) { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) }
