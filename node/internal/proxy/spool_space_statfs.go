//go:build linux || darwin || freebsd

package proxy

import "syscall"

// diskSpace returns the free and the total bytes of the file system of a path, or zeros if they are unknown.
func diskSpace(path string) (free, total int64) {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(path, &fs); err != nil {
		return 0, 0
	}
	return int64(fs.Bavail) * int64(fs.Bsize), int64(fs.Blocks) * int64(fs.Bsize) //nolint:gosec,unconvert // the types depend on the system
}
