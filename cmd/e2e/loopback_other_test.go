//go:build !linux

package e2e

import "testing"

// isolateLoopback does nothing on a system without network namespaces.
func isolateLoopback(testing.TB) error { return nil }
