// This file is added to package internal/poll. See ../overlay.

package poll

import (
	"syscall"
	"unsafe"
)

var wsaPoll = syscall.NewLazyDLL("ws2_32.dll").NewProc("WSAPoll")

// wasReset reports whether the peer has reset a connection whose end has been read.
func wasReset(socket syscall.Handle) bool {
	const readable, failed = 0x100, 0x1 // POLLRDNORM and POLLERR
	request := struct {
		socket         syscall.Handle
		events, result int16
	}{socket: socket, events: readable}
	wsaPoll.Call(uintptr(unsafe.Pointer(&request)), 1, 0)
	return request.result&failed != 0
}
