//go:build !linux && !darwin && !freebsd

package proxy

// diskSpace returns zeros, because the size of a file system is unknown on these systems.
func diskSpace(string) (free, total int64) { return 0, 0 }
