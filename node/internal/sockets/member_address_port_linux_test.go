package sockets

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDialerReservesNoPort(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := DialFrom(CheckAddress)(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var got int
	_ = raw.Control(func(fd uintptr) {
		got, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT)
	})
	if got != 1 {
		t.Errorf("IP_BIND_ADDRESS_NO_PORT: got %d, %v; want 1", got, err)
	}
}
