//go:build !unix

package doctor

import "io/fs"

func ownerOf(fs.FileInfo) (user uint32, ok bool) { return 0, false }
