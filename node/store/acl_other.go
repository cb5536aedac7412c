//go:build !windows

package store

// RestrictAccess does nothing, because the mode that a file is created with protects it.
func RestrictAccess(string) error { return nil }
