//go:build !linux

package sockets

import "syscall"

// deferPortChoice does nothing, because the option that it sets exists only on Linux.
func deferPortChoice(_, _ string, _ syscall.RawConn) error { return nil }
