package transport

import (
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// sinceAcknowledged returns the time since the other host last acknowledged data, if the network limits how
// fast the socket sends. Otherwise, the result is huge: the host of a suspended process acknowledges a
// trickle too, and leaves nothing in transit once its buffer is full.
func sinceAcknowledged(conn net.Conn) time.Duration {
	since := time.Duration(math.MaxInt64)
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return since
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only for a closed socket
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			// The network is the bottleneck if some data is in transit while more waits to be sent.
			if err == nil && info.Unacked > 0 && info.Notsent_bytes > 0 {
				since = time.Duration(info.Last_ack_recv) * time.Millisecond
			}
		})
	}
	return since
}
