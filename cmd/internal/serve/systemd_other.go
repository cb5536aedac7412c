//go:build !linux

package serve

import "io"

// monotonicLine is empty where there is no systemd.
func monotonicLine() string { return "" }

// withPriorities returns w where there is no journal.
func withPriorities(w io.Writer, _ string) io.Writer { return w }
