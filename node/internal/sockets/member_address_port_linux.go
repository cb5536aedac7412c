package sockets

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// deferPortChoice makes the kernel choose the socket's port when it connects, not when it binds. A port that is chosen
// by bind is unavailable to every other outgoing connection until its TIME_WAIT ends, so a few hundred short tunnels per
// second would use up the host's ports.
func deferPortChoice(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// A kernel without the option still connects.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
	})
}
