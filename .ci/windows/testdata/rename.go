// This file is added to package internal/syscall/windows. See ../overlay.

package windows

import (
	"internal/strconv"
	"sync/atomic"
	"syscall"
)

var displacedFiles atomic.Int32

// Renameat replaces an open file by moving it away first, because Wine lacks POSIX semantics for renaming.
// As on Windows, that fails unless everyone who has the file open allows its deletion.
func Renameat(fromDir syscall.Handle, from string, toDir syscall.Handle, to string) error {
	err := renameatInWine(fromDir, from, toDir, to)
	if err != syscall.ERROR_ACCESS_DENIED {
		return err
	}

	target, openErr := Openat(toDir, to, syscall.O_WRONLY|syscall.O_CLOEXEC, 0)
	if openErr == ERROR_SHARING_VIOLATION {
		return openErr
	}
	if openErr != nil {
		return err // the target is a directory, or read-only
	}
	syscall.CloseHandle(target)

	unique := strconv.Itoa(syscall.Getpid()) + "-" + strconv.Itoa(int(displacedFiles.Add(1)))
	displaced := `\??\C:\windows\temp\displaced-` + unique
	if err := renameatInWine(toDir, to, 0, displaced); err != nil {
		return err
	}
	defer Deleteat(0, displaced, 0)

	return renameatInWine(fromDir, from, toDir, to)
}
