//go:build !unix

package local

import (
	"io/fs"
	"os"
)

// tryLock does nothing, because directories cannot be locked on this system.
func tryLock(*os.File) bool { return true }

// copyOwner does nothing, because a new file inherits its directory's access rules on this system.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
