//go:build !unix

package admin

import "io/fs"

// restrict does nothing, because the socket inherits its directory's access list.
func restrict(string) error { return nil }

// private returns true, because every user has their own temporary directory on these systems.
func private(_, _ fs.FileInfo) bool { return true }
