package base

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"
)

const (
	// maxWait outlasts another command or a virus scanner that reads a file.
	maxWait = 3 * time.Second
	pause   = 20 * time.Millisecond

	// Windows returns one of these errors for a file that is open, depending on its version and the file system.
	accessDenied     syscall.Errno = 5
	sharingViolation syscall.Errno = 32
)

// RetryWhileOpen calls change, which renames, replaces or removes a file. On Windows, it retries for a few seconds while the
// file is open, and then returns the last error.
func RetryWhileOpen(change func() error) error {
	if runtime.GOOS != "windows" {
		return change()
	}
	return retry(change)
}

func retry(change func() error) error {
	deadline := time.Now().Add(maxWait)
	for {
		err := change()
		isOpen := errors.Is(err, sharingViolation) || errors.Is(err, accessDenied)
		if !isOpen {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w; close any program that has the file open, and check its permissions", err)
		}
		time.Sleep(pause)
	}
}
