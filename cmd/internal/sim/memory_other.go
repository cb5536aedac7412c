//go:build !linux

package sim

// memory is for Linux only.
func memory() int64 { return 0 }
