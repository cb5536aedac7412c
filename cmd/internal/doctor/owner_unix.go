//go:build unix

package doctor

import (
	"io/fs"
	"syscall"
)

// ownerOf returns the user ID of a file's owner, if the system has one.
func ownerOf(info fs.FileInfo) (user uint32, ok bool) {
	if s, is := info.Sys().(*syscall.Stat_t); is {
		return s.Uid, true
	}
	return 0, false
}
