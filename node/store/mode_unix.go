//go:build unix

package store

import (
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// ofOwnGroup reports whether a file belongs to a group that this process is in.
func ofOwnGroup(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return false
	}
	groups, err := os.Getgroups()
	return int(stat.Gid) == os.Getegid() || err == nil && slices.Contains(groups, int(stat.Gid))
}

// inheritOwner gives a file the owner and group of dir, if this process is root and dir is not root's.
func inheritOwner(dir fs.FileInfo, name string, chown func(name string, uid, gid int) error) error {
	stat, ok := dir.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 || stat.Uid == 0 {
		return nil
	}
	return chown(name, int(stat.Uid), int(stat.Gid))
}

// ownerOf returns the user ID of a file's owner.
func ownerOf(info fs.FileInfo) uint32 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Uid
	}
	return 0
}
