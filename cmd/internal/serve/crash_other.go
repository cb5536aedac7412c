//go:build !linux && !darwin

package serve

// handleCrashes keeps the default of Go, which exits without a core dump.
func handleCrashes() error { return nil }
