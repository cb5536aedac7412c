//go:build !linux

package sim

// memory returns 0 outside Linux.
func memory() int64 { return 0 }
