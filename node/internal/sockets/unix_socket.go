package sockets

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	socketFile  = "admin.sock"
	pointerFile = "admin.path" // holds the socket's path if one in the data directory is too long
	shortPrefix = "g2g-"       // prefix of the temporary directory that holds such a socket

	// maxSocketPath limits a socket's path, in bytes. Every system allows at least 103.
	maxSocketPath = 100
)

// AdminPath returns the admin socket's path for a data directory, whether or not its node runs.
func AdminPath(dir string) string {
	dir = absolute(dir)
	if path, ok := pointedPath(dir); ok {
		return path
	}
	return filepath.Join(dir, socketFile)
}

// absolute returns dir as an absolute path, so that the choice of socket path, which depends on its
// length, is independent of the working directory.
func absolute(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir // the working directory is gone; dialing will report the error
}

// pointedPath returns the socket path in the pointer file, if it is safe to use. After a temporary
// directory is cleaned up, anyone can recreate it with a socket that would receive tokens. The path
// therefore counts only if its directory is private to the node's user.
func pointedPath(dir string) (string, bool) {
	b, err := os.ReadFile(filepath.Join(dir, pointerFile))
	path := strings.TrimSpace(string(b))
	if err != nil || len(path) > maxSocketPath || !filepath.IsAbs(path) || filepath.Base(path) != socketFile ||
		!strings.HasPrefix(filepath.Base(filepath.Dir(path)), shortPrefix) {
		return "", false
	}
	socketDir, err := os.Lstat(filepath.Dir(path)) //nolint:gosec // this call is part of validating the path
	if err != nil || !socketDir.IsDir() {
		return "", false
	}
	dataDir, err := os.Stat(dir)
	return path, err == nil && private(socketDir, dataDir)
}

// ListenAdmin opens the admin socket for a data directory and returns its path, which AdminPath also
// returns from then on. It replaces a stale socket, but fails if a process is serving it. Only the
// user can connect: the socket's mode is 0600. Closing the listener removes the files that ListenAdmin created.
func ListenAdmin(dir string) (net.Listener, string, error) {
	l, path, err := listen(absolute(dir))
	if err != nil {
		return nil, "", fmt.Errorf("open the admin socket: %w", err)
	}
	return l, path, nil
}

func listen(dir string) (net.Listener, string, error) {
	if err := removeStale(dir); err != nil {
		return nil, "", err
	}
	path := filepath.Join(dir, socketFile)
	if len(path) > maxSocketPath {
		return listenShort(dir)
	}
	l, err := listenAt(path)
	return l, path, err
}

// CheckBackends returns an error if a route leads to the admin socket of dir, which would let its
// callers control the node.
func CheckBackends(dir string, routes ...config.Rule) error {
	adminPath := AdminPath(dir)
	adminInfo, _ := os.Stat(adminPath) // it may not exist yet
	for _, r := range routes {
		backend, _ := os.Stat(r.Socket())                  // nil for a missing file, for which SameFile is false
		relative, _ := filepath.Rel(adminPath, r.Socket()) // on Windows, this ignores case and the kind of slash
		if relative == "." || os.SameFile(adminInfo, backend) {
			return fmt.Errorf("the backend %s is this node's admin socket, which would let other members control the node", r.Address)
		}
	}
	return nil
}

// ListenForward opens the address of a forward. It calls listen for a TCP address, and opens a Unix socket
// itself. Such a socket gets mode 0600, and replaces a stale socket but no other file. For members:PORT, it only reserves the port.
func ListenForward(address string, listen func(network, address string) (net.Listener, error)) (net.Listener, error) {
	if port := (config.Rule{Address: address}).MemberPort(); port != "" {
		return ReservePort(port, listen)
	}
	path := config.Rule{Address: address}.Socket()
	if path == "" {
		return listen("tcp", address)
	}
	if runtime.GOOS == "windows" {
		return nil, errors.New("a forward cannot listen on a Unix socket on Windows, which ignores its mode")
	}
	if err := removeDead(path, false); err != nil {
		return nil, err
	}
	return listenAt(path)
}

// listenShort opens the socket in a new temporary directory with an unpredictable name, and writes the
// socket's path to the pointer file in the data directory dir.
func listenShort(dir string) (net.Listener, string, error) {
	socketDir, err := makeSocketDir(os.TempDir())
	if err != nil && runtime.GOOS != "windows" {
		// TMPDIR can be too long as well: macOS sets one of 49 bytes, and programs nest their own in it.
		if inTmp, tmpErr := makeSocketDir("/tmp"); tmpErr == nil {
			socketDir, err = inTmp, nil
		}
	}
	if err != nil {
		return nil, "", err
	}
	path := filepath.Join(socketDir, socketFile)
	l, err := listenAt(path)
	if err != nil {
		_ = os.Remove(socketDir)
		return nil, "", err
	}
	short := &shortListener{Listener: l, socketDir: socketDir, pointer: filepath.Join(dir, pointerFile)}
	if err := replaceFile(short.pointer, path+"\n"); err != nil {
		_ = short.Close()
		return nil, "", err
	}
	return short, path, nil
}

// makeSocketDir creates a private directory in parent. It fails if a socket's path there would be too long.
func makeSocketDir(parent string) (string, error) {
	socketDir, err := os.MkdirTemp(absolute(parent), shortPrefix)
	if err != nil {
		return "", err
	}
	if path := filepath.Join(socketDir, socketFile); len(path) > maxSocketPath {
		_ = os.Remove(socketDir)
		return "", fmt.Errorf("fallback socket path %q exceeds %d bytes; use a shorter data directory or TMPDIR", path, maxSocketPath)
	}
	return socketDir, nil
}

// replaceFile writes a file atomically.
func replaceFile(path, text string) error {
	next := path + ".new"
	_ = os.Remove(next) // a leftover may belong to another user
	if err := os.WriteFile(next, []byte(text), 0o600); err != nil {
		return err
	}
	return base.RetryWhileOpen(func() error { return os.Rename(next, path) })
}

// A shortListener removes its socket's directory and the pointer file when it is closed.
type shortListener struct {
	net.Listener
	socketDir string
	pointer   string
	once      sync.Once
}

// File implements [Inheritable], so Close then removes no file.
func (l *shortListener) File() (*os.File, error) {
	socket, ok := l.Listener.(Inheritable)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	file, err := socket.File()
	if err == nil {
		l.once.Do(func() {})
	}
	return file, err
}

// Close closes the socket. Only the first call removes files, because a later listener may have recreated them.
func (l *shortListener) Close() error {
	err := l.Listener.Close()
	l.once.Do(func() {
		_ = os.Remove(l.pointer)
		_ = os.Remove(l.socketDir)
	})
	return err
}

// removeStale removes the sockets and the pointer file that a dead process left behind.
func removeStale(dir string) error {
	if path, ok := pointedPath(dir); ok {
		if err := removeDead(path, true); err != nil {
			return err
		}
		_ = os.Remove(filepath.Dir(path)) // fails if somebody put something else there
	}
	err := base.RetryWhileOpen(func() error { return os.Remove(filepath.Join(dir, pointerFile)) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return removeDead(filepath.Join(dir, socketFile), true)
}

// removeDead removes the socket at path if there is one, and fails if a process is serving it. ownDir says
// that path is in one of the node's own directories. Only there does it also remove an empty file, or a
// socket that it has no permission to probe.
func removeDead(path string, ownDir bool) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case ownDir && info.Mode().IsRegular() && info.Size() == 0: // some tools copy a socket like this
		return os.Remove(path)
	case info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%q already exists and is not a socket", path)
	}
	conn, err := net.Dial("unix", path)
	if err == nil {
		_ = conn.Close()
		return fmt.Errorf("another process is already listening on %q", path)
	}
	// A socket of another user is from a node that root ran here. It no longer locks the directory.
	if !base.IsErrno(err, syscall.ECONNREFUSED) && (!ownDir || !errors.Is(err, fs.ErrPermission)) {
		return fmt.Errorf("check whether socket %q is in use: %w", path, err)
	}
	return os.Remove(path)
}
