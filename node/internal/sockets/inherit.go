package sockets

import (
	"net"
	"path/filepath"
)

// InheritAdmin is like [InheritUnix] for the admin socket of a data directory.
func InheritAdmin(l net.Listener, dir string) (net.Listener, error) {
	dir = absolute(dir)
	path := AdminPath(dir)
	l, err := InheritUnix(l, path)
	if socketDir := filepath.Dir(path); err == nil && socketDir != dir {
		l = &shortListener{Listener: l, socketDir: socketDir, pointer: filepath.Join(dir, pointerFile)}
	}
	return l, err
}
