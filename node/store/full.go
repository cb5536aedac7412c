package store

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"syscall"
)

// ErrNoRoom is a disk that takes no writes now: it is full, over a quota, read-only or failing. Nothing was changed, and what is on it can
// still be read.
var ErrNoRoom = errors.New("cannot write to disk")

// noRoom are the system's errors behind ErrNoRoom.
var noRoom = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EIO}

func init() {
	if runtime.GOOS == "windows" { // ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL, ERROR_WRITE_PROTECT
		noRoom = []syscall.Errno{112, 39, 19}
	}
}

// asNoRoom wraps an error of a disk that takes no writes in ErrNoRoom. bbolt keeps only the text of some.
func asNoRoom(err error) error {
	for _, e := range noRoom {
		if err != nil && (errors.Is(err, e) || strings.HasSuffix(err.Error(), e.Error())) {
			return fmt.Errorf("%w: %w", ErrNoRoom, err)
		}
	}
	return err
}
