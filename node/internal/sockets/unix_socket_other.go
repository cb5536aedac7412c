//go:build !unix

package sockets

import (
	"io/fs"
	"net"
)

// listenAt opens a socket that inherits its directory's access list.
func listenAt(path string) (net.Listener, error) { return net.Listen("unix", path) }

// InheritUnix returns l, because no program passes on its sockets on these systems.
func InheritUnix(l net.Listener, _ string) (net.Listener, error) { return l, nil }

// private returns true, because every user has their own temporary directory on these systems.
func private(_, _ fs.FileInfo) bool { return true }
