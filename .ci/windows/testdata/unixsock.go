// This file is added to package net. See ../overlay.
//
// Wine has no Unix sockets, so a loopback TCP socket replaces each one. The socket's file holds the port.

package net

import (
	"context"
	"os"
	"syscall"
	"time"
)

// Package os reports a file as a socket if it has this size and its modification time ends in these nanoseconds.
const (
	standInSize        = 777
	standInNanoseconds = 777700
)

// The errors of Winsock.
const (
	errNoFamily syscall.Errno = 10047
	errInUse    syscall.Errno = 10048
	errNetDown  syscall.Errno = 10050 // also returned for a directory that does not exist
	errRefused  syscall.Errno = 10061
)

var standInIP = IPv4(127, 77, 77, 77)

// openStandIn connects to raddr, or listens on laddr if raddr is nil.
func openStandIn(ctx context.Context, network string, sotype int, laddr, raddr sockaddr) (*netFD, error) {
	call, address := "connect", raddr
	if raddr == nil {
		call, address = "bind", laddr
	}

	path := address.String()
	content, err := os.ReadFile(path)
	pathErr, _ := err.(*os.PathError)
	switch {
	case sotype != syscall.SOCK_STREAM:
		return nil, os.NewSyscallError(call, errNoFamily)
	case len(path) >= syscall.UNIX_PATH_MAX:
		return nil, os.NewSyscallError(call, syscall.EINVAL)
	case pathErr != nil && pathErr.Err == syscall.ERROR_PATH_NOT_FOUND:
		return nil, os.NewSyscallError(call, errNetDown)
	case raddr != nil:
		return dialStandIn(ctx, network, raddr, content)
	case !os.IsNotExist(err):
		return nil, os.NewSyscallError(call, errInUse)
	}
	return listenStandIn(ctx, network, path)
}

func dialStandIn(ctx context.Context, network string, raddr sockaddr, content []byte) (*netFD, error) {
	port, _, _ := dtoi(string(content))
	if port == 0 {
		return nil, os.NewSyscallError("connect", errRefused)
	}

	fd, err := socket(ctx, "tcp", syscall.AF_INET, syscall.SOCK_STREAM, 0, false, nil, &TCPAddr{IP: standInIP, Port: port}, nil)
	if err != nil {
		return nil, err
	}

	setNoDelay(fd, true)
	fd.net = network
	fd.laddr = &UnixAddr{Name: "@", Net: network}
	fd.raddr = raddr
	return fd, nil
}

func listenStandIn(ctx context.Context, network, path string) (*netFD, error) {
	fd, err := socket(ctx, "tcp", syscall.AF_INET, syscall.SOCK_STREAM, 0, false, &TCPAddr{IP: standInIP}, nil, nil)
	if err != nil {
		return nil, err
	}

	_, port, _ := SplitHostPort(fd.laddr.String())
	content := make([]byte, standInSize)
	copy(content, port)
	mark := time.Now().Truncate(time.Millisecond).Add(standInNanoseconds)
	err = os.WriteFile(path, content, 0o666)
	if err == nil {
		err = os.Chtimes(path, mark, mark)
	}
	if err != nil {
		fd.Close()
		return nil, err
	}

	fd.net = network
	fd.laddr = &UnixAddr{Name: path, Net: network}
	return fd, nil
}

func acceptStandIn(listener *netFD) (*netFD, error) {
	fd, err := listener.accept()
	if err != nil {
		return nil, err
	}

	setNoDelay(fd, true)
	fd.laddr = listener.laddr
	fd.raddr = &UnixAddr{Name: "@", Net: listener.net}
	return fd, nil
}
