//go:build !linux

package serve

// monotonicLine is empty where there is no systemd.
func monotonicLine() string { return "" }
