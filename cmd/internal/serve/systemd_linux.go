package serve

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// monotonicLine returns the time of a reload, which systemd needs to distinguish the following
// READY=1 from an earlier one.
func monotonicLine() string {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return ""
	}
	return fmt.Sprintf("\nMONOTONIC_USEC=%d", now.Nano()/1000)
}
