//go:build unix

package admin

import (
	"io/fs"
	"os"
	"syscall"
)

// restrict lets only the user connect.
func restrict(path string) error { return os.Chmod(path, 0o600) }

// private reports whether socketDir is accessible only to the owner of dataDir, or to root.
func private(socketDir, dataDir fs.FileInfo) bool {
	f, ok := socketDir.Sys().(*syscall.Stat_t)
	h, also := dataDir.Sys().(*syscall.Stat_t)
	return ok && also && (f.Uid == h.Uid || f.Uid == 0) && socketDir.Mode().Perm()&0o077 == 0
}
