//go:build !unix

package store

import "io/fs"

// ofOwnGroup returns false where files have no Unix group.
func ofOwnGroup(fs.FileInfo) bool { return false }

// inheritOwner does nothing where files have no Unix owner.
func inheritOwner(fs.FileInfo, string, func(string, int, int) error) error { return nil }

// ownerOf returns 0 where files have no Unix owner.
func ownerOf(fs.FileInfo) uint32 { return 0 }
