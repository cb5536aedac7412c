package sockfile

import (
	"net"
	"path/filepath"
)

// InheritAdmin is like [Inherit] for the admin socket of a data directory.
func InheritAdmin(l net.Listener, dir string) (net.Listener, error) {
	dir = absolute(dir)
	path := SocketPath(dir)
	l, err := Inherit(l, path)
	if socketDir := filepath.Dir(path); err == nil && socketDir != dir {
		l = &shortListener{Listener: l, socketDir: socketDir, pointer: filepath.Join(dir, pointerFile)}
	}
	return l, err
}
