package direct

import (
	"context"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// firstRetransmission is the earliest that Windows repeats a SYN that got no answer.
const firstRetransmission = time.Second

// The names are those of mstcpip.h.
const (
	sioTCPInitialRTO                  = windows.IOC_IN | windows.IOC_VENDOR | 17
	tcpInitialRTONoSYNRetransmissions = 0xfe
)

type tcpInitialRTOParameters struct {
	rttMilliseconds       uint16
	maxSYNRetransmissions uint8
}

// reportRefusalAtOnce is a control function for [net.Dialer]. Windows repeats a SYN even after a reset, and reports the
// refusal only after about 2 s. A shorter attempt would time out instead, and the peer would look unreachable rather
// than stopped. An attempt that ends before the first retransmission loses nothing without them.
func reportRefusalAtOnce(ctx context.Context, _, _ string, socket syscall.RawConn) error {
	deadline, ok := ctx.Deadline()
	if !ok || time.Until(deadline) > firstRetransmission {
		return nil
	}

	// The only SYN must not time out before ctx does.
	parameters := tcpInitialRTOParameters{
		rttMilliseconds:       uint16(2 * firstRetransmission / time.Millisecond),
		maxSYNRetransmissions: tcpInitialRTONoSYNRetransmissions,
	}
	return socket.Control(func(fd uintptr) {
		// If the system refuses the option, the attempt is merely slower.
		var returned uint32
		_ = windows.WSAIoctl(windows.Handle(fd), sioTCPInitialRTO,
			(*byte)(unsafe.Pointer(&parameters)), uint32(unsafe.Sizeof(parameters)), nil, 0, &returned, nil, 0)
	})
}
