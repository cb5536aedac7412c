//go:build unix

package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// tryLock reports false if another process has locked the directory. It ignores file systems without locks.
func (f *ConfigFile) tryLock() bool {
	return !errors.Is(syscall.Flock(int(f.dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// copyOwner gives file the owner and group of from, which is the file that it replaces or its
// directory, so that the node can still read it.
func copyOwner(file *os.File, from fs.FileInfo) error {
	stat, ok := from.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	err := file.Chown(int(stat.Uid), int(stat.Gid))
	mine, perm := int(stat.Uid) == os.Geteuid(), from.Mode().Perm()
	switch {
	case err == nil:
	case from.IsDir() && (mine || stat.Uid == 0): // a volume often belongs to root, even if another user runs the node
	// The group could not be set, but it has the same permissions as all other users.
	case mine && perm>>3&0o7 == perm&0o7:
	default:
		return fmt.Errorf("cannot set the owner to %d:%d; run the command as that user or as root: %w",
			stat.Uid, stat.Gid, err)
	}
	return nil
}
