package cli

import "syscall"

// serviceOwner returns the user ID that owns ServiceDir, and whether the service is installed. A
// directory that belongs to root was not created for the service, which has its own user.
func serviceOwner() (uid int, installed bool) {
	var stat syscall.Stat_t
	err := syscall.Stat(ServiceDir, &stat)
	return int(stat.Uid), err == nil && stat.Mode&syscall.S_IFMT == syscall.S_IFDIR && stat.Uid != 0
}
