//go:build linux || darwin

package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent is a quarter of a second at 4 Mbit/s. It does not limit the bytes in transit.
const maxUnsent = 128 << 10

// limitUnsent keeps the kernel from queuing megabytes of one stream ahead of all others.
func limitUnsent(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) // a failure only costs latency
		})
	}
}
