//go:build !linux

package memberaddr

import "syscall"

// deferPortChoice does nothing, because the option that it sets exists only on Linux.
func deferPortChoice(_, _ string, _ syscall.RawConn) error { return nil }
