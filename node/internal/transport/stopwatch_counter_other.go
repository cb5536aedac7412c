//go:build !windows

package transport

import "time"

// readCounter returns zero, because Go's own clock is precise on these systems.
func readCounter() time.Duration { return 0 }
