//go:build linux || darwin || freebsd || netbsd || openbsd

package direct

import (
	"cmp"

	"golang.org/x/sys/unix"
)

func sharePort(fd uintptr) error {
	enable := func(option int) error { return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, option, 1) }
	return cmp.Or(enable(unix.SO_REUSEADDR), enable(unix.SO_REUSEPORT))
}
