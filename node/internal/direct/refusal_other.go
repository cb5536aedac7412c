//go:build !windows

package direct

import (
	"context"
	"syscall"
)

// reportRefusalAtOnce does nothing, because these systems report a refused connection as soon as the reset arrives.
func reportRefusalAtOnce(context.Context, string, string, syscall.RawConn) error { return nil }
