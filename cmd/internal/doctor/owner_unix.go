//go:build unix

package doctor

import (
	"io/fs"
	"syscall"
)

// ownerOf is the ID of the user that a file belongs to; ok is false where there are none.
func ownerOf(info fs.FileInfo) (user uint32, ok bool) {
	if s, is := info.Sys().(*syscall.Stat_t); is {
		return s.Uid, true
	}
	return 0, false
}
