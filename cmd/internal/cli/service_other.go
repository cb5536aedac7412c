//go:build !linux

package cli

// serviceOwner reports that the service is not installed, because there are packages only for Linux.
func serviceOwner() (uid int, installed bool) { return 0, false }
