//go:build unix

package store

import (
	"os"
	"syscall"
)

// unlock releases bbolt's lock. Closing the file is not enough while it is mapped, as it stays
// after bbolt panics.
func unlock(f *os.File) { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }

// canRelock reports whether a file handle can take a lock that it already holds.
const canRelock = true
