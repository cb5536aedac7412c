//go:build !unix

package store

import "os"

// unlock has nothing to do: here a lock ends with its handle, mapped or not.
func unlock(*os.File) {}

// canRelock reports whether a file handle can take a lock that it already holds.
const canRelock = false
