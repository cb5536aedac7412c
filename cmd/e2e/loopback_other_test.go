//go:build !linux

package e2e

// isolateLoopback does nothing on a system without network namespaces.
func isolateLoopback() error { return nil }
