//go:build unix

package local

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// tryLock reports false if another process has locked dir. It ignores file systems without locks.
func tryLock(dir *os.File) bool {
	return !errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// copyOwner gives file the owner and group of from, so that the node can still read a file that root
// has edited. Other users cannot give files away, so for them a failure is not an error.
func copyOwner(file *os.File, from fs.FileInfo) error {
	stat, ok := from.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	err := file.Chown(int(stat.Uid), int(stat.Gid))
	if os.Geteuid() != 0 || stat.Uid == 0 {
		return nil
	}
	return err
}
