//go:build !windows

package store

// restrictAccess does nothing, because the mode that a file is created with protects it.
func restrictAccess(string) error { return nil }
