//go:build !unix

package store

import "os"

// unlock does nothing, because closing the handle releases the lock even if the file is mapped.
func unlock(*os.File) {}

// canRelock reports whether a file handle can take a lock that it already holds.
const canRelock = false
