package sim

import "golang.org/x/sys/unix"

// memory returns the machine's total memory in bytes, or 0 if it is unknown.
func memory() int64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit) //nolint:gosec // no machine has so much
}
