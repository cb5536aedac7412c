//go:build !unix

package store

import "io/fs"

// ofOwnGroup returns false where files have no Unix group.
func ofOwnGroup(fs.FileInfo) bool { return false }

// OwnerOf returns the zero Owner where files have no Unix owner.
func OwnerOf(fs.FileInfo) Owner { return Owner{} }
